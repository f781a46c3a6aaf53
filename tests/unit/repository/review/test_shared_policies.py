"""A LimitRange among the plain manifests still reaches a folder that had to be built."""

import pytest
from attrs import evolve

from memqos.manifests.reader import read_manifests
from memqos.repository.releases.model import Cluster
from memqos.repository.review.destinations import Destinations
from memqos.repository.review.shared_policies import with_shared_policies
from tests.support.repository.gitops import flux_folder
from tests.support.repository.states import Repository, limit_range, workload


@pytest.mark.parametrize(
    ("namespace", "cluster", "expected"),
    [("shop", "prod", 1), ("shop", "test", 0), ("other", "prod", 0)],
)
def test_policy_follows_a_pod_of_its_namespace_and_cluster(namespace, cluster, expected):
    repository = Repository()
    objects = {"apps": workload(), "policies": limit_range(namespace)}
    for name, place in (("apps", "prod"), ("policies", cluster)):
        file = f"{name}/all.yaml"
        repository.add_plain(file, objects[name])
        folder, body = repository.listing(name), flux_folder(name, name)
        deployment = repository.deploy(folder, f"{name}.yaml", body, cluster=Cluster(name=place))
        origin = {"annotations": {"config.kubernetes.io/origin": f"path: {file}\n"}}
        repository.render(
            deployment, objects[name] | {"metadata": objects[name]["metadata"] | origin}
        )
    state = evolve(repository.state, plain=read_manifests([]), bare=repository.state.plain)
    targets = {target.name: manifests for target, manifests in state.manifests.items()}
    destinations = Destinations(state, ([target] for target in state.manifests))

    shared = with_shared_policies(targets, state.bare, state.inventory.paths, destinations)

    (web,) = shared["apps"].definitions.values()
    assert len(web.pod.limit_ranges) == len(shared["apps"].policies) == expected
