"""Calculate a ``reservedMemory`` that stays valid across reboots."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import Any

from attrs import evolve, frozen

from memqos.base.quantity import format_bytes
from memqos.base.versions import DEFAULT_KUBELET
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, eviction_hard_or_default, same_settings
from memqos.kubelet.reservation_repairs import system_reserved_to_match
from memqos.kubelet.validation.allocatable import reservation_errors
from memqos.kubelet.validation.rejections import MEMORY_CHECKPOINT
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.policy.config import (
    configured_reservations,
    excess_reservation,
    node_reservation,
    recorded_reservations,
    recorded_total,
)
from memqos.memory_manager.policy.machine import Machine, SystemReserved, default_state
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.remediation.advisor import complete_remedy
from memqos.memory_manager.remediation.numa_split import (
    DEFAULT_IMAGE_BYTES,
    image_headroom,
    nonzero_amounts,
    regular_memory,
    reservable_memory,
    split_reservation,
)
from memqos.memory_manager.remediation.partial_remedies import explain_reservation
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.resets import reset_needs_drain, with_unseen_cpu_state
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.validate import evaluate, with_new_checkpoint
from memqos.memory_manager.state import MEMORY, CheckpointContent
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck


@frozen
class NodeShare:
    """The memory budget of one NUMA node.

    Attributes:
        numa_node: The NUMA node ID.
        memory_bytes: MemTotal, excluding hugepages. None if the machine is unknown.
        reserved_bytes: The node's share of the reservation.
        pods_bytes: The memory left for pods if the kernel is loaded on this node, if known.
    """

    numa_node: int
    memory_bytes: int | None
    reserved_bytes: int
    pods_bytes: int | None


@frozen(kw_only=True)
class Reservation:
    """A proposed or current memory reservation.

    Attributes:
        nodes: The memory budget of each NUMA node.
        image_bytes: The headroom that each NUMA node keeps for the kernel image.
        fields: The KubeletConfiguration fields to set. With a `refusal`, they have no
            ``reservedMemory``.
        config: The configuration with those fields applied.
        explanation: The components of the reserved total.
        refusal: Why the reservation is impossible, or None.
        state: The Memory Manager's state. A new reservation has no assignments.
        skipped: The checks that were skipped because an input was missing.
    """

    nodes: tuple[NodeShare, ...]
    image_bytes: int
    fields: Mapping[str, object]
    config: KubeletConfig
    explanation: str
    refusal: str | None
    state: CheckpointContent
    skipped: tuple[SkippedCheck, ...] = ()

    def is_set_in(self, config: KubeletConfig | None) -> bool:
        """Return whether `config` needs no edit. kubelet rejects 1.5Gi, which equals 1536Mi."""
        if config is None or any(entry.has_fraction for entry in config.reserved_memory):
            return False
        return same_settings(self.config, config)

    def rollout(self, inputs: ValidationInput) -> Remedy | None:
        """Return the remedy that resets the checkpoint, or None if no reset is needed."""
        current = inputs.config
        if current is None or current.memory_manager_policy != "Static":
            return None
        if self.refusal or not self.fields:
            return None
        if not self._invalidates_checkpoint(inputs, current):
            return None
        explanation = (
            "kubelet starts only if the checkpoint was written with the same policy and "
            "reservedMemory"
        )
        fields = {} if self.is_set_in(current) else self.fields
        change = Remedy(action=Action.CONFIGURE, explanation=explanation, fields=fields)
        # The steps stop kubelet, so they must also fix whatever else keeps it from starting. The
        # checkpoint is left out of that check, because the reset removes it.
        remedy = complete_remedy(evolve(inputs, checkpoint=None), change)
        if remedy.instructions:
            # Another setting has a mistake that only the operator can correct, and the reset must
            # wait for that. So must the new reservation, which would stop kubelet without a reset.
            return evolve(remedy, fields={}, side_effects=())
        if remedy.action is Action.INVESTIGATE:
            return remedy
        reset = evolve(
            remedy,
            action=Action.RESET,
            state_files=(MEMORY_CHECKPOINT, *remedy.state_files),
            needs_drain=remedy.needs_drain or reset_needs_drain(inputs),
        )
        return with_unseen_cpu_state(inputs, reset)

    def _invalidates_checkpoint(self, inputs: ValidationInput, current: KubeletConfig) -> bool:
        """Return whether the node may have a checkpoint with another ``reservedMemory``."""
        proposed = configured_reservations(self.config.reserved_memory)
        loaded = inputs.resolved.loaded
        if isinstance(loaded, LoadedCheckpoint):
            return nonzero_amounts(recorded_reservations(loaded)) != nonzero_amounts(proposed)
        if loaded is None and inputs.coverage.is_node and not inputs.coverage.missing_inputs:
            return False  # The node has no checkpoint.
        # The checkpoint is unknown, but kubelet may have run with the current configuration.
        return configured_reservations(current.reserved_memory) not in ({}, proposed)


def propose_reservation(
    config: KubeletConfig,
    machine: Machine,
    *,
    reservations: Mapping[str, Mapping[str, str]] = MappingProxyType({}),
    recorded: SystemReserved = MappingProxyType({}),
    image_bytes: int = DEFAULT_IMAGE_BYTES,
    numa_nodes: Collection[int] = (),
    minor_version: int = DEFAULT_KUBELET,
) -> Reservation:
    """Distribute the Node Allocatable reservation evenly across the NUMA nodes.

    Even shares let all machines of a node group use one configuration. A percentage eviction
    threshold becomes an absolute one, because a percentage varies with MemTotal and the
    ``reservedMemory`` total must be exact at every boot. A recorded or configured split that is
    already valid is kept, because changing it requires a drain.

    Source: ``validateReservedMemory`` in kubelet's ``memory_manager.go``.

    Args:
        config: The source of ``systemReserved``, ``kubeReserved`` and ``evictionHard``.
        machine: The NUMA topology.
        reservations: Overrides for those fields, such as ``{"kubeReserved": {"memory": "1Gi"}}``.
            Without any, a ``reservedMemory`` that `config` states without reservations gets a
            matching ``systemReserved``.
        recorded: The reservations in the checkpoint.
        image_bytes: The headroom for the kernel image on each NUMA node. Defaults to 128Mi.
        numa_nodes: The NUMA nodes to reserve on. See `split_reservation` for the default.
        minor_version: The kubelet version, which determines whether hugepages can be reserved.

    Returns:
        The fields to set and each NUMA node's budget. `Reservation.refusal` is set if no valid
        reservation exists. There are no fields if the policy is None and nothing is reserved.

    Raises:
        InputError: An amount is not a valid quantity, or a NUMA node does not exist.

    >>> from memqos import NUMANode
    >>> from memqos import Hugepages
    >>> pools = (Hugepages(2048, pages=0), Hugepages(1048576, pages=0))
    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=pools)
    >>> propose_reservation(KubeletConfig(), Machine((node,), 8 << 30)).fields["reservedMemory"]
    [{'numaNode': 0, 'limits': {'memory': '100Mi'}}]
    """
    node_ids = [node.id for node in machine.nodes]
    for numa_node in numa_nodes:
        if numa_node not in node_ids:
            raise InputError(
                f"there is no NUMA node {numa_node}; "
                f"the machine has only {', '.join(map(str, node_ids))}"
            )
    recorded_bytes = recorded_total(recorded)
    fields = changed_fields(
        config,
        reservations or system_reserved_to_match(config, machine.capacity_bytes, recorded_bytes),
    )
    config = config.with_fields(fields)
    proposed = split_reservation(config, machine, recorded, image_bytes, numa_nodes)
    if proposed.eviction_hard != config.eviction_hard:
        fields["evictionHard"] = proposed.eviction_hard
    fields["reservedMemory"] = [entry.document() for entry in proposed.reserved_memory]
    shares = configured_reservations(proposed.reserved_memory)
    total = node_reservation(proposed, machine).get(MEMORY)
    total_bytes = total.value if total else 0
    state = CheckpointContent("Static", default_state(machine, shares))
    refusal = None
    invalid = next(reservation_errors(config, minor_version), None)
    if invalid is not None:
        refusal = invalid.message
    elif not total_bytes and not reservations and config.memory_manager_policy == "None":
        fields, state = {}, CheckpointContent("None")  # This policy needs no reservation.
    elif not total_bytes:
        refusal = "nothing is reserved, but the Static policy needs some memory for the system"
    elif total and not total.is_integer:
        refusal = f"{total} is not a whole number of bytes, which reservedMemory requires"
    elif sum(sizes.get(MEMORY, 0) for sizes in shares.values()) < total_bytes:
        headroom = reservable_memory(machine, image_bytes, numa_nodes)
        refusal = (
            f"{format_bytes(total_bytes)} must be reserved, but the NUMA nodes have "
            f"{format_bytes(sum(headroom.values()))} available "
            "after subtracting the kernel image and hugepages"
        )
    else:
        refusal = excess_reservation(proposed, machine)
    if refusal:  # A split of a rejected total is no value to set.
        del fields["reservedMemory"]
    return Reservation(
        nodes=_node_shares(machine, shares, image_bytes),
        image_bytes=image_bytes,
        fields=fields,
        config=proposed,
        explanation=explain_reservation(proposed, machine),
        refusal=refusal,
        state=state,
    )


def keep_reservation(inputs: ValidationInput) -> Reservation | None:
    """Describe the current reservation and assignments without proposing a change.

    Args:
        inputs: The node to describe.

    Returns:
        The current reservation. None if the node has neither a usable checkpoint nor a valid
        configuration with the Static policy.

    Raises:
        InputError: kubelet cannot load the checkpoint, so the assignments are unknown.
    """
    result = evaluate(inputs)
    is_complete = inputs.config is not None and not inputs.config.source.is_partial
    if result.reason is Reason.POLICY_MISMATCH and is_complete and inputs.coverage.machine_known:
        # The policy has changed since the checkpoint was written. kubelet can run with the new
        # policy only after a reset, so describe the node as it will be then.
        inputs = with_new_checkpoint(inputs)
        result = evaluate(inputs)
    cause = result.cause
    if isinstance(cause, LoadFailure):
        raise InputError("the checkpoint is unreadable; run memqos validate-checkpoint")
    is_static = inputs.config is not None and inputs.config.memory_manager_policy == "Static"
    is_invalid = isinstance(cause, ConfigRejection) and cause.reason is not Reason.POLICY_MISMATCH
    if (is_invalid or result.excess) and not inputs.resolved.content.machine_state:
        return None  # No state is recorded, and kubelet would not start to create one.
    if inputs.checkpoint is None and not is_static:
        return None  # Only the Static policy would create a state.
    # A kubelet that is still running keeps using a state that its next start would reject.
    state = result.state_after or inputs.resolved.content.machine_state
    image_bytes = image_headroom(inputs.kernel_image)
    reserved = inputs.resolved.settings.system_reserved
    skipped = []
    if inputs.config is None:
        skipped.append(SkippedCheck("topology-policy", MissingInput.KUBELET_CONFIG))
    if inputs.checkpoint is None:
        skipped.append(SkippedCheck("current-assignments", MissingInput.CHECKPOINT))
    return Reservation(
        nodes=_node_shares(
            inputs.machine, {} if isinstance(reserved, ConfigRejection) else reserved, image_bytes
        ),
        image_bytes=image_bytes,
        fields={},
        config=inputs.config or KubeletConfig(),
        explanation="the current reservation is kept",
        refusal=None,
        state=evolve(inputs.resolved.content, machine_state=state),
        skipped=tuple(skipped),
    )


def _node_shares(
    machine: Machine, reserved: SystemReserved, image_bytes: int
) -> tuple[NodeShare, ...]:
    shares = []
    for node in machine.nodes:
        memory_bytes = regular_memory(node)
        # A negative total is reported as an error.
        reserved_bytes = max(0, reserved.get(node.id, {}).get(MEMORY, 0))
        pods_bytes = max(0, memory_bytes - image_bytes - reserved_bytes)
        shares.append(NodeShare(node.id, memory_bytes, reserved_bytes, pods_bytes))
    return tuple(shares)


def changed_fields(
    config: KubeletConfig, overrides: Mapping[str, Mapping[str, str]]
) -> dict[str, Any]:
    """Merge overrides into the reservation fields, and return the affected fields."""
    fields = {
        "systemReserved": config.system_reserved,
        "kubeReserved": config.kube_reserved,
        "evictionHard": eviction_hard_or_default(config),
    }
    return {name: {**fields[name], **amounts} for name, amounts in overrides.items()}
