"""Flags that were edited while kubelet runs, if the files do not show the whole command."""

import shlex
import shutil
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.node.records import NEXT_START_RECORD
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.files import MAIN
from tests.support.kubelet.flags import COMMAND, ENVIRONMENT, UNIT, node_with_flags
from tests.support.kubelet.processes import add_process


OLD = "--system-reserved=cpu=1,memory=100Mi"
NEW = "--system-reserved=cpu=1,memory=300Mi"
WRAPPED = f"/usr/local/bin/kubenswrapper {COMMAND}"
RKE2_NODE = CASES / "validate-checkpoint/flags-edited-while-running/node"
RKE2_FILE = "etc/rancher/rke2/config.yaml"


def edited_node(directory: Path, running: str, edited: str, command: str = COMMAND) -> Path:
    root = node_with_flags(directory / "node", edited, command=command)
    # The unit names another program, which could be a script.
    add_process(root, 900, "kubelet", f"--config=/{MAIN}", *running.split())
    return root


def warnings(root: Path, command: str = "validate-checkpoint") -> list[Any]:
    findings = memqos(command, "--root", root, "-ojson").json["findings"]
    return [item for item in findings if item["code"] == "flag-edited"]


@pytest.mark.parametrize(
    ("running", "edited", "command", "file"),
    [
        (OLD, NEW, COMMAND, ENVIRONMENT),
        ("", NEW, WRAPPED, ENVIRONMENT),
        (OLD, NEW, "/opt/start-kubelet.sh", ENVIRONMENT),
        (OLD, "--system-reserved=cpu=1", WRAPPED, ENVIRONMENT),
        (OLD, "--system-reserved=SECRET", COMMAND, ENVIRONMENT),
    ],
)
def test_node_and_its_snapshot_name_the_flag_and_its_file(
    tmp_path: Path, running: str, edited: str, command: str, file: str
) -> None:
    root, snapshot = edited_node(tmp_path, running, edited, command), tmp_path / "snapshot"
    memqos("snapshot", "--root", root, snapshot)

    (live,), (saved,) = warnings(root), warnings(snapshot, "doctor")

    assert (live["severity"], live["setting"]) == ("warning", "systemReserved")
    assert (live["location"]["file"], saved["location"]["file"]) == (str(root / file), f"/{file}")
    assert saved["message"] == live["message"]
    assert "SECRET" not in (snapshot / NEXT_START_RECORD).read_text()


@pytest.mark.parametrize(
    ("running", "edited", "command"),
    [
        (OLD, "--system_reserved memory=100Mi,cpu=1 --max-pods=9", COMMAND),
        (OLD, "", WRAPPED),
        (OLD, "", f"/bin/sh -c '{COMMAND} {OLD}; sync'"),
        (f"{NEW} {OLD}", NEW, WRAPPED),
        ("--feature-gates=NodeSwap=true,MemoryQoS=true", "--feature-gates=NodeSwap=true", WRAPPED),
        (OLD, "", COMMAND + " --system-reserved=memory=${UNSET}"),
        (OLD, "", f"/bin/sh -c '{COMMAND} --system-reserved=$(reserve)'"),
        (OLD, "", f"{COMMAND} $UNSET\nEnvironmentFile=/home/unseen/kubelet.env"),
        (OLD, "", f"{COMMAND} $UNSET\nEnvironmentFile=/etc/default/%H.env"),
        (f"--kubeconfig=/run/k0s/a {OLD}", f"--kubeconfig=/etc/b {NEW}", COMMAND),
    ],
)
def test_healthy_node_has_no_warning(
    tmp_path: Path, running: str, edited: str, command: str
) -> None:
    root = edited_node(tmp_path, running, edited, command)

    result = memqos("validate-checkpoint", "--root", root, "-ojson")

    assert (result.code, result.json["findings"]) == (0, [])


@pytest.mark.parametrize(("target", "code"), [("/home/admin/kubelet.env", 0), ("gone.env", 3)])
def test_link_to_a_hidden_environment_file_is_not_missing(
    tmp_path: Path, target: str, code: int
) -> None:
    root = edited_node(tmp_path, OLD, OLD, f"{COMMAND}\nEnvironmentFile=/etc/site.env")
    (root / "etc/site.env").symlink_to(target)

    assert memqos("validate-checkpoint", "--root", root).code == code


def test_environment_file_counts_without_a_visible_unit(tmp_path: Path) -> None:
    root = edited_node(tmp_path, OLD, NEW)
    (root / UNIT).unlink()

    assert len(warnings(root)) == 1


@pytest.mark.parametrize(
    ("edited", "codes"),
    [(NEW, ["reserved-memory-invalid"]), (f"{NEW} --reserved-memory=0:memory=400Mi", [])],
)
def test_both_kinds_of_advice_check_the_next_start(
    tmp_path: Path, edited: str, codes: list[str]
) -> None:
    root = edited_node(tmp_path, OLD, edited)
    (step,) = warnings(root)[0]["advice"]["steps"]
    (tmp_path / "flags").write_text(f"--config=/{MAIN} {edited}")
    files = [f"--kubelet-config={file}" for file in (tmp_path / "flags", root / MAIN)]

    for arguments in (shlex.split(step["command"])[1:], ["validate-checkpoint", root, *files]):
        assert [item["code"] for item in memqos(*arguments, "-ojson").json["findings"]] == codes


def test_repair_has_no_warning(tmp_path: Path) -> None:
    assert not warnings(edited_node(tmp_path, OLD, NEW), "rebaseline-checkpoint")


def test_unreadable_file_of_rke2_is_a_note(tmp_path: Path) -> None:
    root = shutil.copytree(RKE2_NODE, tmp_path / "node")
    (root / RKE2_FILE).unlink()
    (root / RKE2_FILE).mkdir()

    report = memqos("validate-checkpoint", "--root", root, "-ojson").json

    assert (report["status"], report["findings"]) == ("OK", [])
    assert str(report["notes"]).count(RKE2_FILE) == 1


def test_arguments_of_k3s_are_compared_with_its_unit(tmp_path: Path) -> None:
    root = node_with_flags(tmp_path / "node", "", command=f"/bin/k3s agent --kubelet-arg={NEW}")
    (root / UNIT).rename((root / UNIT).with_name("k3s-agent.service"))
    add_process(
        root, 900, "k3s", "agent", f"--kubelet-arg={OLD}", cgroup="0::/k3s-agent.service\n"
    )

    assert [item["setting"] for item in warnings(root)] == ["systemReserved"]


def test_trailing_semicolon_without_a_shell_is_part_of_the_value(tmp_path: Path) -> None:
    root = edited_node(tmp_path, "", "--reserved-memory=0:memory=1Gi;")

    assert [item["setting"] for item in warnings(root)] == ["reservedMemory"]


def test_edit_of_the_first_of_two_feature_gates_flags_is_seen(tmp_path: Path) -> None:
    flags = "--feature-gates=MemoryQoS={} --feature-gates=NodeSwap=true"
    root = edited_node(tmp_path, flags.format("false"), flags.format("true"), WRAPPED)

    assert [item["setting"] for item in warnings(root)] == ["featureGates"]
