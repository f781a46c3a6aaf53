"""A policy and a pod are apart only if the repository shows that no cluster gets both."""

import pytest

from memqos.repository.releases.model import Cluster
from memqos.repository.review.destinations import Destinations, undeployed_files
from tests.support.repository.gitops import flux_folder
from tests.support.repository.states import Repository, workload


OWN = Cluster(is_own=True)


def destinations(repository):
    return Destinations(repository.state, ([target] for target in repository.state.manifests))


def with_folders(**clusters):
    repository = Repository()
    for name, cluster in clusters.items():
        folder, body = repository.add_kustomization(name), flux_folder(name, name)
        repository.render(repository.deploy(folder, f"argo/{name}.yaml", body, cluster=cluster))
    return repository


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (Cluster(name="prod"), Cluster(name="test"), True),
        (Cluster("https://prod"), Cluster("https://test"), True),
        (Cluster(name="prod"), Cluster(name="prod"), False),
        (Cluster(name="prod"), Cluster("https://test"), False),
        (Cluster(name="prod"), Cluster(), False),
        (OWN, OWN, False),
    ],
)
def test_clusters_differ_by_two_names_or_two_addresses(first, second, expected):
    assert destinations(with_folders(a=first, b=second)).are_apart("a", "b") is expected


@pytest.mark.parametrize(("other_name", "expected"), [("apps", True), ("tools", False)])
def test_two_definitions_of_one_deployer_are_for_two_clusters(other_name, expected):
    repository = Repository()
    for path, name in (("prod", "apps"), ("test", other_name)):
        folder, file = repository.add_kustomization(path), f"clusters/{path}/apps.yaml"
        repository.render(repository.deploy(folder, file, flux_folder(path, name), cluster=OWN))

    assert destinations(repository).are_apart("prod", "test") is expected


def test_source_without_a_deployer_can_go_anywhere():
    repository = with_folders(a=Cluster(name="prod"), b=Cluster(name="test"))

    assert list(destinations(repository).by_cluster("quota.yaml", ["a", "b", "pod.yaml"])) == [
        ["a", "pod.yaml"],
        ["b", "pod.yaml"],
    ]
    assert not destinations(repository).are_apart("a", "quota.yaml")


def test_file_is_undeployed_only_if_its_folder_or_kustomization_leaves_it_out():
    repository = Repository()
    repository.deploy(repository.add_kustomization("apps", workload()))
    repository.add_kustomization("tools")
    for file in ("apps/old/web.yaml", "tools/draft.yaml", "tools/other/web.yaml", "web.yaml"):
        repository.add_plain(file, workload())

    assert undeployed_files(repository.state) == {"apps/old/web.yaml", "tools/draft.yaml"}
