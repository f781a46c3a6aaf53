"""A problem is scope, a finding that a baseline can accept, or a note that nothing accepts."""

import pytest
from attrs import evolve

from memqos.reporting.findings import Severity
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.repository.files.errors import Cause, with_shared_skip_hint
from memqos.repository.problems import Problem
from memqos.repository.report.gaps import lfs_pointer
from memqos.repository.search.inventory import SkipReason
from tests.support.repository.states import CHART, OVERLAY, RELEASE, ROOT, Repository


def record_of(*problems, options=None, **fields):
    return evolve(Repository(**options or {}).scan().record, problems=problems, **fields)


def counts(report):
    return report.status(), len(report.findings), len(report.unchecked)


@pytest.mark.parametrize(
    ("cause", "subject", "expected"),
    [
        (Cause.HELM, CHART, ("UNKNOWN", 1, 0)),
        (Cause.HELM, RELEASE, ("UNKNOWN", 1, 0)),
        (Cause.HELM, CHART._replace(is_requested=True), ("UNKNOWN", 0, 1)),
        (Cause.REFUSED, OVERLAY, ("UNKNOWN", 0, 1)),
        (Cause.UNUSABLE, None, ("UNKNOWN", 0, 1)),
        (Cause.VALUES_IN_CLUSTER, RELEASE, ("OK", 0, 0)),
    ],
)
def test_only_what_a_correct_repository_can_have_is_a_finding(cause, subject, expected):
    assert counts(record_of(Problem.of(cause, "it failed", subject)).report) == expected


@pytest.mark.parametrize(
    ("cause", "subject", "needs"),
    [
        (Cause.NOT_DOWNLOADED, RELEASE, MissingInput.DOWNLOADED_CHARTS),
        (Cause.ELSEWHERE, RELEASE, MissingInput.RENDERED_RELEASES),
        (Cause.UNKNOWN_SIZE, RELEASE, MissingInput.RENDERED_RELEASES),
        (Cause.LEFT_OUT, OVERLAY, MissingInput.REMOTE_PARTS),
    ],
)
def test_what_the_repository_lacks_is_one_skipped_check(cause, subject, needs):
    report = record_of(*[Problem.of(cause, "it is remote", subject)] * 2).report

    assert (report.status(), [item.needs for item in report.skipped]) == ("OK", [needs])


def test_check_that_must_see_all_pods_cannot_accept_a_failed_chart():
    problem, gaps = Problem.of(Cause.HELM, "it failed", CHART), [lfs_pointer("web.yaml")]

    record = record_of(problem, gaps=gaps, options={"must_render": True})

    assert counts(record.report) == ("UNKNOWN", 0, 1)
    assert set(record.gap_notes) < set(record.report.notes)


def test_subject_has_one_finding_for_each_cause():
    causes = (Cause.HELM, Cause.HELM, Cause.DEPENDENCY)

    findings = record_of(
        *(Problem.of(cause, "it failed", CHART) for cause in causes)
    ).report.findings

    assert [item.evidence["reason"] for item in findings] == ["helm-error", "missing-dependency"]


def test_overlay_whose_fix_covers_its_base_comes_first():
    base = Problem.of(Cause.KUSTOMIZE, "it failed", OVERLAY._replace(name="a-base"))
    overlay = base._replace(subject=OVERLAY, exclusions=(OVERLAY.file, "a-base/k.yaml"))

    assert [item.pod for item in record_of(base, overlay).report.findings] == ["apps", "a-base"]


def test_release_with_only_an_assumption_is_not_unrendered():
    assumed = Problem.of(Cause.ASSUMED_LOCAL, "charts/shop", RELEASE)
    failed = Problem.of(Cause.HELM, "it failed", RELEASE)

    assert record_of(assumed).unrendered_releases == []
    assert record_of(assumed, failed, failed).unrendered_releases == [RELEASE.release]


@pytest.mark.parametrize(
    ("path", "reason", "is_routine"),
    [
        ("charts/common", SkipReason.LIBRARY_CHART, True),
        ("base", SkipReason.INCLUDED, True),
        ("overlays/prod", SkipReason.INCLUDED, False),
        ("old", SkipReason.EXCLUDED, False),
        ("web.yaml", SkipReason.UNPLANNED, False),
    ],
)
def test_skipped_path_is_a_detail_only_if_it_hides_no_workload(path, reason, is_routine):
    (note,) = record_of(skipped=[(path, reason)]).report.notes

    assert (path in note.message, note.is_detail) == (True, is_routine)


def test_hint_starts_at_the_directory_of_the_settings():
    problem = Problem.of(Cause.UNUSABLE, "not YAML")._replace(exclusions=("apps/web.yaml",))

    (note,) = record_of(problem, options={"settings_directory": ".."}).report.unchecked

    assert "list repository/apps/web.yaml under exclude in ../.memqos.yaml" in note.message


@pytest.mark.parametrize("file", ["web.yaml", "web and db.yaml", "web, db.yaml", "a list b.yaml"])
def test_hint_names_the_whole_path_however_often_it_is_adapted(file):
    record = record_of(gaps=[lfs_pointer(file)], options={"settings_directory": ".."})

    (finding,) = record.with_usable_hints(record.report).findings

    hint = f"list repository/{file} under exclude in ../.memqos.yaml."
    assert finding.advice.explanation.endswith(hint)


def test_only_unusable_files_share_their_hint():
    problem = Problem.of(Cause.UNUSABLE, "not YAML")
    files = [problem._replace(exclusions=(file,)) for file in ("a.yaml", "b.yaml")]
    refused = Problem.of(Cause.UNUSABLE, "it failed", OVERLAY)
    report = record_of(*files, refused, options={"settings_directory": ".."}).report

    notes, hint = with_shared_skip_hint(report.unchecked)

    assert [note.message for note in notes] == [
        "not YAML",
        "not YAML",
        report.unchecked[2].message,
    ]
    assert hint == (
        "To skip these files, list repository/a.yaml and repository/b.yaml under exclude in "
        "../.memqos.yaml."
    )


@pytest.mark.parametrize(
    ("file", "severity", "is_offered"),
    [
        ("tests/e2e/web.yaml", Severity.ERROR, True),
        ("tests/e2e/web.yaml", Severity.WARNING, False),
        ("apps/web.yaml", Severity.ERROR, False),
    ],
)
def test_failure_in_a_test_offers_to_exclude_the_outermost_folder(file, severity, is_offered):
    record = record_of(test_folders={f"{ROOT}/tests", f"{ROOT}/tests/e2e"})
    report = Report(findings=[evolve(lfs_pointer(file), severity=severity)])

    (finding,) = record.with_hints_for_tests(report, ()).findings

    assert ("list ./tests under exclude" in repr(finding.advice.alternative)) is is_offered
