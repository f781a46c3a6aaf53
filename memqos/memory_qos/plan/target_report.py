"""Report what was left out of the manifests of several targets."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from attrs import evolve

from memqos.base.wording import counted, format_names
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.rendering import PIPE_TO_PLAN
from memqos.manifests.resolve import NO_WORKLOADS, Admitted
from memqos.reporting.findings import Note, Report


def input_report(reports: Sequence[Report], *, allow_empty: bool) -> Report:
    """Combine the reports of `admit`. Among several targets, one without pods is normal."""
    report = sum(reports, Report())
    has_content = any(item.is_conclusive for item in reports)
    unchecked = () if allow_empty or has_content else report.unchecked[:1]
    if unchecked or has_content or len(reports) > 1:
        report = evolve(report, notes=(note for note in report.notes if note != NO_WORKLOADS))
    return evolve(report, unchecked=unchecked)


def unapplied_limit_range_notes(
    targets: Mapping[str, ManifestSet], admitted: Mapping[str, Admitted]
) -> Iterator[Note]:
    """Yield a note if a target has new pods in the namespace of another target's LimitRange.

    Such a LimitRange is not applied, because the other target can be for another cluster.
    """
    names_by_namespace: dict[str, set[str]] = {}
    for target in targets.values():
        for namespace, names in target.limit_range_names.items():
            names_by_namespace.setdefault(namespace, set()).update(names)

    unapplied: set[str] = set()
    affected_targets = set()
    for target_name, target in targets.items():
        workloads = admitted[target_name].workloads
        namespaces = {item.pod.namespace for item in workloads if not item.is_stored}
        for namespace in namespaces & names_by_namespace.keys():
            own_names = target.limit_range_names.get(namespace, ())
            for name in names_by_namespace[namespace].difference(own_names):
                unapplied.add(f"{namespace}/{name}")
                affected_targets.add(target_name or "the plain manifests")
    if unapplied:
        yield Note(
            f"did not apply {counted(len(unapplied), 'LimitRange')} ({format_names(unapplied)}) "
            f"to workloads that are rendered separately ({format_names(affected_targets)}). If "
            f"they belong to the same cluster, render them together and {PIPE_TO_PLAN}",
            is_essential=True,
        )
