"""Name the releases of Helmfile and Fleet, and stay open if they resize a local chart."""

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.repository.repositories import CHART, deployment, gaps, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree", "renderers")

SIZE = "{resources: {limits: {memory: 1Gi}}}"
PARAMETER = "[{name: resources.limits.memory, value: 1Gi}]"
SHOP = {
    "charts/shop/Chart.yaml": CHART,
    "charts/shop/values.yaml": "resources: {limits: {memory: 200Mi}}",
    "charts/shop/templates/web.yaml": deployment("{{ .Values.resources.limits.memory }}"),
}


def missing_outputs(result: CommandResult) -> list[str]:
    """Return what the skipped checks of releases need."""
    skipped = result.json["skippedChecks"]
    return [item["needs"] for item in skipped if item["check"] == "helm-releases"]


def templated(chart: str, line: str = "wait: true") -> str:
    """Return a helmfile with two releases that is not valid YAML."""
    return f"""\
releases:
{{{{ if .Values.shop }}}}
  - name: shop
    chart: {chart}
    {line}
{{{{ end }}}}
  - name: cache
    chart: remote/cache
    values:
      - cache.yaml
"""


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("helmfile.yaml", f"releases: [{{chart: remote/shop, values: [{SIZE}]}}]"),
        ("helmfile.yaml", f"releases: [{{chart: charts/shop}}, {{chart: a/b, set: {PARAMETER}}}]"),
        ("helmfile.yaml", "helmfiles: ['git::https://git.example/a.git@helmfile.yaml']"),
        ("clusters/north.yaml", "releases: [{chart: remote/shop}]"),
        ("clusters/north.yaml", f"releases: [{{chart: remote/shop, values: [{SIZE}]}}]"),
        ("clusters/north.yaml", templated("remote/shop")),
        ("clusters/north.gotmpl", templated("remote/shop")),
        ("helmfile.yaml.gotmpl", templated("./charts/shop")),
        ("helmfile.d/10-apps.yaml", templated("remote/shop", f"set: {PARAMETER}")),
        ("db/fleet.yaml", f"helm: {{repo: 'https://charts.example', chart: db, values: {SIZE}}}"),
        ("fleet.yaml", f"helm: {{chart: 'oci://charts.example/shop', values: {SIZE}}}"),
        ("charts/shop/fleet.yaml", "helm: {values: {color: red}}"),
    ],
)
def test_release_is_scope_unless_it_resizes_a_local_chart(file: str, text: str) -> None:
    write_files({**SHOP, file: text})

    result = plan()

    assert result.code == 0
    assert missing_outputs(result) == ["fleet-output" if "fleet" in file else "helmfile-output"]


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("helmfile.yaml", f"releases: [{{chart: ./charts/shop, values: [{SIZE}]}}]"),
        ("helmfile.yaml", f"releases: [{{chart: charts/shop, set: {PARAMETER}}}]"),
        ("helmfile.yaml", "releases: [{chart: charts/shop, values: [{memoryRequest: 1Gi}]}]"),
        (
            "helmfile.yaml",
            (
                "templates: {local: {chart: 'charts/{{ .Release.Name }}'}}\n"
                f"releases: [{{name: shop, inherit: [{{template: local}}], values: [{SIZE}]}}]"
            ),
        ),
        ("helmfile.yaml.gotmpl", templated("./charts/shop", f"set: {PARAMETER}")),
        ("helmfile.d/10-apps.yaml", templated("../charts/shop", f"values: [{SIZE}]")),
        ("fleet.yaml", f"helm: {{chart: charts/shop, values: {SIZE}}}"),
        ("charts/shop/fleet.yaml", f"helm: {{values: {SIZE}}}"),
        ("charts/shop/fleet.yaml", f"targetCustomizations: [{{helm: {{values: {SIZE}}}}}]"),
    ],
)
def test_size_for_a_local_chart_is_open_until_the_file_is_excluded(file: str, text: str) -> None:
    write_files({**SHOP, file: text})

    result = plan()

    assert result.code == 3
    assert [item["pod"] for item in result.json["findings"]] == [file]
    assert "under charts" not in result.out  # Helm would not find the sizes in this file.
    assert plan("--exclude", file).code == 0


def test_included_helmfile_can_have_any_name() -> None:
    releases = f"releases: [{{chart: ../charts/shop, values: [{SIZE}]}}]"
    write_files({**SHOP, "helmfile.yaml": "helmfiles: [apps/*.yaml]", "apps/shop.yaml": releases})

    assert gaps(plan()) == {"apps/shop.yaml": "unapplied-values"}


@pytest.mark.parametrize(
    ("file", "text"),
    [
        (".github/workflows/helmfile.yaml", "jobs: {}"),
        ("fleet.yaml", "helm: {releaseName: plain-manifests}"),
        ("versions.yaml", "releases: [{name: shop}]"),
        ("apps/values.yaml", "releases: [{name: shop, chart: remote/shop}]"),
    ],
)
def test_file_without_a_release_of_these_tools_is_not_named(file: str, text: str) -> None:
    write_files({**SHOP, file: text})

    result = plan()

    assert (result.code, missing_outputs(result)) == (0, [])


def test_screen_counts_the_releases_of_a_template() -> None:
    write_files({**SHOP, "helmfile.yaml.gotmpl": templated("remote/shop")})

    assert "0 of 2 releases" in memqos("plan-cgroups", ".").out


@pytest.mark.parametrize(("size", "code"), [("512Mi", 0), ("512m", 1)])
def test_literal_size_in_a_template_of_values_is_checked(size: str, code: int) -> None:
    values = f"host: {{{{ .Values.host }}}}\nresources:\n  limits:\n    memory: {size}\n"
    write_files({"web.yaml": deployment(), "values/db.yaml.gotmpl": values})

    result = plan()

    locations = [item["location"] for item in result.json["findings"]]
    assert result.code == code
    assert locations == [{"file": "values/db.yaml.gotmpl", "line": 4}] * code


@pytest.mark.parametrize("request_size", ["1Gi", "{{ .Values.size }}"])
def test_template_of_values_for_a_local_chart_is_open_and_names_helmfile(
    request_size: str,
) -> None:
    values = f"resources:\n  requests:\n    memory: {request_size}\n"
    write_files({**SHOP, "values/shop.yaml.gotmpl": values})

    result = plan()

    assert gaps(result) == {"values/shop.yaml.gotmpl": "other-extension"}
    assert "helmfile --file FILE template" in result.json["findings"][0]["advice"]["explanation"]


@pytest.mark.parametrize("size", ["1Gi", "{{ .Values.size }}"])
def test_helmfile_has_the_same_reason_whether_or_not_its_sizes_are_read(size: str) -> None:
    values = f"values:\n    - resources:\n        limits:\n          memory: {size}"
    helmfile = (
        f"releases:\n  - name: {{{{ .Values.name }}}}\n    chart: ./charts/shop\n    {values}"
    )
    write_files({**SHOP, "helmfile.yaml.gotmpl": helmfile})

    assert gaps(plan()) == {"helmfile.yaml.gotmpl": "other-extension"}
