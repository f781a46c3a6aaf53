"""Reservation policies side by side: as fields and as text."""

from __future__ import annotations

from typing import Any

from memqos.memory_qos import PolicyComparison
from memqos.quantity import mebibytes
from memqos.versions import Feature, first_kubelet
from memqos_cli.output.memory_qos.findings import grouped
from memqos_cli.output.results import skipped_fields, skipped_text
from memqos_cli.output.terminal import printable, table


def comparison_fields(found: PolicyComparison) -> dict[str, Any]:
    """Lay out a comparison as the schema has it."""
    return {
        "policies": [
            {
                "policy": effect.policy,
                "proposed": effect.needs_upgrade,
                "neverReclaimedBytes": effect.hard_bytes,
                "shares": [
                    {
                        "owner": share.owner,
                        "usedBytes": share.used_bytes,
                        "neverReclaimedBytes": share.hard_bytes,
                        "reclaimedLastBytes": share.soft_bytes,
                    }
                    for share in effect.shares
                ],
            }
            for effect in found.effects
        ],
        "throttled": list(found.throttled),
        "skippedChecks": skipped_fields(found.skipped),
        "refusals": [finding.message for finding in found.startup_errors],
    }


def comparison_text(found: PolicyComparison, capacity_bytes: int | None, *, measured: bool) -> str:
    """Show who is protected by which policy, and what that costs the others."""
    if found.startup_errors:
        return grouped(found.startup_errors, {}) + skipped_text(found.skipped)
    suffix = f" (1.{first_kubelet(Feature.HARD_AND_SOFT)}+)"
    rows = [
        (
            "" if number else f"{effect.policy}{suffix if effect.needs_upgrade else ''}",
            share.owner,
            *map(_size, (share.used_bytes, share.hard_bytes, share.soft_bytes)),
        )
        for effect in found.effects
        for number, share in enumerate(effect.shares)
    ]
    used = "USED" if measured else "USE (ASSUMED)"
    text = table(("POLICY", "PODS", used, "NEVER RECLAIMED", "RECLAIMED LAST"), rows) + "\n"
    for effect in found.effects:
        if not effect.hard_bytes:
            continue
        size = mebibytes(effect.hard_bytes)
        of = "" if capacity_bytes is None else f" of the node's {mebibytes(capacity_bytes)}"
        text += f"{effect.policy}: {size}{of} can never be reclaimed"
        too_much = capacity_bytes is not None and effect.hard_bytes > capacity_bytes
        text += ": these pods do not fit on one node\n" if too_much else "\n"
    if found.throttled:
        when = "throttled" if measured else "would be throttled before their limit"
        text += f"{when}, whatever the policy: {', '.join(map(printable, found.throttled))}\n"
    return text + skipped_text(found.skipped)


def _size(value: int) -> str:
    return mebibytes(value) if value else "-"
