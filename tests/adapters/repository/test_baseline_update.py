"""Writing a baseline keeps the entries of what the run did not check, and drops the fixed ones."""

import json
import shutil
import subprocess
from contextlib import chdir
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.repository.gitops import (
    SHOP,
    chart_at,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import (
    deployment,
    limit_range,
    wrapper_chart,
    write_files,
)


STORED = Path(__file__).parents[2] / "data/stored"
NODE = EXAMPLES / "memory-qos.tar.gz"
TEAMS = {f"teams/{name}/web.yaml": deployment("512m", name) for name in ("a", "b")}
REQUEST = deployment("1Gi").replace("limits", "requests")
OVERLAY = {
    "base/web.yaml": REQUEST,
    "base/kustomization.yaml": "resources: [web.yaml]",
    "prod/limits.yaml": limit_range("256Mi"),
    "prod/kustomization.yaml": "resources: [../base, limits.yaml]",
}
PROTECTION = (
    "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    "memoryReservationPolicy: TieredReservation"
)


@pytest.fixture(autouse=True)
def _repository(tmp_path, monkeypatch):
    (tmp_path / "repository/.git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "repository")


@pytest.fixture(params=["git", "no-git"])
def _with_and_without_git(request):
    if request.param == "no-git":
        Path(".git").rmdir()


def renders(test):
    return pytest.mark.tools(pytest.mark.usefixtures("renderers")(test))


def write(*arguments, command="plan-cgroups", stdin=""):
    """Write the baseline, and return its entries."""
    result = memqos(command, *arguments, "--write-baseline=baseline.json", stdin=stdin.encode())
    assert result.code == 0, result.out + result.err
    return stored()


def stored():
    return json.loads(Path("baseline.json").read_text())["findings"]


def names(entries):
    return {entry["pod"].rpartition("/")[2] for entry in entries}


def check(*arguments, stdin=""):
    return memqos("plan-cgroups", *arguments, "--baseline=baseline.json", stdin=stdin.encode())


@pytest.mark.usefixtures("_with_and_without_git")
@pytest.mark.parametrize(
    "part", [["teams/a"], ["teams/a/web.yaml"], [".", "--exclude=b"], ["teams", "--exclude=*/b/*"]]
)
def test_part_keeps_the_other_entries_and_drops_its_fixed_one(part):
    write_files(TEAMS)
    everything = write(".")

    assert write(*part) == everything
    assert "no longer" not in check(*part).err
    write_files({f"teams/{name}/web.yaml": deployment(name=name) for name in ("a", "b")})
    assert names(write(*part)) == {"b"}
    write_files(TEAMS)
    assert (check("teams/a").code, check("teams/b").code) == (1, 0)


def test_folders_with_equal_objects_keep_their_entries_as_they_are():
    write_files(dict.fromkeys(TEAMS, deployment("512m")))
    everything = write(".")

    assert write("teams/a") == everything
    write_files({"teams/a/web.yaml": deployment()})
    assert write("teams/a") == everything[1:]


def test_folders_with_equal_objects_get_an_entry_each():
    write_files(dict.fromkeys(TEAMS, deployment("512m")))
    write("teams/a")
    write("teams/b")
    assert check(".").code == 0
    write_files({"teams/a/web.yaml": deployment()})

    assert [entry["file"] for entry in write("teams/a")] == ["teams/b/web.yaml"]


def test_part_lowers_the_severity_of_its_entry():
    write_files({"teams/a/web.yaml": deployment("512Ki")})
    write(".")
    write_files({"teams/a/web.yaml": deployment("8Mi")})

    assert [entry["severity"] for entry in write("teams/a")] == ["warning"]


@pytest.mark.parametrize("path", [".", "teams/a"])
@pytest.mark.parametrize("change", ["deleted", "renamed"])
def test_entry_of_an_object_that_is_gone_is_dropped(change, path):
    write_files({**TEAMS, "teams/a/db.yaml": deployment(name="db"), "old.yaml.j2": REQUEST})
    write(".")
    write_files({"teams/a/web.yaml": deployment(name="c")})
    if change == "deleted":
        Path("teams/a/web.yaml").unlink()

    assert names(write(path)) == {"b", "old.yaml.j2"}


def test_folder_that_a_search_skips_keeps_its_entries_until_it_is_named():
    write_files({**TEAMS, "vendor/web.yaml": deployment("512m")})
    write("vendor")

    assert names(write(".")) == {"a", "b", "web"}
    write_files({"vendor/web.yaml": deployment()})
    assert names(write("vendor")) == {"a", "b"}


@pytest.mark.usefixtures("_with_and_without_git")
def test_directory_and_two_pipes_share_a_baseline():
    write_files(TEAMS)
    first, second = deployment("512m", "first"), deployment("512m", "second")
    write(".")
    write("-", stdin=first)
    everything = write("-", stdin=second)

    assert names(everything) == {"a", "b", "first", "second"}
    assert write(".") == write("-", stdin=first) == everything
    assert "no longer" not in check(".").err + check("-", stdin=first).err
    assert names(write("-", stdin=deployment(name="first"))) == {"a", "b", "second"}


@pytest.mark.parametrize(("size", "kept"), [("512m", {"a", "b"}), ("512Mi", {"b"})])
def test_pipe_drops_the_entry_of_a_file_only_if_that_is_fixed_too(size, kept):
    write_files(TEAMS)
    write(".")
    write_files({"teams/a/web.yaml": deployment(size, "a")})

    assert names(write("-", stdin=deployment(name="a"))) == kept


@renders
def test_piped_release_of_a_chart_in_the_repository_keeps_its_entry():
    write_files(chart_at("charts/shop"))
    output = "# Source: shop/templates/web.yaml\n" + deployment("512m")
    piped = write("-", "--source-dir=charts", stdin=output)

    assert names(piped) == {"web"}
    assert write(".") == piped


@pytest.mark.parametrize(
    ("files", "part"),
    [
        ({"base/web.yaml": REQUEST, "prod/limits.yaml": limit_range("256Mi")}, ["base"]),
        (OVERLAY, ["base"]),
        (OVERLAY, [".", "--exclude=prod"]),
        (OVERLAY, ["prod"]),
    ],
)
@renders
def test_entry_that_another_folder_causes_stays_until_it_is_fixed(files, part):
    write_files(files)
    everything = write(".")

    assert [entry["file"] for entry in everything] == ["base/web.yaml"]
    assert write(*part) == everything
    write_files({"base/web.yaml": REQUEST.replace("1Gi", "128Mi")})
    assert write(*part) == []


@renders
def test_excluded_overlay_keeps_its_entry_in_the_base():
    write_files(OVERLAY)
    everything = write(".")
    write_files({".memqos.yaml": "exclude: prod/kustomization.yaml"})

    assert write(".") == everything != []


@renders
@pytest.mark.parametrize("path", [".", "base"])
def test_overlay_that_does_not_build_keeps_its_entry_in_the_base(path):
    write_files(OVERLAY)
    (entry,) = write(".")
    write_files(
        {"prod/kustomization.yaml": OVERLAY["prod/kustomization.yaml"] + "\npatches: [{}]"}
    )

    assert entry in write(path)


@renders
def test_overlay_that_does_not_build_drops_the_entry_of_a_corrected_unit():
    overlay = "resources: [web.yaml, missing.yaml]"
    write_files({"prod/kustomization.yaml": overlay, "prod/web.yaml": deployment("512m")})
    assert {entry["code"] for entry in write(".")} == {"limit-below-page", "not-rendered"}
    write_files({"prod/web.yaml": deployment()})

    assert {entry["code"] for entry in write(".")} == {"not-rendered"}


@renders
def test_folder_drops_a_fixed_entry_in_the_namespace_of_its_deployer():
    deployer = flux_folder("./teams/a", targetNamespace="shop")
    write_files({**TEAMS, "cluster/apps.yaml": to_yaml(deployer)})
    everything = write(".")

    assert "Deployment/shop/a" in {entry["pod"] for entry in everything}
    assert all(entry in write("teams/a") for entry in everything)
    write_files({"teams/a/web.yaml": deployment(name="a")})
    assert names(write("teams/a")) == {"b"}


@renders
@pytest.mark.parametrize("path", [".", "apps", "charts"])
def test_release_that_does_not_render_keeps_its_entries(path):
    template = SHOP["templates/web.yaml"].replace(
        "{{ toJson .Values.web.resources }}", "{limits: {memory: 512m}}"
    )
    write_files(
        {
            **chart_at("charts/shop", SHOP | {"templates/web.yaml": template}),
            "apps/web.yaml": to_yaml(helm_release(values=limit("1Gi"))),
        }
    )
    everything = write(".")
    write_files({"charts/shop/Chart.yaml": wrapper_chart("shop", db="https://charts.invalid")})

    assert {"limit-below-page", "unread-value"} <= {entry["code"] for entry in everything}
    assert all(entry in write(path) for entry in everything)


@renders
def test_release_keeps_the_entries_of_a_run_on_its_chart_alone():
    chart = chart_at("charts/shop", SHOP | {"values.yaml": to_yaml(limit("512m"))})
    write_files({**chart, "apps/web.yaml": to_yaml(helm_release(values=limit("1Gi")))})
    alone = write("charts")

    assert "release-name" in names(alone)
    entries = write("apps")
    assert all(entry in entries for entry in alone)


def test_chart_that_is_not_downloaded_keeps_only_the_entries_that_need_it():
    source = {"kind": "HelmRepository", "name": "charts"}
    chart = {"spec": {"chart": "web", "sourceRef": source}}
    write_files({**TEAMS, "web.yaml": to_yaml(helm_release(chart=chart, values=limit("512m")))})
    release = "HelmRelease.helm.toolkit.fluxcd.io/shop/web"
    need_chart = [
        {"code": "invalid-workload", "pod": "Deployment/shop/web", "file": "web.yaml"},
        {"code": "not-rendered", "pod": f"{release}@web.yaml", "file": "web.yaml"},
        {"code": "unread-value", "pod": release, "file": "web.yaml"},
    ]
    document = {"apiVersion": "memqos/v1", "kind": "Baseline", "findings": write(".") + need_chart}
    write_files(
        {
            "baseline.json": json.dumps(document),
            "web.yaml": to_yaml(helm_release(chart=chart, values=limit("512Mi"))),
            **{file: deployment(name=file[6]) for file in TEAMS},
        }
    )

    assert write(".") == need_chart


def test_run_without_the_kubelet_configuration_or_fail_on_keeps_their_entries():
    guaranteed = deployment("1Gi, cpu: 1")
    write_files({"apps/web.yaml": guaranteed, "../kubelet.yaml": PROTECTION})
    config = "--kubelet-config=../kubelet.yaml"
    everything = write(".", config, "--fail-on=info")

    assert {"min-equals-max", "protection-node-wide"} == {entry["code"] for entry in everything}
    assert write(".") == write(".", config) == write(config, "--allow-empty") == everything
    write_files({"../kubelet.yaml": PROTECTION.replace("TieredReservation", "None")})
    assert write(".", config) == []


def test_writes_from_parts_keep_what_a_run_with_an_ignored_folder_needs():
    subprocess.run(["git", "init", "-q"], check=True)
    write_files({"apps/web.yaml": REQUEST, "policy/limits.yaml": limit_range("256Mi")})
    write_files({"generated/db.yaml": deployment("512m", "db"), ".gitignore": "generated/"})
    write_files({"kubelet.yaml": PROTECTION})
    options = ("--kubelet-config=kubelet.yaml", "--fail-on=info")
    everything = write(".", "generated", *options)
    shutil.move("generated", "..")

    assert "protection-node-wide" in {entry["code"] for entry in everything}
    assert write("apps", *options) == write("--allow-empty", *options) == everything
    shutil.move("../generated", ".")
    assert check(".", "generated", *options).code == 0


def test_kubelet_configuration_alone_keeps_the_entries_of_a_preview_for_piped_pods():
    write_files({"old.yaml": PROTECTION.replace("TieredReservation", "None")})
    write_files({"new.yaml": PROTECTION})
    preview = ("--kubelet-config=old.yaml", "--diff=new.yaml")
    everything = write("-", *preview, stdin=REQUEST)

    assert "protection-delayed" in {entry["code"] for entry in everything}
    assert write(*preview, "--allow-empty") == everything


def test_folder_keeps_an_entry_about_the_node_that_the_pods_of_another_cause():
    write_files({"large/web.yaml": REQUEST, "small/db.yaml": deployment(name="db")})
    options = ("--memory-reservation-policy=TieredReservation", "--capacity=2Gi", "--replicas")
    write_files({"large/api.yaml": deployment("1Gi", "api")})
    everything = write(".", *options)

    assert "protection-exceeds-allocatable" in {entry["code"] for entry in everything}
    assert write("small", *options) == everything


def test_kubelet_configuration_keeps_its_entries_while_its_file_exists():
    write_files({"../a.yaml": f"{PROTECTION}\nmemoryThrotlingFactor: 1", "../b.yaml": PROTECTION})
    everything = write("--kubelet-config=../a.yaml")

    assert write("--kubelet-config=../b.yaml") == everything != []
    Path("../a.yaml").unlink()
    assert write("--kubelet-config=../b.yaml") == []


def test_plan_and_audit_share_a_baseline():
    write_files(TEAMS)
    planned = write(".")
    everything = write(NODE, "--rollback", command="audit-cgroups")

    assert "stale-high" in {entry["code"] for entry in everything}
    assert all(entry in everything for entry in planned)
    assert write(".") == everything


def test_audit_of_one_pod_drops_only_the_entries_of_that_pod():
    node = EXAMPLES / "worker-1/rolled-back.tar.gz"
    audit = (node, "-f", node.with_name("pods.json"), "--rollback")
    containers = memqos("audit-cgroups", *audit, "-o", "json").json["containers"]
    pod = containers[0]["name"].partition(" ")[0]
    paths = {item["path"]: item["name"].startswith(f"{pod} ") for item in containers}
    fixed = [{"code": "stale-high", "path": path, "cgroupFile": "fixed"} for path in paths]
    document = {"apiVersion": "memqos/v1", "kind": "Baseline", "findings": fixed}
    write_files({"baseline.json": json.dumps(document)})

    entries = write(*audit, f"--pod={pod}", command="audit-cgroups")

    kept = {entry["path"] for entry in entries if entry in fixed}
    assert kept == {path for path, is_selected in paths.items() if not is_selected} != set()


@pytest.mark.parametrize("commit", ["1b0cc8c92", "6c0e1839e", "c70cb19c5", "e620f510c"])
def test_older_baseline_keeps_each_of_its_entries(commit):
    write_files(TEAMS)
    shutil.copy(STORED / commit / "baseline.json", ".")
    earlier = {(entry["code"], entry["pod"]) for entry in stored()}

    entries = {(entry["code"], entry.get("pod")) for entry in write("teams/a")}

    assert entries == {*earlier, ("limit-below-page", "Deployment/default/a")}


@pytest.mark.parametrize("folder", [".", "teams"])
def test_damaged_baseline_is_replaced_with_a_note(folder):
    write_files({**TEAMS, "baseline.json": '<<<<<<< HEAD\n{"apiVersion": "memqos/v1",'})
    file, path = Path("baseline.json").absolute(), Path("teams/a").absolute()

    with chdir(folder):
        result = memqos("plan-cgroups", path, f"--write-baseline={file}")

    assert (result.code, names(stored())) == (0, {"a"})
    assert "damaged" in result.err
