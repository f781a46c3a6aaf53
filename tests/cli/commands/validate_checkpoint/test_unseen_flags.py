"""A node whose flags or added files memqos cannot see."""

import shutil

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.memory_manager.nodes import ACTIVE_SWAP, KUBELET, resize, validate, write_files


CASE = CASES / "validate-checkpoint/flags-of-the-node-are-unseen"
SNAPSHOT = CASES / "validate-checkpoint/file-added-to-a-snapshot/node"
CONFIG = ("--kubelet-config", CASE / "config.yaml")


@pytest.fixture
def node(tmp_path):
    """Return the files that collect.sh saves of a node with the Static policy."""
    return shutil.copytree(CASE / "node", tmp_path / "node")


@pytest.fixture
def snapshot(tmp_path):
    return shutil.copytree(SNAPSHOT, tmp_path / "node", ignore=shutil.ignore_patterns("etc"))


@pytest.mark.parametrize(
    ("name", "text", "code"),
    [
        ("kubeadm-flags.env", 'KUBELET_KUBEADM_ARGS="--v=2"', 3),
        ("kubelet", 'KUBELET_EXTRA_ARGS="--v=2"', 3),
        ("kubelet", 'KUBELET_EXTRA_ARGS="--fail-swap-on=false"', 0),
        ("command.txt", "kubelet --config=/var/lib/kubelet/config.yaml", 1),
    ],
)
def test_swap_fails_only_with_the_whole_command_line(node, tmp_path, name, text, code):
    write_files(tmp_path, {"node/proc/swaps": ACTIVE_SWAP, name: text})
    flags = ("--kubelet-config", tmp_path / name)

    assert memqos("validate-checkpoint", "--root", node, *CONFIG, *flags).code == code


@pytest.mark.parametrize("passed", [(), CONFIG])
def test_flags_that_a_pod_cannot_see_keep_the_metric(node, passed):
    shutil.copy(CASE / "config.yaml", node / KUBELET)
    (node / KUBELET / "pods").mkdir()
    write_files(node, {"proc/swaps": ACTIVE_SWAP})

    result = memqos("validate-checkpoint", "--root", node, *passed, "-o", "prometheus")

    assert result.code == 0
    assert "memqos_kubelet_starts 1" in result.out
    assert 'check="swap-refused"' in result.out


def test_unseen_flags_remove_the_metric_of_a_copy(node):
    result = memqos("validate-checkpoint", "--root", node, *CONFIG, "-o", "prometheus")

    assert result.code == 3
    assert "memqos_kubelet_starts" not in result.out


def test_unseen_flags_do_not_block_a_repair(node):
    write_files(node, {"proc/swaps": ACTIVE_SWAP})
    resize(node, -1)

    result = memqos("rebaseline-checkpoint", "--root", node, *CONFIG, "--write", "-o", "json")

    assert (result.code, result.json["written"]) == (0, True)
    assert result.json["kubeletStarts"] is None


@pytest.mark.parametrize(
    ("path", "code"),
    [
        ("etc/systemd/system/kubelet.service", 3),
        ("etc/systemd/system/kubelet.service.d/20-memory.conf", 3),
        ("etc/default/kubelet", 3),
        ("etc/rancher/k3s/config.yaml", 3),
        ("var/lib/kubelet/kubeadm-flags.env", 3),
        ("var/lib/kubelet/conf.d/20-memory.conf", 3),
        ("etc/hostname", 0),
        ("kubelet.log", 0),
    ],
)
def test_settings_added_to_a_snapshot_are_refused_but_block_no_repair(snapshot, path, code):
    write_files(snapshot, {path: "text\n"})

    assert validate(snapshot).code == code
    resize(snapshot, -1)
    assert memqos("rebaseline-checkpoint", "--root", snapshot, "--write").code == 0
