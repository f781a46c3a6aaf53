"""Find the requests and limits that a document states, under any key and without rendering.

Helm values, patches and custom resources have no schema that memqos knows, so they are searched
by shape. An *amount* is a request or limit as it is written, and its *side* is ``requests`` or
``limits``. A *block* is a mapping with such sides, like a container's ``resources``.
"""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from functools import partial
from itertools import product
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import has_type
from memqos.formats.documents import Document, parse_documents
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.documents.template_syntax import has_template_syntax, is_template_error
from memqos.manifests.documents.wrong_keys import (
    SIDES,
    WrongKey,
    amount_text,
    intended_side,
    states_memory,
    wrong_keys,
)
from memqos.manifests.pods.pod import Pod
from memqos.reporting.findings import Location


#: The side and the resource name of an amount.
type AmountKey = tuple[str, str]
#: The text of an amount after its side and resource: ``(("limits", "memory"), "1Gi")``.
type Size = tuple[AmountKey, str]
type Sizes = frozenset[Size]

REQUEST = ("requests", "memory")
LIMIT = ("limits", "memory")
#: The fields of a LimitRange's item by the side that they stand for, from smallest to largest.
LIMIT_RANGE_KEYS = {"min": "min", "requests": "defaultRequest", "limits": "default", "max": "max"}
#: Text without this states no memory amount, and need not be parsed. It matches ``memory:``,
#: ``"memory":`` even with escaped quotes, the ``limits:`` above a misspelling of that, and the
#: ``limits/memory`` or ``limits.memory`` of a JSON patch or a Helm parameter.
MEMORY_KEY = re.compile(r"""(?:memory|requests|limits)[\\"']* *:|(?:request|limit)s?[./]memory""")
# Text with this seems to state a memory amount, as in ``memory: 512m`` or ``memory: {{``.
_MEMORY_AMOUNT = re.compile(r"""memory["']* *: *["']?(?:[0-9]|\{\{)""")
# A comment of YAML, or a whole line that is a comment in a tool's JSON.
_COMMENT = re.compile(r"(?m)(?<!\S)#.*|^[ \t]*//.*")
#: The lowest memory limit that CRI-O accepts with runc.
RUNTIME_MINIMUM_BYTES = 12 << 20
#: No container starts with a memory limit below this.
UNUSABLE_LIMIT_BYTES = 1 << 20
#: A memory limit from this size on may have Gi in place of Mi.
HUGE_LIMIT_BYTES = 64 << 30
#: The path of a JSON patch whose value lacks the keys that make it recognizable, such as
#: ``/spec/resources/limits/memory`` or ``/a/resources/requests``.
_PATCH_PATH = re.compile(r"/resources/(\w+(?:/\w+)?)$")
#: The field of a block in a JSON patch, such as ``[0].value`` or ``[1].value.resources``.
_IN_JSON_PATCH = re.compile(r"\[\d+\]\.value\b")
#: The fields in which Argo CD, helmfile and k3s keep what they pass to ``helm --set``.
_PARAMETER_FIELDS = (".parameters", ".set")
#: The name of such a parameter, as in ``db.resources.limits.memory``.
_PARAMETER_NAME = re.compile(r"(?P<block>[\w.\[\]-]{1,200})\.(?P<side>\w+)\.(?P<resource>\w+)")
#: The annotation in which kubectl repeats an object.
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_SKIPPED_KEYS = (
    "openAPIV3Schema",
    "reservedMemory",  # These limits of kubelet belong to no pod.
    LAST_APPLIED,
)
#: ``limits:`` or ``"requests":``
_SIDE_KEY = re.compile(r"""\b(?:requests|limits)["']? *:""")
#: ``memory:`` or ``"memory":``, even with escaped quotes
_MEMORY_FIELD = re.compile(r"""memory[\\"']* *:""")
#: The JSON path of a string whose key announces YAML, such as ``$.spec.source.helm.values``.
_YAML_PATH = re.compile(r"(?:[vV]alues|valuesContent|patch|ya?ml)\W{0,2}$")
#: The start of text that is meant as YAML: ``db:``, ``resources`` above an indented ``requests:``,
#: or ``{limits: ``.
_YAML_START = re.compile(
    r"""
    \s*(?:-\ +)?["']?[\w./-]+["']?:\s(?!\{\n)  # a key; in CUE, a brace usually ends that line
    | \s*[\w./-]+\n\ +[\w./-]+:\s              # a key that lacks its colon
    | [\s\[]*\{(?:\s*"|\ ?\w+:\ )              # JSON, or a flow mapping
    """,
    re.VERBOSE,
)
#: ``"text"``, ``'text'`` or ``# text``, within one line.
_QUOTED_OR_COMMENT = re.compile(rb""""[^"\n]*"|'[^'\n]*'|(?<!\S)#.*""")
_VARIABLE = re.compile(rb"\$\{\w+(?::?[=-][^${}]*)?\}")  # ${DOMAIN} or ${SIZE:=1Gi}
_MAX_STRING_NESTING = 3
# Each mapping has a copy of its path, so a huge key could exhaust memory.
_MAX_PATH_LENGTH = 1024

#: Returns the line of a JSON path; see `Document.locate`.
type _Locator = Callable[[str], int | None]


class _Parameter(NamedTuple):
    """A Helm parameter. The first three fields are the parts of `_PARAMETER_NAME`."""

    block: str
    side: str
    resource: str
    value: object
    value_path: str


class SizeOrigin(NamedTuple):
    """The sentence that says which variable has supplied a size, and the line that uses it."""

    sentence: str
    location: Location | None


@frozen
class RawQuantity:
    """A quantity as it is written, which may be invalid.

    Attributes:
        text: The quantity.
        field: Its JSON path in the object or document, without the ``$``.
        line: Its line.
        anchor: The JSON path at which it first occurs, since a YAML alias can repeat it.
        may_get_unit: Whether it is a plain number in Helm values, and something suggests that
            the chart adds the unit.
        origin: The variable that has supplied it, if any.
    """

    text: str
    field: str
    line: int | None
    anchor: str
    may_get_unit: bool = False
    origin: SizeOrigin | None = None

    @property
    def is_plain_number(self) -> bool:
        """Whether it has no unit, like ``512`` or ``1.5``."""
        return self.text.strip(" +").replace(".", "", 1).isdecimal()


@frozen(kw_only=True, eq=False)
class ResourcesBlock:
    """A mapping with ``requests`` or ``limits`` that states an amount of memory.

    An item of a LimitRange is such a mapping too. Its sides are those of `LIMIT_RANGE_KEYS`.

    Attributes:
        source: The name of its file, or of the target that rendered it.
        field: Its JSON path in the object or document, without the ``$``.
        amounts: The CPU and memory amounts, by side and name, such as ``("limits", "memory")``.
        wrong_keys: The keys that seem misspelled or misplaced.
        error: For YAML in a string, why it cannot be parsed. There are then no `amounts`.
        is_in_string: Whether it is in YAML that a string contains.
        is_limit_range: Whether it is an item of a LimitRange.
        container: The ``name`` beside the mapping, as a container has it.
        owner: The name and the annotation of its Kubernetes object, if any.
        origin: The file that Helm or kustomize rendered the object from, or None.
        is_workload: Whether the object is part of a plan, as a workload or LimitRange, or is a
            patch for one.
        is_rendered: Whether memqos rendered the object.
        replaced_resources: The resources, such as ``memory``, whose request and limit are never
            deployed together, because patches replace one of them.
    """

    source: str
    field: str
    amounts: Mapping[tuple[str, str], RawQuantity]
    wrong_keys: tuple[WrongKey, ...] = ()
    error: InputError | None = None
    is_in_string: bool = False
    is_limit_range: bool = False
    container: str | None = None
    owner: Pod | None = None
    origin: str | None = None
    is_workload: bool = False
    is_rendered: bool = False
    replaced_resources: tuple[str, ...] = ()

    @property
    def subject(self) -> str:
        """The ``Kind/namespace/name`` of its object, or else its file."""
        return self.source if self.owner is None else self.owner.path

    @property
    def sizes(self) -> Sizes:
        """Its requests and limits as they are written."""
        return frozenset((key, amount.text) for key, amount in self.amounts.items())

    def with_only(self, sizes: Container[Size]) -> ResourcesBlock:
        """Return it without the amounts that are not among some sizes."""
        kept = {key: item for key, item in self.amounts.items() if (key, item.text) in sizes}
        return evolve(self, amounts=kept)

    @property
    def line(self) -> int | None:
        """The line of its first amount of memory."""
        lines = (item.line for (_, name), item in self.amounts.items() if name == "memory")
        return min(filter(None, lines), default=None)

    @property
    def is_in_json_patch(self) -> bool:
        """Whether it is the value of an operation of a JSON patch."""
        return _IN_JSON_PATCH.search(self.field) is not None

    @property
    def may_be_in_values_file(self) -> bool:
        """Whether it is in neither a Kubernetes object nor a JSON patch, as Helm values are."""
        return self.owner is None and not self.is_in_json_patch

    @property
    def is_in_built_in_workload(self) -> bool:
        """Whether it is in a workload whose fields memqos knows, or in a patch for one."""
        is_built_in = self.owner is not None and has_type(self.owner.kind)
        return self.is_workload and is_built_in and not self.is_in_string


def find_resources(
    data: Any, locate: _Locator, source: str, *, string_nesting: int = _MAX_STRING_NESTING
) -> Iterator[ResourcesBlock]:
    """Yield each mapping that states a memory request or limit, except in schemas.

    Args:
        data: A document, or an object in one.
        locate: Returns the line of a JSON path in `data`.
        source: The name of the file.
        string_nesting: How many levels of YAML inside strings to search.
    """
    anchors: dict[int, str] = {}
    for path, value, container in _search(data):
        if isinstance(value, str):
            if string_nesting:
                yield from _blocks_in_yaml_string(value, path, locate, source, string_nesting - 1)
        elif _patched_keys(value):
            yield from _in_patch(value, f"{path}.value", locate, source)
        elif _is_limit_range(value):
            yield from _in_limit_range(value, path, locate, source)
        elif path.endswith(_PARAMETER_FIELDS) and (parameters := list(_parameters(value, path))):
            yield from _in_parameters(parameters, path, locate, source)
        elif block := _read_block(value, path, locate, source, anchors):
            yield evolve(block, container=container)


def _read_block(
    body: object, path: str, locate: _Locator, source: str, anchors: dict[int, str]
) -> ResourcesBlock | None:
    """Return a value as a block, if it is one. `anchors` has the first path of each side by id."""
    if not isinstance(body, dict):
        return None
    keys = tuple(key._replace(line=locate(path + key.path)) for key in wrong_keys(body, path))
    if not (keys or states_memory(body)):
        return None
    amounts = {}
    for side, name in product(SIDES, ("memory", "cpu")):
        if text := amount_text(fields.lookup(body, side, name)):
            anchor = anchors.setdefault(id(body[side]), f"{path}.{side}")
            own = f"{path}.{side}.{name}"
            amounts[side, name] = RawQuantity(text, _field(own), locate(own), f"{anchor}.{name}")
    return ResourcesBlock(source=source, field=_field(path), amounts=amounts, wrong_keys=keys)


def seems_to_state_memory(text: str) -> bool:
    """Return whether text that cannot be parsed has a memory amount outside of comments."""
    # Removing the comments is slow, and most templates have no amount at all.
    return bool(_MEMORY_AMOUNT.search(text) and _MEMORY_AMOUNT.search(_COMMENT.sub("", text)))


def seems_to_have_block(text: str) -> bool:
    """Return whether such an amount is probably a request or a limit."""
    return seems_to_state_memory(text) and _SIDE_KEY.search(text) is not None


def is_compose(documents: Iterable[Document], name: str) -> bool:
    """Return whether the documents of a file are for Docker Compose, where 512m means 512Mi.

    Helm values can have ``services`` too, so the key alone does not decide.
    """
    for document in documents:
        data = document.data
        if isinstance(data, dict) and "services" in data and "kind" not in data:
            services = data["services"].values() if isinstance(data["services"], dict) else ()
            if "compose" in posixpath.basename(name).lower() or any(
                fields.lookup(service, "deploy", "resources") is not None for service in services
            ):
                return True
    return False


def _search(data: object) -> Iterator[tuple[str, Any, str | None]]:
    """Yield each collection, and each string that may state memory, with its path and container.

    What aliases repeat is searched once, unless it belongs to another container.
    """
    searched = set()
    pending: list[tuple[str, Any, str | None]] = []
    if isinstance(data, (dict, list)):
        pending.append(("$", data, None))
    while pending:
        path, value, container = entry = pending.pop()
        if (id(value), container) in searched or len(path) > _MAX_PATH_LENGTH:
            continue
        searched.add((id(value), container))
        if isinstance(value, str):
            yield entry
        elif isinstance(value, list) or not _is_schema(value):
            yield entry
            pending += reversed(list(_children(value, path)))


def _children(parent: Any, path: str) -> Iterator[tuple[str, Any, str | None]]:
    """Yield the collections in a collection, and the strings that may state memory."""
    is_list = isinstance(parent, list)
    name = fields.lookup(parent, "name")
    container = name if isinstance(name, str) and is_object_name(name) else None
    has_values_object = fields.lookup(parent, "valuesObject") is not None
    for key, value in enumerate(parent) if is_list else parent.items():
        if key == "values" and has_values_object:
            continue  # Argo CD then ignores it.
        is_yaml = isinstance(value, str) and MEMORY_KEY.search(value)
        if (is_yaml or isinstance(value, (dict, list))) and key not in _SKIPPED_KEYS:
            child_path = f"{path}[{key}]" if is_list else fields.member(path, str(key))
            yield child_path, value, None if is_yaml else container


def _patched_keys(operation: object) -> list[str]:
    """Return the keys below ``resources`` in the path that a JSON patch sets, if any."""
    if not isinstance(operation, dict) or operation.get("op") not in ("add", "replace"):
        return []
    path = operation.get("path")
    match = _PATCH_PATH.search(path) if isinstance(path, str) else None
    keys = match[1].split("/") if match else []
    return keys if keys and intended_side(keys[0]) else []


def _in_patch(
    operation: object, path: str, locate: _Locator, source: str
) -> Iterator[ResourcesBlock]:
    """Yield what an operation of a JSON patch states. `path` is that of its ``value``."""
    keys = _patched_keys(operation)
    body: Any = fields.lookup(operation, "value")
    for key in reversed(keys):
        body = {key: body}

    def in_file(inner_path: str) -> str:
        # With the path .../limits and the value {memory: 1Gi}, the wrapped amount is at
        # value.limits.memory, but the file has it at value.memory. Remove the added keys.
        return path + inner_path[len(".".join([path, *keys])) :]

    yield from _read_rearranged(body, path, in_file, locate, source)


def _parameters(parameters: Any, path: str) -> Iterator[_Parameter]:
    """Yield the Helm parameters that set an amount, from a list of names and values or a map."""
    is_list = isinstance(parameters, list)
    for key, item in enumerate(parameters) if is_list else parameters.items():
        if is_list:
            name, value = fields.lookup(item, "name"), fields.lookup(item, "value")
            value_path = f"{path}[{key}].value"
        else:
            name, value, value_path = key, item, fields.member(path, str(key))
        match = _PARAMETER_NAME.fullmatch(name) if isinstance(name, str) else None
        if match and intended_side(match["side"]):
            yield _Parameter(match["block"], match["side"], match["resource"], value, value_path)


def _in_parameters(
    parameters: Iterable[_Parameter], path: str, locate: _Locator, source: str
) -> Iterator[ResourcesBlock]:
    """Yield the blocks that Helm would make of its parameters."""
    bodies: dict[str, dict[str, dict[str, object]]] = defaultdict(lambda: defaultdict(dict))
    paths_in_file = {}
    for block, side, resource, value, value_path in parameters:
        block_path = f"{path}.{block}"
        bodies[block_path][side][resource] = value
        for part in (block_path, f"{block_path}.{side}", f"{block_path}.{side}.{resource}"):
            paths_in_file[part] = value_path
    for block_path, body in bodies.items():
        yield from _read_rearranged(
            dict(body), block_path, lambda part: paths_in_file.get(part, path), locate, source
        )


def _read_rearranged(
    body: object, path: str, in_file: Callable[[str], str], locate: _Locator, source: str
) -> Iterator[ResourcesBlock]:
    """Yield a block that its file has in another shape. `in_file` converts a path to that."""
    if block := _read_block(body, path, lambda part: locate(in_file(part)), source, {}):
        amounts = {
            (side, name): evolve(amount, field=_field(in_file(f"{path}.{side}.{name}")))
            for (side, name), amount in block.amounts.items()
        }
        yield evolve(block, amounts=amounts)


def _is_limit_range(value: object) -> bool:
    is_kind = fields.lookup(value, "kind") == "LimitRange"
    return is_kind and isinstance(fields.lookup(value, "spec", "limits"), list)


def _in_limit_range(
    body: Any, path: str, locate: _Locator, source: str
) -> Iterator[ResourcesBlock]:
    for index, item in enumerate(body["spec"]["limits"]):
        item_path = f"{path}.spec.limits[{index}]"
        amounts = {}
        for (side, key), name in product(LIMIT_RANGE_KEYS.items(), ("memory", "cpu")):
            if text := amount_text(fields.lookup(item, key, name)):
                anchor = f"{item_path}.{key}.{name}"
                amounts[side, name] = RawQuantity(text, _field(anchor), locate(anchor), anchor)
        # A minimum or an amount of CPU is checked only against another amount.
        if len(amounts) > 1 or any(name == "memory" and side != "min" for side, name in amounts):
            yield ResourcesBlock(
                source=source,
                field=_field(item_path),
                amounts=amounts,
                is_limit_range=True,
            )


def resembles_resources(path: str) -> bool:
    """Return whether a JSON path ends in a key like ``resources``, ``requests`` or ``limits``."""
    word = path.rpartition(".")[2].lower()
    # A typo can drop or swap the first letter. With any other initial, as in ulimits,
    # qosResources or source, it is a name of its own.
    names = (name for name in ("resources", *SIDES) if word.startswith((name[0], name[1])))
    return nearest(word, names, 0.8) is not None


def is_misplaced_amount(path: str) -> bool:
    """Return whether a JSON path ends in an amount that is outside ``requests`` and ``limits``."""
    return path.endswith((".resources.memory", ".resources.cpu"))


def _is_schema(value: Mapping[str, object]) -> bool:
    """Return whether a mapping is a JSON Schema or an OpenAPI document."""
    if "properties" in value:
        return "$schema" in value or value.get("type") == "object"
    return "paths" in value and ("openapi" in value or "swagger" in value)


def _blocks_in_yaml_string(
    text: str, path: str, locate: _Locator, source: str, string_nesting: int
) -> Iterator[ResourcesBlock]:
    """Yield the blocks in a string, or one with an error if it is YAML that cannot be parsed."""

    def line_in_file(line_in_string: int) -> int | None:
        # `locate` takes a line of a multi-line string as an index: $.values[3] is its third line.
        return locate(f"{path}[{line_in_string}]")

    def locate_inside(locate_in_string: _Locator, inner_path: str) -> int | None:
        return line_in_file(locate_in_string(inner_path) or 1)

    content = text.encode("utf-8", "replace")
    try:
        documents = parse_documents(content, source, allow_repeated_keys=True)
    except InputError as error:
        if _is_yaml_with_amounts(text, path) and not _is_template(content):
            last_line = text.rstrip().count("\n") + 1
            line = line_in_file(min(error.line or 1, last_line))
            yield ResourcesBlock(
                source=source,
                field=_field(path),
                amounts={},
                error=InputError(error.message, line=line),
            )
        return
    if is_compose(documents, path):
        return
    for document in documents:
        locator = partial(locate_inside, document.locate)
        for item in find_resources(document.data, locator, source, string_nesting=string_nesting):
            amounts = {
                key: evolve(amount, field=_field(f"{path}.{amount.field}"))
                for key, amount in item.amounts.items()
            }
            field = _field(f"{path}.{item.field}".rstrip("."))
            yield evolve(item, field=field, amounts=amounts, is_in_string=True)


def _is_template(content: bytes) -> bool:
    """Return whether unparsable text is a template. Plain YAML can quote one, as in an alert."""
    # A variable in a value stands for a word, so it does not excuse an error elsewhere.
    plain = b"\n".join(map(_without_variables, content.split(b"\n")))
    try:
        parse_documents(plain, "", allow_repeated_keys=True)
    except InputError as error:
        unquoted = _QUOTED_OR_COMMENT.sub(b"", plain)
        return has_template_syntax(unquoted) or is_template_error(error, plain)
    return True


def _without_variables(line: bytes) -> bytes:
    key, separator, value = line.partition(b": ")
    return key + separator + _VARIABLE.sub(b"word", value)


def _is_yaml_with_amounts(text: str, path: str) -> bool:
    """Return whether unparsable text is meant as YAML, and has memory below requests or limits."""
    uncommented = (line.partition("#")[0].rstrip() for line in text.expandtabs().splitlines())
    lines = [line for line in uncommented if line not in ("", "---")]
    if not (_YAML_PATH.search(path) or _YAML_START.match("\n".join(lines))):
        return False  # A script or a manual can quote YAML.
    side_indent = None  # the indentation of the requests or limits that the line is in, if any
    for line in lines:
        indent = len(line) - len(line.lstrip())
        if side := _SIDE_KEY.search(line):
            side_indent = indent
        elif side_indent is None or indent <= side_indent:
            side_indent = None
            continue
        if _MEMORY_FIELD.search(line, side.end() if side else 0):
            return True
    return False


def _field(path: str) -> str:
    return path.removeprefix("$").removeprefix(".")
