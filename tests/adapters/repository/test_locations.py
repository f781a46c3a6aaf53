"""Findings about rendered workloads point to the value that has to change."""

import shutil
from pathlib import Path
from textwrap import indent

import pytest
import yaml

from tests.support.repository.repositories import CHART, deployment, errors, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

DEFAULTS = "{requests: {cpu: 1, memory: 200Mi}, limits: {cpu: 2, memory: 400Mi}}"
POINTER = "/spec/template/spec/containers/0/resources"
CONFLICTS = [
    ("requests", "memory", "1Gi"),
    ("limits", "memory", "100Mi"),
    ("limits", "memory", "4Mi"),
    ("requests", "cpu", "2500m"),
]


def workload(resources: str, name: str = "web") -> str:
    return deployment(None, name).replace("resources: {}", f"resources: {resources}")


def error_line() -> tuple[str, str]:
    """Return the file of the only error, and the last word on its line."""
    [(_, file, line)] = errors(plan())
    return file, Path(file).read_text(encoding="utf-8").splitlines()[line - 1].split()[-1]


@pytest.mark.parametrize(("side", "name", "value"), CONFLICTS)
@pytest.mark.parametrize("form", ["merge", "json-value", "json-mapping"])
@pytest.mark.parametrize("file", ["size.yaml", "kustomization.yaml"])
def test_patch_that_conflicts_with_its_base_is_reported_at_its_value(
    file: str, form: str, side: str, name: str, value: str
) -> None:
    patches = {
        "merge": yaml.safe_load(workload(str({side: {name: value}}))),
        "json-value": [{"op": "add", "path": f"{POINTER}/{side}/{name}", "value": value}],
        "json-mapping": [{"op": "add", "path": f"{POINTER}/{side}", "value": {name: value}}],
    }
    text = yaml.safe_dump(patches[form])
    entry = f"path: {file}" if file == "size.yaml" else f"patch: |\n{indent(text, '    ')}"
    kustomization = f"resources: [web.yaml]\npatches:\n- target: {{name: web}}\n  {entry}"
    write_files({file: text, "web.yaml": workload(DEFAULTS), "kustomization.yaml": kustomization})

    assert error_line() == (file, value)


@pytest.mark.parametrize(("side", "name", "value"), CONFLICTS[:3])
@pytest.mark.parametrize("is_packaged", [True, False])
def test_values_that_conflict_with_a_dependency_are_reported_in_the_wrapper(
    is_packaged: bool, side: str, name: str, value: str
) -> None:
    values = {key: {"resources": {side: {name: value}}} for key in ("cache", "ledger")}
    write_wrapper(values, DEFAULTS, is_packaged=is_packaged)

    assert errors(plan()) == [("invalid-workload", "values.yaml", 8)]


def test_wrong_default_of_a_packaged_dependency_is_reported_where_to_override_it() -> None:
    write_wrapper({"cache": {}, "ledger": {}}, "{limits: {memory: 512m}}", is_packaged=True)

    assert errors(plan()) == [("limit-below-page", "values.yaml", 2)]


def test_equal_values_of_two_components_are_told_apart_by_the_workload_name() -> None:
    values = {key: {"resources": {"limits": {"memory": "512m"}}} for key in ("agent", "server")}
    template = workload("{{ toJson .Values.server.resources }}", "ledger-server")
    write_wrapper({"ledger": values}, DEFAULTS, is_packaged=True, template=template)

    findings = plan().json["findings"]

    assert [item["location"]["line"] for item in findings if "server" in item["pod"]] == [9]


def write_wrapper(values: object, defaults: str, *, is_packaged: bool, template: str = "") -> None:
    template = template or workload("{{ toJson .Values.resources }}", "ledger")
    write_files(
        {
            "Chart.yaml": CHART,
            "values.yaml": yaml.safe_dump(values),
            "charts/ledger/Chart.yaml": CHART.replace("shop", "ledger"),
            "charts/ledger/values.yaml": f"resources: {defaults}",
            "charts/ledger/templates/web.yaml": template,
        }
    )
    if is_packaged:
        Path(shutil.make_archive("ledger", "gztar", "charts", "ledger")).rename(
            "charts/ledger.tgz"
        )
        shutil.rmtree("charts/ledger")


@pytest.mark.parametrize("others", [{}, {"kustomization.yaml": "resources: [web.yaml]"}])
def test_tiny_limit_below_its_request_is_reported_at_the_limit(others: dict[str, str]) -> None:
    manifest = yaml.safe_load(workload(DEFAULTS.replace("400Mi", "4Mi")))
    write_files({"web.yaml": yaml.safe_dump(manifest), **others})

    assert error_line() == ("web.yaml", "4Mi")


def patch_entry(file: str, **target: str) -> dict[str, object]:
    return {"path": file, "target": target}


SMALL_BY_LABEL = patch_entry("small.yaml", labelSelector="size!=large")
ADDED_CONTAINER = {"name": "log", "resources": {"requests": {"cpu": 2}, "limits": {"cpu": 1}}}


@pytest.mark.parametrize(
    ("patches", "file"),
    [
        ([SMALL_BY_LABEL, patch_entry("large.yaml", annotationSelector="a=b")], "small.yaml"),
        ([SMALL_BY_LABEL, patch_entry("large.yaml", name="web", namespace="a")], "small.yaml"),
        ([SMALL_BY_LABEL, patch_entry("small.yaml", labelSelector="a=b")], "small.yaml"),
        ([{"patch": deployment("100Mi")}, {"path": "small.yaml"}], "small.yaml"),
        ([patch_entry("add.yaml", name="web")], "add.yaml"),
        ([{"path": "outdented.yaml"}], "outdented.yaml"),
        ([SMALL_BY_LABEL, patch_entry("same.yaml", labelSelector="a=b")], "kustomization.yaml"),
        ([patch_entry("small.yaml", name="w.+")], "kustomization.yaml"),
        ([patch_entry("small.yaml", name="(we|jo)b")], "small.yaml"),
    ],
)
def test_finding_points_to_the_patch_with_the_value_or_else_to_the_kustomization(
    patches: object, file: str
) -> None:
    addition = {"op": "add", "path": "/spec/template/spec/containers/-", "value": ADDED_CONTAINER}
    files = {
        "web.yaml": workload(DEFAULTS),
        "small.yaml": deployment("100Mi"),
        "same.yaml": deployment("100Mi"),
        "large.yaml": workload("{requests: {memory: 200Mi}, limits: {memory: 4Gi}}"),
        "outdented.yaml": workload("{cpu: 1}"),
        "add.yaml": yaml.safe_dump([addition]),
    }
    kustomization = yaml.safe_dump({"resources": ["web.yaml"], "patches": patches})
    write_files({name: text for name, text in files.items() if name in kustomization})
    write_files({"kustomization.yaml": kustomization})

    assert error_line()[0] == file
