"""Give each field of a workload one value."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.manifests.owners import workload_name
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.urgency import SHORTAGE_RULES, urgency
from memqos.triage.doctor.workloads import Workloads, advised_nanos


if TYPE_CHECKING:
    from memqos.triage.postmortem.causes.incident import Incident


def resolve_conflicts(
    findings: Sequence[Finding], workloads: Workloads, kills: Iterable[Incident]
) -> dict[int, Advice]:
    """Return new advice for each fix that is outdated or loses a field, by the finding's id."""
    outgrown = {
        (workload_name(f"Pod/{kill.pod_name}"), kill.event.limit_bytes)
        for kill in kills
        if kill.peak
    }
    symptoms = [symptom for finding in findings for symptom in finding.symptoms]
    kept: dict[str, list[Finding]] = {}
    overruled = {}
    # A screen hides the edit of a symptom, which therefore must not replace a visible one.
    for finding in (*_by_precedence(findings), *_by_precedence(symptoms)):
        if finding.pod is None:
            continue
        name = workload_name(finding.pod)
        rivals = kept.setdefault(workloads.find(finding.pod), [])
        if workloads.is_applied(finding):
            overruled[id(finding)] = fix(
                "Check whether the problem continues, because the workload's current pods already "
                "have a higher request."
            )
        elif (
            finding.rule in SHORTAGE_RULES
            and (name, finding.evidence.get("limit_bytes")) in outgrown
        ):
            overruled[id(finding)] = fix(
                "Apply the fix for this workload's OOM kill at the same limit."
            )
        elif winner := next((item for item in rivals if _contradicts(finding, item)), None):
            outlook = "Then run memqos again."
            if finding.rule == rules.MIN_EQUALS_MAX and _sets_request_to_limit(winner):
                outlook = "This warning will remain until you set the request below the new limit."
            overruled[id(finding)] = evolve(
                fix(
                    f"Apply the other fix for this workload [{winner.code}], which changes the "
                    f"same field. {outlook}"
                ),
                alternative=finding.advice.alternative,
            )
        elif advised_nanos(finding) not in map(advised_nanos, rivals):
            rivals.append(finding)
    return overruled


def _by_precedence(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(
        findings,
        key=lambda item: (urgency(item), sorted(advised_nanos(item).values(), reverse=True)),
        reverse=True,
    )


def _contradicts(finding: Finding, other: Finding) -> bool:
    """Return whether the fixes of two findings need different sizes for one request or limit."""
    if finding.rule == rules.MIN_EQUALS_MAX and not finding.advice.edits:
        # Without the pod's spec, this fix lowers the request in words.
        return other.advice.raises_request and bool(other.advice.edits)
    sizes = advised_nanos(other)
    return any(sizes.get(field, size) != size for field, size in advised_nanos(finding).items())


def _sets_request_to_limit(finding: Finding) -> bool:
    sizes = advised_nanos(finding)
    limits = (field for field in sizes if ".limits." in field)
    return any(
        sizes.get(field.replace(".limits.", ".requests.")) == sizes[field] for field in limits
    )
