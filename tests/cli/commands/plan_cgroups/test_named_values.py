"""Name a Helm values file in place of a manifest."""

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import errors, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

SIZES = "resources: {limits: {memory: 768m}}\n"


@pytest.mark.parametrize(
    "other_keys",
    ["", "image: web\n", "kind: Deployment\n", "kind: daemon\n", "services: {web: {port: 80}}\n"],
)
def test_hint_for_values_leads_to_their_check(other_keys):
    write_files({"production.yaml": SIZES + other_keys})

    result = memqos("plan-cgroups", "production.yaml")

    assert result.code == 3
    assert "directory" in result.err
    assert "chart" in result.err
    assert errors(plan()) == [("limit-below-page", "production.yaml", 1)]


@pytest.mark.parametrize(
    ("text", "command"),
    [
        ("metadata: {name: web}\nspec: {containers: []}\n", "kubectl get"),
        ("services: {web: {deploy: {resources: {}}}}\n", "kompose convert"),
    ],
)
def test_other_documents_keep_their_own_hint(text, command):
    write_files({"other.yaml": text})

    result = memqos("plan-cgroups", "other.yaml")

    assert result.code == 3
    assert command in result.err
