"""What kubelet decides at its start: the record, its sentence, and the gauges it would export."""

from __future__ import annotations

from attrs import frozen

from memqos._util import counted
from memqos.memory_manager.assignments import AssignmentFailure
from memqos.memory_manager.checkpoint.encoder import machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadFailure, LoadFailureKind
from memqos.memory_manager.config import DriftAssumption, Tolerance
from memqos.memory_manager.drift import Difference
from memqos.memory_manager.other_managers import StartupFailure
from memqos.memory_manager.reasons import ConfigRejection, Reason, Verdict
from memqos.memory_manager.state import MachineState
from memqos.quantity import format_bytes
from memqos.results import SkippedCheck


STARTING = (Verdict.EXACT, Verdict.TOLERATED)
CORRUPT = (LoadFailureKind.CORRUPTED, LoadFailureKind.V3_CORRUPTED)


@frozen(order=True)
class NodeDrift:
    """How far the memory of one NUMA node has moved since the checkpoint was written; bytes.

    Attributes:
        numa_node: its id.
        drift_bytes: current minus recorded total.
        recorded_bytes: the total in the checkpoint, None where only the difference is known.
    """

    numa_node: int
    drift_bytes: int
    recorded_bytes: int | None = None

    @property
    def current_bytes(self) -> int | None:
        """The total now, None where only the difference is known."""
        return None if self.recorded_bytes is None else self.recorded_bytes + self.drift_bytes


@frozen
class ValidationResult:
    """What kubelet decides.

    Attributes:
        verdict: the answer.
        reason: its code.
        cause: the load failure, refusal, assignment failure or first difference behind it.
        tolerance: the bound in effect, None when kubelet stops before it knows one.
        drifts: per NUMA node in both states; empty when no state was compared.
        file_rewritten: kubelet writes the checkpoint at this start.
        state_after: the machine state kubelet runs with, None when it does not start.
        expected: the state re-derived on this machine (idle if the assignments failed), None
            when it was not needed.
        order_dependent: another order of the pods gives another verdict, or may: kubelet's own
            order is random, and of many pods in joint NUMA groups not all orders were tried.
        other_order: a (verdict, reason) that another order gives, None if none was found.
        excess: why kubelet ends right after its Memory Manager has started, None if it does not.
        other_failures: what the CPU and Topology Managers reject. It does not affect `verdict`.
        skipped: the checks that lacked an input.
        assumption: why the verdict follows KEP-6232; None if it describes a released kubelet.
    """

    verdict: Verdict
    reason: Reason
    cause: LoadFailure | ConfigRejection | AssignmentFailure | Difference | None = None
    tolerance: Tolerance | None = None
    drifts: tuple[NodeDrift, ...] = ()
    file_rewritten: bool = False
    state_after: MachineState | None = None
    expected: MachineState | None = None
    order_dependent: bool = False
    other_order: tuple[Verdict, Reason] | None = None
    excess: str | None = None
    other_failures: tuple[StartupFailure, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()
    assumption: DriftAssumption | None = None

    @property
    def starts(self) -> bool:
        """Whether all checks that ran pass. kubelet can still fail for another reason."""
        return self.memory_checks_pass and not self.other_failures

    @property
    def memory_checks_pass(self) -> bool:
        """Like `starts`, but without the CPU and Topology Managers."""
        return self.verdict in STARTING and self.excess is None

    @property
    def largest_drift_bytes(self) -> int:
        """The signed drift of the NUMA node that changed most, or 0."""
        return max((drift.drift_bytes for drift in self.drifts), key=abs, default=0)

    @property
    def state_document(self) -> dict[str, dict[str, object] | None] | None:
        """`state_after` as plain data, in the checkpoint's own form."""
        return machine_state_document(self.state_after)

    @property
    def message(self) -> str:
        """What kubelet does and why, in a sentence with the figures."""
        message = _message(self)
        others = "; ".join(failure.message for failure in self.other_failures)
        if others and self.memory_checks_pass:
            message = f"kubelet refuses to start: {others}"
        elif others:
            message += f"; in addition, {others}"
        return f"{message}. {self.assumption.message}" if self.assumption else message

    @property
    def where(self) -> dict[str, int | str] | None:
        """The node, resource, pod and container that the decision turns on, where they apply."""
        cause = self.cause
        found: dict[str, int | str | None] = {}
        if isinstance(cause, AssignmentFailure):
            found = {
                "node": cause.node,
                "pod": cause.pod,
                "container": cause.container,
                "resource": cause.resource,
            }
        elif isinstance(cause, Difference):
            found = {"node": cause.node, "resource": cause.resource}
        return {key: value for key, value in found.items() if value is not None} or None

    @property
    def difference(self) -> Difference | None:
        """The first difference between the machine states, if that is the cause."""
        return self.cause if isinstance(self.cause, Difference) else None

    @property
    def warnings(self) -> list[str]:
        """What is odd about the figures although kubelet continues with them."""
        found = []
        if self.tolerance is not None and self.tolerance.saturated:
            found.append(
                "memory-drift-tolerance exceeds 2^63-1, which is undefined in kubelet; "
                "assuming 2^63-1"
            )
        for node_id, node in sorted((self.expected or {}).items()):
            for resource, table in sorted(((node and node.memory_map) or {}).items()):
                if table is not None and table.allocatable > table.total:
                    found.append(
                        f"{resource} on NUMA node {node_id}: the reservation exceeds the "
                        f"total, and kubelet's arithmetic wraps to {table.allocatable} "
                        "bytes allocatable"
                    )
        return found

    @property
    def drift_metric(self) -> dict[int, int]:
        """``kubelet_memory_manager_drift_bytes`` (KEP-6232): NUMA node to absolute drift.

        0 at a first start; empty unless the start succeeds.
        """
        if self.state_after is None or self.expected is None:
            return {}
        first_start = dict.fromkeys(sorted(self.expected), 0)
        return first_start | {drift.numa_node: abs(drift.drift_bytes) for drift in self.drifts}


def _message(decision: ValidationResult) -> str:
    reason = decision.reason
    if decision.excess is not None:
        return f"the Memory Manager starts, but kubelet does not: {decision.excess}"
    if reason is Reason.INITIALIZED and decision.state_after is None:
        return "the configuration checks pass"
    if decision.verdict is Verdict.EXACT:
        return {
            Reason.INITIALIZED: "the startup checks pass: kubelet creates a new machine state",
            Reason.POLICY_NONE_NOT_VALIDATED: "the startup checks pass: policy None does not "
            "compare the machine state",
        }.get(reason, "the startup checks pass: the checkpoint matches this machine exactly")
    bound = decision.tolerance.bytes if decision.tolerance else 0
    if decision.verdict is Verdict.TOLERATED:
        worst = max(decision.drifts, key=lambda drift: abs(drift.drift_bytes), default=None)
        drifted = (
            f"the largest drift is {worst.drift_bytes} bytes "
            f"({format_change(worst.drift_bytes)}) on NUMA node {worst.numa_node}"
            if worst is not None and worst.drift_bytes
            else "no total drifted; only the distribution of assignments differs"
        )
        return (
            f"the startup checks pass, and kubelet re-baselines the checkpoint: {drifted}, "
            f"within the tolerance of {bound} bytes ({format_bytes(bound)})"
        )
    return f"kubelet refuses to start: {_cause(decision, bound)}"


def _cause(decision: ValidationResult, bound: int) -> str:
    cause = decision.cause
    if isinstance(cause, ConfigRejection):
        return cause.message
    if isinstance(cause, LoadFailure):
        if cause.kind in CORRUPT:
            text = f"checkpoint is corrupted: {cause.message}"
        else:
            text = f"the checkpoint is not valid JSON for kubelet: {cause.message}"
        return text + (f" ({cause.hint})" if cause.hint else "")
    if isinstance(cause, AssignmentFailure):
        short = f", {cause.missing_bytes} bytes short" if cause.missing_bytes else ""
        what = f" ({cause.resource}{short})" if cause.resource is not None else ""
        place = f" on NUMA node {cause.node}" if cause.node is not None else ""
        return cause.message + what + place
    if isinstance(cause, Difference):
        return _difference(cause, bound)
    return "[memorymanager] machine state can not be empty when it has memory assignments"


def _difference(difference: Difference, bound: int) -> str:
    place = "a NUMA node" if difference.node is None else f"NUMA node {difference.node}"
    if difference.resource is not None:
        place = f"{difference.resource} on {place}"
    recorded, expected = difference.recorded, difference.expected
    if difference.reason is Reason.KUBELET_WOULD_PANIC:
        return f"it crashes on {place} (nil dereference) at every restart"
    if difference.reason is Reason.NODE_SET_DIFFERS:
        if isinstance(recorded, int):  # a log has numbers alone
            return (
                f"the checkpoint has {counted(recorded, 'NUMA node')}, this machine has {expected}"
            )
        return (
            f"the checkpoint has the NUMA nodes {_listing(recorded)}, "
            f"this machine has {_listing(expected)}"
        )
    if difference.reason is Reason.RESOURCE_SET_DIFFERS:
        if difference.resource is not None:
            return f"this machine has no {place}"
        if isinstance(recorded, int):
            resources = counted(recorded, "resource")
            return f"the checkpoint has {resources} on {place}, this machine has {expected}"
        return (
            f"{place} has {_listing(recorded)} in the checkpoint, "
            f"and {_listing(expected)} on this machine"
        )
    if difference.reason is Reason.CELLS_DIFFER:
        return (
            f"the group of {place} is recorded as {_listing(recorded)}, "
            f"but the assignments imply {_listing(expected)}"
        )
    if difference.reason is Reason.DRIFT_EXCEEDS_BOUND:
        text = _describe_values(difference, place)
        return f"{text}, which exceeds the tolerance of {bound} bytes ({format_bytes(bound)})"
    return _describe_values(difference, place)


def _listing(names: object) -> str:
    return ", ".join(map(str, names)) if isinstance(names, list) and names else "none"


def _describe_values(difference: Difference, place: str) -> str:
    recorded = difference.recorded
    expected = difference.expected
    field = difference.field
    if not isinstance(recorded, int) or not isinstance(expected, int):
        return f"{field or 'the state'} of {place} differs"
    change = expected - recorded
    if field == "total" and difference.node is not None and difference.resource is not None:
        direction = "less" if change < 0 else "more"
        return (
            f"NUMA node {difference.node} has {format_bytes(abs(change))} {direction} "
            f"{difference.resource} than the checkpoint records ({change:+d} bytes)"
        )
    if difference.reason in (Reason.GROUP_FREE_DIFFERS, Reason.GROUP_RESERVED_DIFFERS):
        field = f"the group's {field}"
    amount = f"{change:+d}"
    if difference.reason is not Reason.ASSIGNMENT_COUNT_DIFFERS:
        amount += f" bytes, {format_change(change)}"
    return f"{field} of {place} changed from {recorded} to {expected} ({amount})"


def format_change(size_bytes: int) -> str:
    """Format a size with its sign, such as ``+36.8Mi``."""
    sign = "+" if size_bytes > 0 else ""
    return sign + format_bytes(size_bytes)
