"""The settings of a repository apply from any folder, for the command and for the library."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from pathlib import Path

import pytest

from memqos import Status
from memqos.adapters import PlanOptions, plan_repository
from tests.support.commands.program import memqos
from tests.support.repository.gitops import chart_at, helm_release, limit, to_yaml
from tests.support.repository.repositories import deployment, gaps, plan, write_files


TEMPLATE = "resources: {limits: {memory: {{ size }}}}"
MISTAKES = {
    "apps/a/web.yaml": deployment("512m"),
    "apps/b/web.yaml": deployment("512m"),
    "apps/worker.yaml.j2": TEMPLATE,
}
IGNORE = """
ignore:
- {code: limit-below-page, object: "*@apps/*", reason: a}
- {code: not-checked, object: apps/*.j2, reason: a}
"""


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    root = tmp_path / "c++"
    (root / ".git").mkdir(parents=True)
    monkeypatch.chdir(root)
    return root


def codes_from_everywhere(root):
    """Check the folder ``apps`` in each way, and return the distinct exit codes."""
    statuses = {Status.OK: 0, Status.FAIL: 1, Status.UNKNOWN: 3}
    codes = {memqos("plan-cgroups", "apps").code}
    for folder, path in (("apps", "."), ("apps/a", ".."), ("apps/a", root / "apps")):
        with chdir(folder):
            codes |= {memqos("plan-cgroups", path).code, statuses[plan_repository(path).status]}
    for elsewhere in (root.parent, "/usr"):
        with chdir(elsewhere):
            codes.add(statuses[plan_repository("apps", directory=root).status])
            codes.add(statuses[plan_repository(".", directory=root / "apps").status])
    return codes


def test_kubelet_configuration_applies_from_any_folder(repository):
    write_files(
        {
            "apps/a/web.yaml": deployment(),
            "node/kubelet.yaml": "apiVersion: kubelet.config.k8s.io/v1beta1\n"
            "kind: KubeletConfiguration\nmemoryThrottlingFactor: 90\n",
            ".memqos.yaml": "kubelet-config: node/kubelet.yaml",
        }
    )

    assert codes_from_everywhere(repository) == {1}


@pytest.mark.parametrize(
    ("settings", "code"),
    [
        ("", 1),
        (IGNORE, 0),
        ("exclude: [apps/*/web.yaml, apps/worker.yaml.j2]", 0),
        ("exclude: [./a, ./b, '*.j2']", 1),
    ],
)
def test_paths_in_the_settings_start_at_their_directory(settings, code, repository):
    write_files({**MISTAKES, "apps/db.yaml": deployment(name="db"), ".memqos.yaml": settings})

    assert codes_from_everywhere(repository) == {code}


@pytest.mark.parametrize("folder", [".", "apps"])
def test_baseline_is_the_same_from_any_folder_and_matches_from_all(folder, repository):
    write_files({**MISTAKES, ".memqos.yaml": "baseline: baseline.json"})

    with chdir(folder):
        assert plan("--write-baseline", str(repository / "baseline.json")).code == 0

    entries = json.loads(Path("baseline.json").read_text())["findings"]
    assert {entry["file"] for entry in entries} == MISTAKES.keys()
    assert codes_from_everywhere(repository) == {0}
    write_files({"apps/a/worker.yaml.j2": TEMPLATE})
    assert codes_from_everywhere(repository) == {3}


def test_baseline_with_the_paths_of_a_subfolder_still_matches_there():
    write_files(MISTAKES)
    with chdir("apps"):
        plan("--write-baseline", "baseline.json")
        write_files({"../.memqos.yaml": "capacity: 64Gi"})

        assert plan("--baseline", "baseline.json").code == 0


def test_settings_above_the_repository_or_outside_git_are_not_used(repository):
    write_files({"apps/web.yaml": deployment("512m"), "../.memqos.yaml": "exclude: web.yaml"})
    assert plan().code == 1

    (repository / ".git").rmdir()
    assert plan().code == 1


@pytest.mark.parametrize("path", ["c++/apps", "c++/apps/web.yaml"])
def test_settings_of_another_repository_leave_the_result_open(path, repository):
    write_files({"apps/web.yaml": deployment(), ".memqos.yaml": "capacity: 64Gi"})

    with chdir(repository.parent):
        result = memqos("plan-cgroups", Path(path).absolute(), "-o", "json")
        assert plan_repository(path).status is Status.UNKNOWN
        assert plan_repository(path, PlanOptions(isolated=True)).status is Status.OK

    assert (result.code, gaps(result)) == (3, {"c++/.memqos.yaml": "unused-settings"})


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_eight_threads_get_the_answers_of_the_command(tmp_path):
    roots = [tmp_path / f"repository-{number}" for number in range(8)]
    printed = []
    for number, root in enumerate(roots):
        root.mkdir()
        with chdir(root):
            size = "512m" if number % 2 else f"{number + 1}Gi"
            write_files(
                {
                    **chart_at("charts/shop"),
                    "base/kustomization.yaml": "resources: [web.yaml]",
                    "base/web.yaml": to_yaml(helm_release(values=limit(size))),
                    "apps/kustomization.yaml": "resources: [../base]",
                    "apps/old.yaml.j2": TEMPLATE,
                    ".memqos.yaml": "exclude: apps/old.yaml.j2" if number % 4 < 2 else "{}",
                }
            )
            printed.append(memqos("plan-cgroups", "apps", "charts", "-o", "json").json)

    with ThreadPoolExecutor(8) as pool:
        results = pool.map(lambda root: plan_repository(["apps", "charts"], directory=root), roots)

    assert {document["status"] for document in printed} == {"OK", "FAIL", "UNKNOWN"}
    for root, document, result in zip(roots, printed, results, strict=True):
        returned = json.loads(json.dumps(result.to_dict()).replace(f"{root}/", ""))
        for key in ("status", "cgroups", "findings"):
            assert returned[key] == document[key]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("file", "status"), [("a.yaml", Status.OK), ("envs/a.yaml", Status.UNKNOWN)]
)
def test_only_the_path_in_the_repository_suggests_values(file, status, tmp_path):
    root = tmp_path / "envs/shop"
    (root / ".git").mkdir(parents=True)
    with chdir(root):
        write_files(
            {
                "shop/Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
                "shop/values.yaml": "worker: false",
                "shop/templates/web.yaml": deployment(),
                "shop/templates/worker.yaml": "{{ if .Values.worker }}\n"
                + deployment("3Gi", name="worker")
                + "\n{{ end }}",
                file: "worker: true",
            }
        )
        assert plan_repository(".").status is status

    assert plan_repository(".", directory=root).status is status


@pytest.mark.parametrize("has_settings", [True, False])
def test_baseline_from_a_subfolder_keeps_the_entries_of_the_others(has_settings):
    write_files(MISTAKES | ({".memqos.yaml": "capacity: 64Gi"} if has_settings else {}))
    plan("--write-baseline", "baseline.json")
    write_files({"apps/a/web.yaml": deployment(), "apps/a/db.yaml": deployment("512m", "db")})

    with chdir("apps/a"):
        assert plan("--write-baseline", "../../baseline.json").code == 0

    files = {entry["file"] for entry in json.loads(Path("baseline.json").read_text())["findings"]}
    assert files == MISTAKES.keys() - {"apps/a/web.yaml"} | {"apps/a/db.yaml"}
    assert plan("--baseline", "baseline.json").code == 0


def accepted():
    entries = json.loads(Path("baseline.json").read_text())["findings"]
    return {(entry["code"], entry["pod"]) for entry in entries}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("name", ["'{{ .Release.Name }}'", "web, namespace: shop"])
def test_baseline_from_the_folder_of_a_chart_keeps_the_entries_of_its_releases(name):
    template = deployment("'{{ .Values.size }}'", name)
    write_files(
        {
            **chart_at("charts/shop"),
            "charts/shop/values.yaml": "size: 1Gi",
            "charts/shop/templates/web.yaml": template,
            "charts/db.yaml": deployment("512m", "db"),
            "apps/web.yaml": to_yaml(helm_release(values={"size": "512m"})),
        }
    )
    plan("--write-baseline", "baseline.json")
    assert '"charts/shop/templates/web.yaml"' in Path("baseline.json").read_text()
    write_files({"charts/db.yaml": deployment(name="db")})

    with chdir("charts"):
        assert plan("--write-baseline", "../baseline.json").code == 0

    assert accepted() == {("limit-below-page", "Deployment/shop/web")}
    assert plan("--baseline", "baseline.json").code == 0


@pytest.mark.parametrize(("path", "kept"), [("a", {"b", "c"}), (".", {"c"}), ("..", set())])
def test_baseline_from_a_subfolder_loses_only_the_entries_of_the_checked_path(path, kept):
    files = {"a": "apps/a/web.yaml", "b": "apps/b/web.yaml", "c": "other/web.yaml"}
    write_files({file: deployment("512m", name) for name, file in files.items()})
    plan("--write-baseline", "baseline.json")
    write_files({file: deployment(name=name) for name, file in files.items()})
    Path(files["b"]).unlink()

    with chdir("apps"):
        memqos("plan-cgroups", path, "--write-baseline", "../baseline.json")

    assert accepted() == {("limit-below-page", f"Deployment/default/{name}") for name in kept}


def test_run_in_a_subfolder_calls_only_its_own_entries_unused():
    files = {f"{name}/web.yaml": deployment("512m", name) for name in ("apps", "other")}
    write_files({**files, ".memqos.yaml": "baseline: baseline.json"})
    plan("--write-baseline", "baseline.json")

    def unused():
        with chdir("apps"):
            notes = [item["message"] for item in plan().json["notes"]]
        return re.findall(r"(\S+) in (Deployment/[\w/]+)", " ".join(notes))

    assert unused() == []
    write_files({"apps/web.yaml": deployment(name="apps")})
    assert unused() == [("limit-below-page", "Deployment/default/apps")]


def test_hint_from_a_subfolder_names_the_path_that_the_settings_need():
    write_files(
        {"apps/web.yaml": deployment(), "apps/worker.yaml.j2": TEMPLATE, ".memqos.yaml": ""}
    )

    with chdir("apps"):
        (finding,) = plan().json["findings"]
        hint = re.search(
            r"list (\S+) under exclude in (\S+yaml)", finding["advice"]["explanation"]
        )
        Path(hint[2]).write_text(f"exclude: {hint[1]}")

        assert (hint[2], plan().code) == ("../.memqos.yaml", 0)


def test_hint_from_a_subfolder_does_not_create_settings_that_hide_the_others():
    config = "{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, "
    write_files({"apps/kubelet.yaml": config + "memoryThrottlingFactor: 0.8}"})
    write_files({"apps/web.yaml": deployment(), ".memqos.yaml": ""})

    with chdir("apps"):
        (finding,) = plan().json["findings"]

    assert re.findall(r"\S*memqos.yaml", finding["advice"]["explanation"]) == ["../.memqos.yaml"]


def test_gap_of_a_protected_pod_has_a_hint_for_the_settings_above():
    write_files({**MISTAKES, ".memqos.yaml": ""})

    with chdir("apps"):
        result = memqos("list-killable", ".", "--protect", "*/web", "-o", "json")

    assert result.code == 3
    hints = re.findall(r"list (\S+) under exclude in (\S+yaml)", result.out)
    assert set(hints) == {("apps/worker.yaml.j2", "../.memqos.yaml")}
