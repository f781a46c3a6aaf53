"""Tell the user which parts of the manifests a plan could not use, and say it only once.

Each *target* (a chart, a kustomization, or the plain manifests) goes through `admit`, which does
what the API server would. A target without pods is normal in a repository, but a plan that has
checked nothing at all must not look OK.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import evolve

from memqos.base.wording import counted, format_names
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.rendering import PIPE_TO_PLAN, PIPE_TO_SAME_COMMAND
from memqos.manifests.resolve import NO_WORKLOADS, Admitted
from memqos.reporting.advice import MissingInput, SkippedCheck, fix
from memqos.reporting.findings import Finding, Note, Report
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED


def admission_report(reports: Sequence[Report], *, allow_empty: bool) -> Report:
    """Combine the reports of `admit`. The result is UNKNOWN only if every target is empty.

    `admit` gives a target with nothing to check one entry in `Report.unchecked`. It also adds the
    note `NO_WORKLOADS` to each target that defines no workload.
    """
    report = sum(reports, Report())
    are_all_empty = all(item.unchecked for item in reports)
    if are_all_empty and not allow_empty:
        # The first entry says that there are no pods. The others, and the note, would repeat it.
        return evolve(_without_no_workloads_note(report), unchecked=report.unchecked[:1])
    if are_all_empty and len(reports) == 1:
        return evolve(report, unchecked=())  # The note remains, to explain the empty plan.
    return evolve(_without_no_workloads_note(report), unchecked=())


def has_pods_only_elsewhere(admission: Report) -> bool:
    """Return whether an `admission_report` says that all pods run on other nodes."""
    return any(note.needs is MissingInput.NODE_NAME for note in admission.unchecked)


def warn_nothing_previewed(report: Report, block_count: int) -> Report:
    """Replace the remarks about missing pods with one warning, for the preview of a change.

    `block_count` is the number of ``resources`` blocks outside of pods, as in Helm values.
    """
    subject = counted(block_count, "'resources' block") if block_count else "your workloads"
    warning = Finding(
        rule=NOTHING_PREVIEWED,
        message="memqos needs a valid pod to calculate cgroup values, so it has not previewed "
        f"{subject}.",
        advice=fix(
            "To preview the pods that run in the cluster, run 'kubectl get pods -A -o json' and "
            f"{PIPE_TO_PLAN}."
        ),
    )
    report = without_request_for_pods(_without_no_workloads_note(report))
    return evolve(report, findings=(warning, *report.findings))


def without_request_for_pods(report: Report) -> Report:
    """Stop asking for valid workloads, in a report that explains better why it has no pods."""
    skipped = (item for item in report.skipped if item.needs is not MissingInput.VALID_WORKLOADS)
    return evolve(report, skipped=skipped)


def _without_no_workloads_note(report: Report) -> Report:
    return evolve(report, notes=(note for note in report.notes if note != NO_WORKLOADS))


def unapplied_limit_ranges(
    targets: Mapping[str, ManifestSet], admitted: Mapping[str, Admitted]
) -> Report:
    """Name the LimitRanges that `admit` did not apply to new pods, although a cluster might."""
    names_by_namespace: dict[str, set[str]] = {}
    for target in targets.values():
        for namespace, names in target.limit_range_names.items():
            names_by_namespace.setdefault(namespace, set()).update(names)
    if not names_by_namespace:
        return Report()
    separate = _report_separate_targets(targets, admitted, names_by_namespace)
    return separate + _report_missing_namespaces(targets, admitted, names_by_namespace)


def _report_separate_targets(
    targets: Mapping[str, ManifestSet],
    admitted: Mapping[str, Admitted],
    names_by_namespace: Mapping[str, set[str]],
) -> Report:
    """Add a note if a target has new pods in the namespace of another target's LimitRange.

    Such a LimitRange is not applied, because the other target can be for another cluster.
    """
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
    if not unapplied:
        return Report()
    message = (
        f"did not apply {counted(len(unapplied), 'LimitRange')} ({format_names(unapplied)}) "
        f"to workloads that are rendered separately ({format_names(affected_targets)}). If "
        f"they belong to the same cluster, render them together and {PIPE_TO_SAME_COMMAND}"
    )
    return Report(notes=[Note(message, is_essential=True)])


def _report_missing_namespaces(
    targets: Mapping[str, ManifestSet],
    admitted: Mapping[str, Admitted],
    names_by_namespace: Mapping[str, set[str]],
) -> Report:
    """Add a skipped check if only one of a workload and a LimitRange states its namespace.

    memqos puts the other in ``default``, but ``helm install -n shop`` would put it in ``shop``.
    """
    outside_default = {
        f"{namespace}/{name}"
        for namespace, names in names_by_namespace.items()
        for name in names
        if namespace != "default"
    }
    unapplied: set[str] = set()
    pods = []
    for target_name, target in targets.items():
        new_workloads = [item for item in admitted[target_name].workloads if not item.is_stored]
        without_namespace = [item.pod for item in new_workloads if not item.has_namespace]
        if without_namespace and outside_default:
            unapplied.update(outside_default)
            pods += without_namespace
        in_namespace = [item.pod for item in new_workloads if item.pod.namespace != "default"]
        if in_namespace and target.limit_ranges_without_namespace:
            unapplied.update(target.limit_ranges_without_namespace)
            pods += in_namespace
    if not unapplied:
        return Report()
    workloads = {f"{pod.kind} {pod.name}" for pod in pods}
    phrase = (
        f"whether {format_names(workloads)} must satisfy "
        f"{counted(len(unapplied), 'LimitRange')} ({format_names(unapplied)}), because a "
        "namespace is missing"
    )
    return Report(
        skipped=[SkippedCheck("limit-ranges", MissingInput.NAMESPACES, phrase=phrase)],
        notes=[Note(f"did not check {phrase}", MissingInput.NAMESPACES, is_essential=True)],
    )
