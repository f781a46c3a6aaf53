"""Tests for the advice about a plain number in Helm values, to which a template may add a unit."""

import shutil

import pytest

from tests.support.commands.cases import CASES
from tests.support.repository.repositories import CHART, deployment, errors, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")


def conditional_fixes() -> dict[int, bool]:
    """Plan the working directory, and return whether the fix for each line has a condition."""
    findings = plan().json["findings"]
    return {item["location"]["line"]: "condition" in item["advice"] for item in findings}


@pytest.mark.parametrize(
    ("text", "has_condition"),
    [
        ("limits: {memory: 512}", True),
        ("limits: {memory: '1.5'}", True),
        ("limits: {memory: 8192}", True),
        ("requests: {memory: 8192}", True),
        ("limits: {memory: 512m}", False),
        ("limits: {memory: 512Ki}", False),
        ("{requests: {memory: 1Mi}, limits: {memory: 137438953472}}", False),
        ("[{op: add, path: /spec/resources/limits/memory, value: 512}]", False),
        ("[{op: add, path: /spec/resources, value: {limits: {memory: 512}}}]", False),
        ("{apiVersion: a.io/v1, kind: DB, metadata: {name: a}, limits: {memory: 512}}", False),
    ],
)
def test_only_a_small_plain_number_in_values_gets_the_condition(
    text: str, has_condition: bool
) -> None:
    write_files({"a.yaml": text})

    assert conditional_fixes() == {1: has_condition}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_number_that_one_template_gives_a_unit_still_fails_in_another() -> None:
    shutil.copytree(CASES / "plan-cgroups/chart-adds-the-unit/chart", "chart")
    assert plan().code == 0

    template = deployment("{{ .Values.resources.limits.memory }}")
    write_files({"chart/templates/web.yaml": template})
    result = plan()
    assert result.code == 1
    assert [code for code, _, _ in errors(result)] == ["limit-below-page"]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_pod_confirms_only_its_own_of_two_equal_numbers() -> None:
    write_files(
        {
            "Chart.yaml": CHART,
            "values.yaml": "web: {limits: {memory: 512}}\ndb: {limits: {memory: 512}}",
            "templates/web.yaml": deployment("{{ .Values.web.limits.memory }}"),
            "templates/db.yaml": deployment("{{ .Values.db.limits.memory }}Mi", "db"),
        }
    )

    assert conditional_fixes() == {1: False}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("spec", "fixes"),
    [
        ("{{ toJson .Values.resources }}", {1: False}),
        ("{limits: {memory: {{ .Values.size }} }}", {1: True}),
        (
            "{limits: {memory: {{ .Values.size }} }}\n---\n"
            + deployment("{{ .Values.resources.limits.memory }}Mi"),
            {2: False},
        ),
    ],
    ids=["same-key", "other-key", "both-keys-in-one-template"],
)
def test_custom_resource_confirms_only_the_number_that_its_template_reads(
    spec: str, fixes: dict[int, bool]
) -> None:
    resource = f"apiVersion: a.io/v1\nkind: DB\nmetadata: {{name: a}}\nspec: {spec}"
    values = "resources: {limits: {memory: 512}}\nsize: 512"
    write_files({"Chart.yaml": CHART, "values.yaml": values, "templates/db.yaml": resource})

    assert conditional_fixes() == fixes


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_pod_confirms_only_one_of_the_equal_numbers_in_a_subchart_and_its_parent() -> None:
    write_files(
        {
            "Chart.yaml": CHART,
            "values.yaml": "web:\n  resources: {limits: {memory: 512}}",
            "charts/web/Chart.yaml": CHART.replace("shop", "web"),
            "charts/web/values.yaml": "resources: {limits: {memory: 512}}",
            "charts/web/templates/web.yaml": deployment("{{ .Values.resources.limits.memory }}"),
        }
    )

    assert conditional_fixes() == {1: True, 2: False}
