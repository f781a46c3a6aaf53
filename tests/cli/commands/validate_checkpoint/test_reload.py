"""Tests that a fix names the file of each flag, and reloads systemd if that file is a unit's."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos
from tests.support.kubelet.installations import (
    CONFIG,
    DELETED,
    FLAGS,
    HEALTHY,
    KUBELET,
    NUMA,
    POLICY,
    RAISED,
    START,
    SYSTEM,
    UNIT,
    Edit,
    Node,
    k0s,
    k3s,
    kubeadm_deb,
    service,
    write_node,
)
from tests.support.memory_manager.nodes import configure, validate, write_files


RELOAD = "daemon-reload"
DROP_IN = f"{UNIT}.d/30.conf"


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Return a node with one wrong flag in a drop-in, and another in an environment file."""
    return shutil.copytree(CASES / "validate-checkpoint/flags-in-two-files/node", tmp_path / "n")


def in_unit(flags: list[str], config: str) -> Node:
    return Node({UNIT: service(" ".join([START, *flags])), CONFIG: config}, [*KUBELET, *flags])


def steps(root: Path) -> list[str]:
    return [step["description"] for step in first_fix(validate(root).json)["steps"]]


def test_each_flag_is_corrected_in_the_file_that_its_step_names(node: Path) -> None:
    screen = memqos("validate-checkpoint", "--root", node).out
    first, second = re.findall(r"node,\s+/(\S+)\):\s+(--[\w-]+)=(\S+)", screen)

    def codes_after(file: str, flag: str, value: str) -> list[str]:
        path = node / file
        path.write_text(re.sub(rf'{flag}=[^\s"]+', f"{flag}={value}", path.read_text()))
        return [finding["code"] for finding in validate(node).json["findings"]]

    assert [RELOAD in step for step in steps(node)] == [False, False, True, False]
    assert codes_after(*first) == ["reserved-memory-invalid"]
    assert RELOAD not in validate(node).out
    assert codes_after(*second) == []


def test_flag_that_is_spread_over_two_files_is_sent_to_neither(node: Path) -> None:
    files = {
        DROP_IN: service("Environment=A=--reserved-memory=0:memory=400Mi"),
        "etc/default/kubelet": "EXTRA=--reserved-memory=1:memory=300Mi\n",
    }
    write_files(node, files)

    assert first_fix(validate(node).json)["place"] == "kubelet's flags"
    assert RELOAD in steps(node)[1]


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("passes_file", [False, True])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("--reserved-memory=0:memory=50Mi", "--reserved-memory=0:memory=50Mi"),
        ("--memory-manager-policy=None", "--memory-manager-policy=None"),
        ("--memory-manager-policy=static", "--memory-manager-policy=static"),
        ("--system-reserved=disk=1Gi", SYSTEM),
    ],
)
def test_fix_for_a_repeated_flag_names_all_files_and_reloads(
    tmp_path: Path, first: str, second: str, passes_file: bool
) -> None:
    others = [flag for flag in FLAGS if not flag.startswith(first.partition("=")[0])]
    edit = Edit("repeated", False, [*others, first, "$EXTRA"])
    root = write_node(tmp_path, in_unit, edit, is_running=False)
    write_files(root, {DROP_IN: service("EnvironmentFile=/k.env"), "k.env": f"EXTRA={second}"})
    options = [f"--kubelet-config={root / CONFIG}"] if passes_file else []

    result = memqos("validate-checkpoint", "--root", root, "-ojson", *options)
    advice = str(first_fix(result.json))

    assert f"{root / UNIT} and {root}/k.env" in advice
    assert RELOAD in advice


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
def test_kubelet_starts_once_both_named_files_of_a_flag_are_corrected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.chdir(tmp_path)
    case = CASES / "validate-checkpoint/repeated-flag-names-one-file/node"
    root = shutil.copytree(case, Path("node"))
    screen = " ".join(memqos(command, "--root", root).out.split())
    (flag,) = re.findall(r"--reserved-memory=\S+", screen)
    ((other, kept),) = re.findall(r"appears in (\S+) and (\S+),", screen)

    def exit_code_after(file: Path, text: str) -> int:
        file.write_text(re.sub(r'--reserved-memory=[^\s"]+', text, file.read_text()))
        return validate(root).code

    assert exit_code_after(Path(kept), flag) == 1
    assert exit_code_after(Path(other), "") == 0


def test_fix_names_both_files_of_a_flag_that_k3s_appends_again(tmp_path: Path) -> None:
    root = write_node(tmp_path, k3s, HEALTHY, is_running=False)
    main = "etc/rancher/k3s/config.yaml"
    write_files(root, {f"{main}.d/50.yaml": f"kubelet-arg+:\n- {NUMA.removeprefix('--')}\n"})

    cautions = first_fix(validate(root).json)["sideEffects"]

    assert f"{root / main} and {root / main}.d/50.yaml" in cautions[0]


@pytest.mark.parametrize(
    "in_effect", ["0:memory=50Mi", "0:memory=60Mi --reserved-memory=1:memory=60Mi"]
)
def test_flag_in_an_overridden_variable_is_not_repeated(node: Path, in_effect: str) -> None:
    files = {
        DROP_IN: service("Environment=EXTRA=--reserved-memory=0:memory=50Mi"),
        "etc/default/kubelet": f"EXTRA=--reserved-memory={in_effect}",
    }
    write_files(node, files)

    assert "etc/default/kubelet" in steps(node)[0]
    assert DROP_IN not in validate(node).out


def test_environment_file_next_to_the_unit_needs_no_reload(node: Path) -> None:
    (node / "etc/default/kubelet").rename(node / f"{UNIT}.env")
    write_files(node, {DROP_IN: service(f"EnvironmentFile=/{UNIT}.env")})

    assert first_fix(validate(node).json)["place"].endswith(f"{UNIT}.env")
    assert RELOAD not in validate(node).out


def test_kubelet_without_a_configuration_file_gets_the_file_and_the_reload(node: Path) -> None:
    command = "ExecStart=/usr/bin/kubelet --enforce-node-allocatable=pods,kube-reserved"
    write_files(node, {UNIT: service(command), DROP_IN: service()})
    (node / CONFIG).unlink()
    (node / "var/lib/kubelet/memory_manager_state").unlink()

    assert first_fix(validate(node).json)["place"].endswith(UNIT)
    assert RELOAD in steps(node)[1]


def test_snapshot_does_not_know_the_file_but_mentions_the_reload(node: Path) -> None:
    archive = node.with_suffix(".tar.gz")
    memqos("snapshot", "--root", node, "--allow-incomplete", archive)

    assert [RELOAD in step for step in steps(archive)] == [False, True, False]


@pytest.mark.parametrize("is_in_unit", [True, False])
@pytest.mark.parametrize("value", ["memory=2Gi", "disk=1Gi"], ids=["undo", "instruction"])
def test_advice_in_words_reloads_only_for_a_unit(
    tmp_path: Path, value: str, is_in_unit: bool
) -> None:
    edit = Edit(value, False, [POLICY, f"--system-reserved={value}", NUMA])
    root = write_node(tmp_path, in_unit if is_in_unit else kubeadm_deb, edit, is_running=False)

    advice = first_fix(validate(root).json)
    file = root / (UNIT if is_in_unit else "etc/default/kubelet")
    file.write_text(file.read_text().replace(edit.flags[1], SYSTEM))

    assert str(file) in advice["explanation"]
    assert (RELOAD in advice["explanation"]) == is_in_unit
    assert ("memory.oom.group" in str(advice["sideEffects"])) == is_in_unit
    assert validate(root).code == 0


def test_reminder_is_dropped_if_the_steps_reload(tmp_path: Path) -> None:
    edit = Edit("no cgroup", False, [*FLAGS, "--enforce-node-allocatable=kube-reserved"])
    root = write_node(tmp_path, in_unit, edit)

    assert RELOAD in str(steps(root))
    assert RELOAD not in str(validate(root).json["notes"])


def test_reminder_stays_for_a_reader_who_restores_a_deleted_flag(tmp_path: Path) -> None:
    root = write_node(tmp_path, k0s, DELETED)

    report = validate(root).json

    assert "Restore --system-reserved" in first_fix(report)["explanation"]
    assert RELOAD in str(report["notes"])


def test_reminder_stays_if_only_the_undo_reloads(tmp_path: Path) -> None:
    edit = Edit("raised", False, RAISED.flags[:2], running=[POLICY, SYSTEM])
    root = write_node(tmp_path, in_unit, edit)
    reserved = [{"numaNode": number, "limits": {"memory": "512Mi"}} for number in (0, 1)]
    configure(root, {"reservedMemory": reserved})

    assert RELOAD not in str(steps(root))
    assert RELOAD in str(validate(root).json["notes"])


def test_offer_to_restore_the_config_flag_includes_the_reload(tmp_path: Path) -> None:
    root = write_node(tmp_path, kubeadm_deb, RAISED, is_running=False)
    write_files(root, {DROP_IN: service("ExecStart=", "ExecStart=/usr/bin/kubelet")})

    advice = first_fix(validate(root).json)
    (root / DROP_IN).unlink()

    assert re.search(rf"Restore --config .*{DROP_IN}.*{RELOAD}", advice["explanation"])
    assert "memory.oom.group" in str(advice["sideEffects"])
    assert validate(root).json["findings"][0]["code"] == "reserved-memory-invalid"
