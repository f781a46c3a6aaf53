"""What the Memory Manager reads of kubelet's configuration, and what kubelet refuses of it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from memqos._util import StrEnum
from memqos.errors import InputError, QuantityError
from memqos.kubelet.config import (
    KubeletConfig,
    MemoryReservation,
)
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE, resolve_gates
from memqos.kubelet.reservations import (
    allocatable_reservation,
    reservation_error,
)
from memqos.kubelet.validation import validate_config
from memqos.kubelet.validation.memory_manager import NO_RESERVED_MEMORY, totals_error
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.machine import Machine, NUMANode, SystemReserved
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.state import MEMORY
from memqos.quantity import (
    Quantity,
    bytes_quantity,
    format_bytes,
    parse_quantity,
)
from memqos.versions import (
    DEFAULT_KUBELET,
    NEWEST_KUBELET,
    may_have_kep_6232,
)


DRIFT_TOLERANCE = "memory-drift-tolerance"
GATE = DRIFT_TOLERANCE_GATE
POD_LEVEL_GATE = "PodLevelResourceManagers"


class DriftAssumption(StrEnum):
    """Why a verdict follows KEP-6232, which no verified kubelet release implements."""

    WHAT_IF = "what-if"
    UNKNOWN_VERSION = "unknown-version"
    NEWER_VERSION = "newer-version"

    @property
    def message(self) -> str:
        """The assumption, as a sentence without a final period."""
        subject = "This what-if" if self is DriftAssumption.WHAT_IF else "This verdict"
        return (
            f"{subject} assumes a kubelet with KEP-6232; releases up to 1.{NEWEST_KUBELET} "
            "reject its feature gate and compare exactly"
        )


def configured_assumption(
    gates: Mapping[str, bool], options: Mapping[str, str], minor_version: int | None
) -> DriftAssumption | None:
    """Return why the rules of KEP-6232 apply to a configuration, or None if they do not.

    They apply if the configuration uses the KEP and the version, None if unknown, could have it.
    """
    uses_kep = GATE in gates or bool(options)
    if not uses_kep or not may_have_kep_6232(minor_version):
        return None
    return (
        DriftAssumption.UNKNOWN_VERSION if minor_version is None else DriftAssumption.NEWER_VERSION
    )


class MemoryManagerConfig(NamedTuple):
    """The part of kubelet's configuration that its Memory Manager looks at.

    Attributes:
        policy_name: ``memoryManagerPolicy``.
        policy_options: ``memoryManagerPolicyOptions``.
        drift_tolerance_gate: whether MemoryManagerDriftTolerance is on.
        pod_level_gate: whether PodLevelResourceManagers is on.
        system_reserved: bytes per NUMA node, or kubelet's refusal of ``reservedMemory``.
        config_rejection: what kubelet refuses before any of this, or None.
        minor_version: NN of kubelet 1.NN.
    """

    policy_name: str
    policy_options: Mapping[str, str]
    drift_tolerance_gate: bool
    pod_level_gate: bool
    system_reserved: SystemReserved | ConfigRejection
    config_rejection: ConfigRejection | None = None
    minor_version: int = DEFAULT_KUBELET

    def with_tolerance(self, option: str) -> MemoryManagerConfig:
        """Return a copy with ``memory-drift-tolerance`` set and its feature gate enabled."""
        return self._replace(policy_options={DRIFT_TOLERANCE: option}, drift_tolerance_gate=True)


def settings_from_config(
    config: KubeletConfig,
    machine: Machine,
    *,
    minor_version: int,
    drift_tolerance: str | None = None,
    kep_6232: bool = False,
) -> MemoryManagerConfig:
    """Read kubelet's configuration as its Memory Manager does.

    Args:
        config: the configuration.
        machine: the NUMA nodes, for the checks of ``reservedMemory``.
        minor_version: NN of kubelet 1.NN.
        drift_tolerance: sets the ``memory-drift-tolerance`` option and its gate, whatever the
            release, for the question "what if".
        kep_6232: assume that this kubelet implements KEP-6232.
    """
    gates = resolve_gates(config.feature_gates, minor_version, kep_6232=kep_6232)
    options = dict(config.memory_manager_policy_options) if kep_6232 else {}
    if drift_tolerance is not None:
        options[DRIFT_TOLERANCE] = drift_tolerance
    reserved: SystemReserved | ConfigRejection
    try:
        refusal = _config_refusal(config, minor_version, kep_6232=kep_6232)
        reservation = node_reservation(config, machine)
        reserved = check_reserved_memory(config.reserved_memory, reservation, machine)
    except (InputError, QuantityError) as error:
        refusal = ConfigRejection(Reason.CONFIG_INVALID, str(error))
        reserved = refusal
    return MemoryManagerConfig(
        policy_name=config.memory_manager_policy,
        policy_options=options,
        drift_tolerance_gate=drift_tolerance is not None or GATE in gates.on,
        pod_level_gate=POD_LEVEL_GATE in gates.on,
        system_reserved=reserved,
        config_rejection=refusal,
        minor_version=minor_version,
    )


def assume_settings(
    checkpoint: LoadedCheckpoint | LoadFailure | None,
    *,
    minor_version: int,
    drift_tolerance: str | None = None,
    kep_6232: bool = False,
    feature_gates: Mapping[str, bool] | None = None,
) -> MemoryManagerConfig:
    """Take policy and reservations from the checkpoint, where no configuration is known.

    That is, the configuration is taken to be what it was when the checkpoint was written.
    """
    content = checkpoint.content if isinstance(checkpoint, LoadedCheckpoint) else None
    config = KubeletConfig(feature_gates=feature_gates or {})
    gates = resolve_gates(config.feature_gates, minor_version, kep_6232=kep_6232)
    return MemoryManagerConfig(
        policy_name=content.policy_name if content else "Static",
        policy_options={} if drift_tolerance is None else {DRIFT_TOLERANCE: drift_tolerance},
        drift_tolerance_gate=drift_tolerance is not None or GATE in gates.on,
        pod_level_gate=POD_LEVEL_GATE in gates.on,
        system_reserved=recorded_reservations(checkpoint),
        config_rejection=_config_refusal(config, minor_version, kep_6232=kep_6232),
        minor_version=minor_version,
    )


def config_warnings(config: KubeletConfig) -> list[str]:
    """Say what kubelet reads otherwise than one may think."""
    found = []
    threshold = config.memory_available or ""
    if config.has_relative_threshold and config.memory_manager_policy == "Static":
        found.append(
            f"evictionHard memory.available of {threshold} changes with MemTotal at each "
            "boot, but reservedMemory must match it exactly; use an absolute threshold"
        )
    return found


def placeholder_machine(config: KubeletConfig | None) -> Machine:
    """Return a machine with room for any reservation, for checking a configuration alone."""
    node_ids = {item.numa_node for item in config.reserved_memory} if config else set()
    size_bytes = 1 << 50
    nodes = (NUMANode(node_id, size_bytes, None) for node_id in sorted(node_ids or {0}))
    return Machine(tuple(nodes), size_bytes)


def recorded_reservations(checkpoint: LoadedCheckpoint | LoadFailure | None) -> SystemReserved:
    """Return what was reserved on each NUMA node when the checkpoint was written."""
    content = checkpoint.content if isinstance(checkpoint, LoadedCheckpoint) else None
    return {
        node_id: {
            name: table.system_reserved
            for name, table in (node.memory_map or {}).items()
            if table is not None
        }
        for node_id, node in ((content and content.machine_state) or {}).items()
        if node is not None
    }


def _config_refusal(
    config: KubeletConfig, minor_version: int, *, kep_6232: bool
) -> ConfigRejection | None:
    """Return the first error that kubelet finds in its configuration."""
    errors = validate_config(config, minor_version, kep_6232=kep_6232)
    return ConfigRejection(Reason.CONFIG_INVALID, errors[0].message) if errors else None


def reservation_refusal(config: KubeletConfig, minor_version: int) -> ConfigRejection | None:
    """Return kubelet's first error in ``systemReserved`` and ``kubeReserved``."""
    fields = {"systemReserved": config.system_reserved, "kubeReserved": config.kube_reserved}
    for name, amounts in fields.items():
        for resource, amount in amounts.items():
            if error := reservation_error(resource, amount, minor_version):
                return ConfigRejection(Reason.CONFIG_INVALID, f"{error} ({name})")
    return None


# --- reserved memory -----------------------------------------------------------------------------


def node_reservation(config: KubeletConfig, machine: Machine) -> Mapping[str, Quantity]:
    """Add up what Node Allocatable sets aside: system, kube, and the hard eviction threshold.

    Raises:
        InputError: an amount is not a quantity.
    """
    return allocatable_reservation(config, machine.capacity_bytes, machine.hugepages_bytes)


def excess_reservation(config: KubeletConfig, machine: Machine) -> str | None:
    """Say that more memory is set aside than the node has.

    kubelet checks this right after its Memory Manager has started, and ends.
    """
    try:
        reservation = node_reservation(config, machine)
    except InputError:  # kubelet refuses it before that
        return None
    for resource, capacity in (machine.hugepages_bytes or {}).items():
        if resource in reservation and reservation[resource].value > capacity:
            return (
                f"systemReserved and kubeReserved reserve {reservation[resource]} of {resource}, "
                f"but the node has {bytes_quantity(capacity)}"
            )
    wanted = reservation.get(MEMORY)
    if wanted is None or wanted.value <= machine.capacity_bytes:
        return None
    return (
        "systemReserved, kubeReserved and evictionHard reserve "
        f"{format_bytes(wanted.value)}, but the node has "
        f"{format_bytes(machine.capacity_bytes)}"
    )


def check_reserved_memory(
    reserved_memory: tuple[MemoryReservation, ...],
    reservation: Mapping[str, Quantity],
    machine: Machine,
) -> SystemReserved | ConfigRejection:
    """Apply the checks of the Static policy, in kubelet's order.

    Args:
        reserved_memory: as configured.
        reservation: systemReserved + kubeReserved + hard eviction threshold, per resource.
        machine: whose NUMA nodes must exist.

    Returns:
        The bytes reserved per NUMA node, or kubelet's refusal.
    """
    known = {node.id for node in machine.nodes}
    for item in reserved_memory:
        if item.numa_node not in known:
            return ConfigRejection(
                Reason.RESERVED_MEMORY_UNKNOWN_NODE,
                "the reserved memory configuration references a NUMA node "
                f"{item.numa_node} that does not exist on this machine",
            )
    if message := totals_error(reserved_memory, reservation):
        return ConfigRejection(Reason.RESERVED_MEMORY_MISMATCH, message)
    reserved: dict[int, dict[str, int]] = {}
    for item in reserved_memory:
        for resource, quantity in item.limits.items():
            reserved.setdefault(item.numa_node, {})[resource] = quantity.value
    if sum(amounts.get(MEMORY, 0) for amounts in reserved.values()) <= 0:
        return ConfigRejection(Reason.NO_SYSTEM_RESERVED_MEMORY, NO_RESERVED_MEMORY)
    return reserved


# --- memory-drift-tolerance ----------------------------------------------------------------------


class ToleranceSource(StrEnum):
    """Where the bound comes from; `UNDERIVABLE`: ``auto``, but the image size is unknown."""

    UNSET = "unset"
    OFF = "off"
    EXPLICIT = "explicit"
    KERNEL_IMAGE = "kernel-image"
    UNDERIVABLE = "underivable"


class Tolerance(NamedTuple):
    """The bound in effect; 0 bytes means exact comparison.

    Attributes:
        bytes: the bound.
        source: where it comes from.
        saturated: the quantity is beyond 2^63-1, where kubelet's own value is undefined.
    """

    bytes: int
    source: ToleranceSource
    saturated: bool = False


def resolve_tolerance(
    options: Mapping[str, str], *, gate: bool, image: KernelImage | None
) -> Tolerance | ConfigRejection:
    """Turn ``memoryManagerPolicyOptions`` into a bound.

    Args:
        options: as configured.
        gate: whether MemoryManagerDriftTolerance is on.
        image: the kernel image, None when its size is unknown.
    """
    unknown = sorted(name for name in options if name != DRIFT_TOLERANCE)
    if unknown:
        return ConfigRejection(
            Reason.OPTION_UNKNOWN, f'unknown Memory Manager Policy option: "{unknown[0]}"'
        )
    text = options.get(DRIFT_TOLERANCE)
    if text is None:
        return Tolerance(0, ToleranceSource.UNSET)
    if not gate:
        return ConfigRejection(
            Reason.OPTION_REQUIRES_GATE,
            f'memory manager policy option "{DRIFT_TOLERANCE}" requires the {GATE} feature gate',
        )
    if text == "off":
        return Tolerance(0, ToleranceSource.OFF)
    if text == "auto":
        bound = None if image is None else image.tolerance_bytes
        if bound is None:
            return Tolerance(0, ToleranceSource.UNDERIVABLE)
        return Tolerance(bound, ToleranceSource.KERNEL_IMAGE)
    try:
        quantity = parse_quantity(text)
    except QuantityError as error:
        return ConfigRejection(
            Reason.OPTION_BAD_VALUE,
            f'bad value for option "{DRIFT_TOLERANCE}": {error.message}; '
            'expected "auto", "off" or a quantity',
        )
    if quantity.nanos < 0:
        return ConfigRejection(
            Reason.OPTION_NEGATIVE,
            f'bad value for option "{DRIFT_TOLERANCE}": the quantity {text} is negative',
        )
    if quantity.nanos == 0:
        return ConfigRejection(
            Reason.OPTION_BAD_VALUE,
            f'bad value for option "{DRIFT_TOLERANCE}": the quantity {text} is zero; use "off"',
        )
    return Tolerance(quantity.value, ToleranceSource.EXPLICIT, quantity.saturated)
