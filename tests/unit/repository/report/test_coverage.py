"""The footer counts what was rendered against what was found."""

import pytest

from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.problems import Identity, Problem
from memqos.repository.report.coverage import Coverage, count_coverage, count_hidden_releases
from tests.support.repository.gitops import helm_release
from tests.support.repository.states import CHART, OVERLAY, RELEASE, Repository


def test_releases_come_first_and_include_the_hidden_ones():
    failed = Identity("broken", "broken/kustomization.yaml", "kustomization")
    problems = [Problem.of(Cause.KUSTOMIZE, detail, failed) for detail in "ab"]

    assert count_coverage([OVERLAY, CHART, RELEASE], problems, 2) == [
        Coverage("release", 1, 3),
        Coverage("Helm chart", 1, 1),
        Coverage("kustomization", 1, 2),
    ]


@pytest.mark.parametrize(
    ("cause", "rendered"),
    [(Cause.VALUES_IN_CLUSTER, 1), (Cause.INVALID_OUTPUT, 1), (Cause.PATCH, 0)],
)
def test_release_with_a_caveat_still_counts_as_rendered(cause, rendered):
    problems = [Problem.of(cause, "", RELEASE)]

    assert count_coverage([RELEASE], problems, 0) == [Coverage("release", rendered, 1)]


def test_each_remote_source_of_one_application_is_a_release():
    problems = [Problem.of(Cause.NOT_DOWNLOADED, "", RELEASE)] * 2

    assert count_coverage([], problems, 0) == [Coverage("release", 0, 2)]


def test_problem_without_a_subject_counts_nothing():
    assert count_coverage([], [Problem.of(Cause.UNUSABLE, "not YAML")], 0) == []


@pytest.mark.parametrize(("is_built_elsewhere", "expected"), [(False, 2), (True, 0)])
def test_release_is_hidden_if_only_a_failed_build_has_it(is_built_elsewhere, expected):
    repository = Repository()
    base = repository.add_kustomization("base", helm_release("a"), helm_release("b"))
    error = RenderError("kustomize failed", Cause.KUSTOMIZE)
    repository.render(repository.add_kustomization("prod", base=base), error=error)
    if is_built_elsewhere:
        repository.render(base, used_files={"base/objects.yaml"})

    assert repository.decide(count_hidden_releases, repository.state) == expected
