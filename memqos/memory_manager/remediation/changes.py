"""Find the settings that have changed since kubelet last started.

The checkpoints are the only record of that start. They hold some values exactly, such as the
policies, and only the effect of others, such as the total of the reservations.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from attrs import evolve, field, frozen

from memqos.base.quantity import bytes_quantity, is_hugepages
from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.kubelet.config import MEMORY_AVAILABLE, KubeletConfig, unknown_reservations
from memqos.kubelet.validation.choices import CPU_POLICIES, MEMORY_POLICIES
from memqos.kubelet.validation.cpu_manager import unreserved_cpu_errors
from memqos.memory_manager.checkpoint.cpu import parse_cpu_state
from memqos.memory_manager.policy.config import node_reservation, recorded_reservations
from memqos.memory_manager.policy.machine import Machine, SystemReserved
from memqos.memory_manager.remediation.advice import Remedy, remaining_remedies
from memqos.memory_manager.remediation.numa_split import configured_reservations, nonzero_amounts
from memqos.memory_manager.startup.prediction import predict_startup, startup_uncertainty
from memqos.memory_manager.startup.validate import ValidationInput
from memqos.memory_manager.state import MEMORY, MachineState, memory_map


#: The checkpoint records only the sum of these.
TOTAL: Final = "systemReserved + kubeReserved + evictionHard"
_POOL = "/sys/devices/system/node/node{}/hugepages/hugepages-{}kB/nr_hugepages"


@frozen(kw_only=True)
class Changes:
    """How a node differs from the settings with which kubelet last started.

    Attributes:
        config: The configuration that was compared, or None if it is unknown.
        recorded: The value that the checkpoints record for each setting that differs, in words.
        remaining: What kubelet still needs with those values, or None if that is unknown.
        is_node: Whether an existing node was read.
        resizes_pools: Whether `recorded` has a hugepage pool.
    """

    config: KubeletConfig | None = None
    recorded: Mapping[str, str] = field(factory=dict)
    remaining: tuple[Remedy, ...] | None = None
    is_node: bool = False
    resizes_pools: bool = False


class _Setting(NamedTuple):
    """A setting that differs, its recorded value in words, and the fields that restore it."""

    name: str
    value: str
    fields: Mapping[str, object]


def find_changes(inputs: ValidationInput) -> Changes:
    """Compare a node with what its checkpoints record, and check it again with those values."""
    config, recorded = inputs.config, {}
    if config is not None:
        for setting in (*_memory_settings(inputs, config), *_cpu_settings(inputs, config)):
            recorded[setting.name] = setting.value
            config = config.with_fields(setting.fields)
    lacks_cpus = "cpuManagerPolicy" in recorded and config and any(unreserved_cpu_errors(config))
    if lacks_cpus:  # The checkpoint does not record them.
        recorded["reserved CPUs"] = "as before, because that policy requires some"
    machine, pools = _restore_pools(inputs.machine, inputs.resolved.stored_state)
    recorded |= pools
    # The real kubelet must start, and it does not have a simulated tolerance.
    restored = evolve(inputs, config=config, machine=machine, drift_tolerance=None)
    return Changes(
        config=inputs.config,
        recorded=recorded,
        remaining=_check_again(restored) if recorded and not lacks_cpus else None,
        is_node=inputs.coverage.is_node,
        resizes_pools=bool(pools),
    )


def _memory_settings(inputs: ValidationInput, config: KubeletConfig) -> Iterator[_Setting]:
    policy = inputs.resolved.content.policy_name
    if policy in MEMORY_POLICIES and policy != config.memory_manager_policy:
        yield _Setting("memoryManagerPolicy", policy, {"memoryManagerPolicy": policy})
    reserved = recorded_reservations(inputs.resolved.loaded)
    if policy != "Static" or not nonzero_amounts(reserved):
        return
    if nonzero_amounts(reserved) != nonzero_amounts(configured_reservations(config)):
        yield _reserved_memory(reserved)
    totals: dict[str, int] = {}
    for _, resource, size in nonzero_amounts(reserved):
        totals[resource] = totals.get(resource, 0) + size
    if _has_other_totals(inputs, config, totals):
        yield _Setting(TOTAL, f"{_describe(totals)} in total", _total_fields(config, totals))


def _reserved_memory(reserved: SystemReserved) -> _Setting:
    used = {node: sizes for node, sizes in sorted(reserved.items()) if any(sizes.values())}
    shares = [f"{_describe(sizes)} on NUMA node {node}" for node, sizes in used.items()]
    entries = [{"numaNode": node, "limits": _quantities(sizes)} for node, sizes in used.items()]
    return _Setting("reservedMemory", ", ".join(shares), {"reservedMemory": entries})


def _has_other_totals(
    inputs: ValidationInput, config: KubeletConfig, totals: Mapping[str, int]
) -> bool:
    """Return whether the reservations are known not to add up to `totals`."""
    needs_size = config.has_relative_threshold and not inputs.coverage.machine_known
    if needs_size or unknown_reservations(config):
        return False
    try:
        current = node_reservation(config, inputs.machine)
    except InputError:  # kubelet cannot have started with a malformed quantity.
        return True
    return totals != {resource: amount.value for resource, amount in current.items()}


def _total_fields(config: KubeletConfig, totals: Mapping[str, int]) -> dict[str, object]:
    """Return reservations that add up to `totals`. Only their sum matters to kubelet."""
    system, kube = (
        {name: size for name, size in amounts.items() if name != MEMORY and not is_hugepages(name)}
        for amounts in (config.system_reserved, config.kube_reserved)
    )
    return {
        "systemReserved": system | _quantities(totals),
        "kubeReserved": kube,
        "evictionHard": {**(config.eviction_hard or {}), MEMORY_AVAILABLE: "0%"},
    }


def _quantities(sizes: Mapping[str, int]) -> dict[str, str]:
    return {resource: str(bytes_quantity(size)) for resource, size in sizes.items() if size}


def _describe(sizes: Mapping[str, int]) -> str:
    amounts = sorted(_quantities(sizes).items(), reverse=True)
    return join_words([size if name == MEMORY else f"{size} of {name}" for name, size in amounts])


def _cpu_settings(inputs: ValidationInput, config: KubeletConfig) -> Iterator[_Setting]:
    if config.source.is_partial and config.source.is_unset("cpuManagerPolicy"):
        return
    with suppress(InputError):  # A missing or damaged file records nothing.
        state = parse_cpu_state(inputs.cpu_checkpoint or b"", inputs.minor_version)
        is_trusted = state.has_valid_checksum and state.policy in CPU_POLICIES
        if is_trusted and state.policy != config.cpu_manager_policy:
            yield _Setting("cpuManagerPolicy", state.policy, {"cpuManagerPolicy": state.policy})


def _restore_pools(machine: Machine, state: MachineState) -> tuple[Machine, dict[str, str]]:
    """Return the machine with the recorded hugepages, and how to restore each pool."""
    nodes = []
    shrinking: dict[str, str] = {}
    growing: dict[str, str] = {}
    for node in machine.nodes:
        pools = []
        for pool in node.hugepages or ():
            table, pages = memory_map(state.get(node.id)).get(pool.resource), pool.pages
            if table and pool.page_size_kib:
                pages = table.total // (pool.page_size_kib * 1024)
            if pages != pool.pages:
                path = _POOL.format(node.id, pool.page_size_kib)
                writes = shrinking if pages < pool.pages else growing
                writes[f"{pool.resource} on NUMA node {node.id}"] = f"write {pages} to {path}"
            pools.append(evolve(pool, pages=pages))
        nodes.append(evolve(node, hugepages=tuple(pools)) if pools else node)
    # One pool may need the memory that another frees.
    return evolve(machine, nodes=tuple(nodes)), shrinking | growing


def _check_again(restored: ValidationInput) -> tuple[Remedy, ...] | None:
    """Return a remedy for each check that still fails, or None if the result is uncertain."""
    try:
        result = predict_startup(restored)
    except InputError:
        return None
    start = restored.resolved.config.source.next_start
    is_uncertain = (
        result.unchecked
        or restored.config is None
        or restored.coverage.missing_inputs
        or startup_uncertainty(restored)
        or (start and start.is_uncertain)
    )
    return None if is_uncertain else tuple(remaining_remedies(restored))
