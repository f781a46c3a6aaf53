"""Follow a printed undo to the letter, with nothing but what the screen says."""

import os
import re
import shutil
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.kubelet import installations as nodes


pytestmark = pytest.mark.usefixtures("as_root", "workstation")

WRONG_FLAGS = ["--memory-manager-policy=None", "--reserved-memory=0:memory=1Gi"]
K3S_DROP_IN = "etc/rancher/k3s/config.yaml.d/90-policy.yaml"


def stopped_node(root: Path, layout: nodes.Layout, flags: list[str]) -> Path:
    """Write a node that has these flags in place of its policy and its reserved memory."""
    edit = nodes.Edit("accident", starts=False, flags=[nodes.SYSTEM, *flags])
    return nodes.write_node(root, layout, edit, is_running=False)


def printed_undo(root: str | Path, command: str = "validate-checkpoint", *options: str) -> str:
    screen = memqos(command, "--root", root, *options).out
    return screen[screen.index("If you did not mean") : screen.index("If you meant")]


def paste(line: str, file: Path, *, is_list: bool) -> None:
    """Replace the flag that a line names, or else append the line."""
    text = file.read_text()
    name, is_flag, _ = line.partition("=")
    if is_flag and name in text:
        text = re.sub(rf'{name}=[^\s"]*', line, text)
    elif is_list:
        text += f"  - {line}\n"
    else:
        text += f"{line}\n"
    file.write_text(text)


def k3s_with_drop_in(flags: list[str], config: str) -> nodes.Node:
    drop_in = "kubelet-arg+:\n  - memory-manager-policy=None\n"
    return nodes.k3s(flags, config).plus({K3S_DROP_IN: drop_in})


@pytest.mark.parametrize(
    ("layout", "flags", "files"),
    [
        (nodes.kubeadm_deb, [], [nodes.CONFIG]),
        (nodes.kubeadm_deb, WRONG_FLAGS, ["etc/default/kubelet"]),
        (nodes.kubeadm_deb, WRONG_FLAGS[:1], ["etc/default/kubelet", nodes.CONFIG]),
        (nodes.k3s, [], ["etc/rancher/k3s/config.yaml"]),
        (nodes.k3s, WRONG_FLAGS, ["etc/rancher/k3s/config.yaml"]),
        (k3s_with_drop_in, WRONG_FLAGS[1:], [K3S_DROP_IN, "etc/rancher/k3s/config.yaml"]),
    ],
)
def test_node_passes_once_each_value_is_pasted_into_its_place(
    layout: nodes.Layout, flags: list[str], files: list[str], tmp_path: Path
) -> None:
    root = stopped_node(tmp_path, layout, flags)

    edited = []
    for step in re.split(r"\n +- ", printed_undo(root))[1:]:
        place, _, lines = step.partition(":\n")
        (file,) = re.findall(r"on\s+the\s+node,\s+/(\S+)\)", place)
        edited.append(file)
        for line in lines.strip().splitlines():
            paste(line.strip(), root / file, is_list="kubelet-arg" in place)

    assert edited == files
    assert memqos("validate-checkpoint", "--root", root).code == 0


def test_archive_of_k0s_gets_the_worker_profile_instead_of_the_generated_file(
    tmp_path: Path,
) -> None:
    root = nodes.write_node(tmp_path / "node", nodes.k0s, nodes.RAISED)

    undo = printed_undo(shutil.make_archive(str(root), "gztar", root))

    assert "worker profile" in " ".join(undo.split())


def test_reservation_restores_the_file_of_the_node_and_not_the_one_that_was_passed(
    tmp_path: Path,
) -> None:
    root = nodes.write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.FIELD)
    draft = shutil.copy(root / nodes.CONFIG, tmp_path / "draft.yaml")

    undo = printed_undo(root, "reserve-memory", "--kubelet-config", str(draft))

    assert nodes.CONFIG in undo
    assert "draft.yaml" not in undo


def test_name_of_a_snapshot_does_not_change_its_undo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    # Undo `as_root`, because memqos refuses to save a snapshot in another user's directory.
    monkeypatch.setattr(os, "geteuid", os.getuid)
    memqos("snapshot", "--root", stopped_node(tmp_path / "node", nodes.k3s, WRONG_FLAGS), "copy")
    shutil.copytree("copy", "k3s")

    assert "/etc/rancher/k3s/config.yaml" in printed_undo("k3s")
    assert printed_undo("k3s") == printed_undo("copy")


def test_undo_predicts_nothing_without_the_numa_nodes(tmp_path: Path) -> None:
    root = stopped_node(tmp_path, nodes.kubeadm_deb, WRONG_FLAGS)
    shutil.rmtree(root / "sys")

    undo = printed_undo(root)

    assert "--memory-manager-policy=Static" in undo
    assert not re.search(r"will\s+(not\s+)?start", undo)
