"""Read the WorkloadResourceConfig and the CPUPartitionConfig in one file of Talos.

Talos decodes each file by itself, but validates only the result of all patches. This module does
the first step, and `resource_entries` does the second.

Source: pkg/machinery/config/types/runtime and configloader/internal/decoder of Talos 1.15.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, Final

from memqos.base.wording import join_words, nearest
from memqos.formats import fields
from memqos.formats.talos import is_deleted
from memqos.formats.talos_sizes import parse_talos_percentage, parse_talos_size
from memqos.kubelet.sources.files.document_fields import Field
from memqos.kubelet.sources.settings.resource_entries import ROOTS, Entry, Flaw
from memqos.kubelet.talos_resources import PARTITION_KIND, WORKLOAD_KIND


class _Type(Enum):
    """The type of a field without children. Each value describes it."""

    SIZE = "a size, such as 2GiB"
    LIMIT = "a size, such as 2GiB, or a percentage of at most 100%"
    CPUS = "a CPU list, such as 2-7"
    UNRELATED = "not read"


_HEADER: Final = dict.fromkeys(("apiVersion", "kind"), _Type.UNRELATED)
_SCHEMAS: Final[Mapping[str, Mapping[str, Any]]] = {
    WORKLOAD_KIND: {
        **_HEADER,
        "reserved": {"memory": _Type.SIZE},
        **{root: {"memory": {"limit": _Type.LIMIT}} for root in ROOTS},
    },
    PARTITION_KIND: {
        **_HEADER,
        **dict.fromkeys(("init", "system", "podruntime", *ROOTS), _Type.UNRELATED),
        "kubepods": {"cpus": _Type.CPUS},
    },
}


def is_resource_document(document: Field) -> bool:
    """Return whether a document has one of the two kinds."""
    return str(fields.lookup(document.value, "kind")) in _SCHEMAS


def read_resource_entries(documents: Sequence[Field], *, is_patch: bool) -> Iterator[Entry]:
    """Yield what a file sets and deletes in the two documents, in the order that Talos applies it.

    Raises:
        InputError: A value is encrypted, or contains a variable.
    """
    seen_kinds = set()
    for document in filter(is_resource_document, documents):
        kind = document.value["kind"]
        if document.value.get("apiVersion") != "v1alpha1":
            flaw = Flaw("apiVersion is not v1alpha1", "Set apiVersion to v1alpha1.")
            yield _entry((kind,), document, flaw=flaw)
        if kind in seen_kinds and not is_patch:
            flaw = Flaw("the file has two such documents", "Join the two documents into one.")
            yield _entry((kind,), document, flaw=flaw)
        seen_kinds.add(kind)
        entries = list(_read_section((kind,), document, _SCHEMAS[kind]))
        deletions = [entry for entry in entries if entry.is_deletion]
        if not is_patch:
            flaw = Flaw("$patch is used outside a patch", "Move the deletion into a patch file.")
            deletions = [entry._replace(is_deletion=False, flaw=flaw) for entry in deletions]
        yield from deletions
        yield from (entry for entry in entries if not entry.is_deletion)


def _read_section(
    keys: tuple[str, ...], section: Field, schema: Mapping[str, Any]
) -> Iterator[Entry]:
    if is_deleted(section.value):
        yield _entry(keys, section, is_deletion=True)
        return
    if not isinstance(section.value, dict):
        fields.require_literal(section.value, section.path)
        fix = f"Put the value below the key {next(iter(schema))}."
        yield _entry(keys, section, flaw=Flaw(f"{_name(keys)} is not a map", fix))
        return

    if not _only_deletes(section.value):
        yield _entry(keys, section)
    for key in section.value:
        child, child_keys = section.get(str(key)), (*keys, str(key))
        if key not in schema:
            yield _entry(child_keys, child, flaw=_unknown_field(child_keys, schema))
        elif child.value is None or schema[key] is _Type.UNRELATED:
            continue
        elif isinstance(schema[key], _Type):
            yield _read_value(child_keys, child, schema[key])
        else:
            yield from _read_section(child_keys, child, schema[key])


def _only_deletes(value: object) -> bool:
    """Return whether a part of a patch has nothing but deletions, and so creates no section."""
    if not isinstance(value, dict) or not value:
        return False
    return is_deleted(value) or all(map(_only_deletes, value.values()))


def _read_value(keys: tuple[str, ...], field: Field, expected: _Type) -> Entry:
    if is_deleted(field.value):
        return _entry(keys, field, is_deletion=True)
    fields.require_literal(field.value, field.path)
    text = str(field.value)
    is_scalar = not isinstance(field.value, (dict, list))
    # YAML has made a float of 1e9, which is a quantity in Kubernetes, but no size in Talos.
    has_exponent = isinstance(field.value, float) and field.value.is_integer()
    if is_scalar and not has_exponent and _can_decode(text, expected):
        return _entry(keys, field, text=text)
    name = _name(keys)
    flaw = Flaw(f"the value of {name} is malformed", f"Write {name} as {expected.value}.")
    return _entry(keys, field, flaw=flaw)


def _can_decode(text: str, expected: _Type) -> bool:
    if not text or expected is _Type.CPUS:
        return True
    if expected is _Type.LIMIT and "%" in text:
        return parse_talos_percentage(text) is not None
    return parse_talos_size(text) is not None


def _unknown_field(keys: tuple[str, ...], schema: Mapping[str, Any]) -> Flaw:
    *parents, key = keys
    # A key that is not a name can be a misplaced secret.
    name = _name((*parents, key if fields.is_field_name(key) else "***"))
    if similar := nearest(key, schema, 0.75):
        fix = f"Rename the field to {similar}."
    else:
        known = [known for known in schema if known not in _HEADER]
        fix = f"Move or remove the field. Talos accepts only {join_words(known)} there."
    return Flaw(f"the field {name} is unknown", fix, is_unknown_field=True)


def _name(keys: tuple[str, ...]) -> str:
    return ".".join(keys[1:])


def _entry(keys: tuple[str, ...], field: Field, **attributes: Any) -> Entry:
    return Entry(keys, line=field.locate(field.path), **attributes)
