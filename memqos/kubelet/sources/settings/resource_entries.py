"""Merge the WorkloadResourceConfig and the CPUPartitionConfig of Talos, and validate the result.

Each file contributes *entries*, one for each section or value that it sets or deletes. A later
value replaces an earlier one, so a patch can correct a mistake, unless Talos cannot decode that.

Source: ``StrategicMerge`` and the documents' ``Validate`` in pkg/machinery/config of Talos 1.15.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from memqos.base.versions import TalosFeature, TalosVersion, talos_has
from memqos.errors import InputError
from memqos.formats.cpu_list import parse_cpu_list
from memqos.formats.talos_sizes import parse_talos_percentage, parse_talos_size
from memqos.kubelet.talos_resources import (
    PAGE_BYTES,
    PARTITION_KIND,
    WORKLOAD_KIND,
    PodsLimit,
    ResourceFault,
    TalosResources,
)
from memqos.reporting.findings import Location


ROOTS: Final = ("kubepods", "taloscontainers", "virtualMachines")
_RESERVED: Final = (WORKLOAD_KIND, "reserved", "memory")
_LIMITS: Final = {root: (WORKLOAD_KIND, root, "memory", "limit") for root in ROOTS}
_POD_CPUS: Final = (PARTITION_KIND, "kubepods", "cpus")
#: The kernel treats a limit from this size on as no limit.
_UNLIMITED_BYTES: Final = 2**63 - PAGE_BYTES
_MAX_CPU_ID: Final = 999


class Flaw(NamedTuple):
    """What is wrong with an entry; see `ResourceFault`."""

    problem: str
    fix: str
    is_unknown_field: bool = False


class Entry(NamedTuple):
    """A section or a value in one file."""

    keys: tuple[str, ...]  # the document's kind, and then the path in it
    text: str = ""  # empty for a section
    is_deletion: bool = False
    flaw: Flaw | None = None  # why Talos cannot decode it
    line: int | None = None
    file: str = ""

    @property
    def name(self) -> str:
        """The path in the document, such as ``reserved.memory``."""
        return ".".join(self.keys[1:])

    @property
    def location(self) -> Location | None:
        """The file and the line, unless the source is no file."""
        return Location(self.file, self.line) if self.file else None

    def fault(self, flaw: Flaw) -> ResourceFault:
        """Blame this entry for a flaw."""
        problem, fix, is_unknown_field = flaw
        return ResourceFault(self.keys[0], problem, fix, self.location, is_unknown_field)


type _Merged = Mapping[tuple[str, ...], Entry]


def merge_entries(
    entries: Iterable[Entry], default_reserved_bytes: int | None, *, is_partial: bool
) -> TalosResources:
    """Apply the entries in order. If they are `is_partial`, another file can add what they lack.

    `default_reserved_bytes` is the default for the machine's type, or None if that is unknown.
    """
    merged: dict[tuple[str, ...], Entry] = {}
    faults = []
    for entry in entries:
        keys = entry.keys
        if entry.flaw:
            faults.append(entry.fault(entry.flaw))
        elif entry.is_deletion:
            # Talos skips a deletion if the whole document is absent.
            lacks_parent = len(keys) > 1 and keys[:1] in merged and keys[:-1] not in merged
            if lacks_parent and not is_partial:
                problem = f"a patch deletes {entry.name}, which no earlier file sets"
                faults.append(entry.fault(Flaw(problem, "Remove the deletion from the patch.")))
            merged = {path: item for path, item in merged.items() if path[: len(keys)] != keys}
        elif entry.text or keys not in merged:  # An empty string replaces nothing.
            merged[keys] = entry

    if not faults:  # A value that cannot be decoded would otherwise also be reported as missing.
        faults += _invalid_values(merged)
        faults += () if is_partial else _missing_values(merged)
    return _resources(merged, default_reserved_bytes, tuple(faults))


def reject_documents(entries: Iterable[Entry], release: TalosVersion) -> Iterator[Entry]:
    """Yield a flawed entry for each remaining document, if a node's `release` lacks its kind."""
    if talos_has(release, TalosFeature.WORKLOAD_RESOURCES):
        return
    documents = {entry.keys: entry for entry in entries if len(entry.keys) == 1}
    flaw = Flaw(
        f"the kind is unknown to the node's Talos 1.{release[1]}",
        "Upgrade the node to Talos 1.15 or later first, or remove the document.",
    )
    yield from (entry._replace(flaw=flaw) for entry in documents.values() if not entry.is_deletion)


def _resources(
    merged: _Merged, default_reserved_bytes: int | None, faults: tuple[ResourceFault, ...]
) -> TalosResources:
    """Return the values, without those that Talos rejects."""
    valid = {keys: entry for keys, entry in merged.items() if entry.text and not _flaw(entry)}
    reserved, limit, cpus = map(valid.get, (_RESERVED, _LIMITS["kubepods"], _POD_CPUS))
    reserved_bytes = parse_talos_size(reserved.text) if reserved else None
    pods_limit = None
    if limit:
        pods_limit = PodsLimit(
            size_bytes=parse_talos_size(limit.text),
            percent=_percent(limit),
            reserved_bytes=reserved_bytes or default_reserved_bytes,
            location=limit.location,
        )
    return TalosResources(
        has_workload_document=(WORKLOAD_KIND,) in merged,
        reserved_bytes=reserved_bytes,
        reserved_location=reserved.location if reserved else None,
        pods_limit=pods_limit,
        has_any_limit=any(keys in valid for keys in _LIMITS.values()),
        pod_cpus=_cpus(cpus) if cpus else None,
        pod_cpus_location=cpus.location if cpus else None,
        faults=faults,
    )


def _invalid_values(merged: _Merged) -> Iterator[ResourceFault]:
    percentages = []
    for entry in merged.values():
        if entry.text and (flaw := _flaw(entry)):
            yield entry.fault(flaw)
        elif _percent(entry):
            percentages.append(entry)
    if (total := sum(map(_percent, percentages))) > 100:
        problem = f"the memory limits add up to {total}%"
        yield percentages[-1].fault(Flaw(problem, "Lower the percentages to 100% in total."))


def _missing_values(merged: _Merged) -> Iterator[ResourceFault]:
    for keys in (*_LIMITS.values(), _POD_CPUS):
        root, value = merged.get(keys[:2]), merged.get(keys)
        if root and not (value and value.text):
            name = Entry(keys).name
            yield root.fault(Flaw(f"{name} is missing", f"Set {name}, or remove {root.name}."))


def _flaw(entry: Entry) -> Flaw | None:
    """Validate a value that Talos has decoded."""
    name = entry.name
    if entry.keys == _POD_CPUS:
        fix = f"Write {name} without spaces, in a form such as 2-7,10."
        return None if _cpus(entry) else Flaw(f"{name} is not a list of CPUs", fix)
    if "%" in entry.text:
        is_valid = "." not in entry.text and _percent(entry) > 0
        fix = f"Write {name} as a percentage from 1% to 100%, without a decimal point."
        return None if is_valid else Flaw(f"{name} is not a whole, positive percentage", fix)
    size = parse_talos_size(entry.text) or 0
    fix = f"Write {name} as a positive size with its unit, such as GiB."
    if entry.keys != _RESERVED:
        fix += " For a percentage, add the % sign."
    if size <= 0:
        return Flaw(f"{name} is not greater than zero", fix)
    if entry.keys != _RESERVED and not PAGE_BYTES <= size < _UNLIMITED_BYTES:
        return Flaw(f"the kernel cannot apply {size} bytes as {name}", fix)
    return None


def _percent(entry: Entry) -> int:
    return int(parse_talos_percentage(entry.text) or 0)


def _cpus(entry: Entry) -> frozenset[int] | None:
    try:
        cpus = parse_cpu_list(entry.text)
    except InputError:
        return None
    return cpus if max(cpus) <= _MAX_CPU_ID else None
