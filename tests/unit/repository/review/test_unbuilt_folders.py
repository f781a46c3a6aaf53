"""A folder that cannot be built counts as it is written, unless its deployer changes a size."""

import pytest

from memqos.errors import MissingDependencyError
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.kustomizations.edits import Edits
from memqos.repository.problems import file_problem
from memqos.repository.releases.variables import Value, Variables
from memqos.repository.review.unbuilt_folders import with_build_failures
from tests.support.repository.states import Repository, limit_range


VARIABLES = Variables({"VALUE": Value("512Mi")}, is_complete=False, is_active=True)


def causes(repository, text, problems=(), **fields):
    repository.add_text("apps/web.yaml", text)
    deployment = repository.deploy(repository.listing("apps"), **fields)
    repository.render(deployment, error=MissingDependencyError("kustomize is missing"))
    found = repository.decide(with_build_failures, list(problems), repository.state)
    return [problem.cause for problem in found]


@pytest.mark.parametrize(
    ("text", "matters"),
    [
        ("memory: ${VALUE}", True),
        ("cache: ${VALUE}", True),
        ("storage: ${VALUE}", False),
        ("a: b # memory: ${VALUE}", False),
        ("memory: ${FROM_THE_CLUSTER}", False),
    ],
)
def test_failure_counts_if_a_known_variable_can_be_a_size(text, matters):
    assert causes(Repository(), text, variables=VARIABLES) == [Cause.UNUSABLE] * matters


@pytest.mark.parametrize(("namespace", "matters"), [("shop", True), ("other", False)])
def test_failure_counts_if_the_namespace_has_a_policy(namespace, matters):
    repository = Repository()
    repository.add_plain("limits.yaml", limit_range("shop"))

    assert causes(repository, "a: b", edits=Edits(namespace)) == [Cause.UNUSABLE] * matters


def test_file_that_only_waits_for_kustomize_is_not_called_a_template():
    template = file_problem("apps/web.yaml", RenderError("it has a variable", Cause.TEMPLATE))

    found = causes(Repository(), "memory: ${VALUE}", [template], variables=VARIABLES)

    assert found == [Cause.UNUSABLE]
