"""Parse ``cpu_manager_state`` and verify its checksum.

Source: ``checkpoint.go`` and ``state_checkpoint.go`` in kubelet's ``cpumanager/state``.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

from attrs import evolve, frozen

from memqos.base.versions import Feature, kubelet_has
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.cpu_list import parse_cpu_list
from memqos.memory_manager.checkpoint.checksum import data_checksum, fnv1a_32


#: The Go type name that kubelet hashes. It also accepts the name with a version suffix.
_STRUCT_NAME: Final = "CPUManagerCheckpoint"
_MAX_CPUS: Final = 8192


@frozen(kw_only=True)
class CPUState:
    """The contents of ``cpu_manager_state``.

    Attributes:
        policy: The policy that wrote the file.
        shared: The default CPU set.
        assigned: The exclusive CPUs of all containers.
        pod_assigned: The CPUs of pods with pod-level resources.
        has_valid_checksum: Whether kubelet accepts the checksum.
        has_container_ids: Whether the assignments are in format v1. kubelet migrates them only if
            the container runtime still has all of those containers.
    """

    policy: str
    shared: frozenset[int]
    assigned: frozenset[int]
    pod_assigned: frozenset[int]
    has_valid_checksum: bool
    has_container_ids: bool = False

    def with_pod_cpus_assigned(self) -> CPUState:
        """Also count as assigned the CPUs that a pod holds besides those of its containers."""
        return evolve(self, assigned=self.assigned | (self.pod_assigned - self.shared))


def parse_cpu_state(checkpoint: bytes, minor_version: int) -> CPUState:
    """Parse ``cpu_manager_state`` as the given kubelet version does.

    Raises:
        InputError: The file is malformed.
    """
    try:
        document = fields.mapping(json.loads(checkpoint), "$")
        has_data = document.get("data") or document.get("dataChecksum")
        if has_data and kubelet_has(minor_version, Feature.CHECKPOINT_V3):
            # The other fields are only a copy for older versions.
            data = _string(document, "data")
            is_valid = document.get("dataChecksum") == data_checksum(data)
            return _state(fields.mapping(json.loads(data), "$.data"), is_valid=is_valid)
        if is_first_format(checkpoint):
            is_valid = not kubelet_has(minor_version, Feature.NO_CPU_CHECKPOINT_V1)
            by_id = document.get("entries")
            migrated = {**document, "entries": {"": by_id}, "podEntries": None}
            return evolve(_state(migrated, is_valid=is_valid), has_container_ids=bool(by_id))
        return _legacy_state(document, minor_version)
    except ValueError, RecursionError:
        raise InputError("not a valid CPU Manager checkpoint") from None


def is_cpu_checkpoint(data: bytes, *, may_be_escaped: bool = False) -> bool:
    """Return whether a file, which may be damaged, has the key that only this checkpoint has.

    With `may_be_escaped`, the key needs no quotes, so it is also found inside the ``data`` string
    of format v3. Use that only for what looks like a checkpoint, since any text can have the word.
    """
    key = b"defaultCpuSet" if may_be_escaped else b'"defaultCpuSet"'
    return key in data


def legacy_checksum(document: Mapping[str, object], *, has_pods: bool, suffix: str = "") -> int:
    """Calculate the checksum of a CPU Manager checkpoint.

    Use format v3 if `has_pods` is true. Otherwise, use format v2.
    """
    entries = {pod: _dump_map(cpus) for pod, cpus in _entries(document, "entries").items()}
    dump = (
        f"(*state.{_STRUCT_NAME}{suffix}){{PolicyName:(string){_string(document, 'policyName')} "
        f"DefaultCPUSet:(string){_string(document, 'defaultCpuSet')} "
        f"Entries:(map[string]map[string]string){_dump_map(entries)} "
    )
    if has_pods:
        dump += f"PodEntries:(state.PodCPUAssignments){_dump_pods(document)} "
    return fnv1a_32(f"{dump}Checksum:(checksum.Checksum)0}}".encode())


def is_first_format(checkpoint: bytes) -> bool:
    """Return whether ``cpu_manager_state`` is in format v1, with a checksum that kubelet accepts.

    kubelet rewrites the file only when the state changes, so such a file survives upgrades.
    """
    try:
        document = fields.mapping(json.loads(checkpoint), "$")
        entries = fields.string_map(document.get("entries"), "$.entries")
        dump = (
            f"(*state.{_STRUCT_NAME}){{PolicyName:(string){_string(document, 'policyName')} "
            f"DefaultCPUSet:(string){_string(document, 'defaultCpuSet')} "
            f"Entries:(map[string]string){_dump_map(entries)} Checksum:(checksum.Checksum)0}}"
        )
        checksum = fnv1a_32(dump.encode())
    except InputError, ValueError, RecursionError:
        return False
    if document.get("data") or document.get("dataChecksum"):
        return False
    # kubelet accepts a missing checksum, and then only the entries tell the formats apart.
    return document["checksum"] == checksum if document.get("checksum") else bool(entries)


def _legacy_state(document: Mapping[str, object], minor_version: int) -> CPUState:
    checksum = document.get("checksum")
    if not kubelet_has(minor_version, Feature.CHECKPOINT_V2):  # predates pod entries
        is_valid = not checksum or checksum == legacy_checksum(document, has_pods=False)
        return _state({**document, "podEntries": None}, is_valid=is_valid)
    if checksum in [legacy_checksum(document, has_pods=True, suffix=name) for name in ("", "V3")]:
        return _state(document, is_valid=True)
    accepted = [legacy_checksum(document, has_pods=False, suffix=name) for name in ("", "V2")]
    return _state({**document, "podEntries": None}, is_valid=not checksum or checksum in accepted)


def _state(document: Mapping[str, object], *, is_valid: bool) -> CPUState:
    return CPUState(
        policy=fields.string(document.get("policyName"), "$.policyName"),
        shared=parse_cpu_list(_string(document, "defaultCpuSet")),
        assigned=_all_cpus(_entries(document, "entries")),
        pod_assigned=_all_cpus(_entries(document, "podEntries")),
        has_valid_checksum=is_valid,
    )


def _string(document: Mapping[str, object], name: str) -> str:
    value = document.get(name)
    return "" if value is None else fields.string(value, f"$.{name}")


def _entries(document: Mapping[str, object], name: str) -> dict[str, Mapping[str, str]]:
    pods = fields.mapping(document.get(name), f"$.{name}")
    return {pod: fields.string_map(entry, f"$.{name}") for pod, entry in pods.items()}


def _all_cpus(entries: Mapping[str, Mapping[str, str]]) -> frozenset[int]:
    cpu_lists = (cpus for entry in entries.values() for cpus in entry.values() if cpus)
    return parse_cpu_list(",".join(cpu_lists))


def _dump_pods(document: Mapping[str, object]) -> str:
    dumps = {}
    cpu_count = 0
    for pod, entry in _entries(document, "podEntries").items():
        cpus = sorted(parse_cpu_list(entry.get("cpuSet", "")))
        cpu_count += len(cpus)
        if cpu_count > _MAX_CPUS:
            raise InputError("the pods hold more CPUs than Linux supports")
        members = " ".join(f"{cpu}:{{}}" for cpu in cpus)
        dumps[pod] = "{CPUSet:(cpuset.CPUSet){elems:(map[int]struct {})map[" + members + "]}}"
    return _dump_map(dumps)


def _dump_map(values: Mapping[str, str]) -> str:
    return f"map[{' '.join(f'{key}:{values[key]}' for key in sorted(values))}]"
