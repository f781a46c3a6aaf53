"""Tests for which files ``memqos plan-cgroups`` checks in a chart's tests directory."""

from pathlib import Path

import pytest

from tests.support.commands.program import memqos


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("renderers")]

CHART = "{apiVersion: v2, name: shop, version: 1.0.0}"
TINY = "resources: {limits: {memory: 2Mi}}"
POD = f"""\
apiVersion: v1
kind: Pod
metadata: {{name: probe}}
spec:
  containers:
  - name: probe
    {TINY}
"""
SUITE, VALUES = "chart/tests/app_test.yaml", "chart/tests/values/sizes.yaml"


@pytest.fixture(autouse=True)
def _chart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write({"chart/Chart.yaml": CHART, SUITE: TINY, VALUES: TINY})


def write(files: dict[str, str]) -> None:
    """Create files, and their directories."""
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def reported_files(*paths: str) -> set[str]:
    """Return the files in which memqos finds a mistake."""
    findings = memqos("plan-cgroups", *paths, "-o", "json").json["findings"]
    return {item["location"]["file"] for item in findings}


@pytest.mark.parametrize(
    ("file", "text", "others"),
    [
        ("chart/tests/pod.yaml", POD, {}),
        ("chart/tests/pod.yaml", POD, {"chart/tests/kustomization.yaml": "resources: [pod.yaml]"}),
        ("chart/tests/e2e/values-prod.yaml", TINY, {"chart/tests/e2e/Chart.yaml": CHART}),
        ("tests/app_test.yaml", TINY, {}),
        (VALUES, TINY, {".memqos.yaml": f"charts: [{{path: chart, values: [{VALUES}]}}]"}),
    ],
    ids=["manifest", "kustomization", "chart", "outside-a-chart", "listed-values"],
)
def test_real_input_is_checked_although_the_suites_are_skipped(
    file: str, text: str, others: dict[str, str]
) -> None:
    write({file: text, **others})

    assert reported_files(".") == {file}


@pytest.mark.parametrize("paths", [(".", "chart/tests/values"), ("chart/tests/values", ".")])
def test_named_directory_is_checked(paths: tuple[str, ...]) -> None:
    assert reported_files(*paths) == {VALUES}


def test_values_are_checked_if_a_link_outside_the_tests_leads_to_them() -> None:
    Path("prod.yaml").symlink_to(VALUES)

    assert reported_files(".") == {VALUES}


def test_directory_without_a_suite_is_checked() -> None:
    Path(SUITE).unlink()

    assert reported_files(".") == {VALUES}
