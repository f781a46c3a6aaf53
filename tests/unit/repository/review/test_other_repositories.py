"""A folder in a second repository is checked as it is written, and open if that is not enough."""

import pytest

from memqos.repository.kustomizations.edits import Edits
from memqos.repository.releases.variables import Value, Variables
from memqos.repository.review.other_repositories import gaps_in_passed_folders, passed_folders
from tests.support.repository.gitops import to_yaml
from tests.support.repository.states import Repository, workload


def with_second_repository(limit="200Mi", **options):
    repository = Repository(".", "../shop", **options)
    repository.add_text("../shop/deploy/web.yaml", to_yaml(workload(limit)), root="/shop")
    return repository


def test_only_a_path_that_the_second_repository_has_is_passed():
    repository = with_second_repository()
    found = repository.deploy("deploy")
    repository.deploy("missing")

    assert passed_folders(repository.state) == {found: ["/shop/deploy"]}


def test_check_that_must_see_all_pods_takes_no_such_folder():
    repository = with_second_repository(must_render=True)
    repository.deploy("deploy")

    assert passed_folders(repository.state) == {}


@pytest.mark.parametrize(
    ("limit", "fields", "is_open"),
    [
        ("200Mi", {}, False),
        ("200Mi", {"edits": Edits.of(patches=[{"patch": to_yaml(workload("1Gi"))}])}, True),
        ("${SIZE}", {"variables": Variables({"SIZE": Value("1Gi")}, False, True)}, True),
        ("${SIZE}", {"variables": Variables({"HOST": Value("shop")}, False, True)}, False),
    ],
)
def test_deployer_is_a_gap_if_it_can_change_a_size_there(limit, fields, is_open):
    repository = with_second_repository(limit)
    repository.deploy("deploy", **fields)
    passed = passed_folders(repository.state)

    gaps = repository.decide(gaps_in_passed_folders, passed, repository.inventory)

    assert [gap.evidence["reason"] for gap in gaps] == ["other-repository"] * is_open
