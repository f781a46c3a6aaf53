"""Decode checkpoint JSON with the semantics of Go's ``encoding/json``.

Go decodes a repeated field into the value that it already has, which is `current` here. null
clears a map, and an object is merged into it. For any other type, Go records an error and goes on.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, repeat
from typing import NamedTuple, cast

from memqos.formats.gojson import Object, TypeErrors, Value
from memqos.memory_manager.state import (
    Block,
    CheckpointContent,
    ContainerAssignments,
    MachineState,
    MemoryTable,
    NUMANodeState,
    PodAssignments,
)


_NAMES = (
    "policyname",
    "machinestate",
    "entries",
    "podentries",
    "checksum",
    "data",
    "datachecksum",
)


class Decoded(NamedTuple):
    """The decoded fields of a checkpoint in any format, and the type errors found in them."""

    content: CheckpointContent
    checksum: int
    has_checksum: bool
    data: str
    data_checksum: int
    errors: tuple[tuple[str, str], ...]
    unknown_fields: tuple[str, ...]

    def type_error(self, fields: tuple[str, ...]) -> str | None:
        """Return the first type error in the document root or in one of `fields`."""
        return next((text for field, text in self.errors if field in ("", *fields)), None)


def decode(document: Value, names: Iterable[str] = _NAMES) -> Decoded:
    """Decode a checkpoint. An absent top-level map becomes empty, and null becomes None.

    `names` are the top-level fields to decode, in lowercase.
    """
    type_errors: list[tuple[str, str]] = []
    root_errors = TypeErrors()
    policy_name = data = ""
    checksum = data_sum = 0
    has_checksum = False
    state: MachineState | None = {}
    entries: ContainerAssignments | None = {}
    pod_entries: PodAssignments | None = {}
    for field, value in root_errors.fields(document, {name: name for name in names}, "$"):
        errors = TypeErrors()
        if field == "policyname":
            policy_name = errors.string(value, policy_name, "$.policyName")
        elif field == "machinestate":
            state = _machine_state(errors, value, state)
        elif field == "entries":
            entries = _entries(errors, value, entries)
        elif field == "podentries":
            pod_entries = _pod_entries(errors, value, pod_entries)
        elif field == "checksum":
            has_checksum = value is not None
            checksum = errors.integer(value, checksum, "$.checksum", signed=False)
        elif field == "data":
            data = errors.string(value, data, "$.data")
        else:  # "datachecksum", the last of `_NAMES`
            data_sum = errors.integer(value, data_sum, "$.dataChecksum", signed=False)
        root_errors.unknown_fields += errors.unknown_fields
        if errors.first:
            type_errors.append((field, errors.first))
    if root_errors.first:
        type_errors.append(("", root_errors.first))
    return Decoded(
        content=CheckpointContent(
            policy_name=policy_name, machine_state=state, entries=entries, pod_entries=pod_entries
        ),
        checksum=checksum,
        has_checksum=has_checksum,
        data=data,
        data_checksum=data_sum,
        errors=tuple(type_errors),
        unknown_fields=tuple(root_errors.unknown_fields),
    )


def _machine_state(
    errors: TypeErrors, value: Value, current: MachineState | None
) -> MachineState | None:
    path = "$.machineState"
    if value is None:
        return None
    if not isinstance(value, Object):
        errors.add(value, "an object", path)
        return current
    state = dict(current or {})
    for key, item in value:
        node_id = errors.int_key(key, path)
        node = None if item is None else _node(errors, item, f"{path}.{key}")
        if node_id is not None:
            state[node_id] = node
    return state


_NODE_FIELDS = {"numberofassignments": "count", "memorymap": "map", "cells": "cells"}
_TABLE_FIELDS = {
    "total": "total",
    "systemreserved": "system_reserved",
    "allocatable": "allocatable",
    "reserved": "reserved",
    "free": "free",
}
_BLOCK_FIELDS = {"numaaffinity": "affinity", "type": "type", "size": "size"}
_POD_FIELDS = {"memoryblocks": "blocks"}


def _node(errors: TypeErrors, value: Value, path: str) -> NUMANodeState:
    count = 0
    cells = None
    tables: TableMap | None = None
    for field, item in errors.fields(value, _NODE_FIELDS, path):
        if field == "count":
            count = errors.integer(item, count, f"{path}.numberOfAssignments", signed=True)
        elif field == "map":
            tables = _memory_map(errors, item, tables, f"{path}.memoryMap")
        else:
            cells = _integers(errors, item, cells, f"{path}.cells")
    return NUMANodeState(count, tables, cells)


type TableMap = dict[str, MemoryTable | None]


def _memory_map(
    errors: TypeErrors, value: Value, current: TableMap | None, path: str
) -> TableMap | None:
    if value is None:
        return None
    tables = dict(current or {})
    if not isinstance(value, Object):
        errors.add(value, "an object", path)
        return tables
    for key, item in value:
        tables[key] = None if item is None else _table(errors, item, f"{path}.{key}")
    return tables


def _table(errors: TypeErrors, value: Value, path: str) -> MemoryTable:
    sizes: dict[str, int] = {}
    for field, item in errors.fields(value, _TABLE_FIELDS, path):
        sizes[field] = errors.integer(item, sizes.get(field, 0), f"{path}.{field}", signed=False)
    return MemoryTable(**sizes)


def _entries(
    errors: TypeErrors, value: Value, current: ContainerAssignments | None
) -> ContainerAssignments | None:
    path = "$.entries"
    if value is None:
        return None
    if not isinstance(value, Object):
        errors.add(value, "an object", path)
        return current
    entries = dict(current or {})
    for pod, item in value:
        if item is None:
            entries[pod] = None
        elif isinstance(item, Object):
            entries[pod] = {
                container: _blocks(errors, blocks, None, f"{path}.{pod}.{container}")
                for container, blocks in item
            }
        else:
            errors.add(item, "an object", f"{path}.{pod}")
    return entries


def _pod_entries(
    errors: TypeErrors, value: Value, current: PodAssignments | None
) -> PodAssignments | None:
    path = "$.podEntries"
    if value is None:
        return None
    if not isinstance(value, Object):
        errors.add(value, "an object", path)
        return current
    entries = dict(current or {})
    for pod, item in value:
        blocks: tuple[Block, ...] | None = None
        pod_path = f"{path}.{pod}"
        for _, field_value in errors.fields(item, _POD_FIELDS, pod_path):
            blocks = _blocks(errors, field_value, blocks, f"{pod_path}.memoryBlocks")
        entries[pod] = blocks
    return entries


def _elements[T](
    errors: TypeErrors, value: Value, current: tuple[T, ...] | None, empty: T, path: str
) -> Iterable[tuple[Value, T]] | None:
    """Pair each item of a JSON array with the value already decoded at the same index.

    If a JSON object has the same array field twice, Go decodes the second array into the elements
    of the first.
    """
    if value is None:
        return None
    if type(value) is not list:  # `Object` is a subclass of list, so isinstance would accept it.
        errors.add(value, "an array", path)
        # Go leaves the array unchanged. Decoding null into each element has the same effect.
        return [(None, old) for old in current] if current is not None else None
    return zip(cast("list[Value]", value), chain(current or (), repeat(empty)), strict=False)


def _integers(
    errors: TypeErrors, value: Value, current: tuple[int, ...] | None, path: str
) -> tuple[int, ...] | None:
    elements = _elements(errors, value, current, 0, path)
    if elements is None:
        return None
    return tuple(
        errors.integer(item, old, f"{path}[{index}]", signed=True)
        for index, (item, old) in enumerate(elements)
    )


def _blocks(
    errors: TypeErrors, value: Value, current: tuple[Block, ...] | None, path: str
) -> tuple[Block, ...] | None:
    elements = _elements(errors, value, current, Block(), path)
    if elements is None:
        return None
    return tuple(
        _block(errors, item, old, f"{path}[{index}]") for index, (item, old) in enumerate(elements)
    )


def _block(errors: TypeErrors, value: Value, block: Block, path: str) -> Block:
    affinity = block.numa_affinity
    type_ = block.type
    size = block.size
    for field, item in errors.fields(value, _BLOCK_FIELDS, path):
        if field == "affinity":
            affinity = _integers(errors, item, affinity, f"{path}.numaAffinity")
        elif field == "type":
            type_ = errors.string(item, type_, f"{path}.type")
        else:
            size = errors.integer(item, size, f"{path}.size", signed=False)
    return Block(affinity, type_, size)
