"""A number of pods that Argo CD may replace is unknown."""

import pytest

from memqos.manifests.pods.counts import UNKNOWN_COUNT
from memqos.repository.kustomizations.edits import Edits, ReplicaCount
from memqos.repository.review.unapplied_replicas import without_replaced_counts
from tests.support.repository.states import Repository, workload


@pytest.mark.parametrize(
    ("path", "name", "expected"),
    [
        ("overlays/{{name}}", "web", UNKNOWN_COUNT),
        ("overlays/{{name}}", "db", 6),
        ("tools/{{name}}", "web", 6),
    ],
)
def test_count_is_forgotten_if_the_path_and_the_name_can_match(path, name, expected):
    repository = Repository()
    overlay = repository.add_kustomization("overlays/prod")
    target = repository.render(overlay, workload(name="prod-web", replicas=6))
    repository.deploy(path, edits=Edits(replicas=(ReplicaCount(name, 1),)))
    state = repository.state

    targets = without_replaced_counts({target.name: state.manifests[target]}, state)

    assert [item.replicas for item in targets[target.name].definitions.values()] == [expected]
