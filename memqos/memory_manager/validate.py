"""Validate a Memory Manager checkpoint as kubelet does at startup.

`predict_startup` verifies that the inputs are sufficient for a verdict. `evaluate` combines
the checks of all resource managers. `check_memory_manager` follows kubelet's
``policy_static.go``, and the text of KEP-6232 for the drift tolerance.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

from attrs import evolve, field, frozen

from memqos.advice import MissingInput, MissingInputError, SkippedCheck
from memqos.errors import (
    InputError,
    require_booleans,
    require_optional,
    require_type,
)
from memqos.findings import Finding, Note
from memqos.kubelet.config import KubeletConfig, config_notes, source_of, unknown_reservations
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE, resolve_gates, unverified_gates
from memqos.kubelet.loader import parse_kubelet
from memqos.kubelet.validation.memory_manager import policy_error
from memqos.kubelet.validation.policy_options import option_error
from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    MEMORY_CHECKPOINT,
    doubtful_refusal,
)
from memqos.memory_manager.assignments import (
    Assignment,
    AssignmentFailure,
    apply_assignments,
    assignments,
    other_orders,
)
from memqos.memory_manager.checkpoint.cpu import is_first_format
from memqos.memory_manager.checkpoint.encoder import encode_v1
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.config import (
    POD_LEVEL_GATE,
    DriftAssumption,
    MemoryManagerConfig,
    Tolerance,
    ToleranceSource,
    configured_assumption,
    excess_reservation,
    recorded_reservations,
    reservation_doubt,
    resolve_tolerance,
    settings_from_config,
)
from memqos.memory_manager.drift import compare_drift
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.machine import Machine, default_state
from memqos.memory_manager.other_managers import (
    FIRST_FORMAT,
    check_cgroup_version,
    check_cpu_settings,
    check_cpu_state,
    check_numa_limit,
    check_reserved_cgroups,
    check_swap,
)
from memqos.memory_manager.reasons import ConfigRejection, Reason, UnknownReason, Verdict
from memqos.memory_manager.result import CORRUPT, STARTING, NodeDrift, ValidationResult
from memqos.memory_manager.state import CheckpointContent, MachineState, memory_map, memory_totals
from memqos.memory_manager.state_comparison import Difference, compare_exactly, compare_within
from memqos.quantity import is_hugepages
from memqos.rules.kubelet import NUMA_NODE_LIMIT
from memqos.versions import (
    DEFAULT_KUBELET,
    OLDER_KUBELETS,
    OTHER_KUBELETS,
    Feature,
    kubelet_has,
    kubelet_warning,
    parse_version_argument,
    unsupported_config,
)


#: The name of the check that compares the reservations with the node's memory.
RESERVATION_FITS = "reservation-fits-machine"
_NO_TOLERANCE = Tolerance(0, ToleranceSource.UNSET)


class UnknownVerdictError(MissingInputError):
    """The verdict depends on data that was not collected from the node.

    Attributes:
        reason: The code that the metrics use for the missing data.
    """

    def __init__(self, reason: UnknownReason, needs: MissingInput, message: str) -> None:
        super().__init__(needs, message)
        self.reason = reason


class NothingCheckedError(MissingInputError):
    """There is neither a checkpoint nor a kubelet configuration to validate."""


class OtherMachineError(MissingInputError):
    """The checkpoint was written on a machine whose memory is unknown.

    Attributes:
        inputs: The checkpoint and the configuration. Their machine is not that of the node.
    """

    def __init__(self, inputs: ValidationInput) -> None:
        message = "the checkpoint does not match this machine, and no kubelet has run here"
        super().__init__(MissingInput.MATCHING_MACHINE, message)
        self.inputs = inputs


def _parse_config(config: KubeletConfig | Mapping[str, Any] | str | None) -> KubeletConfig | None:
    if config is None or isinstance(config, KubeletConfig):
        return config
    if not isinstance(config, str):
        require_type(config, Mapping, "config")
    return parse_kubelet(config)


def _parse_version(kubelet_version: str | int | None) -> int | None:
    return None if kubelet_version is None else parse_version_argument(kubelet_version)


@frozen(kw_only=True)
class Coverage:
    """How much of a node a `ValidationInput` shows. This is not public API.

    Attributes:
        is_node: Whether the data describes an existing node, rather than files to check. Its
            report is never OK without a configuration.
        machine_known: False if the machine is a placeholder for checking a configuration alone.
        config_gap: Why the node's own configuration could not be used.
        missing_inputs: The inputs that were assumed because the snapshot or copied directory
            lacks them. If there are any, `advise` never recommends removing the checkpoint.
        may_run_guaranteed_pods: False only if it is known that no Guaranteed pod is running.
        is_rebaselined: Whether the checkpoint is re-baselined before each start of kubelet.
        assumed_version: The minor version whose rules apply if the version is unknown.
    """

    is_node: bool = False
    machine_known: bool = True
    config_gap: Note | None = None
    missing_inputs: tuple[MissingInput, ...] = ()
    may_run_guaranteed_pods: bool = True
    is_rebaselined: bool = False
    assumed_version: int = DEFAULT_KUBELET


@frozen(kw_only=True, slots=False)  # for cached_property
class ValidationInput:
    """The node data that kubelet's startup checks depend on.

    Attributes:
        machine: The current NUMA topology.
        checkpoint: The contents of ``memory_manager_state``, or None if the file does not exist.
        kernel_image: The result of `parse_iomem`, or None if unknown.
        config: The kubelet configuration: a KubeletConfig, a mapping or text. If None, the policy
            and reservations are taken from the checkpoint. It must be None before kubelet 1.26.
        feature_gates: Overrides for the configuration's feature gates.
        kubelet_version: Such as ``"1.37"``; stored as the minor version. If None, the version
            that `config` states is used, or else the default is assumed.
        drift_tolerance: A ``memory-drift-tolerance`` to simulate on any kubelet version.
        cpu_checkpoint: The contents of ``cpu_manager_state``, or None if unknown.
        online_cpus: The IDs of the online CPUs, or None if unknown.
        has_swap: Whether the node has active swap. If None, the swap check is reported as skipped.
        cgroup_version: 1 or 2. If None, the cgroup version check is reported as skipped.
    """

    machine: Machine
    checkpoint: bytes | None
    kernel_image: KernelImage | None
    config: KubeletConfig | None = field(converter=_parse_config)
    feature_gates: Mapping[str, bool] = field(factory=dict)
    kubelet_version: int | None = field(default=None, converter=_parse_version)
    drift_tolerance: str | None = None
    cpu_checkpoint: bytes | None = None
    online_cpus: frozenset[int] | None = None
    has_swap: bool | None = None
    cgroup_version: int | None = None
    _coverage: Coverage = field(factory=Coverage, alias="_coverage", repr=False)

    def __attrs_post_init__(self) -> None:
        require_type(self.machine, Machine, "machine")
        require_optional(self.checkpoint, bytes, "checkpoint")
        require_optional(self.kernel_image, KernelImage, "kernel_image")
        require_optional(self.drift_tolerance, str, "drift_tolerance")
        require_optional(self.cpu_checkpoint, bytes, "cpu_checkpoint")
        require_optional(self.online_cpus, frozenset, "online_cpus")
        require_optional(self.has_swap, bool, "has_swap")
        require_optional(self.cgroup_version, int, "cgroup_version")
        require_type(self._coverage, Coverage, "_coverage")
        require_type(self.feature_gates, Mapping, "feature_gates")
        for name, enabled in self.feature_gates.items():
            require_type(name, str, "a key of feature_gates")
            require_type(enabled, bool, f"feature_gates[{name!r}]")
        if self.config is not None and (problem := unsupported_config(self._known_version)):
            raise InputError(problem)

    @property
    def _known_version(self) -> int | None:
        return self.kubelet_version or (
            source_of(self.config).minor_version if self.config else None
        )

    @property
    def minor_version(self) -> int:
        """The minor version whose rules apply."""
        return self._known_version or self._coverage.assumed_version

    @property
    def version_assumed(self) -> bool:
        """Whether the kubelet version is unknown."""
        return self._known_version is None

    @property
    def drift_assumption(self) -> DriftAssumption | None:
        """The reason for assuming that kubelet tolerates memory drift (KEP-6232), if any."""
        if self.drift_tolerance is not None:
            return DriftAssumption.WHAT_IF
        return self.configured_assumption

    @property
    def configured_assumption(self) -> DriftAssumption | None:
        """The reason for assuming KEP-6232 support, based on the kubelet configuration.

        None if support is not assumed. Unlike `drift_assumption`, this ignores a tolerance
        simulated with `drift_tolerance`.
        """
        options = self.config.memory_manager_policy_options if self.config else {}
        return configured_assumption(self.gates, options, self._known_version)

    @property
    def notes(self) -> tuple[Note, ...]:
        """The assumptions, and the inputs that kubelet ignores or handles unexpectedly."""
        gate_notes = unverified_gates(self.gates, self.minor_version)
        parsing = () if self.config is None else config_notes(self.config)
        return (*self._assumptions(), *parsing, *map(Note, self._warnings()), *gate_notes)

    def _assumptions(self) -> Iterator[Note]:
        if self.config is None:
            assumption = "the policy is assumed to be Static, without reservations"
            if isinstance(self.loaded, LoadedCheckpoint):
                assumption = "policy and reservations are taken from the checkpoint"
            if self._coverage.config_gap:  # which says what to pass, if anything helps
                yield Note(assumption)
                return
            yield Note(
                f"no kubelet configuration found: {assumption}", MissingInput.KUBELET_CONFIG
            )
        for name in self._coverage.missing_inputs:
            yield Note("some node files are missing, so this result is based on assumptions", name)

    def _warnings(self) -> Iterator[str]:
        if isinstance(self.loaded, LoadedCheckpoint) and self.loaded.dropped_pod_entries:
            yield "kubelet drops the podEntries of the checkpoint because it loads the file as v1"
        config = self.config
        if config and config.has_relative_threshold and config.memory_manager_policy == "Static":
            yield (
                f"evictionHard memory.available of {config.memory_available} changes "
                "with MemTotal at each boot, so a fixed reservedMemory can become invalid; "
                "use an absolute threshold"
            )
        is_rejected = kubelet_has(self.minor_version, Feature.NO_CPU_CHECKPOINT_V1)
        if (self.version_assumed or not is_rejected) and is_first_format(
            self.cpu_checkpoint or b""
        ):
            yield f"{CPU_CHECKPOINT} {FIRST_FORMAT}; validate with that version before an upgrade"
        if warning := kubelet_warning(self.minor_version):
            yield warning
        if self.configured_assumption is not None:
            return
        if self.config is not None and self.config.memory_manager_policy_options:
            yield f"kubelet 1.{self.minor_version} ignores memoryManagerPolicyOptions"
        if DRIFT_TOLERANCE_GATE in self.gates and self.drift_tolerance is not None:
            yield (
                f"kubelet 1.{self.minor_version} does not start with the feature gate "
                f"{DRIFT_TOLERANCE_GATE}; remove it"
            )

    @property
    def gates(self) -> Mapping[str, bool]:
        """The explicitly set feature gates, including overrides."""
        return {**(self.config.feature_gates if self.config else {}), **self.feature_gates}

    @cached_property
    def loaded(self) -> LoadedCheckpoint | LoadFailure | None:
        """The loaded checkpoint, its load error, or None if there is no file."""
        if self.checkpoint is None:
            return None
        enabled_gates = resolve_gates(self.gates, self.minor_version).on
        return load(
            self.checkpoint,
            minor_version=self.minor_version,
            pod_level_gate=POD_LEVEL_GATE in enabled_gates,
        )

    @cached_property
    def settings(self) -> MemoryManagerConfig:
        """The resolved configuration of the Memory Manager."""
        settings = settings_from_config(
            evolve(self.config or KubeletConfig(), feature_gates=self.gates),
            self.machine,
            minor_version=self.minor_version,
            drift_tolerance=self.drift_tolerance,
            kep_6232=self.drift_assumption is not None,
            machine_known=self._coverage.machine_known,
        )
        if self.config is not None:
            return settings
        # Without a configuration, the policy and the reservations come from the checkpoint.
        loaded = self.loaded
        policy = loaded.policy_name if isinstance(loaded, LoadedCheckpoint) else "Static"
        return evolve(settings, policy_name=policy, system_reserved=recorded_reservations(loaded))

    @property
    def has_input(self) -> bool:
        """Whether there is a configuration or a checkpoint to check."""
        return self.config is not None or self.checkpoint is not None

    @property
    def content(self) -> CheckpointContent:
        """The decoded checkpoint. Empty if it is missing or invalid."""
        loaded = self.loaded
        return loaded.content if isinstance(loaded, LoadedCheckpoint) else CheckpointContent()

    @property
    def stored_state(self) -> MachineState:
        """The checkpoint's machine state. Empty without a valid checkpoint."""
        return self.content.machine_state or {}

    def with_new_checkpoint(self) -> ValidationInput:
        """Return a copy of these inputs with the checkpoint of a first kubelet start.

        The checkpoint has no assignments and uses format v1, which every version reads. If kubelet
        rejects the configuration, the copy has no checkpoint.
        """
        fresh = evolve(self, checkpoint=None)
        state = evaluate(fresh).state_after
        if state is None:
            return fresh
        content = CheckpointContent(
            policy_name=fresh.settings.policy_name, machine_state=state, entries={}
        )
        return evolve(self, checkpoint=encode_v1(content).encode())


def coverage_of(inputs: ValidationInput) -> Coverage:
    """Return how much of a node the inputs show."""
    return inputs._coverage  # noqa: SLF001 - hidden only from the library's users


def with_coverage(inputs: ValidationInput, **changes: Any) -> ValidationInput:
    """Return a copy with new values for attributes of its `Coverage`."""
    return evolve(inputs, _coverage=evolve(coverage_of(inputs), **changes))


def seen_state_files(inputs: ValidationInput) -> tuple[str, ...]:
    """Return the names of the state files that the inputs include."""
    files = {CPU_CHECKPOINT: inputs.cpu_checkpoint, MEMORY_CHECKPOINT: inputs.checkpoint}
    return tuple(name for name, content in files.items() if content is not None)


def predict_startup(inputs: ValidationInput, *, first_start: bool = False) -> ValidationResult:
    """Return kubelet's verdict, without findings or advice.

    The arguments and errors are those of `memqos.validate_checkpoint`.
    """
    require_type(inputs, ValidationInput, "inputs")
    require_booleans(first_start=first_start)
    _require_complete_config(inputs)
    result = evaluate(inputs)
    if result.starts and not inputs.has_input and not first_start:
        raise NothingCheckedError(
            MissingInput.KUBELET_CONFIG,
            "found no checkpoint and no kubelet configuration, so all checks were skipped",
        )
    if result.expected is not None and result.verdict not in STARTING:
        _require_hugepages(inputs, result)
        _require_kernel_image(inputs, result)
    return result


def evaluate(
    inputs: ValidationInput,
    settings: MemoryManagerConfig | None = None,
    machine: Machine | None = None,
) -> ValidationResult:
    """Run the checks of `predict_startup`, assuming that the inputs are complete.

    Args:
        inputs: The node to check.
        settings: A hypothetical configuration that replaces ``inputs.settings``.
        machine: Hypothetical NUMA node sizes that replace ``inputs.machine``.

    Returns:
        The verdict, its reason and any skipped checks.
    """
    assumption = inputs.drift_assumption if settings is None else None
    settings = settings or inputs.settings
    machine = machine or inputs.machine
    result = check_memory_manager(settings, machine, inputs.loaded, inputs.kernel_image)
    cpu = check_cpu_settings(
        inputs.config, inputs.online_cpus, has_state=inputs.cpu_checkpoint is not None
    )
    numa = check_numa_limit(inputs.config, len(machine.nodes), inputs.minor_version)
    undecided = settings.undecided + numa + cpu
    other_checks = (
        *numa.findings,
        next(iter(cpu.findings), None)
        or check_cpu_state(
            inputs.config,
            inputs.cpu_checkpoint,
            inputs.online_cpus,
            minor_version=inputs.minor_version,
            pod_level_gate=settings.pod_level_gate,
            version_assumed=inputs.version_assumed,
        ),
        check_swap(inputs.config, has_swap=inputs.has_swap),
        check_cgroup_version(
            inputs.config,
            inputs.cgroup_version,
            inputs.minor_version,
            version_assumed=inputs.version_assumed,
        ),
        check_reserved_cgroups(inputs.config),
    )
    other_skipped = [check for check in other_checks if isinstance(check, SkippedCheck)]
    reported = settings.config_rejection.findings if settings.config_rejection else ()
    failures = (check for check in other_checks if isinstance(check, Finding))
    result = evolve(
        result,
        other_failures=tuple(failure for failure in failures if failure not in reported),
        skipped=(*_skipped_checks(inputs, result), *other_skipped, *undecided.skipped),
        unchecked=undecided.unchecked,
        assumption=assumption,
    )
    if not coverage_of(inputs).machine_known:
        return evolve(result, state_after=None, expected=None, file_rewritten=False)
    if inputs.config is None or result.verdict not in STARTING:
        return result
    return evolve(result, excess=excess_reservation(inputs.config, machine))


def choose_version(inputs: ValidationInput) -> ValidationInput:
    """For a node of unknown version, assume the supported version that objects the least.

    A refusal that remains is one that every version makes. See `startup_doubt` for the others.
    """
    if not (coverage_of(inputs).is_node and inputs.version_assumed) or evaluate(inputs).starts:
        return inputs
    candidates = [
        inputs,
        *(with_coverage(inputs, assumed_version=minor) for minor in OTHER_KUBELETS),
    ]
    return min(candidates, key=_objections)


def _objections(inputs: ValidationInput) -> tuple[bool, bool, bool, int]:
    result = evaluate(inputs)
    return (
        not result.starts,
        isinstance(inputs.loaded, LoadFailure),  # such a version did not write the checkpoint
        result.reason is Reason.CONFIG_INVALID,
        len(result.memory_failures) + len(result.other_failures),
    )


def startup_doubt(inputs: ValidationInput) -> Note | None:
    """Say why kubelet may exit even if all checks pass, such as what `choose_version` ignored."""
    if coverage_of(inputs).config_gap:
        return coverage_of(inputs).config_gap
    if not inputs.version_assumed or coverage_of(inputs).assumed_version == DEFAULT_KUBELET:
        return None
    refusal = evaluate(with_coverage(inputs, assumed_version=DEFAULT_KUBELET))
    failures = (*refusal.memory_failures, *refusal.other_failures)
    return doubtful_refusal(failures, coverage_of(inputs).assumed_version)


def depends_on_version(inputs: ValidationInput, result: ValidationResult) -> bool:
    """Return whether the version is assumed, and another one has the opposite outcome.

    A refusal is also compared with the versions before the supported ones, which still had the
    feature gates that were since removed.
    """
    versions = OTHER_KUBELETS if result.starts else (*OTHER_KUBELETS, *OLDER_KUBELETS)
    others = (with_coverage(inputs, assumed_version=minor) for minor in versions)
    return inputs.version_assumed and any(
        evaluate(other).starts is not result.starts for other in others
    )


def hidden_excess(inputs: ValidationInput, result: ValidationResult) -> ValidationResult | None:
    """Return the result without a checkpoint, if it has an excess reservation that `result` hides.

    kubelet stops at a rejected checkpoint. The only setting that it checks afterward is whether
    the reservations fit the node, so no other error in the configuration can be hidden.
    """
    if result.verdict in STARTING:
        return None
    first_start = evaluate(evolve(inputs, checkpoint=None))
    return None if first_start.excess is None else first_start


def check_memory_manager(
    settings: MemoryManagerConfig,
    machine: Machine,
    checkpoint: LoadedCheckpoint | LoadFailure | None,
    image: KernelImage | None,
) -> ValidationResult:
    """Check the policy, reservations, options and checkpoint, in kubelet's order.

    Args:
        settings: The Memory Manager's configuration.
        machine: The current NUMA topology.
        checkpoint: The loaded checkpoint, its load error, or None if there is no file.
        image: The kernel image, or None if it is unknown.
    """
    rejection = _check_policy(settings)
    if rejection is not None:
        return _error(rejection)
    if settings.policy_name != "Static":
        return _load_without_validation(settings, checkpoint)
    if isinstance(settings.system_reserved, ConfigRejection):
        return _error(settings.system_reserved)
    tolerance = resolve_tolerance(
        settings.policy_options, gate=settings.drift_tolerance_gate, image=image
    )
    if isinstance(tolerance, ConfigRejection):
        return _error(tolerance)
    default = default_state(machine, settings.system_reserved)
    content = _restore_content(settings, checkpoint)
    if isinstance(content, ValidationResult):
        result = content
    elif not content.machine_state:
        result = _initialize_state(content, default)
    else:
        result = _validate_state(settings, content, content.machine_state, default, tolerance)
    return evolve(result, tolerance=tolerance)


def _error(cause: LoadFailure | ConfigRejection | Difference) -> ValidationResult:
    if not isinstance(cause, LoadFailure):
        reason = cause.reason
    elif cause.kind in CORRUPT:
        reason = Reason.CHECKPOINT_CORRUPT
    else:
        reason = Reason.CHECKPOINT_INVALID_JSON
    return ValidationResult(verdict=Verdict.ERROR, reason=reason, cause=cause)


def _check_policy(settings: MemoryManagerConfig) -> ConfigRejection | None:
    name = settings.policy_name
    if settings.config_rejection is not None:
        return settings.config_rejection
    error = policy_error(name)
    if error and name != "BestEffort":
        return ConfigRejection(Reason.UNKNOWN_POLICY, error)
    unsupported = option_error(name, settings.policy_options, gate=settings.drift_tolerance_gate)
    if name != "Static" and unsupported:
        return ConfigRejection(Reason(unsupported.reason), unsupported.message)
    return ConfigRejection(Reason.POLICY_UNAVAILABLE, error) if error else None


def _restore_content(
    settings: MemoryManagerConfig, checkpoint: LoadedCheckpoint | LoadFailure | None
) -> CheckpointContent | ValidationResult:
    """Return the checkpoint's contents, or the error that prevents restoring them."""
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
        for resource, table in sorted(memory_map(node).items()):
            if table is None:
                panic = Difference(
                    reason=Reason.KUBELET_WOULD_PANIC, node=node_id, resource=resource
                )
                return _error(panic)
    return content


def _load_without_validation(
    settings: MemoryManagerConfig, checkpoint: LoadedCheckpoint | LoadFailure | None
) -> ValidationResult:
    content = _restore_content(settings, checkpoint)
    if isinstance(content, ValidationResult):
        return evolve(content, tolerance=_NO_TOLERANCE)
    return ValidationResult(
        verdict=Verdict.EXACT,
        reason=Reason.POLICY_NONE_NOT_VALIDATED,
        tolerance=_NO_TOLERANCE,
        file_rewritten=checkpoint is None,
        state_after=content.machine_state or {},
    )


def _initialize_state(content: CheckpointContent, default: MachineState) -> ValidationResult:
    if content.entries:
        return ValidationResult(
            verdict=Verdict.REJECTED, reason=Reason.MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS
        )
    return ValidationResult(
        verdict=Verdict.EXACT,
        reason=Reason.INITIALIZED,
        file_rewritten=True,
        state_after=default,
        expected=default,
    )


def _validate_state(
    settings: MemoryManagerConfig,
    content: CheckpointContent,
    stored: MachineState,
    default: MachineState,
    tolerance: Tolerance,
) -> ValidationResult:
    """Compare the checkpoint's machine state with the state expected on this machine.

    Also detect whether the verdict depends on the order in which kubelet processes the pods.
    """
    pod_entries = content.pod_entries if settings.pod_level_gate else None
    sorted_order = assignments(content.entries or {}, pod_entries)
    per_node = not kubelet_has(settings.minor_version, Feature.NUMA_GROUP_SUMS)
    result = _compare_for_pod_order(
        stored, default, sorted_order, tolerance.bytes, per_node=per_node
    )
    orders = other_orders(sorted_order)
    result = evolve(
        result, drifts=_node_drifts(stored, default), order_dependent=not orders.complete
    )
    for order in orders.tried:
        other = _compare_for_pod_order(stored, default, order, tolerance.bytes, per_node=per_node)
        if other.verdict is not result.verdict:
            return evolve(result, order_dependent=True, other_order=(other.verdict, other.reason))
    return result


def _compare_for_pod_order(
    stored: MachineState,
    default: MachineState,
    order: tuple[Assignment, ...],
    tolerance_bytes: int,
    *,
    per_node: bool,
) -> ValidationResult:
    """Apply the assignments in one order, and compare the result with the stored state."""
    applied = apply_assignments(default, order)
    if isinstance(applied, AssignmentFailure):
        return ValidationResult(
            verdict=Verdict.REJECTED, reason=applied.reason, cause=applied, expected=default
        )
    expected = applied.state
    difference = compare_exactly(stored, expected, per_node=per_node)
    if difference is None:
        return ValidationResult(
            verdict=Verdict.EXACT, reason=Reason.EQUAL, state_after=stored, expected=expected
        )
    if tolerance_bytes > 0 and applied.unsatisfiable:
        return ValidationResult(
            verdict=Verdict.REJECTED,
            reason=applied.unsatisfiable[0].reason,
            cause=applied.unsatisfiable[0],
            expected=expected,
        )
    if tolerance_bytes > 0:
        difference = compare_within(stored, expected, tolerance_bytes)
    if difference is None:
        return ValidationResult(
            verdict=Verdict.TOLERATED,
            reason=Reason.DRIFT_WITHIN_TOLERANCE,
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
        node_id: node and evolve(node, cells=tuple(sorted(node.cells or ())))
        for node_id, node in state.items()
    }


def _node_drifts(stored: MachineState, current: MachineState) -> tuple[NodeDrift, ...]:
    """Return the drift of each NUMA node that is in both states."""
    recorded = {node: total for node, total in memory_totals(stored).items() if node in current}
    drifts = compare_drift(recorded, memory_totals(current)).drift_bytes
    return tuple(NodeDrift(node, drift, recorded[node]) for node, drift in drifts.items())


def _skipped_checks(inputs: ValidationInput, result: ValidationResult) -> Iterator[SkippedCheck]:
    if inputs.config is None and not unsupported_config(inputs.kubelet_version):
        yield SkippedCheck("kubelet-startup", MissingInput.KUBELET_CONFIG)
    if inputs.checkpoint is None:
        yield SkippedCheck("memory-manager-state", MissingInput.CHECKPOINT)
    is_relative = inputs.config is not None and inputs.config.has_relative_threshold
    if (
        is_relative
        and inputs.settings.policy_name == "Static"
        and not coverage_of(inputs).machine_known
    ):
        yield SkippedCheck("reserved-memory-total", MissingInput.NUMA_TOPOLOGY)
    if not coverage_of(inputs).machine_known:
        for check in (RESERVATION_FITS, NUMA_NODE_LIMIT.code):
            yield SkippedCheck(check, MissingInput.NUMA_TOPOLOGY)
    image_bytes = inputs.kernel_image.size_bytes if inputs.kernel_image else None
    if image_bytes is None and any(drift.drift_bytes for drift in result.drifts):
        yield SkippedCheck("drift-cause", MissingInput.IOMEM)


def require_verdict(inputs: ValidationInput) -> None:
    """Raise MissingInputError if the verdict depends on unknown configuration or node data."""
    predict_startup(inputs, first_start=True)


def _require_complete_config(inputs: ValidationInput) -> None:
    """Raise MissingInputError if the verdict depends on fields that the configuration omits."""
    config = inputs.config
    if config is None:
        return
    if doubt := _reservation_doubt(inputs, config):
        raise doubt
    source = source_of(config)
    if "memoryManagerPolicy" in source.stated or not (source.is_partial or source.is_pool):
        return
    needs = MissingInput.COMPLETE_KUBELET_CONFIG
    prefix = "the kubelet configuration does not specify memoryManagerPolicy"
    loaded = inputs.loaded
    # A whole pool has the policy None, but an existing node may have been given another file.
    is_open = (
        source.is_piece
        or source.missing_files
        or (source.is_partial and coverage_of(inputs).is_node)
    )
    if loaded is None and is_open and not _objects_under_any_policy(inputs):
        raise MissingInputError(needs, f"{prefix}, and there is no checkpoint")
    if isinstance(loaded, LoadedCheckpoint) and loaded.policy_name != config.memory_manager_policy:
        raise MissingInputError(needs, f"{prefix}, and the checkpoint uses {loaded.policy_name}")


def _objects_under_any_policy(inputs: ValidationInput) -> bool:
    """Return whether a check that does not need the policy fails, or has a doubt of its own."""
    result = evaluate(inputs)
    return bool(inputs.settings.config_rejection or result.other_failures or result.unchecked)


def _reservation_doubt(inputs: ValidationInput, config: KubeletConfig) -> MissingInputError | None:
    """Return the `reservation_doubt`, unless kubelet fails before it compares the totals."""
    settings = inputs.settings
    reserved = settings.system_reserved
    if settings.config_rejection or (
        isinstance(reserved, ConfigRejection)
        and reserved.reason is Reason.RESERVED_MEMORY_UNKNOWN_NODE
        and not unknown_reservations(config)
    ):
        return None
    return reservation_doubt(
        config, inputs.machine, machine_known=coverage_of(inputs).machine_known
    )


def fails_on_any_machine(checkpoint: bytes | None, config: KubeletConfig | None) -> bool:
    """Return whether a Static configuration meets a checkpoint of the policy None."""
    if checkpoint is None or config is None or config.memory_manager_policy != "Static":
        return False
    return load(checkpoint, minor_version=DEFAULT_KUBELET).policy_name == "None"


def require_matching_machine(inputs: ValidationInput) -> None:
    """Raise OtherMachineError if the checkpoint does not match the machine's NUMA nodes.

    Call this when memqos runs on a machine that is not a node, such as a laptop. A mismatch there
    only shows that the checkpoint came from a different machine.
    """
    _require_complete_config(inputs)
    result = evaluate(inputs)
    depends_on_machine = (
        result.expected or result.excess or result.reason is Reason.RESERVED_MEMORY_UNKNOWN_NODE
    )
    if depends_on_machine and not result.starts:
        raise OtherMachineError(inputs)


def _require_hugepages(inputs: ValidationInput, result: ValidationResult) -> None:
    """Raise UnknownVerdictError if the verdict depends on unknown hugepage counts."""
    if result.reason not in (Reason.RESOURCE_SET_DIFFERS, Reason.ASSIGNMENT_RESOURCE_MISSING):
        return
    for node in inputs.machine.nodes:
        recorded = memory_map(inputs.stored_state.get(node.id))
        names = sorted(filter(is_hugepages, recorded))
        if node.hugepages is None and names:
            raise UnknownVerdictError(
                UnknownReason.HUGEPAGES,
                MissingInput.NUMA_TOPOLOGY,
                f"the checkpoint has {names[0]} on NUMA node {node.id}, but the machine's "
                "hugepages are unknown; copy all of /sys/devices/system/node",
            )


def _require_kernel_image(inputs: ValidationInput, result: ValidationResult) -> None:
    """Raise UnknownVerdictError if the verdict depends on an unknown kernel image size."""
    image = inputs.kernel_image
    if image is not None and not image.is_inconclusive:
        return
    if result.tolerance is None or result.tolerance.source is not ToleranceSource.UNDERIVABLE:
        return
    sufficient_bytes = max(abs(result.largest_drift_bytes), 1)
    tolerant = evaluate(inputs, inputs.settings.with_tolerance(str(sufficient_bytes)))
    if tolerant.verdict not in STARTING:
        return
    message = (
        "memory-drift-tolerance is auto and a NUMA node has drifted, so the verdict depends on "
        "the kernel image size, which is unknown"
    )
    message += f": {image.warning}" if image else " without /proc/iomem"
    raise UnknownVerdictError(UnknownReason.KERNEL_IMAGE, MissingInput.IOMEM, message)
