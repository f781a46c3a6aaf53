"""A ``reservedMemory`` that kubelet takes, now and after each reboot."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos.errors import InputError
from memqos.kubelet.config import MEMORY_AVAILABLE, KubeletConfig, eviction_threshold_bytes
from memqos.kubelet.merge import DEFAULT_EVICTION_HARD
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.config import excess_reservation, node_reservation, reservation_refusal
from memqos.memory_manager.machine import Machine, NUMANode, SystemReserved, default_state
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.remediation.advice import Action, Remedy
from memqos.memory_manager.remediation.config_fixes import (
    build_reserved_memory,
    configured_reservations,
    explain_reservation,
)
from memqos.memory_manager.state import MEMORY, CheckpointContent
from memqos.memory_manager.validate import ValidationInput, evaluate
from memqos.quantity import bytes_quantity, format_bytes
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import DEFAULT_KUBELET


# Room for a kernel image whose size is not known: few are larger.
_USUAL_IMAGE_BYTES = 128 * 1024 * 1024
_MIB = 1024 * 1024


class NodeShare(NamedTuple):
    """One NUMA node; bytes.

    Attributes:
        numa_node: its number.
        memory_bytes: its MemTotal without hugepages.
        reserved_bytes: its part of the reservation.
        pods_bytes: what is left for pods after any reboot, with the kernel image on this node.
    """

    numa_node: int
    memory_bytes: int
    reserved_bytes: int
    pods_bytes: int


@frozen(kw_only=True)
class Reservation:
    """What to reserve.

    Attributes:
        nodes: with their shares, which add up to what Node Allocatable sets aside.
        image_bytes: the room that each of them keeps for the kernel image.
        fields: what to set in the KubeletConfiguration.
        config: the configuration with these fields.
        explanation: what adds up, part by part.
        refusal: why this cannot be reserved, else None.
        state: the Memory Manager's state. With a new reservation, no pod is assigned.
        skipped: the checks that lacked an input.
    """

    nodes: tuple[NodeShare, ...]
    image_bytes: int
    fields: Mapping[str, object]
    config: KubeletConfig
    explanation: str
    refusal: str | None
    state: CheckpointContent
    skipped: tuple[SkippedCheck, ...] = ()

    def changes(self, config: KubeletConfig) -> bool:
        """Tell whether a NUMA node had another share with this configuration."""
        return configured_reservations(config) != configured_reservations(self.config)

    def rollout(self, current: KubeletConfig | None) -> Remedy | None:
        """Return how to apply this to a node whose checkpoint it invalidates, else None."""
        if current is None or current.memory_manager_policy != "Static" or self.refusal:
            return None
        if not self.fields or not current.reserved_memory or not self.changes(current):
            return None
        return Remedy(
            action=Action.RESET,
            explanation="kubelet refuses a checkpoint written with a different reservedMemory",
            fields=self.fields,
        )


def reserve_memory(
    config: KubeletConfig,
    machine: Machine,
    *,
    reservations: Mapping[str, Mapping[str, str]] = MappingProxyType({}),
    image_bytes: int | None = None,
    numa_nodes: Collection[int] = (),
    minor_version: int = DEFAULT_KUBELET,
) -> Reservation:
    """Share out among the NUMA nodes what Node Allocatable sets aside.

    Each node gets the same, as far as it has that much, so that all machines of a node group can
    have the same configuration. A threshold that is a share of MemTotal becomes an amount: the
    share would move at each boot, and the sum must match to the byte.

    Args:
        config: with ``systemReserved``, ``kubeReserved`` and ``evictionHard``.
        machine: its NUMA nodes.
        reservations: amounts to set in these fields; all others stay.
        image_bytes: the size of the kernel image, for which each node keeps room; None when it is
            not known, for 128 MiB.
        numa_nodes: reserve on these nodes only; none for all that have CPUs.
        minor_version: kubelet's minor version, which decides whether hugepages can be reserved.

    Raises:
        InputError: an amount is no quantity, or there is no such NUMA node.

    >>> from memqos.kubelet.config import KubeletConfig
    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> reserve_memory(KubeletConfig(), Machine((node,), 8 << 30)).fields["reservedMemory"]
    [{'numaNode': 0, 'limits': {'memory': '100Mi'}}]
    """
    known = [node.id for node in machine.nodes]
    for numa_node in numa_nodes:
        if numa_node not in known:
            raise InputError(
                f"there is no NUMA node {numa_node}, only {', '.join(map(str, known))}"
            )
    image_bytes = _USUAL_IMAGE_BYTES if image_bytes is None else image_bytes
    fields = _changed_fields(config, reservations)
    config = evolve(
        config,
        system_reserved=fields.get("systemReserved", config.system_reserved),
        kube_reserved=fields.get("kubeReserved", config.kube_reserved),
        eviction_hard=fields.get("evictionHard", config.eviction_hard),
    )
    threshold = config.memory_available or ""
    if threshold.endswith("%"):
        share = eviction_threshold_bytes(threshold, machine.capacity_bytes)
        if share:
            amount = str(bytes_quantity(-(-share // _MIB) * _MIB))
            eviction = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: amount}
            config = evolve(config, eviction_hard=eviction)
            fields["evictionHard"] = eviction
    reservation = node_reservation(config, machine).get(MEMORY)
    wanted = reservation.value if reservation else 0
    available = {node.id: _regular_memory(node) for node in machine.nodes}
    chosen = numa_nodes or [node.id for node in machine.nodes if node.has_cpus] or known
    room = {node: max(0, size - image_bytes) for node, size in available.items() if node in chosen}
    shares = _share_out(wanted, room)
    fields["reservedMemory"] = [
        {
            "numaNode": entry.numa_node,
            "limits": {resource: str(size) for resource, size in entry.limits.items()},
        }
        for entry in build_reserved_memory(config, machine, shares, {})
    ]
    refusal = None
    invalid = reservation_refusal(config, minor_version)
    if invalid is not None:
        refusal = invalid.message
    elif not wanted:
        refusal = "nothing is reserved, but the Static policy needs some memory for the system"
    elif reservation and not reservation.is_integer:
        refusal = f"{reservation} is not a whole number of bytes, which reservedMemory requires"
    elif sum(shares.values()) < wanted:
        refusal = (
            f"{format_bytes(wanted)} must be reserved, but the NUMA nodes have "
            f"{format_bytes(sum(room.values()))} excluding the kernel image and hugepages"
        )
    else:
        refusal = excess_reservation(config, machine)
    proposed = config.with_fields(fields)
    reserved = {
        item.numa_node: {name: quantity.value for name, quantity in item.limits.items()}
        for item in proposed.reserved_memory
    }
    return Reservation(
        nodes=_node_shares(machine, reserved, image_bytes),
        image_bytes=image_bytes,
        fields=fields,
        config=proposed,
        explanation=explain_reservation(config, machine),
        refusal=refusal,
        state=CheckpointContent("Static", default_state(machine, reserved)),
    )


def keep_reservation(inputs: ValidationInput) -> Reservation | None:
    """Return the reservation and assignments in effect, with no field to change.

    Returns:
        None if kubelet rejects the configuration, or if there is neither a checkpoint nor a
        configuration with the Static policy.

    Raises:
        InputError: kubelet cannot load the checkpoint, so the assignments are unknown.
    """
    result = evaluate(inputs)
    cause = result.cause
    if isinstance(cause, LoadFailure):
        raise InputError("the checkpoint is unreadable; run memqos validate-checkpoint")
    is_static = inputs.config is not None and inputs.config.memory_manager_policy == "Static"
    is_invalid = isinstance(cause, ConfigRejection) and cause.reason is not Reason.POLICY_MISMATCH
    if is_invalid or result.excess or (inputs.checkpoint is None and not is_static):
        return None
    # A kubelet that is still running keeps using a state that its next start would reject.
    state = result.state_after or inputs.content.machine_state
    image_bytes = (inputs.kernel_image and inputs.kernel_image.size_bytes) or _USUAL_IMAGE_BYTES
    reserved = inputs.settings.system_reserved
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
        state=inputs.content._replace(machine_state=state),
        skipped=tuple(skipped),
    )


def _regular_memory(node: NUMANode) -> int:
    return node.memory_bytes - sum(size.total_bytes for size in node.hugepages or ())


def _node_shares(
    machine: Machine, reserved: SystemReserved, image_bytes: int
) -> tuple[NodeShare, ...]:
    shares = []
    for node in machine.nodes:
        memory_bytes = _regular_memory(node)
        reserved_bytes = reserved.get(node.id, {}).get(MEMORY, 0)
        pods_bytes = max(0, memory_bytes - image_bytes - reserved_bytes)
        shares.append(NodeShare(node.id, memory_bytes, reserved_bytes, pods_bytes))
    return tuple(shares)


def _changed_fields(
    config: KubeletConfig, given: Mapping[str, Mapping[str, str]]
) -> dict[str, Any]:
    """Return the fields that change, as a whole.

    Where evictionHard is missing, kubelet has defaults for each signal. It has none where one
    signal is given, so they are written out.
    """
    eviction = config.eviction_hard
    fields = {
        "systemReserved": config.system_reserved,
        "kubeReserved": config.kube_reserved,
        "evictionHard": DEFAULT_EVICTION_HARD if eviction is None else eviction,
    }
    return {name: {**fields[name], **amounts} for name, amounts in given.items()}


def _share_out(wanted: int, room: Mapping[int, int]) -> dict[int, int]:
    """Give each node the same number of MiB, or all that it has; the first takes what is over."""
    shares: dict[int, int] = {}
    rest = dict(room)
    left = wanted
    while rest:
        even = left // len(rest) // _MIB * _MIB
        small = {node: size for node, size in rest.items() if size < even}
        if not small:
            over = left - even * len(rest)
            taker = next((node for node, size in rest.items() if size >= even + over), None)
            return shares | {node: even + (over if node == taker else 0) for node in rest}
        shares |= small
        left -= sum(small.values())
        rest = {node: size for node, size in rest.items() if node not in small}
    return shares
