"""Detect CPU Manager and Topology Manager errors that prevent kubelet from starting.

Source: ``validateState`` in ``cpumanager/policy_static.go``, and ``NewManager`` in
``topologymanager/topology_manager.go``. The checksum of ``cpu_manager_state`` is not verified.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Final

from attrs import field, frozen

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats import fields
from memqos.kubelet.config import KubeletConfig
from memqos.quantity import Quantity, parse_quantity
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import Feature, kubelet_has


CPU_CHECKPOINT: Final = "cpu_manager_state"
CPU_STATE_CHECK: Final = "cpu-manager-state"
NUMA_LIMIT_CHECK: Final = "numa-node-limit"

_LIMIT_OPTION: Final = "max-allowable-numa-nodes"
_DEFAULT_LIMIT: Final = 8
_CPU_RANGE = re.compile(r"([0-9]{1,4})(?:-([0-9]{1,4}))?")  # Linux supports 8,192 CPUs
_MAX_CPU_RANGES: Final = 8192


@frozen
class StartupFailure:
    """A CPU Manager or Topology Manager error that prevents kubelet from starting.

    Attributes:
        check: ``cpu-manager-state`` or ``numa-node-limit``.
        message: what is wrong.
        fields: the KubeletConfiguration fields that fix it; empty if the state file is stale.
    """

    check: str
    message: str
    fields: Mapping[str, object] = field(factory=dict)


@frozen
class _CPUState:
    policy: str
    shared: frozenset[int]
    assigned: frozenset[int]


def parse_cpu_list(text: str) -> frozenset[int]:
    """Parse a Linux CPU list such as ``0-3,8``.

    Raises:
        InputError: the text is not a CPU list.
    """
    cpus: set[int] = set()
    parts = {part.strip() for part in text.split(",")} - {""}
    for part in parts:
        match = _CPU_RANGE.fullmatch(part)
        if match is None or len(parts) > _MAX_CPU_RANGES:
            raise InputError("expected a CPU list such as 0-3,8")
        cpus.update(range(parse_int(match[1]), parse_int(match[2] or match[1]) + 1))
    return frozenset(cpus)


def check_numa_limit(
    config: KubeletConfig | None, node_count: int, minor_version: int
) -> StartupFailure | SkippedCheck | None:
    """Check the number of NUMA nodes against the Topology Manager's limit."""
    if config is None or (config.is_partial and config.topology_manager_policy == "none"):
        skipped = SkippedCheck(NUMA_LIMIT_CHECK, MissingInput.KUBELET_CONFIG)
        return skipped if node_count > _DEFAULT_LIMIT else None
    if config.topology_manager_policy == "none":
        return None
    is_configurable = kubelet_has(minor_version, Feature.NUMA_LIMIT_OPTION)
    options = config.topology_manager_policy_options if is_configurable else {}
    limit = options.get(_LIMIT_OPTION, str(_DEFAULT_LIMIT))
    if not re.fullmatch(r"\+?[0-9]{1,18}", limit) or parse_int(limit) < _DEFAULT_LIMIT:
        message = f"{_LIMIT_OPTION} must be an integer of at least {_DEFAULT_LIMIT}"
    elif node_count > parse_int(limit):
        message = (
            f"this machine has {node_count} NUMA nodes, but the Topology Manager allows {limit} "
            f"({_LIMIT_OPTION})"
        )
    else:
        return None
    if not is_configurable:
        return StartupFailure(NUMA_LIMIT_CHECK, message, {"topologyManagerPolicy": "none"})
    raised = {**options, _LIMIT_OPTION: str(max(node_count, _DEFAULT_LIMIT))}
    return StartupFailure(NUMA_LIMIT_CHECK, message, {"topologyManagerPolicyOptions": raised})


def check_cpu_state(
    config: KubeletConfig | None, checkpoint: bytes | None, online_cpus: frozenset[int] | None
) -> StartupFailure | SkippedCheck | None:
    """Check that ``cpu_manager_state`` matches the configured policy and the online CPUs.

    Raises:
        InputError: the configured CPU reservation cannot be parsed.
    """
    # Text before the JSON comes from the tool that copied the file.
    if checkpoint is None or checkpoint.lstrip(b"\0 \r\n")[:1] not in b"{":
        return SkippedCheck(CPU_STATE_CHECK, MissingInput.CPU_CHECKPOINT)
    try:
        state = _parse_cpu_state(checkpoint)
    except (InputError, ValueError, RecursionError):
        return _stale("is corrupted")
    if config is None or (config.is_partial and config.cpu_manager_policy == "none"):
        return _check_without_config(state, online_cpus)
    if config.cpu_manager_policy not in ("none", "static"):
        message = "cpuManagerPolicy must be none or static"
        return StartupFailure(CPU_STATE_CHECK, message, {"cpuManagerPolicy": state.policy})
    if state.policy != config.cpu_manager_policy:
        return _stale(
            f"was written with the policy {state.policy}, but cpuManagerPolicy is now "
            f"{config.cpu_manager_policy}"
        )
    if state.policy != "static" or not (state.shared or state.assigned):
        return None
    if online_cpus is None:
        return SkippedCheck(CPU_STATE_CHECK, MissingInput.CPU_TOPOLOGY)
    return _compare_cpus(state, config, online_cpus)


def _check_without_config(
    state: _CPUState, online: frozenset[int] | None
) -> StartupFailure | SkippedCheck:
    """Check the CPU state without a configuration. Only removed CPUs can be detected."""
    recorded = state.shared | state.assigned
    if state.policy == "static" and online is not None and not recorded <= online:
        return _changed_cpus(recorded, online)
    return SkippedCheck(CPU_STATE_CHECK, MissingInput.KUBELET_CONFIG)


def _compare_cpus(
    state: _CPUState, config: KubeletConfig, online: frozenset[int]
) -> StartupFailure | None:
    recorded = state.shared | state.assigned
    try:
        reserved = parse_cpu_list(config.reserved_system_cpus)
    except InputError as error:
        raise InputError(error.message, path="$.reservedSystemCPUs") from None
    option = config.cpu_manager_policy_options.get("strict-cpu-reservation", "")
    is_strict = option.lower() in ("1", "t", "true")
    if is_strict and not reserved:
        # kubelet picks the CPUs by core topology, so only their number is known.
        count = _reserved_cpu_count(config)
        if recorded <= online and len(online - recorded) == count:
            return None
        return _stale(
            f"records CPUs {_format_cpus(recorded)}, but CPUs {_format_cpus(online)} are online "
            f"and strict-cpu-reservation excludes {count}"
        )
    available = online - reserved if is_strict else online
    if recorded != available:
        return _changed_cpus(recorded, available)
    if overlap := reserved & state.assigned:
        return _stale(f"assigns CPUs {_format_cpus(overlap)}, which are now in reservedSystemCPUs")
    return None


def _reserved_cpu_count(config: KubeletConfig) -> int:
    reservations = (config.system_reserved, config.kube_reserved)
    nanos = sum(parse_quantity(amounts.get("cpu", "0")).nanos for amounts in reservations)
    return Quantity(nanos).value  # rounds up, as kubelet does


def _parse_cpu_state(checkpoint: bytes) -> _CPUState:
    document = fields.mapping(json.loads(checkpoint), "$")
    if document.get("data"):  # since 1.37, the other fields are only a copy for older versions
        document = fields.mapping(json.loads(fields.string(document["data"], "$.data")), "$.data")
    cpu_lists = [
        cpu_list
        for name in ("entries", "podEntries")
        for entry in fields.mapping(document.get(name), f"$.{name}").values()
        for cpu_list in fields.mapping(entry, f"$.{name}").values()
        if isinstance(cpu_list, str)
    ]
    return _CPUState(
        policy=fields.string(document.get("policyName"), "$.policyName"),
        shared=parse_cpu_list(fields.string(document.get("defaultCpuSet", ""), "$.defaultCpuSet")),
        assigned=parse_cpu_list(",".join(cpu_lists)),
    )


def _changed_cpus(recorded: Iterable[int], available: Iterable[int]) -> StartupFailure:
    return _stale(
        f"records CPUs {_format_cpus(recorded)}, but CPUs {_format_cpus(available)} are available"
    )


def _stale(problem: str) -> StartupFailure:
    return StartupFailure(CPU_STATE_CHECK, f"{CPU_CHECKPOINT} {problem}")


def _format_cpus(cpus: Iterable[int]) -> str:
    ranges: list[list[int]] = []
    for cpu in sorted(cpus):
        if ranges and ranges[-1][1] == cpu - 1:
            ranges[-1][1] = cpu
        else:
            ranges.append([cpu, cpu])
    return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in ranges)
