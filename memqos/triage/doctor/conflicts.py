"""Replace the fixes for a workload that contradict each other.

Each check advises on its own, so the evictions of two replicas can ask for different values of
one request. The operator can set only one. The fix with the highest precedence therefore stays,
and the others refer to it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from attrs import evolve

from memqos.base.quantity import parse_exact_quantity
from memqos.manifests.pods.owners import workload_name
from memqos.manifests.pods.replicas import Workloads
from memqos.memory_qos.plan.sizes.pod_edits import intended_edit
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding
from memqos.reporting.resize import MemoryField, new_sizes
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.urgency import SHORTAGE_RULES, urgency


if TYPE_CHECKING:
    from memqos.triage.postmortem.causes.incident import Incident


_SEE_OOM_KILL = fix("Apply the fix for this workload's OOM kill at the same limit.")


class _Candidate(NamedTuple):
    """A finding whose fix competes with the others for its workload."""

    position: int  # in the result
    finding: Finding
    is_symptom: bool  # A symptom is merged into another finding that has the same cause.


def resolve_conflicts(
    findings: Sequence[Finding], workloads: Workloads, kills: Iterable[Incident]
) -> list[tuple[Finding, Advice]]:
    """Return each finding, followed by its symptoms, with the advice that it should now give."""
    candidates = _list_candidates(findings)
    outgrown_limits = _outgrown_limits(kills)
    advice = [item.finding.advice for item in candidates]
    kept_by_workload: dict[str, list[Finding]] = {}
    for position, finding, _ in sorted(candidates, key=_precedence, reverse=True):
        if finding.pod is None:
            continue
        pod_name = finding.about.label
        kept = kept_by_workload.setdefault(workloads.find(pod_name), [])
        reached_limit = workload_name(pod_name), finding.evidence.get("limit_bytes")
        if finding.rule in SHORTAGE_RULES and reached_limit in outgrown_limits:
            advice[position] = _SEE_OOM_KILL
        elif winner := next((other for other in kept if _contradicts(finding, other)), None):
            advice[position] = _refer_to_winner(finding, winner)
        elif advised_nanos(finding) not in map(advised_nanos, kept):
            # Later findings are compared only with the first that advises these sizes, or none.
            kept.append(finding)
    return [(item.finding, advice[item.position]) for item in candidates]


def advised_nanos(finding: Finding) -> dict[MemoryField, int]:
    """Return the requests and limits that a fix gives to the finding's pod, in 10^-9 bytes."""
    edit = intended_edit(finding.advice)
    if edit is None or edit.target != finding.pod:
        return {}
    sizes = new_sizes(finding.advice.changes)
    return {field: parse_exact_quantity(size).nanos for field, size in sizes.items()}


def _list_candidates(findings: Iterable[Finding]) -> list[_Candidate]:
    candidates: list[_Candidate] = []
    for finding in findings:
        candidates.append(_Candidate(len(candidates), finding, is_symptom=False))
        for symptom in finding.symptoms:
            candidates.append(_Candidate(len(candidates), symptom, is_symptom=True))
    return candidates


def _outgrown_limits(kills: Iterable[Incident]) -> set[tuple[str, int | None]]:
    """Return the workload and the size in bytes of each limit that doubling would not fix.

    A kill has a `peak` if its workload, or an unnamed pod with the same program, once used more
    than twice the limit. The fix for a stall at that limit does not take this into account.
    """
    return {
        (workload_name(kill.pod_name), kill.event.limit_bytes)
        for kill in kills
        if kill.pod_name and kill.peak
    }


def _precedence(candidate: _Candidate) -> tuple[bool, tuple[Severity, int], list[int]]:
    """Return a sort key that prefers a visible fix, then an urgent one, and then a larger size."""
    is_visible = not candidate.is_symptom  # The text output hides the edit of a symptom.
    largest_first = sorted(advised_nanos(candidate.finding).values(), reverse=True)
    return is_visible, urgency(candidate.finding), largest_first


def _contradicts(finding: Finding, other: Finding) -> bool:
    """Return whether the fixes of two findings need different sizes for one request or limit."""
    if finding.rule == rules.MIN_EQUALS_MAX and not finding.advice.edits:
        # Without the pod's spec, this fix has no edit, but its text says to lower the request.
        return other.advice.raises_request and bool(other.advice.edits)
    ours, theirs = advised_nanos(finding), advised_nanos(other)
    return any(ours[field] != theirs[field] for field in ours if field in theirs)


def _refer_to_winner(loser: Finding, winner: Finding) -> Advice:
    outlook = "Then run memqos again."
    if loser.rule == rules.MIN_EQUALS_MAX and _sets_request_to_limit(winner):
        outlook = "This warning will remain until you set the request below the new limit."
    advice = fix(
        f"Apply the other fix for this workload [{winner.code}], which changes the same field. "
        f"{outlook}"
    )
    # The alternative changes the whole node instead of the workload, so it still applies.
    return evolve(advice, alternative=loser.advice.alternative)


def _sets_request_to_limit(finding: Finding) -> bool:
    sizes = advised_nanos(finding)
    return any(
        field.side == "limits" and sizes.get(MemoryField(field.container, "requests")) == size
        for field, size in sizes.items()
    )
