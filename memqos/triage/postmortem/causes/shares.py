"""Turn a consumer's share of the exhausted memory into a diagnosis.

Above `CERTAIN_SHARE`, the consumer is the cause of the kill. Above `POSSIBLE_SHARE`, it is a
possible cause. If the log lacks the total, the share is an estimate, and no cause is certain.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Evidence, Finding
from memqos.reporting.rules import Rule
from memqos.triage.postmortem.causes.incident import Incident, diagnosis
from memqos.triage.postmortem.events import KillCause


#: The shares of the memory above which a consumer is the cause, or a possible cause.
CERTAIN_SHARE = 0.5
POSSIBLE_SHARE = 0.3


def diagnose_share(
    incident: Incident,
    rule: Rule,
    size_bytes: int,
    holder: str,
    advice: Advice | None = None,
    detail: str = "",
    *,
    size_text: str = "",
) -> Finding | None:
    """Return a diagnosis if `size_bytes` is a large enough share of the memory to matter.

    The message reads "HOLDER used 6Gi (75% of the node's memory). DETAIL". `size_text` replaces
    the size in it. The advice defaults to the rule's fix.
    """
    share = incident.memory.share(size_bytes)
    if share <= POSSIBLE_SHARE:
        return None
    has_total = incident.memory.total_bytes is not None
    percent = int(share * 100)  # Rounding up could make several shares exceed 100%.

    usage = size_text or format_bytes(size_bytes)
    if has_total:
        usage += f" ({percent}% of {_describe_total(incident)})"
    message = f"{holder} used {usage}. {detail}".rstrip()
    finding = diagnosis(rule, message, advice, certain=has_total and share > CERTAIN_SHARE)
    numbers: Evidence = {"bytes": size_bytes, "percent": percent if has_total else None}
    return evolve(finding, evidence={**finding.evidence, **numbers})


def as_possible(finding: Finding) -> Finding:
    """Mark a cause as one that the log only suggests."""
    return evolve(finding, evidence={**finding.evidence, "certain": False})


def _describe_total(incident: Incident) -> str:
    """Return what a percentage refers to, such as ``the pod's memory``."""
    event, owner = incident.event, "node"
    if event.by_limit:
        owners = {KillCause.CONTAINER_LIMIT: "container", KillCause.POD_LIMIT: "pod"}
        owner = owners.get(incident.cause, "cgroup")
    has_swap = event.swap_bytes or any(item.swap_bytes for item in incident.memory.consumers)
    return f"the {owner}'s memory and used swap" if has_swap else f"the {owner}'s memory"
