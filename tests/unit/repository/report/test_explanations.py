"""A problem becomes a finding that a baseline can tell apart, and that quotes no secret."""

import pytest

from memqos.reporting.advice import Command
from memqos.reporting.findings import Location
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.problems import Problem
from memqos.repository.report.explanations import (
    DOWNLOAD_AGAIN,
    DOWNLOAD_CHARTS,
    NAME_THE_SOURCE,
    Case,
    as_finding,
    as_note,
)
from tests.support.repository.states import CHART, OVERLAY, RELEASE


COMMAND = Command(("helm", "template", "charts/shop"))


def case_of(cause, subject=CHART, *, verbose=False, has_downloads=False, **fields):
    error = RenderError("helm failed: hunter2", cause, "hunter2")
    return Case(Problem(cause, error, subject, COMMAND, **fields), subject, verbose, has_downloads)


@pytest.mark.parametrize(
    "cause",
    [
        item
        for item in Cause
        if case_of(item).problem.is_acceptable and not case_of(item).problem.is_scope
    ],
)
def test_every_cause_that_can_be_accepted_has_a_finding_with_a_fix(cause):
    finding = as_finding(case_of(cause, RELEASE))

    assert (finding.code, finding.pod, finding.leaves_open) == ("not-rendered", RELEASE.name, True)
    assert finding.advice.explanation


@pytest.mark.parametrize(
    ("cause", "reason"),
    [
        (Cause.HELM, "helm-error"),
        (Cause.SECRET_VALUE, "helm-error"),
        (Cause.PLUGIN, "kustomize-error"),
        (Cause.INVALID_OUTPUT, "invalid-release"),
    ],
)
def test_finer_cause_keeps_the_reason_that_baselines_store(cause, reason):
    assert as_finding(case_of(cause, RELEASE)).evidence["reason"] == reason


@pytest.mark.parametrize("subject", [CHART, RELEASE])
@pytest.mark.parametrize(
    ("verbose", "has_secrets", "is_quoted"),
    [(False, False, False), (True, False, True), (True, True, False)],
)
def test_tool_is_quoted_only_on_request_and_without_a_secret(
    subject, verbose, has_secrets, is_quoted
):
    case = case_of(Cause.HELM, subject, verbose=verbose, has_secrets=has_secrets)

    assert ("hunter2" in repr(as_finding(case))) is is_quoted
    assert ("hunter2" in as_note(case).message) is is_quoted


def test_finding_points_at_the_template_that_failed_or_else_at_its_subject():
    located = case_of(Cause.HELM)
    located.problem.error.location = Location("charts/shop/templates/web.yaml", 7)

    assert as_finding(located).location == located.problem.error.location
    assert as_finding(case_of(Cause.HELM)).location == Location(CHART.file)


@pytest.mark.parametrize(
    ("can_download", "has_downloads", "step"),
    [(True, False, DOWNLOAD_CHARTS), (True, True, DOWNLOAD_AGAIN), (False, True, NAME_THE_SOURCE)],
)
def test_missing_dependency_gets_the_step_that_can_supply_it(can_download, has_downloads, step):
    case = case_of(Cause.DEPENDENCY, has_downloads=has_downloads)
    case.problem.error.can_download = can_download

    assert as_finding(case).advice.explanation.startswith(step)
    assert step in as_note(case).message


def test_note_names_every_file_to_exclude():
    note = as_note(case_of(Cause.KUSTOMIZE, OVERLAY, exclusions=("a/k.yaml", "b/k.yaml")))

    assert "list a/k.yaml and b/k.yaml under exclude" in note.message
