"""Swap that is on now does not stop a kubelet whose unit turns it off first."""

from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.kubelet import installations as nodes


SWAPS = (
    "Filename Type Size Used Priority\n/swapfile file 2097148 0 -2\n/dev/vdb partition 8 0 -3\n"
)
SWAPOFF = "ExecStartPre=/sbin/swapoff -a"


def node_with_swap(root: Path, *unit_lines: str, is_running: bool = False) -> Path:
    def layout(flags: list[str], config: str) -> nodes.Node:
        drop_in = {f"{nodes.UNIT}.d/20-swap.conf": nodes.service(*unit_lines)}
        return nodes.kubeadm_deb(flags, config).plus({**drop_in, "proc/swaps": SWAPS})

    return nodes.write_node(root, layout, nodes.HEALTHY, is_running=is_running)


def result(*arguments: str | Path) -> tuple[int, list[str]]:
    answer = memqos("validate-checkpoint", *arguments, "-o", "json")
    return answer.code, [finding["code"] for finding in answer.json["findings"]]


@pytest.mark.parametrize(
    "command",
    [
        "-/usr/sbin/swapoff --all",
        "swapoff -va",
        "+/usr/bin/env swapoff -a",
        "/bin/sh -c 'swapoff -a'",
        '/bin/bash -ec "modprobe overlay && /sbin/swapoff -a || true"',
        "/bin/sh -c 'if grep -q ^/ /proc/swaps; then swapoff -a; fi'",
        "/sbin/swapoff /swapfile /dev/vdb",
        "/sbin/swapoff /swapfile ; /sbin/swapoff /dev/vdb",
        "/bin/sh -c 'swapoff -a; swapon --show'",
    ],
)
def test_node_passes_if_its_unit_turns_all_swap_off(command: str, tmp_path: Path) -> None:
    assert result("--root", node_with_swap(tmp_path, f"ExecStartPre={command}")) == (0, [])


@pytest.mark.parametrize(
    "lines",
    [
        [f"#{SWAPOFF}"],
        [SWAPOFF, "ExecStartPre="],
        [SWAPOFF, "ExecStartPre=/sbin/swapon -a"],
        ["ExecStartPost=/sbin/swapoff -a"],
        ["ExecStartPre=/sbin/swapoff /swapfile"],
        ["ExecStartPre=/bin/echo swapoff -a"],
    ],
    ids=" ".join,
)
def test_node_fails_if_its_unit_leaves_any_swap_on(lines: list[str], tmp_path: Path) -> None:
    assert result("--root", node_with_swap(tmp_path, *lines)) == (1, ["swap-refused"])


@pytest.mark.parametrize("is_running", [False, True])
def test_snapshot_has_the_result_of_its_node(tmp_path: Path, *, is_running: bool) -> None:
    node = node_with_swap(tmp_path / "node", SWAPOFF, is_running=is_running)
    archive = tmp_path / "node.tar.gz"

    assert memqos("snapshot", "--root", node, "--no-cgroups", archive).code == 0
    assert result("--root", archive) == result("--root", node) == (0, [])


def test_unit_of_the_node_applies_to_a_passed_configuration(tmp_path: Path) -> None:
    node = node_with_swap(tmp_path / "node", SWAPOFF)
    draft = tmp_path / "config.yaml"
    draft.write_text(nodes.config_text(nodes.FIELDS))

    assert result("--root", node, "--kubelet-config", draft) == (0, [])


@pytest.mark.parametrize(("lines", "exit_code"), [([SWAPOFF], 0), ([], 1)])
def test_passed_unit_decides_for_a_copy_without_one(
    lines: list[str], exit_code: int, tmp_path: Path
) -> None:
    files = {nodes.CONFIG: nodes.config_text(nodes.FIELDS), "proc/swaps": SWAPS}
    layout = nodes.Node(files, [])
    copy = nodes.write_node(tmp_path / "node", lambda *_: layout, nodes.HEALTHY, is_running=False)
    unit = tmp_path / "kubelet.service"
    unit.write_text(nodes.service(*lines, " ".join([nodes.START, *nodes.FLAGS])))
    passed = ("--kubelet-config", copy / nodes.CONFIG, "--kubelet-config", unit)

    assert result("--root", copy, *passed)[0] == exit_code


def test_device_is_recognized_by_its_link(tmp_path: Path) -> None:
    node = node_with_swap(tmp_path, "ExecStartPre=/sbin/swapoff /swapfile /dev/mapper/swap")
    (node / "dev/mapper").mkdir(parents=True)
    (node / "dev/mapper/swap").symlink_to("../vdb")

    assert result("--root", node) == (0, [])
