"""Find the settings that have changed since kubelet last started.

The checkpoints are the only record of that start. They hold some values exactly, such as the
policies, and only the effect of others, such as the total of the reservations.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from attrs import evolve, field, frozen

from memqos.base.quantity import bytes_quantity, is_hugepages
from memqos.base.wording import join_words
from memqos.errors import InputError, redact
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    KubeletConfig,
    eviction_hard_with_memory,
    unknown_reservations,
)
from memqos.kubelet.validation.choices import MEMORY_POLICIES
from memqos.memory_manager.policy.config import (
    configured_reservations,
    node_reservation,
    recorded_reservations,
)
from memqos.memory_manager.policy.machine import Machine, SystemReserved
from memqos.memory_manager.remediation.cpu_changes import changed_cpu_policy, restore_reserved_cpus
from memqos.memory_manager.remediation.numa_split import nonzero_amounts
from memqos.memory_manager.remediation.partial_remedies import remaining_remedies
from memqos.memory_manager.remediation.remedy import Remedy
from memqos.memory_manager.startup.assumed_version import startup_uncertainty
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import depends_on_machine, predict_startup
from memqos.memory_manager.state import MEMORY, MachineState, memory_map
from memqos.reporting.advice import UndoStep


#: The checkpoint records only the sum of these.
_PARTS: Final = ("systemReserved", "kubeReserved", "evictionHard")
#: Keys of `Changes.steps`.
TOTAL: Final = " + ".join(_PARTS)
RESERVED_CPUS: Final = "reserved CPUs"
_POOL = "/sys/devices/system/node/node{}/hugepages/hugepages-{}kB/nr_hugepages"


@frozen(kw_only=True)
class Changes:
    """How a node differs from the settings with which kubelet last started.

    Attributes:
        config: The configuration that was compared, or None if it is unknown.
        fields: The recorded value of each KubeletConfiguration field that differs.
        steps: How to restore each other setting that differs, by its name in messages.
        remaining: What kubelet still needs once all are restored, or None if that is unknown.
        is_node: Whether an existing node was read.
        resizes_pools: Whether `steps` has a hugepage pool.
    """

    config: KubeletConfig | None = None
    fields: Mapping[str, object] = field(factory=dict)
    steps: Mapping[str, UndoStep] = field(factory=dict)
    remaining: tuple[Remedy, ...] | None = None
    is_node: bool = False
    resizes_pools: bool = False

    @property
    def names(self) -> list[str]:
        """The names of all settings that differ."""
        return [*self.fields, *self.steps]

    @property
    def has_kubelet_settings(self) -> bool:
        """Whether a setting of kubelet differs, and not only the machine's hugepages."""
        return bool(self.fields) or TOTAL in self.steps or RESERVED_CPUS in self.steps


def find_changes(inputs: ValidationInput) -> Changes:
    """Compare a node with what its checkpoints record, and check it again with those values."""
    config = inputs.config
    fields: dict[str, object] = {}
    steps: dict[str, UndoStep] = {}
    if config is not None:
        fields = _memory_fields(inputs, config) | changed_cpu_policy(inputs, config)
        config = config.with_fields(fields)
        totals = _recorded_totals(inputs)
        if totals and _has_other_totals(inputs, config, totals):
            steps[TOTAL] = _total_step(config, totals)
            config = config.with_fields(_total_fields(config, totals))
        if cpu_step := restore_reserved_cpus(inputs, config):
            steps[RESERVED_CPUS] = cpu_step
    machine, pool_steps = _restore_pools(inputs.machine, inputs.resolved.stored_state)
    steps |= pool_steps

    remaining = None
    if (fields or steps) and RESERVED_CPUS not in steps:  # The earlier CPUs are unknown.
        # The real kubelet must start, and it does not have a simulated tolerance.
        restored = evolve(inputs, config=config, machine=machine, drift_tolerance=None)
        remaining = _check_again(restored)
    return Changes(
        config=inputs.config,
        fields=fields,
        steps=steps,
        remaining=remaining,
        is_node=inputs.coverage.is_node,
        resizes_pools=bool(pool_steps),
    )


def _memory_fields(inputs: ValidationInput, config: KubeletConfig) -> dict[str, object]:
    """Return the Memory Manager's recorded policy and ``reservedMemory``, where they differ."""
    fields: dict[str, object] = {}
    policy = inputs.resolved.content.policy_name
    if policy in MEMORY_POLICIES and policy != config.memory_manager_policy:
        fields["memoryManagerPolicy"] = policy
    reserved = _static_reservations(inputs)
    amounts = nonzero_amounts(reserved)
    if amounts and amounts != nonzero_amounts(configured_reservations(config.reserved_memory)):
        fields["reservedMemory"] = [
            {"numaNode": node, "limits": _quantities(sizes)}
            for node, sizes in sorted(reserved.items())
            if any(sizes.values())
        ]
    return fields


def _static_reservations(inputs: ValidationInput) -> SystemReserved:
    is_static = inputs.resolved.content.policy_name == "Static"
    return recorded_reservations(inputs.resolved.loaded) if is_static else {}


def _recorded_totals(inputs: ValidationInput) -> dict[str, int]:
    """Return the bytes of each resource that the checkpoint reserves on all NUMA nodes."""
    totals: dict[str, int] = {}
    for _, resource, size in nonzero_amounts(_static_reservations(inputs)):
        totals[resource] = totals.get(resource, 0) + size
    return totals


def _total_step(config: KubeletConfig, totals: Mapping[str, int]) -> UndoStep:
    """Ask for the recorded total. The current parts follow, because no file shows a default."""
    # These are raw texts from a file, so a malformed one could hold a secret.
    system = redact(config.system_reserved.get(MEMORY, "0"))
    kube = redact(config.kube_reserved.get(MEMORY, "0"))
    threshold = redact(config.memory_available or "0")
    if config.memory_available and MEMORY_AVAILABLE not in (config.eviction_hard or {}):
        threshold = f"kubelet's default of {threshold}"
    return UndoStep(
        f"Make {join_words(_PARTS)} reserve {_describe(totals)} in total. "
        f"They now reserve {system}, {kube}, and {threshold}.",
        settings=_PARTS,
    )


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
    """Return reservations that add up to `totals`. Only their sum matters to kubelet.

    The earlier parts are unknown, so ``systemReserved`` gets all of it, and the others get none.
    """
    system, kube = (
        {name: size for name, size in amounts.items() if name != MEMORY and not is_hugepages(name)}
        for amounts in (config.system_reserved, config.kube_reserved)
    )
    return {
        "systemReserved": system | _quantities(totals),
        "kubeReserved": kube,
        "evictionHard": eviction_hard_with_memory(config, "0%"),
    }


def _quantities(sizes: Mapping[str, int]) -> dict[str, str]:
    return {resource: str(bytes_quantity(size)) for resource, size in sizes.items() if size}


def _describe(sizes: Mapping[str, int]) -> str:
    amounts = sorted(_quantities(sizes).items(), reverse=True)
    return join_words([size if name == MEMORY else f"{size} of {name}" for name, size in amounts])


def _restore_pools(machine: Machine, state: MachineState) -> tuple[Machine, dict[str, UndoStep]]:
    """Return the machine with the recorded hugepages, and how to restore each pool."""
    nodes = []
    shrinking: dict[str, UndoStep] = {}
    growing: dict[str, UndoStep] = {}
    for node in machine.nodes:
        pools = []
        for pool in node.hugepages or ():
            table, pages = memory_map(state.get(node.id)).get(pool.resource), pool.pages
            if table and pool.page_size_kib:
                pages = table.total // (pool.page_size_kib * 1024)
            if pages != pool.pages:
                path = _POOL.format(node.id, pool.page_size_kib)
                writes = shrinking if pages < pool.pages else growing
                name = f"{pool.resource} on NUMA node {node.id}"
                writes[name] = UndoStep(f"Write {pages} to {path} to restore {name}.")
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
        or (depends_on_machine(result) and not restored.coverage.machine_known)
        or startup_uncertainty(restored)
        or (start and start.is_uncertain)
    )
    return None if is_uncertain else tuple(remaining_remedies(restored))
