"""Resolve the Memory Manager's part of the kubelet configuration."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum

from attrs import evolve, field, frozen

from memqos.base.quantity import Quantity, is_hugepages, parse_exact_quantity
from memqos.base.versions import DEFAULT_KUBELET, LAST_WITHOUT_KEP_6232, Feature, kubelet_has
from memqos.core.iomem import KernelImage
from memqos.errors import InputError
from memqos.kubelet.config import (
    POD_LEVEL_GATE,
    KubeletConfig,
    MemoryReservation,
    unknown_reservations,
)
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE, resolve_gates
from memqos.kubelet.reservations import allocatable_reservation, capacity_errors
from memqos.kubelet.validation import validate_config
from memqos.kubelet.validation.memory_manager import static_policy_error, static_policy_uncertainty
from memqos.kubelet.validation.policy_options import (
    DRIFT_TOLERANCE,
    option_error,
    policy_option_errors,
)
from memqos.kubelet.validation.rejections import confirm_rejections
from memqos.kubelet.validation.review import cpu_errors, numa_limit_errors
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode, SystemReserved
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.state import MEMORY, MachineState, memory_map
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, MissingInputError
from memqos.reporting.report import Report


class DriftAssumption(StrEnum):
    """The reason for assuming that kubelet implements the drift tolerance of KEP-6232.

    A release that is known to implement the KEP needs no assumption.
    """

    WHAT_IF = "what-if"
    UNKNOWN_VERSION = "unknown-version"
    NEWER_VERSION = "newer-version"

    @property
    def message(self) -> str:
        """The assumption, as a sentence without a final period."""
        subject = "simulation" if self is DriftAssumption.WHAT_IF else "result"
        return (
            f"This {subject} assumes a kubelet with the drift tolerance that KEP-6232 proposes. "
            f"Releases up to 1.{LAST_WITHOUT_KEP_6232} reject its feature gate and require "
            "NUMA node sizes to match the checkpoint exactly"
        )

    @property
    def note(self) -> Note:
        """The assumption, with the input that makes it unnecessary."""
        is_unknown = self is DriftAssumption.UNKNOWN_VERSION
        return Note(self.message, MissingInput.KUBELET_VERSION if is_unknown else None)


@frozen
class MemoryManagerConfig:
    """The resolved configuration of the Memory Manager.

    Attributes:
        policy_name: ``memoryManagerPolicy``.
        policy_options: ``memoryManagerPolicyOptions``.
        drift_tolerance_gate: Whether MemoryManagerDriftTolerance is enabled.
        pod_level_gate: Whether PodLevelResourceManagers is enabled.
        system_reserved: The reserved bytes by NUMA node, or the error in ``reservedMemory``.
        config_rejection: An error that stops kubelet before it creates the Memory Manager.
        minor_version: The kubelet version, such as 37 for 1.37.
        undecided: The rejections that depend on unseen files; see `confirm_rejections`.
    """

    policy_name: str
    policy_options: Mapping[str, object]
    drift_tolerance_gate: bool
    pod_level_gate: bool
    system_reserved: SystemReserved | ConfigRejection
    config_rejection: ConfigRejection | None = None
    minor_version: int = DEFAULT_KUBELET
    undecided: Report = field(factory=Report)

    def with_tolerance(self, option: str) -> MemoryManagerConfig:
        """Return a copy with ``memory-drift-tolerance`` set and its feature gate enabled."""
        return evolve(self, policy_options={DRIFT_TOLERANCE: option}, drift_tolerance_gate=True)


def settings_from_config(
    config: KubeletConfig,
    machine: Machine,
    *,
    minor_version: int,
    drift_tolerance: str | None = None,
    kep_6232: bool = False,
    machine_known: bool = True,
) -> MemoryManagerConfig:
    """Resolve the Memory Manager's settings from a kubelet configuration.

    Args:
        config: The kubelet configuration.
        machine: The NUMA nodes that ``reservedMemory`` is validated against.
        minor_version: The kubelet version, such as 37 for 1.37.
        drift_tolerance: A ``memory-drift-tolerance`` to simulate on any kubelet version.
        kep_6232: Whether to assume that kubelet implements KEP-6232.
        machine_known: False if `machine` is a placeholder.
    """
    gates = resolve_gates(config.feature_gates, minor_version, kep_6232=kep_6232)
    has_options = kep_6232 or kubelet_has(minor_version, Feature.DRIFT_TOLERANCE)
    options = dict(config.memory_manager_policy_options) if has_options else {}
    has_gate = drift_tolerance is not None or DRIFT_TOLERANCE_GATE in gates.on
    # Only the undecided part of this report is kept. `check_memory_manager` finds the certain
    # errors in the options again, at the point of startup where kubelet would report them.
    report = confirm_rejections(
        config, policy_option_errors(config, minor_version, gate=has_gate) if options else ()
    )
    if report.unchecked:
        # The options need a gate or a policy that this partial configuration does not set.
        # Another file may set it, so the remaining checks must not fail for the same reason.
        has_gate = True
        options = options if config.memory_manager_policy == "Static" else {}
    if drift_tolerance is not None:
        options[DRIFT_TOLERANCE] = drift_tolerance
    reserved: SystemReserved | ConfigRejection
    rejection = None
    try:
        validation = validate_config(config, minor_version, kep_6232=kep_6232)
        report += validation
        errors = validation.findings
        if not errors and reservation_uncertainty(config, machine, machine_known=machine_known):
            # The total of reservedMemory cannot be checked, which would make the result unknown.
            # These errors of other managers still decide it, because they stop kubelet anyway.
            others = numa_limit_errors(config, minor_version) + cpu_errors(config, minor_version)
            errors = others.findings
        if errors:
            rejection = ConfigRejection(Reason.CONFIG_INVALID, errors[0].message, errors)
        # reservedMemory must equal the sum of the reservations and the eviction threshold. Skip
        # that comparison if the threshold is a percentage of an unknown capacity, or if a
        # provisioning tool or a missing file supplies one of the amounts.
        is_sum_known = machine_known or not config.has_relative_threshold
        is_sum_known = is_sum_known and not unknown_reservations(config)
        reservation = node_reservation(config, machine) if is_sum_known else None
        reserved = check_reserved_memory(config.reserved_memory, reservation, machine)
    except InputError as error:
        # A reservation that is not a quantity cannot be added up. An earlier error still wins.
        rejection = rejection or ConfigRejection(Reason.CONFIG_INVALID, str(error))
        reserved = rejection
    return MemoryManagerConfig(
        policy_name=config.memory_manager_policy,
        policy_options=options,
        drift_tolerance_gate=has_gate,
        pod_level_gate=POD_LEVEL_GATE in gates.on,
        system_reserved=reserved,
        config_rejection=rejection,
        minor_version=minor_version,
        undecided=evolve(report, findings=()),
    )


def reservation_uncertainty(
    config: KubeletConfig, machine: Machine, *, machine_known: bool
) -> MissingInputError | None:
    """Return the `static_policy_uncertainty` on a machine, which may be a placeholder."""
    capacity_bytes = machine.capacity_bytes if machine_known else None
    return static_policy_uncertainty(config, capacity_bytes, machine.hugepages_bytes)


def placeholder_machine(config: KubeletConfig | None, numa_nodes: Iterable[int] = ()) -> Machine:
    """Return a very large fake machine, for validating a configuration without a node."""
    node_ids = {item.numa_node for item in config.reserved_memory} if config else set()
    node_ids.update(numa_nodes)
    size_bytes = 1 << 50
    nodes = (NUMANode(node_id, size_bytes, None) for node_id in sorted(node_ids or {0}))
    return Machine(tuple(nodes), size_bytes)


def recorded_machine(state: MachineState) -> Machine:
    """Return the NUMA nodes that a checkpoint records. They lack any later drift."""
    nodes = []
    for node_id, node in sorted(state.items()):
        totals = {name: table.total for name, table in memory_map(node).items() if table}
        page_bytes = {
            name: parse_exact_quantity(name.removeprefix("hugepages-")).value
            for name in filter(is_hugepages, totals)
        }
        hugepages = tuple(
            Hugepages(size // 1024, totals[name] // size)
            for name, size in page_bytes.items()
            if size > 0
        )
        nodes.append(NUMANode(node_id, totals.get(MEMORY, 0), hugepages))
    return Machine(tuple(nodes), sum(node.memory_bytes for node in nodes))


def configured_reservations(reserved_memory: Iterable[MemoryReservation]) -> SystemReserved:
    """Return ``reservedMemory`` in bytes, keyed by NUMA node ID and then by resource name."""
    reserved: dict[int, dict[str, int]] = {}
    for item in reserved_memory:
        for resource, quantity in item.limits.items():
            reserved.setdefault(item.numa_node, {})[resource] = quantity.value
    return reserved


def recorded_reservations(checkpoint: LoadedCheckpoint | LoadFailure | None) -> SystemReserved:
    """Return the checkpoint's system reservations in bytes, by NUMA node and resource."""
    if not isinstance(checkpoint, LoadedCheckpoint):
        return {}
    state = checkpoint.content.machine_state or {}
    return {
        node_id: {name: table.system_reserved for name, table in memory_map(node).items() if table}
        for node_id, node in state.items()
        if node is not None
    }


def recorded_total(recorded: SystemReserved) -> int:
    """Return the bytes of memory that the `recorded_reservations` reserve on all NUMA nodes."""
    return sum(amounts.get(MEMORY, 0) for amounts in recorded.values())


def node_reservation(config: KubeletConfig, machine: Machine) -> Mapping[str, Quantity]:
    """Sum systemReserved, kubeReserved and the hard eviction threshold by resource.

    Raises:
        InputError: An amount is not a quantity.
    """
    return allocatable_reservation(config, machine.capacity_bytes, machine.hugepages_bytes)


def excess_reservation(config: KubeletConfig, machine: Machine) -> str | None:
    """Return an error message if a reservation exceeds the node's capacity.

    kubelet runs this check after the Memory Manager has started.
    """
    try:
        problems = capacity_errors(config, machine.capacity_bytes, machine.hugepages_bytes)
    except InputError:  # configuration validation reports this error
        return None
    return next(iter(problems.values()), None)


def check_reserved_memory(
    reserved_memory: tuple[MemoryReservation, ...],
    reservation: Mapping[str, Quantity] | None,
    machine: Machine,
) -> SystemReserved | ConfigRejection:
    """Validate ``reservedMemory`` for the Static policy, in kubelet's order.

    Args:
        reserved_memory: The configured entries.
        reservation: The required sum for each resource, from `node_reservation`; None if unknown.
        machine: The available NUMA nodes.

    Returns:
        The reserved bytes by NUMA node and resource, or the first error.
    """
    node_ids = {node.id for node in machine.nodes}
    if error := static_policy_error(reserved_memory, reservation, node_ids):
        return ConfigRejection(Reason(error.reason), error.message)
    return configured_reservations(reserved_memory)


class ToleranceSource(StrEnum):
    """Where the value of a drift tolerance comes from.

    `UNDERIVABLE` means that the tolerance is ``auto``, but the kernel image size is unknown.
    """

    UNSET = "unset"
    OFF = "off"
    EXPLICIT = "explicit"
    KERNEL_IMAGE = "kernel-image"
    UNDERIVABLE = "underivable"


@frozen
class Tolerance:
    """The effective drift tolerance.

    Attributes:
        bytes: The largest accepted drift. 0 requires an exact match.
        source: The origin of the value.
        saturated: Whether the quantity was capped at 2^63-1.
    """

    bytes: int
    source: ToleranceSource
    saturated: bool = False


def resolve_tolerance(
    options: Mapping[str, object], *, gate: bool, image: KernelImage | None
) -> Tolerance | ConfigRejection:
    """Resolve the drift tolerance, or return kubelet's error for invalid options.

    Args:
        options: ``memoryManagerPolicyOptions``.
        gate: Whether MemoryManagerDriftTolerance is enabled.
        image: The kernel image, or None if it is unknown.
    """
    if error := option_error("Static", options, gate=gate):
        return ConfigRejection(Reason(error.reason), error.message)
    text = options.get(DRIFT_TOLERANCE)
    if text is None:
        return Tolerance(0, ToleranceSource.UNSET)
    if text == "off":
        return Tolerance(0, ToleranceSource.OFF)
    if text == "auto":
        tolerance_bytes = None if image is None else image.tolerance_bytes
        if tolerance_bytes is None:
            return Tolerance(0, ToleranceSource.UNDERIVABLE)
        return Tolerance(tolerance_bytes, ToleranceSource.KERNEL_IMAGE)
    quantity = parse_exact_quantity(str(text))
    return Tolerance(quantity.value, ToleranceSource.EXPLICIT, quantity.saturated)
