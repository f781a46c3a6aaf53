"""Follow each hint that offers a setting. A real mistake elsewhere must still fail."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.gitops import SHOP, application, chart_at, limit, to_yaml
from tests.support.repository.repositories import (
    CHART,
    deployment,
    errors,
    gaps,
    plan,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("renderers")]

TEMPLATE = "resources: {limits: {memory: {{ size }}}}"
NO_CONTAINERS = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {}}"
# Only a rendering shows that the default request is above the limit.
PORTAL = {
    "Chart.yaml": CHART,
    "values.yaml": "resources: {requests: {memory: 2Gi}}",
    "templates/web.yaml": deployment(
        "1Gi}, requests: {memory: {{ .Values.resources.requests.memory }} "
    ),
}
SMALL_REQUEST = "resources: {requests: {memory: 128Mi}}"


@pytest.fixture(autouse=True)
def _repository(tmp_path, monkeypatch):
    (tmp_path / ".git").mkdir()
    monkeypatch.chdir(tmp_path)


def screen():
    result = memqos("plan-cgroups", ".", "-v")
    return result.out + result.err


def hint(pattern):
    """Return the one setting that the screen offers."""
    (setting,) = set(re.findall(pattern, " ".join(screen().split())))
    return setting


def paste_chart_entries():
    entries = set(re.findall(r'- \{"path".*\}', screen()))
    with Path(".memqos.yaml").open("a") as file:
        file.write("".join(f"{line}\n" for line in entries))
    return {(item["path"], *item["values"]) for item in (json.loads(line[2:]) for line in entries)}


def assert_only_these_fail(*files):
    result = plan()
    is_open = [item["message"] for item in result.json["findings"] if item["leavesOpen"]]
    unchecked = [item["message"] for item in result.json["notes"] if item["unchecked"]]
    assert (result.code, is_open, unchecked) == (1, [], [])
    assert {file for _, file, _ in errors(result)} == set(files)


@pytest.mark.parametrize(
    ("files", "mistake"),
    [
        ({"web.yaml": TEMPLATE}, "apps/web.yaml"),
        ({"apps/w*.yaml": TEMPLATE}, "apps/web.yaml"),
        ({"apps/we[b].yaml": "apiVersion: v1\nkind: Pod\nspec: ["}, "apps/web.yaml"),
        ({"apps/web.yaml.j2": TEMPLATE}, "apps/web.yaml"),
        ({"apps/db.yaml": deployment("'{{ size }}'", "db")}, "apps/web.yaml"),
        ({"apps/db.yaml": "version https://git-lfs.github.com/spec/v1\n"}, "apps/web.yaml"),
        ({"apps/shop-1.0.0.tgz": "damaged"}, "apps/web.yaml"),
        ({"apps/.memqos.yaml": "capacity: 64Gi"}, "apps/web.yaml"),
        ({".k8s/db.yaml": NO_CONTAINERS}, ".k8s/web.yaml"),
        ({"apps/db.yaml": NO_CONTAINERS}, "apps/web.yaml"),
        ({"a/Chart.yaml": CHART, "a/templates/db.yaml": "{{ if }}"}, "a2/web.yaml"),
        ({"a/Chart.yaml": CHART, "a/templates/db.yaml": "name: no-kind"}, "a2/web.yaml"),
        ({"a/Chart.yaml": CHART, "a/templates/db.yaml": "{{ if }}"}, "a/deploy/web.yaml"),
        ({"Chart.yaml": CHART, "templates/db.yaml": "{{ if }}"}, "deploy/web.yaml"),
        ({"a/kustomization.yaml": "resources: ["}, "a/extra/web.yaml"),
    ],
)
def test_exclusion_leaves_the_other_files_in_the_check(files, mistake):
    write_files({**files, mistake: deployment("512m")})

    pattern = hint(r"list (\S+) under exclude in \.memqos\.yaml")
    write_files({".memqos.yaml": json.dumps({"exclude": [pattern]})})

    assert_only_these_fail(mistake)


def test_exclusion_of_a_packaged_chart_leaves_its_source_in_the_check():
    write_files(chart_at("shop", PORTAL))
    Path(shutil.make_archive("shop", "gztar", ".", "shop")).rename("shop-1.0.0.tgz")
    shutil.rmtree("shop")

    command, pattern = hint(r"tar -xz \S+ \S+"), hint(r"list (\S+) under exclude")
    subprocess.run(command.split(), check=True)
    write_files({".memqos.yaml": f"exclude: {pattern}"})

    assert plan().code == 1


def overlays(db, more=""):
    """Return a base with one more file and some more fields, below two levels of overlays."""
    return {
        "base/kustomization.yaml": f"resources: [web.yaml, db.yaml]\n{more}",
        "base/web.yaml": deployment(),
        "base/db.yaml": db,
        "prod/kustomization.yaml": "resources: [../base]",
        "prod-eu/kustomization.yaml": "resources: [../prod]",
    }


def subchart(template):
    files = {"Chart.yaml": CHART.replace("shop", "db"), "templates/db.yaml": template}
    parent = {"Chart.yaml": CHART, "templates/web.yaml": deployment()}
    return chart_at("shop", parent) | chart_at("shop/charts/db", files)


def patching(**patch):
    return json.dumps({"resources": ["../base"], "patches": [patch]})


def exclude_as_told(command):
    """Follow the hints of one screen without -v, and return the patterns."""
    result = memqos(command, ".")
    lists = re.findall(r"list ((?:(?! list ).)+?) under exclude", " ".join(result.out.split()))
    patterns = sorted({item for each in lists for item in re.split(",? and |, ", each)})
    assert result.code == 3
    write_files({".memqos.yaml": json.dumps({"exclude": patterns})})
    return patterns


DB = deployment(name="db")
VARIABLE = deployment("'${SIZE}'", "db")
STAGING = {"staging/kustomization.yaml": "resources: [../base]"}
CHAIN = ["base/kustomization.yaml", "prod-eu/kustomization.yaml", "prod/kustomization.yaml"]
REMOTE_COMPONENT = "components: [https://git.example/a//b]"
SUBCHART_TEMPLATE = "shop/charts/db/templates/db.yaml"


@pytest.mark.parametrize("command", ["plan-cgroups", "list-killable"])
@pytest.mark.parametrize(
    ("files", "patterns", "elsewhere"),
    [
        (overlays(VARIABLE), ["base/db.yaml"], "base/web.yaml"),
        (overlays(VARIABLE) | STAGING, ["base/db.yaml"], "base/web.yaml"),
        (overlays(NO_CONTAINERS) | STAGING, ["base/db.yaml"], "base/web.yaml"),
        (
            overlays(DB)
            | {"prod/kustomization.yaml": patching(path="db.yaml"), "prod/db.yaml": VARIABLE},
            ["prod/db.yaml"],
            "base/db.yaml",
        ),
        (
            overlays(DB)
            | {f"{name}/kustomization.yaml": patching(patch=VARIABLE) for name in ("a", "b")},
            ["a/kustomization.yaml", "b/kustomization.yaml"],
            "base/db.yaml",
        ),
        (overlays(DB, REMOTE_COMPONENT), CHAIN, "other.yaml"),
        (overlays("kind: Pod\nspec: ["), CHAIN, "other.yaml"),
        (subchart(VARIABLE), [SUBCHART_TEMPLATE], "shop/templates/web.yaml"),
        (subchart(NO_CONTAINERS), [SUBCHART_TEMPLATE], "shop/templates/web.yaml"),
        (subchart("{{ if }}"), ["shop/Chart.yaml", "shop/charts/db/Chart.yaml"], "other.yaml"),
    ],
)
def test_exclusion_ends_the_problem_at_the_first_try(command, files, patterns, elsewhere):
    write_files({**files, "other.yaml": deployment(name="other")})

    assert exclude_as_told(command) == patterns
    assert memqos(command, ".").code == 0

    write_files({elsewhere: deployment("512m", Path(elsewhere).stem)})
    assert_only_these_fail(elsewhere)


def test_overlay_stays_in_the_check_if_a_template_in_its_base_is_excluded():
    write_files(overlays(VARIABLE))
    exclude_as_told("plan-cgroups")

    write_files({"prod/kustomization.yaml": patching(path="web.yaml")})
    write_files({"prod/web.yaml": deployment("512m")})

    assert_only_these_fail("prod/web.yaml")


@pytest.mark.parametrize("pattern", ["base", "base/*"])
@pytest.mark.parametrize("patch", [VARIABLE, deployment("1GB", "db")])
def test_excluded_base_does_not_excuse_the_patch_of_an_overlay(pattern, patch):
    write_files(overlays(DB) | {"prod/kustomization.yaml": patching(path="db.yaml")})
    write_files({"prod/db.yaml": patch})

    assert plan("--exclude", pattern).code == plan().code != 0


def test_hint_names_each_link_to_a_template():
    write_files({"a/db.yaml": VARIABLE, "b/web.yaml": deployment()})
    Path("b/db.yaml").symlink_to("../a/db.yaml")

    assert exclude_as_told("plan-cgroups") == ["a/db.yaml", "b/db.yaml"]
    assert plan().code == 0


def test_excluded_chart_takes_its_unparsable_values_with_it():
    write_files({**chart_at("shop", SHOP | {"values.yaml": f"{TEMPLATE}\n{{{{"}), "db.yaml": DB})

    assert exclude_as_told("list-killable") == ["shop/Chart.yaml"]
    assert plan().code == 0


def test_several_paths_are_spelled_for_the_settings_above(monkeypatch):
    files = {f"k8s/{name}": text for name, text in overlays(DB, REMOTE_COMPONENT).items()}
    write_files({**files, "k8s/db.yaml": DB, ".memqos.yaml": "exclude: []"})
    monkeypatch.chdir("k8s")

    text = " ".join(memqos("plan-cgroups", ".").out.split())

    (listed,) = re.findall(r"list (.+?) under exclude in \.\./\.memqos\.yaml", text)
    assert sorted(re.split(",? and |, ", listed)) == [f"k8s/{file}" for file in CHAIN]


@pytest.mark.parametrize("file", ["portal/dev-values.yaml", "envs/dev/portal.yaml"])
def test_entries_for_a_values_file_keep_the_defaults_in_the_check(file):
    write_files({**chart_at("portal", PORTAL), file: SMALL_REQUEST, ".memqos.yaml": "charts:\n"})
    (mistake,) = errors(plan())

    assert paste_chart_entries() == {("portal",), ("portal", file)}

    assert_only_these_fail(mistake[1])


@pytest.mark.parametrize(
    "files",
    [
        {".memqos.yaml": "charts:\n- {path: charts/shop, values: [prod.yaml]}\n"},
        {"app.yaml": to_yaml(application(valueFiles=["/prod.yaml"]))},
    ],
)
def test_defaults_that_are_not_rendered_get_no_entry(files):
    values = {"prod.yaml": SMALL_REQUEST, "charts/shop/dev.yaml": SMALL_REQUEST}
    write_files(
        {**chart_at("charts/shop", PORTAL), **values, ".memqos.yaml": "charts:\n", **files}
    )

    assert paste_chart_entries() == {("charts/shop", "charts/shop/dev.yaml")}
    assert plan().code == 0


def app_of_apps(values_files):
    template = to_yaml(application(valueFiles="FILES")).replace("FILES", values_files)
    return chart_at("apps", {"Chart.yaml": CHART, "templates/shop.yaml": template})


def test_values_that_an_app_of_apps_may_apply_get_the_entry_of_their_own_chart():
    write_files(
        {
            **app_of_apps("{{ .Values.files | default list | toJson }}"),
            **chart_at("charts/shop", PORTAL | {"dev-values.yaml": SMALL_REQUEST}),
            "apps/dev.yaml": "files: [dev-values.yaml]",
            ".memqos.yaml": "charts:\n",
        }
    )
    (mistake,) = errors(plan())

    assert paste_chart_entries() == {("charts/shop", "charts/shop/dev-values.yaml")}

    assert_only_these_fail(mistake[1])


def test_entries_for_a_chart_that_generates_a_broken_release_keep_its_other_releases():
    broken = to_yaml(application("db", valueFiles=["{{ .Values.file }}"]))
    write_files(
        {
            **app_of_apps("[]"),
            **chart_at("charts/shop", PORTAL),
            "apps/templates/db.yaml": broken,
            "apps/values.yaml": "file: missing.yaml",
            "dev.yaml": "file: values.yaml",
        }
    )

    assert hint(r"under charts in \.memqos\.yaml\. [^.]* (entry without values)")
    write_files({".memqos.yaml": "charts: [{path: apps}, {path: apps, values: [dev.yaml]}]"})

    assert plan().code == 1


def test_values_for_a_chart_that_needs_them_leave_its_other_mistakes_in_the_check():
    template = '{{ $_ := required "a host" .Values.host }}\n' + SHOP["templates/web.yaml"]
    files = {"templates/web.yaml": template, "values.yaml": to_yaml(limit("512m"))}
    write_files({**chart_at("shop", SHOP | files), "prod.yaml": "host: a"})
    assert plan().code == 1

    setting = hint(r"values files under (\w+) in \.memqos\.yaml")
    write_files({".memqos.yaml": f"{setting}: [{{path: shop, values: [prod.yaml]}}]"})

    assert_only_these_fail("shop/values.yaml")


def test_api_version_leaves_the_other_charts_in_the_check():
    guard = '{{ if not (.Capabilities.APIVersions.Has "a.io/v1") }}{{ fail "no API" }}{{ end }}'
    write_files({**chart_at("shop"), "shop/templates/api.yaml": guard, **chart_at("a", PORTAL)})
    (mistake,) = errors(plan())

    api = hint(r"has (\S+), list it under api-versions")
    write_files({".memqos.yaml": f"api-versions: [{api}]"})

    assert_only_these_fail(mistake[1])


def test_kubelet_configuration_leaves_the_pods_in_the_check():
    config = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    write_files(
        {
            "node/kubelet.yaml": f"{config}memoryThrottlingFactor: 0.9",
            "web.yaml": deployment("512m"),
        }
    )
    (file,) = gaps(plan())

    setting = hint(r"In \.memqos\.yaml, set (\S+)")
    write_files({".memqos.yaml": f"{setting}: {file}"})

    assert_only_these_fail("web.yaml")


def test_baseline_is_offered_only_once_it_would_accept_no_mistake():
    write_files({"db.yaml.j2": TEMPLATE, "apps/web.yaml": deployment("512m")})
    assert "--write-baseline" not in screen()
    shutil.move("apps/web.yaml", ".git/web.yaml")

    option, setting = hint(r"(--write-baseline \S+) Add '(baseline: \S+)'")
    assert plan(*option.split()).code == 0
    write_files({".memqos.yaml": setting})
    shutil.move(".git/web.yaml", "apps/web.yaml")

    assert_only_these_fail("apps/web.yaml")
