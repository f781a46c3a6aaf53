"""Parse the NUMA topology as cAdvisor does, and build kubelet's default machine state."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from attrs import field, frozen

from memqos.base._util import parse_int
from memqos.base.arguments import (
    plain_int,
    plain_scalar,
    require_booleans,
    require_items,
    require_unsigned,
)
from memqos.base.quantity import bytes_quantity
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.k0s_logs import unwrap_k0s
from memqos.memory_manager.state import MEMORY, UINT64, MachineState, MemoryTable, NUMANodeState
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


_MEM_TOTAL = r"MemTotal:\s*([0-9]+) kB"
# A cAdvisor NUMA node in Go syntax. The last group is empty if the node has no CPUs.
# {Id:0 Memory:9 HugePages:[{PageSize:2048 NumPages:0}] Cores:[{Id:0}]}
_LOGGED_NODE = r"\{Id:(\d{1,9}) Memory:(\d{1,18}) (?:HugePages:\[([^][]*)\] )?Cores:\[(\{?)"
_LOGGED_HUGEPAGES = r"PageSize:(\d{1,9}) NumPages:(\d{1,18})"
_HUGEPAGES_DIRECTORY = r"hugepages-([0-9]+)kB"

#: Bytes reserved for the system, by NUMA node ID and resource name.
type SystemReserved = Mapping[int, Mapping[str, int]]


@frozen
class Hugepages:
    """The hugepages of one size on one NUMA node.

    Attributes:
        page_size_kib: The page size in KiB.
        pages: The number of pages.
    """

    page_size_kib: int = field(converter=plain_int)
    pages: int = field(converter=plain_int)

    def __attrs_post_init__(self) -> None:
        require_unsigned(self.page_size_kib, "page_size_kib")
        require_unsigned(self.pages, "pages")

    @property
    def resource(self) -> str:
        """The resource name, such as ``hugepages-2Mi``."""
        return f"hugepages-{bytes_quantity(self.page_size_kib * 1024)}"

    @property
    def total_bytes(self) -> int:
        """The total size of the pages in bytes, wrapping at 2^64 as in kubelet."""
        return self.pages * self.page_size_kib * 1024 & UINT64


def _to_hugepages(hugepages: Sequence[Hugepages] | None) -> tuple[Hugepages, ...] | None:
    if hugepages is None:
        return None
    require_items(hugepages, Hugepages, "hugepages")
    return tuple(hugepages)


@frozen
class NUMANode:
    """One NUMA node.

    Attributes:
        id: The NUMA node ID.
        memory_bytes: MemTotal, including hugepages.
        hugepages: One entry per supported page size, even with zero pages. None if unknown.
        has_cpus: False for a memory-only node, such as hot-pluggable GPU or CXL memory.
    """

    id: int = field(converter=plain_int)
    memory_bytes: int = field(converter=plain_int)
    hugepages: tuple[Hugepages, ...] | None = field(converter=_to_hugepages)
    has_cpus: bool = field(default=True, converter=plain_scalar)

    def __attrs_post_init__(self) -> None:
        require_unsigned(self.id, "id")
        require_unsigned(self.memory_bytes, "memory_bytes")
        require_booleans(has_cpus=self.has_cpus)


def _to_nodes(nodes: Sequence[NUMANode]) -> tuple[NUMANode, ...]:
    require_items(nodes, NUMANode, "nodes")
    return tuple(nodes)


@frozen
class Machine:
    """The NUMA topology of a machine.

    Attributes:
        nodes: The NUMA nodes.
        capacity_bytes: MemTotal of the entire machine.
    """

    nodes: tuple[NUMANode, ...] = field(converter=_to_nodes)
    capacity_bytes: int = field(converter=plain_int)

    def __attrs_post_init__(self) -> None:
        require_unsigned(self.capacity_bytes, "capacity_bytes")
        if len({node.id for node in self.nodes}) != len(self.nodes):
            raise InputError("nodes must have distinct IDs")

    @property
    def hugepages_bytes(self) -> dict[str, int] | None:
        """Hugepage capacity by resource name, or None if it is unknown for a NUMA node."""
        capacity: dict[str, int] = {}
        for node in self.nodes:
            if node.hugepages is None:
                return None
            for size in node.hugepages:
                capacity[size.resource] = capacity.get(size.resource, 0) + size.total_bytes
        return capacity


def parse_mem_total(text: str) -> int:
    """Read MemTotal in bytes from ``nodeN/meminfo`` or ``/proc/meminfo``.

    Raises:
        InputError: There is no MemTotal line.
    """
    match = re.search(_MEM_TOTAL, text)
    if match is None or len(match[1]) > 20:  # A 64-bit number has at most 20 digits.
        raise InputError(
            "the file has no 'MemTotal: … kB' line, so cAdvisor would find no NUMA topology"
        )
    return parse_int(match[1]) * 1024 & UINT64


def parse_numa_node(
    node_id: int, meminfo: str, pages: Mapping[str, str] | None, cpulist: str = ""
) -> NUMANode:
    """Parse the files in ``/sys/devices/system/node/nodeN``.

    Args:
        node_id: The NUMA node ID.
        meminfo: The contents of ``meminfo``.
        pages: The contents of each ``nr_hugepages`` by directory name, or None if unknown.
        cpulist: The contents of ``cpulist``, including the newline, or "" if unknown.

    Raises:
        InputError: A file is malformed.

    >>> parse_numa_node(0, "Node 0 MemTotal: 4096 kB", {"hugepages-2048kB": "1"}).memory_bytes
    4194304
    """
    hugepages = None if pages is None else tuple(_hugepages(*item) for item in pages.items())
    # The cpulist of a NUMA node without CPUs is "\n". If the file is unknown, assume it has CPUs.
    has_cpus = cpulist == "" or bool(cpulist.strip())
    return NUMANode(node_id, parse_mem_total(meminfo), hugepages, has_cpus)


def _hugepages(name: str, nr_hugepages: str) -> Hugepages:
    match = re.fullmatch(_HUGEPAGES_DIRECTORY, name)
    pages = nr_hugepages.strip()
    if match is None:
        raise InputError(f"{name!r} is not of the form hugepages-<size>kB")
    if not re.fullmatch(r"[0-9]{1,20}", pages):
        raise InputError(f"nr_hugepages of {name} is {pages[:40]!r}, not a number")
    return Hugepages(parse_int(match[1]), parse_int(pages))


def parse_machine_info(document: object) -> Machine:
    """Parse a decoded cAdvisor MachineInfo document.

    If ``memory_capacity`` is missing, the capacity is the sum of the NUMA nodes.

    Args:
        document: The MachineInfo, as plain data.

    Returns:
        The NUMA nodes and the capacity, in bytes.

    Raises:
        InputError: A field is missing or has the wrong type.
    """
    root = fields.mapping(document, "$")
    if not isinstance(root.get("topology"), list):
        raise MissingInputError(
            MissingInput.NUMA_TOPOLOGY,
            (
                "expected cAdvisor's MachineInfo (GET /api/v1.3/machine). kubelet does not "
                "serve that endpoint; use memqos snapshot instead"
            ),
            path="$.topology",
        )
    nodes: dict[int, NUMANode] = {}
    for index, item in enumerate(fields.items(root["topology"], "$.topology")):
        path = f"$.topology[{index}]"
        node = fields.mapping(item, path)
        hugepages: list[Hugepages] = []
        for number, size in enumerate(fields.items(node.get("hugepages"), f"{path}.hugepages")):
            size_path = f"{path}.hugepages[{number}]"
            pages = fields.mapping(size, size_path)
            hugepages.append(
                Hugepages(
                    _unsigned(pages, "page_size", size_path),
                    _unsigned(pages, "num_pages", size_path),
                )
            )
        node_id = _unsigned(node, "node_id", path)
        if node_id in nodes:
            raise InputError(f"NUMA node {node_id} is listed twice", path=path)
        # cAdvisor reports null if the directory is missing, as in OpenShift's must-gather.
        known_hugepages = tuple(hugepages) if node.get("hugepages") is not None else None
        memory = _unsigned(node, "memory", path)
        has_cpus = bool(node.get("cores", True))
        nodes[node_id] = NUMANode(node_id, memory, known_hugepages, has_cpus)
    capacity = sum(node.memory_bytes for node in nodes.values())
    if "memory_capacity" in root:
        capacity = _unsigned(root, "memory_capacity", "$")
    return Machine(tuple(nodes[node_id] for node_id in sorted(nodes)), capacity)


def find_logged_machine(text: str) -> Machine | None:
    """Extract the NUMA topology that kubelet logs at verbosity 1 and above.

    Returns:
        The topology of the last start, or None if the log has none.

    Raises:
        InputError: The line is truncated, or the log covers several machines.
    """
    from memqos.memory_manager.log_parsing.startup_lines import startup_lines  # noqa: PLC0415 - slow to import

    lines = [line for _, line in startup_lines(unwrap_k0s(text)) if " Topology:[{Id:" in line]
    if not lines:
        return None
    machines = {name for line in lines for name in re.findall(r" MachineID:(\w+) ", line)}
    if len(machines) > 1:
        raise InputError(
            f"the file contains logs from {len(machines)} machines; pass the log of only one"
        )
    head, _, topology = lines[-1].partition(" Topology:")
    capacity = re.search(r" MemoryCapacity:(\d{1,18}) ", head, re.ASCII)
    if capacity is None or "] CloudProvider:" not in topology:  # the next field
        raise InputError(
            "the line with the NUMA nodes is truncated; run memqos snapshot on the node"
        )
    nodes = []
    for node_id, memory, sizes, core in re.findall(_LOGGED_NODE, topology, re.ASCII):
        counts = re.findall(_LOGGED_HUGEPAGES, sizes, re.ASCII)
        hugepages = tuple(Hugepages(parse_int(size), parse_int(pages)) for size, pages in counts)
        nodes.append(
            NUMANode(parse_int(node_id), parse_int(memory), hugepages or None, has_cpus=bool(core))
        )
    return Machine(tuple(nodes), parse_int(capacity[1]))


def _unsigned(members: Mapping[str, object], name: str, path: str) -> int:
    return fields.integer(members.get(name), f"{path}.{name}", low=0, high=UINT64)


def default_state(machine: Machine, reserved: SystemReserved) -> MachineState:
    """Build kubelet's initial machine state, in which no memory is assigned to containers.

    Sizes overflow as unsigned 64-bit integers, as they do in kubelet.
    """
    return {node.id: _default_node(node, reserved.get(node.id, {})) for node in machine.nodes}


def _default_node(node: NUMANode, reserved: Mapping[str, int]) -> NUMANodeState:
    tables = {}
    hugepage_bytes = 0
    for hugepages in node.hugepages or ():
        total = hugepages.total_bytes
        hugepage_bytes += total
        tables[hugepages.resource] = _default_table(
            total, reserved.get(hugepages.resource, 0), hugepage_bytes=0
        )
    tables[MEMORY] = _default_table(node.memory_bytes, reserved.get(MEMORY, 0), hugepage_bytes)
    return NUMANodeState(number_of_assignments=0, memory_map=tables, cells=(node.id,))


def _default_table(total: int, reserved: int, hugepage_bytes: int) -> MemoryTable:
    allocatable = (total - reserved - hugepage_bytes) & UINT64  # It wraps around, as in Go.
    return MemoryTable(
        total=total,
        system_reserved=reserved & UINT64,
        allocatable=allocatable,
        reserved=0,
        free=allocatable,
    )
