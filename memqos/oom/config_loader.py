"""Where an ``OOMConfig`` stands in what people hold, and what patches make of it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from memqos._util import nearest
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import is_field_name


KIND = "OOMConfig"
TRIGGER_FIELD = "triggerExpression"
RANKING_FIELD = "cgroupRankingExpression"
EXPRESSIONS = (TRIGGER_FIELD, RANKING_FIELD)
_POLICY = (*EXPRESSIONS, "strictCgroupClassOrdering", "sampleInterval")
FIELDS = ("apiVersion", "kind", *_POLICY)
_FORMAT_HINT = "pass the output of 'talosctl get machineconfig -o yaml'"
# Below these keys, tools that make machine configurations keep patches, as data or as text.
_HOLDERS = frozenset(
    {"patches", "configPatches", "config_patches", "strategicPatches", "inline", "data"}
)
# The kinds of Cluster API and Omni that have patches.
_PATCH_OWNERS = re.compile(r"Talos\w+|Cluster|ControlPlane|Workers|Machine")
_MEANT = re.compile("oom_?config|triggerExpression|cgroupRanking", re.IGNORECASE)
_FILE = re.compile(r"@?\S{0,255}oom\S{0,255}\.ya?ml", re.IGNORECASE)


def _read(source: str | bytes | Iterable[object]) -> list[object]:
    """Return the documents of a text, and those that stand inside others.

    ``talosctl get machineconfig -o yaml`` prints a resource for each node, with the configuration
    as text below ``spec``; talhelper, Omni and Cluster API keep patches as text.

    Raises:
        InputError: it is not YAML, or several nodes or patches have different OOMConfigs.
    """
    found: list[object] = []
    patches: list[object] = []
    nodes: dict[tuple[str, str], list[object]] = {}
    documents = _documents(source)
    has_config = any(map(_is_talos_config, documents))
    for document in documents:
        resource = _resource(document)
        if resource is None:
            found.append(document)
            if has_config and _is_unrelated(document):
                continue
            inner = _embedded(document, held=isinstance(document, list))
            patches += [each for each in inner if each is not document]
            continue
        node, identifier, spec = resource
        nodes[node, identifier] = _documents(spec) if isinstance(spec, str) else [spec]
    ours = list(filter(_is_ours, patches))
    if any(patch != ours[0] for patch in ours):
        raise InputError("the patches contain different OOMConfigs; pass only one of them")
    patches = [patch for patch in patches if not _is_ours(patch)]
    patches += [patch for patch in ours[:1] if patch not in found]
    # Beside the active configuration there may be the one that is saved for the next boot.
    active = {
        node: inner
        for (node, identifier), inner in nodes.items()
        if identifier != "persistent" or (node, "v1alpha1") not in nodes
    }
    policies = [list(filter(_is_ours, inner)) for inner in active.values()]
    if any(policy != policies[0] for policy in policies):
        names = ", ".join(node or "unknown" for node in active)
        raise InputError(f"nodes {names} have different OOMConfigs; pass only one of them")
    return found + patches + next(iter(active.values()), [])


def _is_talos_config(document: object) -> bool:
    is_machine_config = isinstance(document, dict) and "machine" in document
    return is_machine_config or _is_ours(document) or _resource(document) is not None


def _is_unrelated(document: object) -> bool:
    """Return whether a document, such as a ConfigMap, can hold text that is not a patch."""
    kind = document.get("kind") if isinstance(document, dict) else None
    return isinstance(kind, str) and not _PATCH_OWNERS.fullmatch(kind)


def _documents(source: str | bytes | Iterable[object]) -> list[object]:
    if isinstance(source, str):
        source = source.encode("utf-8", "surrogatepass")
    if isinstance(source, bytes):
        found = parse_documents(source, "", raw_keys=EXPRESSIONS, hint=_FORMAT_HINT)
        return [document.data for document in found]
    return [source] if isinstance(source, Mapping) else list(source)


def _resource(document: object) -> tuple[str, str, object] | None:
    """Return node, ID and spec of a MachineConfig resource; None for anything else."""
    if not isinstance(document, dict) or not isinstance(document.get("metadata"), dict):
        return None
    metadata = document["metadata"]
    if not str(metadata.get("type")).startswith("MachineConfig"):
        return None
    return str(document.get("node") or ""), str(metadata.get("id")), document.get("spec")


def _embedded(value: object, *, held: bool = False) -> Iterator[object]:
    """Yield documents that are kept as patches somewhere below a value, and names of files."""
    if isinstance(value, str):
        if held and _FILE.fullmatch(value):
            yield value
        elif held and _MEANT.search(value):  # others may be scripts
            yield from (each for each in _documents(value) if isinstance(each, dict))
    elif isinstance(value, dict):
        if _is_ours(value) or (held and "kind" in value):
            yield value
        for key, item in value.items():
            yield from _embedded(item, held=held or key in _HOLDERS)
    elif isinstance(value, list):
        for item in value:
            yield from _embedded(item, held=held)


def _is_ours(document: object) -> bool:
    return isinstance(document, dict) and document.get("kind") == KIND


def find_configs(source: str | bytes | Iterable[object]) -> list[Mapping[str, Any]]:
    """Return the OOMConfigs in a text; a whole machine configuration may have none.

    Raises:
        InputError: there is neither, or a document that was meant to be an OOMConfig.
    """
    found: list[Mapping[str, Any]] = []
    others: list[str] = []
    is_whole = False
    for document in _read(source):
        if document is None:
            continue
        if not isinstance(document, dict):
            others.append(_describe_other(document))
            continue
        kind = document.get("kind")
        if kind == KIND:
            found.append(document)
            continue
        if _is_meant(kind):
            raise InputError(f"found kind {kind!r}, expected {KIND}; check the spelling")
        if kind is None and (given := [name for name in _POLICY if name in document]):
            raise InputError(f"{given[0]} is in a document without a kind: add kind: {KIND}")
        is_whole = is_whole or (kind is None and {"version", "machine"} <= document.keys())
        others.append(_describe(document))
    if not found and not is_whole:
        what = ", ".join(dict.fromkeys(others)) or "nothing"
        raise InputError(f"the input has no {KIND}: found {what}, expected kind: {KIND}")
    return found


def field_lines(source: bytes) -> dict[str, int]:
    """Return the 1-based line of each key that starts exactly one line. For display only."""
    lines: dict[str, list[int]] = {}
    for number, line in enumerate(source.split(b"\n"), start=1):
        if key := re.match(rb'\s*"?(\w+)"?:', line):
            lines.setdefault(key[1].decode(), []).append(number)
    return {key: numbers[0] for key, numbers in lines.items() if len(numbers) == 1}


def _is_meant(kind: object) -> bool:
    """Tell a kind that is misspelt; Talos has many that end in Config."""
    name = str(kind).lower()
    return "oom" in name or bool(nearest(name, [KIND.lower()], 0.8))


def _describe_other(document: object) -> str:
    if isinstance(document, str) and _FILE.fullmatch(document):
        return f"a reference to the file {document.removeprefix('@')}"
    return "a list" if isinstance(document, list) else "plain text"


def _describe(document: Mapping[Any, Any]) -> str:
    if document.get("kind"):
        return f"kind {str(document['kind'])[:40]!r}"
    metadata = document.get("metadata")
    if isinstance(metadata, dict) and metadata.get("type"):
        return f"a resource of type {str(metadata['type'])[:40]!r}"
    names = ", ".join(key for key in list(document)[:3] if is_field_name(key))
    return f"an object with {names}" if names else "an empty object"


def _merge(base: Mapping[str, object], patch: Mapping[str, object]) -> dict[str, object]:
    """Apply a patch as Talos does: omitted fields are kept, except for the expressions."""
    if patch.get("$patch") == "delete":
        return {}

    def is_set(key: str, value: object) -> bool:
        zeros = ("", "0", "0s") if key == "sampleInterval" else ("",)
        return key not in FIELDS or (value is not None and str(value) not in zeros)

    kept = {key: value for key, value in base.items() if key not in EXPRESSIONS}
    return {**kept, **{key: value for key, value in patch.items() if is_set(key, value)}}


def set_expressions(document: Mapping[str, object]) -> list[str]:
    """Name the expressions that a document sets; an empty one is none."""
    return [name for name in EXPRESSIONS if document.get(name) not in (None, "")]


def apply_patches(
    documents: Iterable[Mapping[str, Any]], patches: Iterable[str | bytes | Iterable[object]]
) -> tuple[Mapping[str, object], list[str], list[str]]:
    """Return the patched OOMConfig, the expressions that patches reset, and notes.

    Raises:
        InputError: there is no OOMConfig in a patch.
    """
    changes = list(documents)
    for number, patch in enumerate(patches, start=1):
        try:
            changes += find_configs(patch)
        except InputError as error:
            raise error.locate(source=f"patch {number}") from None
    document: Mapping[str, object] = {}
    notes = []
    ever_set: set[str] = set()
    for change in changes:
        document = _merge(document, change)
        ever_set.update(set_expressions(document))
        if change.get("$patch") == "delete":
            notes = [f"a patch removes the {KIND}: Talos' defaults apply"]
            ever_set.clear()
    reset_fields = [name for name in EXPRESSIONS if name in ever_set and name not in document]
    return document, reset_fields, notes
