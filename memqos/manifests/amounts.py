"""Find the requests and limits that a document states, under any key and without rendering."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial, reduce
from itertools import product
from operator import getitem
from typing import Any, NamedTuple, Optional

from attrs import evolve, frozen

from memqos._util import nearest
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import parse_documents
from memqos.manifests.names import is_object_name
from memqos.manifests.pod import Pod


SIDES = ("requests", "limits")
#: Text without this states no memory amount, and need not be parsed.
MEMORY_KEY = re.compile(r"""memory[\\"']* *:""")
#: An intended quantity, even an invalid one. Anything else is a pattern or a variable.
_AMOUNT = re.compile(r"[0-9][\w.,+ ]{0,63}")
# A schema describes amounts, and kubelet's reservedMemory has limits that belong to no pod.
_SKIPPED_KEYS = ("openAPIV3Schema", "reservedMemory")
_MAX_STRING_NESTING = 3

#: Returns the line of a JSON path; see `Document.locate`.
_Locator = Callable[[str], Optional[int]]
#: The keys that lead to a mapping or a string, and that value.
_Match = tuple[tuple[Any, ...], Any]


class Amount(NamedTuple):
    """A quantity as it is written, which may be invalid.

    Attributes:
        text: The quantity.
        line: Its line.
        anchor: The JSON path at which it first occurs, since a YAML alias can repeat it.
    """

    text: str
    line: int | None
    anchor: str


@frozen(kw_only=True, eq=False)
class StatedResources:
    """A mapping with ``requests`` or ``limits`` that states an amount of memory.

    Attributes:
        source: The name of its file, or of the target that rendered it.
        field: Its JSON path in the object or document, without the ``$``.
        amounts: The CPU and memory amounts, by side and name, such as ``("limits", "memory")``.
        misspelled: The line of each key that resembles ``requests`` or ``limits``.
        container: The ``name`` beside the mapping, as a container has it.
        owner: The name and the annotation of its Kubernetes object, if any.
        origin: The file that Helm or kustomize rendered the object from, or None.
        is_workload: Whether the object is a workload that memqos plans, or a patch for one.
        is_rendered: Whether memqos rendered the object.
    """

    source: str
    field: str
    amounts: Mapping[tuple[str, str], Amount]
    misspelled: Mapping[str, int | None]
    container: str | None = None
    owner: Pod | None = None
    origin: str | None = None
    is_workload: bool = False
    is_rendered: bool = False

    @property
    def subject(self) -> str:
        """The ``Kind/namespace/name`` of its object, or else its file."""
        return self.source if self.owner is None else self.owner.path


def find_resources(
    data: Any, locate: _Locator, source: str, *, string_nesting: int = _MAX_STRING_NESTING
) -> Iterator[StatedResources]:
    """Yield each mapping that states a memory request or limit, except in schemas and Compose.

    Args:
        data: A document, or an object in one.
        locate: Returns the line of a JSON path in `data`.
        source: The name of the file.
        string_nesting: How many levels of YAML inside strings to search.
    """
    if isinstance(data, dict) and "services" in data and "kind" not in data:
        return  # In a Compose file, 512m means 512Mi.
    anchors: dict[int, str] = {}
    for keys, value in _search(data) if isinstance(data, (dict, list)) else ():
        path = _path(keys)
        if isinstance(value, dict):
            name = fields.lookup(reduce(getitem, keys[:-1], data), "name")
            yield StatedResources(
                source=source,
                field=_field(path),
                amounts=dict(_amounts(value, path, locate, anchors)),
                misspelled=dict(_misspelled(value, path, locate)),
                container=name if isinstance(name, str) and is_object_name(name) else None,
            )
        elif string_nesting:
            yield from _in_string(value, path, locate, source, string_nesting - 1)


def _search(parent: Any, depth: int = 0) -> list[_Match]:
    """Find the mappings that state memory, and the strings that may."""
    if depth > fields.MAX_DEPTH or (isinstance(parent, dict) and _is_schema(parent)):
        return []
    matches: list[_Match] = []
    states_memory = False
    for key, value in parent.items() if isinstance(parent, dict) else enumerate(parent):
        if isinstance(value, str):
            if MEMORY_KEY.search(value):
                matches.append(((key,), value))
        elif isinstance(value, dict) and "memory" in value and intended_side(key):
            states_memory = states_memory or _amount_text(value["memory"]) is not None
        elif isinstance(value, (dict, list)) and key not in _SKIPPED_KEYS:
            matches += [((key, *keys), match) for keys, match in _search(value, depth + 1)]
    return [((), parent), *matches] if states_memory else matches


@lru_cache(maxsize=256)
def intended_side(key: object) -> str | None:
    """Return ``requests`` or ``limits`` if a key is that word, or a misspelling of it.

    >>> intended_side("limit"), intended_side("Requests"), intended_side("requested")
    ('limits', 'requests', None)
    """
    word = str(key).lower()
    if word in SIDES:
        return word
    # A longer word, such as jvmRequests, is a name of its own.
    return nearest(word, (side for side in SIDES if len(word) <= len(side) + 1), 0.83)


def _is_schema(value: Mapping[str, object]) -> bool:
    """Return whether a mapping is a JSON Schema or an OpenAPI document."""
    if "properties" in value:
        return "$schema" in value or value.get("type") == "object"
    return "paths" in value and ("openapi" in value or "swagger" in value)


def _in_string(
    text: str, path: str, locate: _Locator, source: str, string_nesting: int
) -> Iterator[StatedResources]:
    def locate_inside(inner: _Locator, inner_path: str) -> int | None:
        return locate(f"{path}[{inner(inner_path) or 1}]")

    with suppress(InputError):  # Most strings are not YAML.
        for document in parse_documents(text.encode("utf-8", "replace"), source):
            locator = partial(locate_inside, document.locate)
            for item in find_resources(
                document.data, locator, source, string_nesting=string_nesting
            ):
                yield evolve(item, field=_field(f"{path}.{item.field}".rstrip(".")))


def _amounts(
    body: Mapping[str, object], path: str, locate: _Locator, anchors: dict[int, str]
) -> Iterator[tuple[tuple[str, str], Amount]]:
    """Yield the CPU and memory amounts. `anchors` has the first path of each side, by id()."""
    for side, name in product(SIDES, ("memory", "cpu")):
        if text := _amount_text(fields.lookup(body, side, name)):
            anchor = anchors.setdefault(id(body[side]), f"{path}.{side}")
            yield (side, name), Amount(text, locate(f"{path}.{side}.{name}"), f"{anchor}.{name}")


def _misspelled(
    body: Mapping[str, object], path: str, locate: _Locator
) -> Iterator[tuple[str, int | None]]:
    for key, value in body.items():
        if key not in SIDES and isinstance(value, dict) and intended_side(key):
            yield key, locate(fields.member(path, key))


def _amount_text(value: object) -> str | None:
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        value = fields.number_text(value)
    return value if isinstance(value, str) and _AMOUNT.fullmatch(value) else None


def _path(keys: Iterable[object]) -> str:
    path = "$"
    for key in keys:
        path = f"{path}[{key}]" if type(key) is int else fields.member(path, str(key))
    return path


def _field(path: str) -> str:
    return path.removeprefix("$").removeprefix(".")
