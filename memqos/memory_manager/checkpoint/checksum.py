"""Calculate the checksum of a Memory Manager checkpoint.

kubelet prints the checkpoint struct with go-spew's ``%#v`` and hashes that text with FNV-1a.
Source: kubelet's checkpointmanager package and go-spew 1.1.1.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from memqos.memory_manager.state import Block, CheckpointContent, MemoryTable, NUMANodeState


#: The Go type name that all formats hash.
STRUCT_NAME = "MemoryManagerCheckpoint"
#: The name that 1.36 accepts without PodLevelResourceManagers. Newer kubelets reject it.
STRUCT_NAME_V1 = "MemoryManagerCheckpointV1"


def fnv1a_32(data: bytes, value: int = 2166136261) -> int:
    """Return the 32-bit FNV-1a hash. Pass an earlier hash as `value` to continue it."""
    for byte in data:
        value = (value ^ byte) * 16777619 & 0xFFFFFFFF
    return value


class Checksums(NamedTuple):
    """A checkpoint's checksums in formats v1 and v2. Only v2 covers ``podEntries``."""

    v1: int
    v2: int


def content_checksums(content: CheckpointContent, struct_name: str = STRUCT_NAME) -> Checksums:
    """Calculate the v1 and v2 checksums, hashing their common prefix only once."""
    text = dump(content, struct_name)
    common = fnv1a_32(text.common.encode())
    return Checksums(
        fnv1a_32(text.v1_end.encode(), common), fnv1a_32(text.v2_end.encode(), common)
    )


def data_checksum(data: str) -> int:
    """Calculate the ``dataChecksum`` field of a v3 checkpoint from its ``data`` string."""
    return fnv1a_32(b"(string)" + data.encode())


class Dump(NamedTuple):
    """The text that kubelet hashes to calculate a checkpoint's checksum.

    Formats v1 and v2 share the start of the text, but each has its own ending.
    """

    common: str
    v1_end: str
    v2_end: str


def dump(content: CheckpointContent, struct_name: str = STRUCT_NAME) -> Dump:
    """Format a checkpoint exactly as go-spew's ``%#v`` does."""
    writer = _Writer()
    writer.text(f"(*state.{struct_name}){{PolicyName:")
    writer.scalar("string", content.policy_name)
    writer.text(" MachineState:")
    writer.mapping("state.NUMANodeMap", content.machine_state, writer.node)
    writer.text(" Entries:")
    writer.open("state.ContainerMemoryAssignments")
    writer.text(_map(content.entries, lambda containers: _map(containers, _blocks)))
    pods = _map(content.pod_entries, _pod_entry)
    end = " Checksum:(checksum.Checksum)0}"
    return Dump("".join(writer.parts), end, f" PodEntries:(state.PodMemoryAssignments){pods}{end}")


# Assignments contain no pointers, so only their struct fields are printed with a type.


def _map[V](values: Mapping[str, V] | None, write: Callable[[V], str]) -> str:
    if values is None:
        return "<nil>"
    # Go sorts by UTF-8 bytes, which matches Python's order of code points.
    return f"map[{' '.join([f'{key}:{write(values[key])}' for key in sorted(values)])}]"


def _pod_entry(blocks: tuple[Block, ...] | None) -> str:
    return f"{{MemoryBlocks:([]state.Block){_blocks(blocks)}}}"


def _blocks(blocks: tuple[Block, ...] | None) -> str:
    return "<nil>" if blocks is None else f"[{' '.join(map(_block, blocks))}]"


def _block(block: Block) -> str:
    return (
        f"{{NUMAAffinity:([]int){_integers(block.numa_affinity)} "
        f"Type:(v1.ResourceName){block.type} "
        f"Size:(uint64){block.size}}}"
    )


def _integers(values: tuple[int, ...] | None) -> str:
    return "<nil>" if values is None else f"[{' '.join(map(str, values))}]"


class _Writer:
    """A reproduction of go-spew's output for the policy name and machine state.

    go-spew sets a flag to omit the type of each map key, map value and slice element. Every value
    except a nil pointer clears the flag, so the value after a nil pointer also loses its type.
    `hide_type` models that flag.
    """

    def __init__(self) -> None:
        self.parts: list[str] = []
        self.hide_type = False

    def text(self, text: str) -> None:
        self.parts.append(text)

    def open(self, type_name: str) -> None:
        if not self.hide_type:
            self.parts.append(f"({type_name})")
        self.hide_type = False

    def scalar(self, type_name: str, value: str | int) -> None:
        self.open(type_name)
        self.parts.append(str(value))

    def mapping[K, V](
        self, type_name: str, values: Mapping[K, V] | None, write: Callable[[V], None]
    ) -> None:
        self.open(type_name)
        if values is None:
            self.text("<nil>")
            return
        self.text("map[")
        for number, key in enumerate(sorted(values)):  # type: ignore[type-var]  # int or str
            self.text(f" {key}:" if number else f"{key}:")
            self.hide_type = True
            write(values[key])
        self.text("]")

    def pointer[V](self, value: V | None, write: Callable[[V], None]) -> None:
        if value is None:
            self.text("<nil>")
        else:
            self.text("<*>{")
            self.hide_type = False
            write(value)
            self.text("}")

    def integers(self, values: tuple[int, ...] | None) -> None:
        self.open("[]int")
        self.text(_integers(values))

    def node(self, node: NUMANodeState | None) -> None:
        self.pointer(node, self._node_fields)

    def _node_fields(self, node: NUMANodeState) -> None:
        self.text("NumberOfAssignments:")
        self.scalar("int", node.number_of_assignments)
        self.text(" MemoryMap:")
        self.mapping(
            "map[v1.ResourceName]*state.MemoryTable",
            node.memory_map,
            lambda table: self.pointer(table, self._table_fields),
        )
        self.text(" Cells:")
        self.integers(node.cells)

    def _table_fields(self, table: MemoryTable) -> None:
        self.text("TotalMemSize:")
        self.scalar("uint64", table.total)
        self.text(" SystemReserved:")
        self.scalar("uint64", table.system_reserved)
        self.text(" Allocatable:")
        self.scalar("uint64", table.allocatable)
        self.text(" Reserved:")
        self.scalar("uint64", table.reserved)
        self.text(" Free:")
        self.scalar("uint64", table.free)
