"""kubelet's start with the Memory Manager: one verdict, with its reason.

Source: kubelet policy_static.go (Start, validateState) and KEP-6232, whose text wins over the
early revisions of its code.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property

from attrs import evolve, field, frozen
from attrs.validators import instance_of, optional

from memqos.errors import InputError, require_type
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.feature_gates import resolve_gates
from memqos.kubelet.validation.memory_manager import policy_error
from memqos.memory_manager.assignments import (
    Assignment,
    AssignmentFailure,
    apply_assignments,
    assignments,
    other_orders,
)
from memqos.memory_manager.checkpoint.encoder import encode_v1
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.config import (
    DRIFT_TOLERANCE,
    GATE,
    POD_LEVEL_GATE,
    DriftAssumption,
    MemoryManagerConfig,
    Tolerance,
    ToleranceSource,
    assume_settings,
    config_warnings,
    configured_assumption,
    excess_reservation,
    resolve_tolerance,
    settings_from_config,
)
from memqos.memory_manager.drift import Difference, compare_exactly, compare_within
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.machine import Machine, default_state
from memqos.memory_manager.other_managers import (
    NUMA_LIMIT_CHECK,
    StartupFailure,
    check_cpu_state,
    check_numa_limit,
)
from memqos.memory_manager.reasons import ConfigRejection, Reason, UnknownReason, Verdict
from memqos.memory_manager.result import CORRUPT, STARTING, NodeDrift, ValidationResult
from memqos.memory_manager.state import MEMORY, CheckpointContent, MachineState, is_hugepages
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import (
    DEFAULT_KUBELET,
    Feature,
    kubelet_has,
    kubelet_warning,
)


def decide(
    settings: MemoryManagerConfig,
    machine: Machine,
    checkpoint: LoadedCheckpoint | LoadFailure | None,
    image: KernelImage | None,
) -> ValidationResult:
    """Decide a kubelet start.

    Args:
        settings: kubelet's configuration.
        machine: the NUMA nodes now.
        checkpoint: as this kubelet loads it, None when there is no file.
        image: the kernel image, None when its size is unknown.
    """
    refusal = _policy_refusal(settings)
    if refusal is not None:
        return _error(refusal)
    if settings.policy_name != "Static":
        return _load_without_validation(settings, checkpoint)
    if isinstance(settings.system_reserved, ConfigRejection):
        return _error(settings.system_reserved)
    tolerance = resolve_tolerance(
        settings.policy_options, gate=settings.drift_tolerance_gate, image=image
    )
    if isinstance(tolerance, ConfigRejection):
        return _error(tolerance)
    idle = default_state(machine, settings.system_reserved)
    content = _load(settings, checkpoint)
    if isinstance(content, ValidationResult):
        decision = content
    elif not content.machine_state:
        decision = _start_from_nothing(content, idle)
    else:
        decision = _validate_state(settings, content, content.machine_state, idle, tolerance)
    return evolve(decision, tolerance=tolerance)


def _error(cause: LoadFailure | ConfigRejection | Difference) -> ValidationResult:
    if not isinstance(cause, LoadFailure):
        reason = cause.reason
    elif cause.kind in CORRUPT:
        reason = Reason.CHECKPOINT_CORRUPT
    else:
        reason = Reason.CHECKPOINT_INVALID_JSON
    return ValidationResult(verdict=Verdict.ERROR, reason=reason, cause=cause)


def _policy_refusal(settings: MemoryManagerConfig) -> ConfigRejection | None:
    name = settings.policy_name
    if settings.config_rejection is not None:
        return settings.config_rejection
    error = policy_error(name)
    if error and name != "BestEffort":
        return ConfigRejection(Reason.UNKNOWN_POLICY, error)
    if name != "Static" and settings.policy_options:
        options = " ".join(sorted(settings.policy_options))
        return ConfigRejection(
            Reason.OPTION_UNSUPPORTED_FOR_POLICY,
            f'policy "{name}" does not support policy options: {options}',
        )
    return ConfigRejection(Reason.POLICY_UNAVAILABLE, error) if error else None


def _load(
    settings: MemoryManagerConfig, checkpoint: LoadedCheckpoint | LoadFailure | None
) -> CheckpointContent | ValidationResult:
    """Take the content of a checkpoint, or decide what stops kubelet from doing so."""
    if checkpoint is None:
        return CheckpointContent()
    if isinstance(checkpoint, LoadFailure):
        return _error(checkpoint)
    content = checkpoint.content
    if content.policy_name != settings.policy_name:
        message = (
            f'[memorymanager] configured policy "{settings.policy_name}" differs from '
            f'state checkpoint policy "{content.policy_name}"'
        )
        return _error(ConfigRejection(Reason.POLICY_MISMATCH, message))
    for node_id, node in sorted((content.machine_state or {}).items()):
        for resource, table in sorted(((node and node.memory_map) or {}).items()):
            if table is None:
                panic = Difference(
                    reason=Reason.KUBELET_WOULD_PANIC, node=node_id, resource=resource
                )
                return _error(panic)
    return content


def _load_without_validation(
    settings: MemoryManagerConfig, checkpoint: LoadedCheckpoint | LoadFailure | None
) -> ValidationResult:
    content = _load(settings, checkpoint)
    if isinstance(content, ValidationResult):
        return evolve(content, tolerance=_NO_TOLERANCE)
    return ValidationResult(
        verdict=Verdict.EXACT,
        reason=Reason.POLICY_NONE_NOT_VALIDATED,
        tolerance=_NO_TOLERANCE,
        file_rewritten=checkpoint is None,
        state_after=content.machine_state or {},
    )


_NO_TOLERANCE = Tolerance(0, ToleranceSource.UNSET)


def _start_from_nothing(content: CheckpointContent, idle: MachineState) -> ValidationResult:
    if content.entries:
        return ValidationResult(
            verdict=Verdict.REJECTED, reason=Reason.MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS
        )
    return ValidationResult(
        verdict=Verdict.EXACT,
        reason=Reason.INITIALIZED,
        file_rewritten=True,
        state_after=idle,
        expected=idle,
    )


def _validate_state(
    settings: MemoryManagerConfig,
    content: CheckpointContent,
    stored: MachineState,
    idle: MachineState,
    tolerance: Tolerance,
) -> ValidationResult:
    items = assignments(
        content.entries or {}, content.pod_entries if settings.pod_level_gate else None
    )
    per_node = not kubelet_has(settings.minor_version, Feature.NUMA_GROUP_SUMS)

    def decide(order: tuple[Assignment, ...]) -> ValidationResult:
        return _decide(stored, idle, order, tolerance.bytes, per_node=per_node)

    decision = decide(items)
    orders = other_orders(items)
    decision = evolve(decision, order_dependent=not orders.complete)
    for order in orders.tried:
        other = decide(order)
        if other.verdict is not decision.verdict:
            decision = evolve(
                decision, order_dependent=True, other_order=(other.verdict, other.reason)
            )
            break
    return evolve(decision, drifts=_node_drifts(stored, idle))


def _decide(
    stored: MachineState,
    idle: MachineState,
    items: tuple[Assignment, ...],
    bound_bytes: int,
    *,
    per_node: bool,
) -> ValidationResult:
    applied = apply_assignments(idle, items)
    if isinstance(applied, AssignmentFailure):
        return ValidationResult(
            verdict=Verdict.REJECTED, reason=applied.reason, cause=applied, expected=idle
        )
    expected = applied.state
    difference = compare_exactly(stored, expected, per_node=per_node)
    if difference is None:
        return ValidationResult(
            verdict=Verdict.EXACT, reason=Reason.EQUAL, state_after=stored, expected=expected
        )
    if bound_bytes > 0 and applied.unsatisfiable:
        return ValidationResult(
            verdict=Verdict.REJECTED,
            reason=applied.unsatisfiable[0].reason,
            cause=applied.unsatisfiable[0],
            expected=expected,
        )
    if bound_bytes > 0:
        difference = compare_within(stored, expected, bound_bytes)
    if difference is None:
        return ValidationResult(
            verdict=Verdict.TOLERATED,
            reason=Reason.DRIFT_WITHIN_BOUND,
            file_rewritten=True,
            state_after=_sort_cells(expected),
            expected=expected,
        )
    panics = difference.reason is Reason.KUBELET_WOULD_PANIC
    return ValidationResult(
        verdict=Verdict.ERROR if panics else Verdict.REJECTED,
        reason=difference.reason,
        cause=difference,
        expected=expected,
    )


def _sort_cells(state: MachineState) -> MachineState:
    return {
        node_id: node and node._replace(cells=tuple(sorted(node.cells or ())))
        for node_id, node in state.items()
    }


def _node_drifts(stored: MachineState, current: MachineState) -> tuple[NodeDrift, ...]:
    """Pair the `memory` tables of the nodes that both states have."""
    drifts = []
    for node_id in sorted(stored.keys() & current.keys()):
        old, new = stored[node_id], current[node_id]
        recorded = ((old and old.memory_map) or {}).get(MEMORY)
        now = ((new and new.memory_map) or {}).get(MEMORY)
        if recorded is not None and now is not None:
            drifts.append(NodeDrift(node_id, now.total - recorded.total, recorded.total))
    return tuple(drifts)


class UnknownAnswerError(InputError):
    """The answer depends on something that was not collected.

    Attributes:
        reason: what that is.
    """

    def __init__(self, reason: UnknownReason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


@frozen(kw_only=True, slots=False)  # for cached_property
class ValidationInput:
    """What a start of kubelet is decided on.

    Attributes:
        machine: its NUMA nodes now.
        checkpoint: the content of ``memory_manager_state``, None when there is no such file.
        kernel_image: from ``/proc/iomem``, None when it is not known.
        config: kubelet's configuration. None when it is not known: policy and reservations are
            taken to be those that the checkpoint was written with.
        feature_gates: override those of the configuration.
        minor_version: NN of kubelet 1.NN. Pass None if it is unknown; the default is then assumed.
        drift_tolerance: sets ``memory-drift-tolerance`` and its gate, whatever the release, for
            the question "what if".
        cpu_checkpoint: the content of ``cpu_manager_state``, None if unknown.
        online_cpus: the IDs of the online CPUs, None if unknown.
        machine_known: False if `machine` is a placeholder, for checking a configuration alone.
        missing_inputs: what a copy of the node lacks, so that it had to be assumed. While there
            are any, removing the checkpoint is never advised.
    """

    machine: Machine = field(validator=instance_of(Machine))
    checkpoint: bytes | None = field(validator=optional(instance_of(bytes)))
    kernel_image: KernelImage | None = field(validator=optional(instance_of(KernelImage)))
    config: KubeletConfig | None = field(validator=optional(instance_of(KubeletConfig)))
    feature_gates: Mapping[str, bool] = field(factory=dict)
    _minor_version: int | None = field(default=None, validator=optional(instance_of(int)))
    drift_tolerance: str | None = None
    cpu_checkpoint: bytes | None = None
    online_cpus: frozenset[int] | None = None
    machine_known: bool = True
    missing_inputs: tuple[MissingInput, ...] = ()

    @property
    def minor_version(self) -> int:
        """The minor version whose rules apply."""
        return DEFAULT_KUBELET if self._minor_version is None else self._minor_version

    @property
    def version_assumed(self) -> bool:
        """Whether the kubelet version is unknown."""
        return self._minor_version is None

    @property
    def drift_assumption(self) -> DriftAssumption | None:
        """Why the rules of KEP-6232 apply, or None if they do not."""
        if self.drift_tolerance is not None:
            return DriftAssumption.WHAT_IF
        return self.configured_assumption

    @property
    def configured_assumption(self) -> DriftAssumption | None:
        """Like `drift_assumption`, but without regard to `drift_tolerance`."""
        options = self.config.memory_manager_policy_options if self.config else {}
        return configured_assumption(self.gates, options, self._minor_version)

    @property
    def assumptions(self) -> tuple[str, ...]:
        """What is assumed for want of a configuration."""
        if self.config is not None:
            return ()
        return (
            "no kubelet configuration found: policy and reservations are taken from the checkpoint"
            if isinstance(self.loaded, LoadedCheckpoint)
            else "no kubelet configuration found: policy Static and no reservations are assumed",
        )

    @property
    def warnings(self) -> tuple[str, ...]:
        """What kubelet reads otherwise than one may think."""
        found = []
        if isinstance(self.loaded, LoadedCheckpoint) and self.loaded.dropped_pod_entries:
            found.append("kubelet drops the podEntries of the checkpoint, it loads as v1")
        if self.config is not None:
            found += config_warnings(self.config)
        return (*found, *self._version_warnings())

    def _version_warnings(self) -> Iterator[str]:
        if warning := kubelet_warning(self.minor_version):
            yield warning
        if self.configured_assumption is not None:
            return
        if self.config is not None and self.config.memory_manager_policy_options:
            yield f"kubelet 1.{self.minor_version} ignores memoryManagerPolicyOptions"
        if GATE in self.gates and self.drift_tolerance is not None:
            yield f"kubelet 1.{self.minor_version} does not start with the gate {GATE}; remove it"

    @property
    def gates(self) -> Mapping[str, bool]:
        """The feature gates that are set."""
        return {**(self.config.feature_gates if self.config else {}), **self.feature_gates}

    @cached_property
    def loaded(self) -> LoadedCheckpoint | LoadFailure | None:
        """The checkpoint as this kubelet loads it, None when there is no file."""
        if self.checkpoint is None:
            return None
        on = resolve_gates(self.gates, self.minor_version).on
        return load(
            self.checkpoint,
            minor_version=self.minor_version,
            pod_level_gate=POD_LEVEL_GATE in on,
        )

    @cached_property
    def settings(self) -> MemoryManagerConfig:
        """What the Memory Manager reads of the configuration."""
        if self.config is None:
            return assume_settings(
                self.loaded,
                minor_version=self.minor_version,
                drift_tolerance=self.drift_tolerance,
                kep_6232=self.drift_assumption is not None,
                feature_gates=self.gates,
            )
        return settings_from_config(
            evolve(self.config, feature_gates=self.gates),
            self.machine,
            minor_version=self.minor_version,
            drift_tolerance=self.drift_tolerance,
            kep_6232=self.drift_assumption is not None,
        )

    @property
    def has_input(self) -> bool:
        """Whether there is a configuration or a checkpoint to check."""
        return self.config is not None or self.checkpoint is not None

    @property
    def content(self) -> CheckpointContent:
        """What the checkpoint records; empty if there is none that kubelet can load."""
        loaded = self.loaded
        return loaded.content if isinstance(loaded, LoadedCheckpoint) else CheckpointContent()

    @cached_property
    def other_checks(self) -> tuple[StartupFailure | SkippedCheck, ...]:
        """The checks of the Topology and CPU Managers that failed or were skipped."""
        results = (
            check_numa_limit(self.config, len(self.machine.nodes), self.minor_version),
            check_cpu_state(self.config, self.cpu_checkpoint, self.online_cpus),
        )
        return tuple(filter(None, results))

    def with_new_checkpoint(self) -> ValidationInput:
        """Return the start after one without a checkpoint: kubelet has written a new one.

        No pod is pinned in it, and every release reads it (format v1). It is None if kubelet does
        not start without a checkpoint either.
        """
        fresh = evolve(self, checkpoint=None)
        state = evaluate(fresh).state_after
        if state is None:
            return fresh
        content = CheckpointContent(
            policy_name=fresh.settings.policy_name, machine_state=state, entries={}
        )
        return evolve(self, checkpoint=encode_v1(content).encode())


def validate_checkpoint(inputs: ValidationInput) -> ValidationResult:
    """Say whether kubelet starts with this checkpoint on this machine, and why.

    Source: kubelet's ``policy_static.go``, and KEP-6232 for the drift tolerance.

    Raises:
        UnknownAnswerError: the answer depends on something that was not collected.

    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> start = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> validate_checkpoint(start).reason
    <Reason.CHECKPOINT_INVALID_JSON: 'checkpoint_invalid_json'>
    """
    require_type(inputs, ValidationInput, "inputs")
    decision = evaluate(inputs)
    if decision.expected is None or decision.verdict in STARTING:
        return decision
    if decision.reason in (Reason.RESOURCE_SET_DIFFERS, Reason.ASSIGNMENT_RESOURCE_MISSING):
        _require_hugepages(inputs)
    image = inputs.kernel_image
    tolerance = decision.tolerance
    if (
        (image is None or image.is_inconclusive)
        and tolerance is not None
        and tolerance.source is ToleranceSource.UNDERIVABLE
        and _is_tolerable(inputs, decision)
    ):
        why = image.warning if image else "give its /proc/iomem (--iomem FILE)"
        raise UnknownAnswerError(
            UnknownReason.KERNEL_IMAGE,
            "memory-drift-tolerance is auto and a NUMA node has drifted, so the answer depends on "
            f"the kernel image of that boot, which is not known: {why}",
        )
    return decision


def evaluate(inputs: ValidationInput) -> ValidationResult:
    """Run kubelet's startup checks, treating the inputs as complete."""
    return evolve(decide_with(inputs, inputs.settings), assumption=inputs.drift_assumption)


def _is_tolerable(inputs: ValidationInput, decision: ValidationResult) -> bool:
    """Whether a large enough tolerance lets kubelet start."""
    drift = max((abs(drift.drift_bytes) for drift in decision.drifts), default=0)
    options = {DRIFT_TOLERANCE: str(drift or 1)}
    return (
        decide_with(inputs, inputs.settings._replace(policy_options=options)).verdict in STARTING
    )


def decide_with(
    inputs: ValidationInput, settings: MemoryManagerConfig, machine: Machine | None = None
) -> ValidationResult:
    """Decide a start with other settings than its own, or on another machine."""
    machine = machine or inputs.machine
    if _sum_needs_machine(inputs, settings):
        settings = settings._replace(system_reserved={})
    decision = decide(settings, machine, inputs.loaded, inputs.kernel_image)
    decision = evolve(
        decision,
        other_failures=tuple(
            item for item in inputs.other_checks if isinstance(item, StartupFailure)
        ),
        skipped=tuple(_skipped_checks(inputs, decision)),
    )
    if not inputs.machine_known:
        return evolve(decision, state_after=None, expected=None, file_rewritten=False)
    if inputs.config is None or decision.verdict not in STARTING:
        return decision
    return evolve(decision, excess=excess_reservation(inputs.config, machine))


def _sum_needs_machine(inputs: ValidationInput, settings: MemoryManagerConfig) -> bool:
    """Return whether reservedMemory must match a percentage of an unknown capacity."""
    if inputs.machine_known or inputs.config is None or not inputs.config.reserved_memory:
        return False
    threshold = inputs.config.memory_available or ""
    is_relative = threshold.endswith("%") and threshold not in ("0%", "100%")
    return is_relative and isinstance(settings.system_reserved, ConfigRejection)


def _skipped_checks(inputs: ValidationInput, decision: ValidationResult) -> Iterator[SkippedCheck]:
    if inputs.config is None:
        yield SkippedCheck("configuration", MissingInput.KUBELET_CONFIG)
    if inputs.checkpoint is None:
        yield SkippedCheck("memory-manager-state", MissingInput.CHECKPOINT)
    if _sum_needs_machine(inputs, inputs.settings):
        yield SkippedCheck("reserved-memory-sum", MissingInput.NUMA_TOPOLOGY)
    if not inputs.machine_known:
        for check in ("reservation-fits-machine", NUMA_LIMIT_CHECK):
            yield SkippedCheck(check, MissingInput.NUMA_TOPOLOGY)
    image_bytes = inputs.kernel_image.size_bytes if inputs.kernel_image else None
    if image_bytes is None and any(drift.drift_bytes for drift in decision.drifts):
        yield SkippedCheck("drift-cause", MissingInput.IOMEM)
    yield from (item for item in inputs.other_checks if isinstance(item, SkippedCheck))


def _require_hugepages(inputs: ValidationInput) -> None:
    """Refuse to compare hugepages that are not known with those of the checkpoint."""
    loaded = inputs.loaded
    state = (isinstance(loaded, LoadedCheckpoint) and loaded.content.machine_state) or {}
    for node in inputs.machine.nodes:
        recorded = state.get(node.id)
        names = sorted(filter(is_hugepages, (recorded and recorded.memory_map) or ()))
        if node.hugepages is None and names:
            raise UnknownAnswerError(
                UnknownReason.HUGEPAGES,
                f"the checkpoint has {names[0]} on NUMA node {node.id}, and the hugepages of this "
                "machine are not known: copy all of /sys/devices/system/node, or use "
                "memqos snapshot",
            )
