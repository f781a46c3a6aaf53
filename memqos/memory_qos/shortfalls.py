"""Report protection that an ancestor limits, without knowing the kubelet configuration."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from memqos.cgroup import CgroupTree, parent_of
from memqos.memory_qos.advice import fix
from memqos.memory_qos.duplicates import merge_findings
from memqos.memory_qos.findings import Finding, FindingCode, Severity
from memqos.memory_qos.hierarchy import identify
from memqos.memory_qos.protection import EffectiveProtection
from memqos.quantity import format_bytes


def shortfall_findings(
    tree: CgroupTree, cgroups: Iterable[EffectiveProtection]
) -> tuple[Finding, ...]:
    """Report protection that is reduced or canceled by an ancestor cgroup.

    Args:
        tree: The node's cgroups.
        cgroups: Some or all results of `effective_protection` for that tree.

    Returns:
        One finding per limiting ancestor and setting. It is an error if a cgroup managed by
        kubelet loses all of its protection, and a warning otherwise.
    """
    identities = identify(cgroup.path for cgroup in tree.ordered().cgroups)
    return merge_findings(
        finding
        for item in cgroups
        for finding in _check(item, is_managed=bool(identities[item.cgroup.path].role))
    )


def _check(item: EffectiveProtection, *, is_managed: bool) -> Iterator[Finding]:
    for shortfall in item.shortfalls:
        file = f"memory.{shortfall.setting}"
        ancestor = shortfall.limited_by or parent_of(item.cgroup.path)
        advice = fix(f"Raise the ancestor's {file} to the sum of its children's values.")
        if is_managed:
            advice = fix(
                "Run 'memqos audit-cgroups' with the kubelet configuration. It shows whether to "
                "protect the ancestor or to reset values left by a rollback."
            )
        is_error = is_managed and not shortfall.effective
        yield Finding(
            code=FindingCode.INEFFECTIVE_ANCESTOR,
            severity=Severity.ERROR if is_error else Severity.WARNING,
            message=f"{file} protects {format_bytes(shortfall.effective)} instead of "
            f"{format_bytes(shortfall.claimed)}, because {ancestor} limits it.",
            advice=advice,
            path=item.cgroup.path,
            file=file,
            expected=str(shortfall.claimed),
            actual=str(shortfall.effective),
            ancestor=ancestor,
            cause=(ancestor, file),
        )
