"""A result that several clusters share is reported once."""

import pytest

from memqos.repository.files.errors import Cause
from memqos.repository.problems import Identity, Problem
from memqos.repository.releases.model import Declaration, Provenance, Route
from memqos.repository.review.clusters import distinct_problems, equal_targets
from tests.support.repository.gitops import helm_release
from tests.support.repository.states import ROOT, Repository, limit_range, workload


def grouped(repository):
    manifests = repository.state.manifests
    groups = equal_targets(manifests, {target.name: manifests[target] for target in manifests})
    return [[target.name for target in group] for group in groups]


@pytest.mark.parametrize(
    ("in_test", "expected"),
    [
        ([workload(minReadySeconds=5)], [["apps", "apps:test"]]),
        ([workload("300Mi")], [["apps"], ["apps:test"]]),
        ([workload(replicas=3)], [["apps"], ["apps:test"]]),
        ([workload(), limit_range()], [["apps"], ["apps:test"]]),
    ],
)
def test_builds_of_a_folder_are_equal_unless_a_finding_can_differ(in_test, expected):
    repository = Repository()
    apps = repository.add_kustomization("apps")
    repository.render(repository.deploy(apps), workload())
    repository.render(repository.deploy(apps, "clusters/test/a.yaml"), *in_test, suffix=":test")

    assert grouped(repository) == expected


def test_different_folders_with_equal_pods_stay_apart():
    repository = Repository()
    for name in "ab":
        repository.render(repository.deploy(repository.add_kustomization(name)), workload())

    assert grouped(repository) == [["a"], ["b"]]


def problem_in(cluster, detail="no chart", family="apps"):
    provenance = Provenance(cluster, ROOT, route=Route(family=family))
    release = Declaration(helm_release(), "apps/web.yaml", provenance)
    return Problem.of(Cause.HELM, detail, Identity.of_release(release))


def test_only_the_same_problem_of_the_same_deployer_is_left_out():
    first, repeated, other = problem_in("prod"), problem_in("test"), problem_in("dev", "no value")
    undeployed = [problem_in(name, family="") for name in "ab"]

    assert distinct_problems([first, repeated, other, *undeployed]) == [first, other, *undeployed]
