"""A folder counts as a test only if its name says so, and nothing outside it deploys it."""

import pytest

from memqos.repository.review.sample_folders import undeployed_test_folders
from tests.support.repository.states import ROOT, Repository, workload


@pytest.mark.parametrize(
    ("folder", "expected"),
    [
        *((name, True) for name in ("tests", "pkg/unittests", "policy-tests", "e2e")),
        *((name, False) for name in ("contests", "latest", "overlays/test")),
    ],
)
def test_name_tells_tests_from_an_environment(folder, expected):
    repository = Repository()
    repository.add_plain(f"{folder}/web.yaml", workload())

    assert undeployed_test_folders(repository.state) == (
        {f"{ROOT}/{folder}"} if expected else set()
    )


@pytest.mark.parametrize(
    ("deployer", "expected"), [("clusters/apps.yaml", set()), ("e2e/apps.yaml", {f"{ROOT}/e2e"})]
)
def test_only_a_deployer_outside_the_folder_makes_it_real(deployer, expected):
    repository = Repository()
    repository.deploy(repository.add_kustomization("e2e/apps", workload()), deployer)

    assert undeployed_test_folders(repository.state) == expected


def test_folder_that_the_user_names_is_meant():
    repository = Repository("tests")
    repository.add_plain("tests/web.yaml", workload())

    assert undeployed_test_folders(repository.state) == set()
