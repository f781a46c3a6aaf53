"""The result of checkpoint validation, and its messages."""

from __future__ import annotations

from attrs import evolve, field, frozen

from memqos.base.quantity import format_bytes, format_change, is_hugepages, only_look_equal
from memqos.base.wording import counted, sentence
from memqos.memory_manager.checkpoint.encoder import machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadFailure, LoadFailureKind
from memqos.memory_manager.policy.assignments import AssignmentFailure
from memqos.memory_manager.policy.config import DriftAssumption, Tolerance
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import (
    OPTION_ERRORS,
    POLICY_ERRORS,
    RESERVATION_ERRORS,
    SIZE_DIFFERS,
    ConfigRejection,
    Reason,
    Verdict,
)
from memqos.memory_manager.state import MEMORY, MachineState, memory_map
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import SkippedCheck
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules import memory_manager as rules


STARTING = (Verdict.EXACT, Verdict.TOLERATED)
CORRUPT = (LoadFailureKind.CORRUPTED, LoadFailureKind.V3_CORRUPTED)
#: Early allocations differ between boots: by a few pages, or by 1Mi with a different kernel.
BOOT_NOISE_BYTES = 2 << 20

type _Cause = LoadFailure | ConfigRejection | AssignmentFailure | Difference

_PASSES = "the memory checks pass"
#: The rule for each reason why kubelet does not start. Plans use the same rules for settings.
_RULES = {
    **{reason: rule for rule in rules.CHECKPOINT for reason in Reason if reason == rule.code},
    Reason.CPU_MANAGER_FAILED: rules.CPU_MANAGER_STATE,
    **dict.fromkeys(POLICY_ERRORS + OPTION_ERRORS, kubelet_rules.MANAGER_POLICY_INVALID),
    **dict.fromkeys(RESERVATION_ERRORS, kubelet_rules.RESERVED_MEMORY_INVALID),
}
_SETTINGS = {
    **dict.fromkeys((*POLICY_ERRORS, Reason.POLICY_MISMATCH), "memoryManagerPolicy"),
    **dict.fromkeys(OPTION_ERRORS, "memoryManagerPolicyOptions"),
    **dict.fromkeys(RESERVATION_ERRORS, "reservedMemory"),
}


@frozen
class NodeDrift:
    """The change in a NUMA node's memory since the checkpoint was written.

    Attributes:
        numa_node: The NUMA node ID.
        drift_bytes: The current total minus the recorded total.
        recorded_bytes: The recorded total.
    """

    numa_node: int
    drift_bytes: int
    recorded_bytes: int

    @property
    def current_bytes(self) -> int:
        """The NUMA node's current memory in bytes."""
        return self.recorded_bytes + self.drift_bytes


@frozen
class ValidationResult:
    """The result of kubelet's startup checks. Use `starts` for the overall outcome.

    Attributes:
        verdict: The result of the Memory Manager's checks.
        reason: The reason code.
        cause: The details of a failure.
        tolerance: The effective tolerance, or None if kubelet fails before resolving it.
        drifts: The drift of each NUMA node. Empty if no state was compared.
        file_rewritten: Whether kubelet writes the checkpoint during startup.
        state_after: The machine state after startup, or None if validation fails.
        expected: The state calculated for this machine, or None if kubelet does not calculate it.
            It has no assignments if they cannot be applied.
        order_dependent: Whether the result may depend on kubelet's random pod order.
        other_order: A different result, with its reason, that kubelet reaches if it processes the
            pods in another order. None if no such order was found.
        excess: An error message if the reservations exceed the node's capacity.
        other_failures: The errors outside the Memory Manager. They do not affect `verdict`.
        skipped: The checks that lacked an input.
        unchecked: The refusals that depend on a file or a version that memqos has not seen.
        assumption: Why the result follows KEP-6232, or None for a released kubelet.
        log_line: The line that reports the cause, if the result comes from a kubelet log.
    """

    verdict: Verdict
    reason: Reason
    cause: _Cause | None = field(default=None, repr=False)
    tolerance: Tolerance | None = None
    drifts: tuple[NodeDrift, ...] = ()
    file_rewritten: bool = False
    state_after: MachineState | None = field(default=None, repr=False)
    expected: MachineState | None = field(default=None, repr=False)
    order_dependent: bool = False
    other_order: tuple[Verdict, Reason] | None = None
    excess: str | None = None
    other_failures: tuple[Finding, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()
    unchecked: tuple[Note, ...] = ()
    assumption: DriftAssumption | None = None
    log_line: int | None = field(default=None, eq=False)

    @property
    def starts(self) -> bool:
        """Whether kubelet passes every startup check that memqos ran.

        kubelet can still fail for a reason that memqos did not check.
        """
        return self.memory_checks_pass and not self.other_failures

    @property
    def memory_checks_pass(self) -> bool:
        """Whether the startup checks pass, ignoring `other_failures`."""
        return self.verdict in STARTING and self.excess is None

    @property
    def rejects_config(self) -> bool:
        """Whether the Memory Manager's checks fail because of a kubelet setting."""
        return self.excess is not None or isinstance(self.cause, ConfigRejection)

    @property
    def memory_failures(self) -> tuple[Finding, ...]:
        """Why `memory_checks_pass` is false. The report has them with their advice."""
        if self.memory_checks_pass:
            return ()
        if isinstance(self.cause, ConfigRejection) and self.cause.findings:
            return self.cause.findings
        rule = kubelet_rules.RESERVATION_EXCEEDS_CAPACITY if self.excess else _RULES[self.reason]
        return (Finding(rule=rule, message=self.detail, setting=_SETTINGS.get(self.reason)),)

    @property
    def is_undecodable(self) -> bool:
        """Whether kubelet cannot decode its files or flags, so that nothing else was checked."""
        findings = self.cause.findings if isinstance(self.cause, ConfigRejection) else ()
        return any(finding.rule in kubelet_rules.DECODING_ERRORS for finding in findings)

    @property
    def failure_codes(self) -> tuple[str, ...]:
        """The distinct codes of all failed checks."""
        failures = (*self.memory_failures, *self.other_failures)
        return tuple(dict.fromkeys(failure.code for failure in failures))

    @property
    def detail(self) -> str:
        """What the Memory Manager's checks found, without saying whether they passed."""
        return _describe(self)

    @property
    def largest_drift_bytes(self) -> int:
        """The largest change in the memory of any NUMA node, in bytes.

        The value is negative for a loss, and 0 if there is no drift.
        """
        return max((drift.drift_bytes for drift in self.drifts), key=abs, default=0)

    @property
    def state_document(self) -> dict[str, dict[str, object] | None] | None:
        """`state_after` as plain data with the checkpoint's field names."""
        return machine_state_document(self.state_after)

    @property
    def message(self) -> str:
        """A short explanation of the result."""
        message = _message(self)
        others = " ".join(sentence(failure.message) for failure in self.other_failures)
        if others and self.memory_checks_pass:
            message = f"kubelet cannot start. {others}"
        elif others:
            message = f"{sentence(message)} {others}"
        return f"{sentence(message)} {self.assumption.message}" if self.assumption else message

    @property
    def where(self) -> dict[str, int | str] | None:
        """The NUMA node, resource, pod and container that caused the failure, if any."""
        cause = self.cause
        location: dict[str, int | str | None] = {}
        if isinstance(cause, AssignmentFailure):
            location = {
                "node": cause.node,
                "pod": cause.pod,
                "container": cause.container,
                "resource": cause.resource,
            }
        elif isinstance(cause, Difference):
            location = {"node": cause.node, "resource": cause.resource}
        return {key: value for key, value in location.items() if value is not None} or None

    @property
    def difference(self) -> Difference | None:
        """The first mismatch between the recorded and the expected state, if that is the cause."""
        return self.cause if isinstance(self.cause, Difference) else None

    @property
    def hugepages_differ(self) -> bool:
        """Whether `difference` is in a pool of hugepages."""
        return self.difference is not None and is_hugepages(self.difference.resource or "")

    @property
    def notes(self) -> tuple[Note, ...]:
        """Integer overflows that kubelet does not report."""
        warnings = []
        if self.tolerance is not None and self.tolerance.saturated:
            warnings.append(
                "memory-drift-tolerance exceeds 2^63-1, which is undefined in kubelet, so memqos "
                "assumes 2^63-1"
            )
        for node_id, node in sorted((self.expected or {}).items()):
            for resource, table in sorted(memory_map(node).items()):
                if table is not None and table.allocatable > table.total:
                    warnings.append(
                        f"the reservation of {resource} on NUMA node {node_id} exceeds the "
                        f"total. kubelet's subtraction underflows and yields {table.allocatable} "
                        "bytes allocatable"
                    )
        return tuple(map(Note, warnings))

    @property
    def drift_metric(self) -> dict[int, int]:
        """The absolute drift by NUMA node, for ``kubelet_memory_manager_drift_bytes``.

        The values are 0 on the first start. The mapping is empty if validation fails.
        """
        if self.state_after is None or self.expected is None:
            return {}
        first_start = dict.fromkeys(sorted(self.expected), 0)
        return first_start | {drift.numa_node: abs(drift.drift_bytes) for drift in self.drifts}


def first_failure(result: ValidationResult) -> Finding:
    """Return the main reason why kubelet does not start. The result must have a failure."""
    failure, *_ = (*result.memory_failures, *result.other_failures)
    # kubelet reports a resized pool of hugepages in the same way as the drift of a reboot.
    # The codes in the report follow kubelet, but this finding, for the screen, names the cause.
    if result.reason in SIZE_DIFFERS and result.hugepages_differ:
        return Finding(rule=rules.HUGEPAGES_DIFFER, message=failure.message)
    return failure


def _message(decision: ValidationResult) -> str:
    if decision.excess is not None:
        return f"the Memory Manager starts, but kubelet does not: {decision.detail}"
    # A new checkpoint has no state if the machine is unknown. Only the settings were checked then.
    if decision.reason is Reason.INITIALIZED and decision.state_after is None:
        return "the configuration checks pass"
    prefix = {Verdict.EXACT: f"{_PASSES}:", Verdict.TOLERATED: f"{_PASSES}, and"}
    return f"{prefix.get(decision.verdict, 'kubelet cannot start:')} {decision.detail}"


def _describe(decision: ValidationResult) -> str:
    if decision.excess is not None:
        return decision.excess
    if decision.reason is Reason.INITIALIZED and decision.state_after is None:
        return "only the configuration was checked"
    if decision.verdict is Verdict.EXACT:
        return {
            Reason.INITIALIZED: "kubelet will write a new checkpoint",
            Reason.POLICY_NONE_NOT_VALIDATED: "with the policy None, kubelet does not compare "
            "the checkpoint with the node's memory",
        }.get(decision.reason, "the checkpoint matches this machine exactly")
    tolerance = decision.tolerance.bytes if decision.tolerance else 0
    if decision.verdict is Verdict.TOLERATED:
        worst = max(decision.drifts, key=lambda drift: abs(drift.drift_bytes), default=None)
        drifted = (
            f"the largest drift is {format_change(worst.drift_bytes)}"
            f" on NUMA node {worst.numa_node}"
            if worst is not None and worst.drift_bytes
            else "only the distribution of assignments across NUMA nodes differs"
        )
        return (
            f"kubelet will update the checkpoint, because {drifted}, which is within the "
            f"tolerance of {_format_size(tolerance)}"
        )
    return _describe_cause(decision, tolerance)


def _describe_cause(decision: ValidationResult, tolerance: int) -> str:
    match cause := decision.cause:
        case ConfigRejection():
            return cause.message
        case LoadFailure():
            problem = "corrupted" if cause.kind in CORRUPT else "not valid JSON for kubelet"
            hint = f" ({cause.hint})" if cause.hint else ""
            return f"the checkpoint is {problem}: {cause.message}{hint}"
        case AssignmentFailure() if cause.missing_bytes:
            shortfall = _format_size(cause.missing_bytes)
            return f"{cause.message} ({cause.resource}, short by {shortfall})"
        case AssignmentFailure():
            resource = f"{cause.resource} on " if cause.resource is not None else ""
            return f"{cause.message}. The machine lacks {resource}NUMA node {cause.node}"
        case Difference():
            return _describe_difference(_difference_to_name(cause, decision.drifts), tolerance)
    # Only MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS has no cause. This is kubelet's message for it.
    return "[memorymanager] machine state can not be empty when it has memory assignments"


def _difference_to_name(first: Difference, drifts: tuple[NodeDrift, ...]) -> Difference:
    """Prefer the NUMA node whose size changed the most, if the machine's total has fallen.

    kubelet stops at the first NUMA node whose size differs. That can be the harmless drift of a
    reboot, while another NUMA node has lost a memory module.
    """
    is_about_size = first.field == "total" and first.resource == MEMORY
    if not is_about_size or sum(drift.drift_bytes for drift in drifts) >= -BOOT_NOISE_BYTES:
        return first
    largest = max(drifts, key=lambda drift: abs(drift.drift_bytes))
    return evolve(
        first,
        node=largest.numa_node,
        recorded=largest.recorded_bytes,
        expected=largest.current_bytes,
    )


def _describe_difference(difference: Difference, tolerance: int) -> str:
    location = "a NUMA node" if difference.node is None else f"NUMA node {difference.node}"
    if difference.resource is not None:
        location = f"{difference.resource} on {location}"
    recorded = difference.recorded
    expected = difference.expected
    if difference.reason is Reason.KUBELET_WOULD_PANIC:
        return f"kubelet crashes at every restart while checking {location} (nil dereference)"
    if difference.reason is Reason.NODE_SET_DIFFERS:
        if isinstance(recorded, int):  # logs contain only the counts
            return (
                f"the checkpoint has {counted(recorded, 'NUMA node')}, "
                f"but this machine has {expected}"
            )
        return (
            f"the checkpoint has NUMA nodes {_format_list(recorded)}, "
            f"but this machine has {_format_list(expected)}"
        )
    if difference.reason is Reason.RESOURCE_SET_DIFFERS:
        if difference.resource is not None:
            return f"this machine has no {location}"
        if isinstance(recorded, int):
            resources = counted(recorded, "resource")
            return f"the checkpoint has {resources} on {location}, but this machine has {expected}"
        return (
            f"{location} has {_format_list(recorded)} in the checkpoint, "
            f"and {_format_list(expected)} on this machine"
        )
    if difference.reason is Reason.CELLS_DIFFER:
        return (
            f"the checkpoint puts {location} in a group of NUMA nodes ({_format_list(recorded)}) "
            f"that differs from the group that its pod entries require ({_format_list(expected)})"
        )
    if difference.reason is Reason.DRIFT_EXCEEDS_TOLERANCE:
        return _describe_excessive_drift(difference, location, tolerance)
    return _describe_values(difference, location)


def _describe_excessive_drift(difference: Difference, location: str, tolerance: int) -> str:
    text = f"{_describe_values(difference, location)}, which exceeds the tolerance"
    if isinstance(difference.recorded, int) and isinstance(difference.expected, int):
        drift_bytes = abs(difference.expected - difference.recorded)
        if only_look_equal(drift_bytes, tolerance):
            return f"{text} by {_format_size(drift_bytes - tolerance)}"
    return f"{text} of {_format_size(tolerance)}"


def _format_list(names: object) -> str:
    return ", ".join(map(str, names)) if isinstance(names, list) and names else "none"


def _describe_values(difference: Difference, location: str) -> str:
    recorded = difference.recorded
    expected = difference.expected
    field = difference.field
    if not isinstance(recorded, int) or not isinstance(expected, int):
        return f"{field or 'the state'} of {location} differs from the checkpoint"
    change = expected - recorded
    if field == "total":
        node = "a NUMA node" if difference.node is None else f"NUMA node {difference.node}"
        direction = "less" if change < 0 else "more"
        return (
            f"{node} has {_format_size(abs(change))} {direction} "
            f"{difference.resource or 'memory'} than the checkpoint records"
        )
    if difference.reason in (Reason.GROUP_FREE_DIFFERS, Reason.GROUP_RESERVED_DIFFERS):
        field = f"NUMA group's {field}"
    if difference.reason is Reason.ASSIGNMENT_COUNT_DIFFERS:
        return (
            f"{field} of {location} is {recorded} in the checkpoint, but kubelet expects "
            f"{expected} ({change:+d})"
        )
    return (
        f"the {field} value for {location} is {format_bytes(recorded)} in the checkpoint, but "
        f"kubelet expects {format_bytes(expected)} ({format_change(change)})"
    )


def _format_size(size_bytes: int) -> str:
    """Format a size for use in a message, always with a unit."""
    return format_bytes(size_bytes) if size_bytes >= 1024 else counted(size_bytes, "byte")
