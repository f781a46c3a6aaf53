"""Common mistakes get a hint that says what to run instead."""

import os
import shutil
import textwrap
from pathlib import Path

import pytest

from tests.support.commands.permissions import unreadable
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES


@pytest.fixture(autouse=True)
def in_example_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(EXAMPLES / "worker-1")


@pytest.mark.parametrize(
    ("command", "code", "hint"),
    [
        ("doctor --json", 2, "'-o json'"),
        ("plan-cgroups --yaml", 2, "'-o yaml'"),
        ("explain --json", 2, "No such option"),
        ("explain ../dmesg.txt", 2, "memqos explain-oom ../dmesg.txt"),
        ("explain kubelet.log", 2, "memqos validate-checkpoint kubelet.log"),
        ("explain -", 2, "memqos explain-oom FILE"),
        ("audit-cgroups pods.json", 3, "pass it with -f"),
        ("select-victim pods.json", 3, "list-killable"),
        ("select-victim ../ci/pods.yaml", 3, "list-killable"),
        ("select-victim ../ci", 3, "list-killable"),
        ("select-victim -f ../ci/pods.yaml", 3, "list-killable"),
        ("watch-oom --once --record -", 2, "pass a file name"),
        ("watch-oom --once --actions -", 2, "pass a file name"),
        ("../ci", 2, "memqos plan-cgroups ../ci"),
        ("-f ../ci/pods.yaml", 2, "memqos plan-cgroups ../ci/pods.yaml"),
        ("--kubelet-config=kubelet.yaml", 2, "memqos plan-cgroups --kubelet-config kubelet.yaml"),
        ("-f pods.json doctor", 2, "put it after the command"),
        ("validate-checkpoint -f ../ci", 2, "memqos plan-cgroups ../ci"),
        ("../dmesg.txt", 2, "memqos explain-oom ../dmesg.txt"),
        ("lint kubelet.yaml", 2, "memqos plan-cgroups --kubelet-config kubelet.yaml"),
        ("audit-cgroup after.tar.gz", 2, "did you mean audit-cgroups?"),
        ("doctor kubelet.log", 3, "memqos validate-checkpoint kubelet.log"),
        ("plan-cgroups kubelet.log", 3, "memqos validate-checkpoint kubelet.log"),
        ("doctor after.tar.gz -f ../ci/pods.yaml", 3, "memqos plan-cgroups"),
        ("watch-oom ../ci/pods.yaml", 2, "memqos plan-cgroups ../ci/pods.yaml"),
        ("doctor pods.json", 3, "pass it with -f"),
        ("audit-cgroups after.tar.gz --pod other/thing", 3, "shop/db-worker-1, "),
        ("measure-events after.tar.gz", 2, "pass two snapshots"),
        ("measure-events rebooted after.tar.gz /kubepods", 2, "--before and --after"),
        ("measure-events before.tar.gz missing", 3, "missing: No such file"),
    ],
)
def test_mistake_gets_a_hint(command: str, code: int, hint: str) -> None:
    result = memqos(*command.split())

    assert result.code == code
    assert hint in result.err


@pytest.mark.parametrize("path", ["../ci", "../ci/pods.yaml"])
@pytest.mark.parametrize(
    "command",
    [
        "audit-cgroups",
        "check-oom-config",
        "derive-tolerance",
        "doctor",
        "explain-oom",
        "measure-events",
        "rebaseline-checkpoint",
        "replay-oom",
        "reserve-memory",
        "select-victim",
        "validate-checkpoint",
    ],
)
def test_command_that_rejects_manifests_names_plan_cgroups(command: str, path: str) -> None:
    assert f"memqos plan-cgroups {path}" in memqos(command, path).err


@pytest.mark.parametrize("option", ["--kubelet-config", "--diff"])
def test_workload_does_not_hide_an_error_in_a_configuration(option: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(
        "apiVersion: bootstrap.cluster.x-k8s.io/v1beta1\nkind: KubeadmConfigTemplate\n"
        "spec: {kubeletExtraArgs: {kube-reserved: memory=1Gi}}\n---\n"
        + Path("../ci/pods.yaml").read_text()
    )

    result = memqos("plan-cgroups", "pods.json", option, file)

    assert result.code == 3
    assert "kube-reserved" in result.err


def test_quoted_log_does_not_hide_an_error_in_a_configuration(tmp_path: Path) -> None:
    file = tmp_path / "kubelet.yaml"
    comment = textwrap.indent(Path("kubelet.log").read_text(), "# ")
    file.write_text(f"{comment}{Path('kubelet.yaml').read_text()}failSwapOn: [\n")

    assert "not YAML" in memqos("plan-cgroups", "--kubelet-config", file).err


def test_manifests_with_a_node_are_referred_to_plan_cgroups(tmp_path: Path) -> None:
    file = tmp_path / "all.yaml"
    file.write_text("apiVersion: v1\nkind: Node\n---\n" + Path("../ci/pods.yaml").read_text())

    assert f"memqos plan-cgroups {file}" in memqos("doctor", file).err


def test_file_that_is_named_like_a_command_is_no_typo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copy("after.tar.gz", tmp_path / "snapshot.tgz")
    monkeypatch.chdir(tmp_path)

    assert "memqos doctor snapshot.tgz" in memqos("snapshot.tgz").err


@pytest.mark.parametrize("option", ["--root", "-f"])
@pytest.mark.parametrize("stdin", [b"", b"{", b"rpc error", EXAMPLES / "ci" / "pods.yaml"])
def test_only_piped_manifests_are_referred_to_list_killable(
    option: str, stdin: bytes | Path
) -> None:
    result = memqos("select-victim", option, "-", stdin=stdin)

    assert result.code == 3
    assert ("list-killable" in result.err) is isinstance(stdin, Path)


@pytest.mark.parametrize(
    ("command", "file", "reader"),
    [
        ("validate-checkpoint", "../ci/pods.yaml", "plan-cgroups"),
        ("explain-oom", "kubelet.yaml", "plan-cgroups --kubelet-config"),
        ("check-oom-config", "../ci/pods.yaml", "plan-cgroups"),
        ("plan-cgroups", "../dmesg.txt", "explain-oom"),
        ("replay-oom", "kubelet.log", "validate-checkpoint"),
    ],
)
def test_piped_data_is_referred_to_its_command(command: str, file: str, reader: str) -> None:
    result = memqos(command, "-", stdin=Path(file))

    assert result.code == 3
    assert f"'memqos {reader} -'" in result.err
    assert f"'memqos {reader} -'" not in memqos(command, "-", stdin=b"{").err


def test_error_in_piped_manifests_is_not_replaced_with_a_hint() -> None:
    data = Path("../ci/pods.yaml").read_bytes() + b"status: [\n"

    assert "not YAML" in memqos("plan-cgroups", "-", stdin=data).err


@pytest.mark.parametrize("command", ["lint", "doctor"])
@pytest.mark.parametrize("file", ["Chart.yaml", "kustomization.yaml", "Kustomization"])
def test_chart_or_kustomization_is_referred_to_plan_cgroups(
    command: str, file: str, tmp_path: Path
) -> None:
    (tmp_path / file).write_text("{}")

    for path in (tmp_path, tmp_path / file):
        assert f"'memqos plan-cgroups {tmp_path}'" in memqos(command, path).err


def test_two_arguments_of_measure_events_are_snapshots() -> None:
    result = memqos("measure-events", "before.tar.gz", "after.tar.gz")

    assert result.code == 1
    assert result == memqos("measure-events", "--before=before.tar.gz", "--after=after.tar.gz")


@pytest.mark.parametrize("command", ["validate-checkpoint", "doctor", "snapshot -"])
@pytest.mark.parametrize("user", [0, 1000])
def test_denied_permission_suggests_root_to_other_users(
    command: str, user: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = shutil.copytree(Path("rebooted"), tmp_path / "node")
    monkeypatch.setattr(os, "geteuid", lambda: user)

    with unreadable(root / "var/lib/kubelet/memory_manager_state"):
        result = memqos(*command.split(), "--root", root)

    assert result.code == 3
    assert ("run as root" in " ".join((result.out + result.err).lower().split())) == (user != 0)


@pytest.mark.parametrize("policy", ["static", "Statc", "STATIK"])
def test_misspelled_policy_option_is_not_blamed_on_the_node(policy: str) -> None:
    result = memqos("validate-checkpoint", "--memory-manager-policy", policy)

    assert result.code == 2
    assert "Did you mean Static?" in " ".join(result.err.split())
