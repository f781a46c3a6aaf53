"""Say which pods may be missing from a check, because memqos has skipped an object's kind.

A repository has dozens of custom kinds, and few of them lead to pods. Only those are named as not
checked: the deployers that memqos has not followed, and the `ManifestSet.operator_kinds`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import batched

from memqos.base.wording import counted, format_names, join_words
from memqos.manifests.gitops import DEPLOYER_NAMES, HELM_RELEASE
from memqos.manifests.manifest_set import ManifestSet
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report


# A terminal truncates long messages, so a long list is split into several notes.
_KINDS_PER_NOTE = 20


def report_skipped_kinds(manifests: ManifestSet) -> Report:
    """Return the skipped checks and the notes about the objects that are not built-in kinds."""
    report = Report(notes=_template_notes(manifests.custom_kinds))
    operators, deployers, others = {}, {}, {}
    for kind, count in manifests.unknown_kinds.items():
        if kind == HELM_RELEASE:
            report += _releases_report(count)
        elif kind in manifests.operator_kinds:
            operators[kind] = count
        elif kind in DEPLOYER_NAMES:
            deployers[kind] = count
        else:
            others[kind] = count

    has_workloads = bool(manifests.definitions)
    if deployers:
        report += _deployers_report(deployers)
    if operators:
        report += _operators_report(operators, is_essential=not has_workloads)
    elif manifests.unknown_kinds:
        # Scripts find this entry for any unknown kind. Without a note, a screen leaves it out.
        report += Report(skipped=[SkippedCheck("unknown-kinds", MissingInput.GENERATED_PODS)])
    notes = (
        Note(f"skipped objects of unknown kinds without a pod size: {kinds}", is_detail=True)
        for kinds, _ in _format_counts(others)
    )
    return report + Report(notes=notes)


def _template_notes(custom_kinds: Mapping[str, int]) -> Iterator[Note]:
    for kinds, _ in _format_counts(custom_kinds):
        yield Note(
            f"this result uses the pod templates of {kinds}, but their operators may change the "
            "pods",
            is_detail=True,
        )


def _releases_report(count: int) -> Report:
    releases, needs = counted(count, "HelmRelease"), MissingInput.RENDERED_RELEASES
    phrase = f"the {'chart' if count == 1 else 'charts'} of {releases}"
    return Report(
        skipped=[SkippedCheck("helm-releases", needs, phrase=phrase)],
        notes=[Note(f"did not render {releases}", needs, is_essential=True)],
    )


def _deployers_report(counts: Mapping[str, int]) -> Report:
    deployers = [counted(count, DEPLOYER_NAMES[kind]) for kind, count in sorted(counts.items())]
    phrase, needs = f"the sources of {join_words(deployers)}", MissingInput.RENDERED_MANIFESTS
    return Report(
        skipped=[SkippedCheck("unknown-kinds", needs, phrase=phrase)],
        notes=[Note(f"did not check {phrase}", needs, is_essential=True)],
    )


def _operators_report(counts: Mapping[str, int], *, is_essential: bool) -> Report:
    names = format_names([f"{kind} ({count})" for kind, count in counts.items()])
    phrase = f"the pods that custom resources of kind {names} might create"
    needs = MissingInput.GENERATED_PODS
    notes = (
        Note(
            f"skipped objects of unknown kinds: {kinds}",
            needs,
            is_essential=is_essential,
            skipped=(count, "unknown object kind"),
        )
        for kinds, count in _format_counts(counts)
    )
    return Report(skipped=[SkippedCheck("unknown-kinds", needs, phrase=phrase)], notes=notes)


def _format_counts(kinds: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    entries = [f"{kind} ({count})" for kind, count in sorted(kinds.items())]
    for listed in batched(entries, _KINDS_PER_NOTE, strict=False):
        yield ", ".join(listed), len(listed)
