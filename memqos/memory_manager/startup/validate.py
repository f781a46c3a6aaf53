"""The inputs of kubelet's startup checks, and the function that runs all of those checks.

`evaluate` combines the Memory Manager's check in ``static_policy.py`` with the checks in
``other_managers.py``. ``prediction.py`` decides whether the inputs are sufficient for a result.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, NamedTuple, SupportsIndex

from attrs import evolve, field, frozen

from memqos.base.arguments import (
    plain_int,
    plain_optional_int,
    plain_scalar,
    require_items,
    require_optional,
    require_type,
)
from memqos.base.versions import (
    Feature,
    assumes_kep_6232,
    kubelet_has,
    kubelet_warning,
    may_have_kep_6232,
    parse_version_argument,
    unsupported_config,
)
from memqos.cgroup.tree import CgroupFiles
from memqos.core.iomem import KernelImage
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, config_notes, unread_file_notes
from memqos.kubelet.feature_gates import (
    DRIFT_TOLERANCE_GATE,
    effective_gates,
    resolve_gates,
    unverified_gates,
)
from memqos.kubelet.sources.loader import parse_kubelet
from memqos.kubelet.validation import assume_version
from memqos.kubelet.validation.cpu_manager import has_cpu_option, reserved_cpu_count
from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    MEMORY_CHECKPOINT,
    with_corrections,
)
from memqos.kubelet.validation.review import Hardware, cpu_errors
from memqos.kubelet.validation.talos import receives_options
from memqos.memory_manager.checkpoint.cpu import is_first_format
from memqos.memory_manager.checkpoint.encoder import encode_v1
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.policy.config import (
    POD_LEVEL_GATE,
    DriftAssumption,
    MemoryManagerConfig,
    excess_reservation,
    recorded_reservations,
    settings_from_config,
)
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.policy.static_policy import check_memory_manager
from memqos.memory_manager.startup.drift_cause import BOOT_NOISE_BYTES
from memqos.memory_manager.startup.enforced_cgroups import check_enforced_cgroups
from memqos.memory_manager.startup.other_managers import (
    FIRST_FORMAT,
    check_cgroup_version,
    check_cpu_state,
    check_numa_limit,
    check_reserved_cgroups,
    check_swap,
)
from memqos.memory_manager.startup.unrelated_errors import Correction, correct_unrelated
from memqos.memory_manager.state import CheckpointContent, MachineState
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Finding, Note, Report
from memqos.reporting.rules.kubelet import FLAG_INVALID, NUMA_NODE_LIMIT


#: The name of the check that compares the reservations with the node's memory.
RESERVATION_FITS = "reservation-fits-machine"


def _parse_config(config: KubeletConfig | Mapping[str, Any] | str | None) -> KubeletConfig | None:
    if config is None or isinstance(config, KubeletConfig):
        return config
    if not isinstance(config, str):
        require_type(config, Mapping, "config")
    return parse_kubelet(config)


def _plain_gates(gates: Mapping[str, Any]) -> Mapping[str, bool]:
    require_type(gates, Mapping, "feature_gates")
    return {name: plain_scalar(enabled) for name, enabled in gates.items()}


def _plain_cpus(cpus: frozenset[SupportsIndex] | None) -> frozenset[int] | None:
    require_optional(cpus, frozenset, "online_cpus")
    return None if cpus is None else frozenset(map(plain_int, cpus))


def _parse_version(kubelet_version: str | SupportsIndex | None) -> int | None:
    return None if kubelet_version is None else parse_version_argument(kubelet_version)


@frozen(kw_only=True)
class Coverage:
    """How much of a node a `ValidationInput` shows. This is not public API.

    Attributes:
        is_node: Whether the data describes an existing node, rather than files to check. Its
            report is never OK without a configuration.
        machine_known: False if the machine is a placeholder for checking a configuration alone.
        config_gap: Why the node's own configuration could not be used.
        own_config: The configuration that the node has now, if it is known. The one to check can
            be a draft that the node has not received.
        missing_inputs: The inputs that were assumed because the snapshot or copied directory
            lacks them. If there are any, `advise` never recommends removing the checkpoint.
        may_run_guaranteed_pods: False only if it is known that no Guaranteed pod is running.
        cgroups: Those of `cgroups_to_read` that exist, by path. None if the tree was not read.
        is_running: Whether kubelet is known to be running.
        is_rebaselined: Whether the checkpoint is re-baselined before each start of kubelet.
        assumed_version: The minor version whose rules apply if the version is unknown. If None,
            `assume_version` chooses it.
        installed_version: The minor version that the node has now, if it was read. It differs
            from the version to check in the preview of an upgrade.
        is_repair: Whether the checkpoint is checked for an update. A configuration error that
            cannot change it is then one of the `ValidationResult.other_failures`.
    """

    is_node: bool = False
    machine_known: bool = True
    config_gap: Note | None = None
    own_config: KubeletConfig | None = None
    missing_inputs: tuple[MissingInput, ...] = ()
    may_run_guaranteed_pods: bool = True
    cgroups: Mapping[str, CgroupFiles] | None = None
    is_running: bool = False
    is_rebaselined: bool = False
    assumed_version: int | None = None
    installed_version: int | None = None
    is_repair: bool = False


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
        coverage: How much of a node these inputs show.
    """

    machine: Machine
    checkpoint: bytes | None
    kernel_image: KernelImage | None
    config: KubeletConfig | None = field(converter=_parse_config)
    feature_gates: Mapping[str, bool] = field(factory=dict, converter=_plain_gates)
    kubelet_version: int | None = field(default=None, converter=_parse_version)
    drift_tolerance: str | None = None
    cpu_checkpoint: bytes | None = None
    online_cpus: frozenset[int] | None = field(default=None, converter=_plain_cpus)
    has_swap: bool | None = field(default=None, converter=plain_scalar)
    cgroup_version: int | None = field(default=None, converter=plain_optional_int)
    coverage: Coverage = field(factory=Coverage, repr=False)

    def __attrs_post_init__(self) -> None:
        require_type(self.machine, Machine, "machine")
        require_optional(self.checkpoint, bytes, "checkpoint")
        require_optional(self.kernel_image, KernelImage, "kernel_image")
        require_optional(self.drift_tolerance, str, "drift_tolerance")
        require_optional(self.cpu_checkpoint, bytes, "cpu_checkpoint")
        require_items(tuple(self.online_cpus or ()), int, "online_cpus")
        require_optional(self.has_swap, bool, "has_swap")
        require_optional(self.cgroup_version, int, "cgroup_version")
        require_type(self.coverage, Coverage, "coverage")
        for name, enabled in self.feature_gates.items():
            require_type(name, str, "a key of feature_gates")
            require_type(enabled, bool, f"feature_gates[{name!r}]")
        if self.config is not None and (problem := unsupported_config(_known_version(self))):
            raise InputError(problem)

    @cached_property
    def resolved(self) -> ResolvedNode:
        """The decoded checkpoint and the effective settings."""
        return ResolvedNode(self)

    @property
    def minor_version(self) -> int:
        """The minor version whose rules apply."""
        return self.resolved.minor_version

    @property
    def version_assumed(self) -> bool:
        """Whether the kubelet version is unknown."""
        return _known_version(self) is None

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
        if not uses_kep_6232(self) or not assumes_kep_6232(_known_version(self)):
            return None
        if self.version_assumed:
            return DriftAssumption.UNKNOWN_VERSION
        return DriftAssumption.NEWER_VERSION

    @property
    def notes(self) -> tuple[Note, ...]:
        """The assumptions, and the inputs that kubelet ignores or handles unexpectedly."""
        return _input_notes(self)

    @property
    def gates(self) -> Mapping[str, bool]:
        """The explicitly set feature gates, including overrides."""
        return {**(self.config.feature_gates if self.config else {}), **self.feature_gates}

    @property
    def has_input(self) -> bool:
        """Whether there is a configuration or a checkpoint to check."""
        return self.config is not None or self.checkpoint is not None

    def with_new_checkpoint(self) -> ValidationInput:
        """Return a copy of these inputs with the checkpoint of a first kubelet start.

        The checkpoint has no assignments and uses format v1, which every version reads. If kubelet
        rejects the configuration, the copy has no checkpoint.
        """
        return evolve(self, checkpoint=_checkpoint_after_first_start(self))


class ResolvedNode:
    """What kubelet makes of a `ValidationInput`. Each attribute is computed on first use."""

    def __init__(self, inputs: ValidationInput) -> None:
        self._inputs = inputs

    @cached_property
    def config(self) -> KubeletConfig:
        """The configuration, or else the defaults, with the overrides of its feature gates."""
        return evolve(self._inputs.config or KubeletConfig(), feature_gates=self._inputs.gates)

    @cached_property
    def minor_version(self) -> int:
        """The minor version whose rules apply."""
        return (
            _known_version(self._inputs)
            or self._inputs.coverage.assumed_version
            or assume_version(self.config)
        )

    @cached_property
    def loaded(self) -> LoadedCheckpoint | LoadFailure | None:
        """The loaded checkpoint, its load error, or None if there is no file."""
        if self._inputs.checkpoint is None:
            return None
        enabled_gates = resolve_gates(self._inputs.gates, self.minor_version).on
        return load(
            self._inputs.checkpoint,
            minor_version=self.minor_version,
            pod_level_gate=POD_LEVEL_GATE in enabled_gates,
        )

    @property
    def content(self) -> CheckpointContent:
        """The decoded checkpoint. Empty if it is missing or invalid."""
        loaded = self.loaded
        return loaded.content if isinstance(loaded, LoadedCheckpoint) else CheckpointContent()

    @property
    def stored_state(self) -> MachineState:
        """The checkpoint's machine state. Empty without a valid checkpoint."""
        return self.content.machine_state or {}

    @cached_property
    def correction(self) -> Correction:
        """The configuration that `settings` come from; see `Coverage.is_repair`."""
        if not self._inputs.coverage.is_repair:
            return Correction(self.config)
        kep_6232 = self._inputs.drift_assumption is not None
        return correct_unrelated(self.config, self.minor_version, kep_6232=kep_6232)

    @cached_property
    def enforcement(self) -> Report:
        """The check of the enforced reservations' cgroups. Its findings are only warnings."""
        coverage = self._inputs.coverage
        # A repair does not depend on them, and at boot it can run before they exist.
        if not coverage.is_node or coverage.is_repair:
            return Report()
        return check_enforced_cgroups(self.config, coverage.cgroups)

    @cached_property
    def settings(self) -> MemoryManagerConfig:
        """The configuration of the Memory Manager."""
        inputs = self._inputs
        settings = settings_from_config(
            self.correction.config,
            inputs.machine,
            minor_version=self.minor_version,
            drift_tolerance=inputs.drift_tolerance,
            kep_6232=inputs.drift_assumption is not None,
            machine_known=inputs.coverage.machine_known,
        )
        if inputs.config is not None:
            return settings
        # Without a configuration, the policy and the reservations come from the checkpoint.
        loaded = self.loaded
        policy = loaded.policy_name if isinstance(loaded, LoadedCheckpoint) else "Static"
        return evolve(settings, policy_name=policy, system_reserved=recorded_reservations(loaded))


def with_coverage(inputs: ValidationInput, **changes: Any) -> ValidationInput:
    """Return a copy with new values for attributes of its `Coverage`."""
    return evolve(inputs, coverage=evolve(inputs.coverage, **changes))


def uses_kep_6232(inputs: ValidationInput) -> bool:
    """Return whether the KEP's gate or an option is set for a kubelet that may have them."""
    has_options = bool(inputs.config and inputs.config.memory_manager_policy_options)
    is_configured = has_options or DRIFT_TOLERANCE_GATE in inputs.gates
    return is_configured and may_have_kep_6232(_known_version(inputs))


def known_hardware(inputs: ValidationInput) -> Hardware:
    """Return the facts of the machine, without those of a placeholder."""
    machine = inputs.machine
    if not inputs.coverage.machine_known:
        return Hardware(hugepages=machine.hugepages_bytes, online_cpus=inputs.online_cpus)
    return Hardware(
        capacity_bytes=machine.capacity_bytes,
        hugepages=machine.hugepages_bytes,
        numa_nodes=tuple(node.id for node in machine.nodes),
        online_cpus=inputs.online_cpus,
    )


def is_draft(inputs: ValidationInput) -> bool:
    """Return whether the node's own configuration has other policies or reservations."""
    own, config = inputs.coverage.own_config, inputs.config
    if own is None or config is None:
        return False
    return _recorded_settings(own) != _recorded_settings(config)


def _recorded_settings(config: KubeletConfig) -> list[object]:
    """Return the settings that kubelet's checkpoints depend on."""
    settings: list[object] = [
        config.memory_manager_policy,
        config.reserved_memory,
        config.cpu_manager_policy,
        config.reserved_system_cpus,
        has_cpu_option(config, "strict-cpu-reservation"),
    ]
    if config.cpu_manager_policy == "static" and not config.reserved_system_cpus:
        settings.append(reserved_cpu_count(config))  # kubelet then chooses that many CPUs.
    return settings


def is_existing_node(inputs: ValidationInput) -> bool:
    """Return whether the inputs have a node or its checkpoint, and not only a configuration."""
    return inputs.coverage.is_node or inputs.checkpoint is not None


def unread_node_files(inputs: ValidationInput) -> tuple[Note, ...]:
    """Return the `unread_file_notes`, unless a configuration is checked without its node."""
    return unread_file_notes(inputs.config) if is_existing_node(inputs) else ()


def seen_state_files(inputs: ValidationInput) -> tuple[str, ...]:
    """Return the names of the state files that the inputs include."""
    files = {CPU_CHECKPOINT: inputs.cpu_checkpoint, MEMORY_CHECKPOINT: inputs.checkpoint}
    return tuple(name for name, content in files.items() if content is not None)


def evaluate(
    inputs: ValidationInput,
    settings: MemoryManagerConfig | None = None,
    machine: Machine | None = None,
) -> ValidationResult:
    """Run the checks of `predict_startup`, assuming that the inputs are complete.

    Args:
        inputs: The node to check.
        settings: A hypothetical configuration that replaces that of the inputs.
        machine: Hypothetical NUMA node sizes that replace ``inputs.machine``.

    Returns:
        The verdict, its reason and any skipped checks.
    """
    # The assumption about KEP-6232 describes the node's own settings, and not hypothetical ones.
    assumption = inputs.drift_assumption if settings is None else None
    settings = settings or inputs.resolved.settings
    machine = machine or inputs.machine
    result = check_memory_manager(settings, machine, inputs.resolved.loaded, inputs.kernel_image)
    if result.is_undecodable:  # The other checks would judge settings that were not read.
        return evolve(result, other_failures=inputs.resolved.correction.errors)
    others = _check_other_managers(inputs, settings, machine)
    result = evolve(
        result,
        other_failures=others.failures,
        skipped=(*_skipped_checks(inputs, result), *others.skipped),
        unchecked=(*others.unchecked, *unread_node_files(inputs)),
        assumption=assumption,
    )
    if not inputs.coverage.machine_known:  # The state of a placeholder machine means nothing.
        return evolve(result, state_after=None, expected=None, file_rewritten=False)
    if inputs.config is None or result.verdict not in STARTING:
        return result
    # kubelet compares the reservations with the node's memory only after the checkpoint passes.
    return evolve(result, excess=excess_reservation(inputs.config, machine))


class _OtherChecks(NamedTuple):
    failures: tuple[Finding, ...]
    skipped: tuple[SkippedCheck, ...]
    unchecked: tuple[Note, ...]


def _check_other_managers(
    inputs: ValidationInput, settings: MemoryManagerConfig, machine: Machine
) -> _OtherChecks:
    """Run the startup checks outside the Memory Manager, and sort them by their outcome."""
    unrelated = inputs.resolved.correction.errors  # Only a repair has these; see `Coverage`.
    cpu = cpu_errors(inputs.resolved.config, inputs.minor_version, inputs.online_cpus)
    numa = check_numa_limit(inputs.config, len(machine.nodes), inputs.minor_version)
    undecided = settings.undecided + numa + cpu + inputs.resolved.enforcement
    other_checks = (
        *unrelated,
        *numa.findings,
        *cpu.findings,
        check_cpu_state(
            inputs.config and with_corrections(inputs.config, cpu.findings),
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
            is_running=inputs.coverage.is_running,
        ),
        check_reserved_cgroups(inputs.config),
    )
    other_skipped = [check for check in other_checks if isinstance(check, SkippedCheck)]
    uncertainties = [check for check in other_checks if isinstance(check, Note)]
    reported = settings.config_rejection.findings if settings.config_rejection else ()
    failures = tuple(check for check in other_checks if isinstance(check, Finding))
    if any(error.rule is FLAG_INVALID for error in unrelated):
        failures = unrelated  # The others may come from a value that could not be parsed.
    return _OtherChecks(
        failures=tuple(failure for failure in failures if failure not in reported),
        skipped=(*other_skipped, *undecided.skipped),
        unchecked=(*undecided.unchecked, *uncertainties),
    )


def _skipped_checks(inputs: ValidationInput, result: ValidationResult) -> Iterator[SkippedCheck]:
    if inputs.config is None and not unsupported_config(inputs.kubelet_version):
        gap = inputs.coverage.config_gap
        yield SkippedCheck("kubelet-startup", (gap and gap.needs) or MissingInput.KUBELET_CONFIG)
    if _has_unseen_overrides(inputs):
        yield SkippedCheck("flags-and-drop-ins", MissingInput.KUBELET_FLAGS)
    if inputs.checkpoint is None:
        yield SkippedCheck("memory-manager-state", MissingInput.CHECKPOINT)
    if not inputs.coverage.machine_known:
        is_relative = inputs.config is not None and inputs.config.has_relative_threshold
        if is_relative and inputs.resolved.settings.policy_name == "Static":
            yield SkippedCheck("reserved-memory-total", MissingInput.NUMA_TOPOLOGY)
        for check in (RESERVATION_FITS, NUMA_NODE_LIMIT.code):
            yield SkippedCheck(check, MissingInput.NUMA_TOPOLOGY)
    image_bytes = inputs.kernel_image.size_bytes if inputs.kernel_image else None
    if image_bytes is None and abs(result.largest_drift_bytes) > BOOT_NOISE_BYTES:
        yield SkippedCheck("drift-cause", MissingInput.IOMEM)


def _has_unseen_overrides(inputs: ValidationInput) -> bool:
    """Return whether a node shows none of its settings, and the user passed only its file."""
    if inputs.config is None or not inputs.coverage.is_node or inputs.coverage.own_config:
        return False
    source = inputs.config.source
    are_generated_from_input = source.is_pool and source.distribution.generates_config
    return not (source.shows_flags or source.is_flags_only or are_generated_from_input)


def _known_version(inputs: ValidationInput) -> int | None:
    stated = inputs.config.source.minor_version if inputs.config else None
    return inputs.kubelet_version or stated


def _checkpoint_after_first_start(inputs: ValidationInput) -> bytes | None:
    fresh = evolve(inputs, checkpoint=None)
    state = evaluate(fresh).state_after
    if state is None:
        return None
    policy = fresh.resolved.settings.policy_name
    return encode_v1(
        CheckpointContent(policy_name=policy, machine_state=state, entries={})
    ).encode()


def _input_notes(inputs: ValidationInput) -> tuple[Note, ...]:
    gates = unverified_gates(inputs.resolved.config, inputs.minor_version)
    # If the version is unknown, the report names these gates among its reasons for UNKNOWN.
    gate_notes = () if inputs.version_assumed else gates
    parsing = () if inputs.config is None else config_notes(inputs.config)
    return (*_assumptions(inputs), *parsing, *map(Note, _warnings(inputs)), *gate_notes)


def _assumptions(inputs: ValidationInput) -> Iterator[Note]:
    if inputs.config is None:
        assumption = "this result assumes the Static policy without reservations"
        if isinstance(inputs.resolved.loaded, LoadedCheckpoint):
            assumption = "the Memory Manager policy and reservations are taken from the checkpoint"
        if inputs.coverage.config_gap or inputs.coverage.is_node:
            # The report is then UNKNOWN, and already says why there is no configuration.
            yield Note(assumption)
            return
        yield Note(
            f"no kubelet configuration was found, so {assumption}", MissingInput.KUBELET_CONFIG
        )
    for name in inputs.coverage.missing_inputs:
        yield Note(
            "some node files are missing, so this result is based on assumptions",
            name,
            is_detail=name is MissingInput.KUBELET_CONFIG,  # The note above says which.
        )


def _warnings(inputs: ValidationInput) -> Iterator[str]:
    loaded = inputs.resolved.loaded
    if isinstance(loaded, LoadedCheckpoint) and loaded.dropped_pod_entries:
        yield "kubelet drops the podEntries of the checkpoint because it loads the file as v1"
    is_rejected = kubelet_has(inputs.minor_version, Feature.NO_CPU_CHECKPOINT_V1)
    if not is_rejected and is_first_format(inputs.cpu_checkpoint or b""):
        yield (
            f"{CPU_CHECKPOINT} {FIRST_FORMAT}. Check the node with that version before you upgrade"
        )
    if warning := kubelet_warning(inputs.minor_version):
        yield warning
    if uses_kep_6232(inputs):
        return
    if inputs.config is not None and receives_options(inputs.config):
        yield f"kubelet 1.{inputs.minor_version} ignores memoryManagerPolicyOptions"
    gates = effective_gates(inputs.resolved.config, inputs.minor_version)
    if DRIFT_TOLERANCE_GATE in gates and inputs.drift_tolerance is not None:
        yield (
            f"kubelet 1.{inputs.minor_version} does not start with the feature gate "
            f"{DRIFT_TOLERANCE_GATE}; remove it"
        )
