"""Tests for the sources of a kubelet whose installation is incomplete or damaged."""

from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.errors import InputError
from tests.support.kubelet import installations as nodes


def system_reserved(root: Path, node: nodes.Node, *, is_audit: bool = False) -> str | None:
    nodes.write_node(root, lambda *_: node, nodes.HEALTHY, is_running=bool(node.argv))
    reader = KubeletReader(Host(str(root)))
    config = (reader.for_audit() if is_audit else reader).config
    return None if config is None else str(config.system_reserved["memory"])


@pytest.mark.parametrize(("flag", "reserved"), [("", "512Mi"), ("--config=/absent.yaml", None)])
def test_flags_of_a_unit_suffice_unless_they_name_a_missing_file(
    tmp_path: Path, flag: str, reserved: str | None
) -> None:
    unit = nodes.service(f"ExecStart=/usr/bin/kubelet {nodes.SYSTEM} {flag}")

    assert system_reserved(tmp_path, nodes.Node({nodes.UNIT: unit}, [])) == reserved


@pytest.mark.parametrize("is_audit", [False, True])
@pytest.mark.parametrize(
    ("in_file", "arguments", "reserved"),
    [
        ([], [], None),
        ([nodes.SYSTEM], [], "512Mi"),
        ([nodes.SYSTEM], ["--kubelet-arg=max-pods=200"], "512Mi"),
        ([nodes.SYSTEM], ["--kubelet-arg=system-reserved=memory=1Gi"], "1Gi"),
    ],
)
def test_k3s_without_a_unit_appends_its_arguments_to_its_file(
    tmp_path: Path, in_file: list[str], arguments: list[str], reserved: str | None, is_audit: bool
) -> None:
    files = {"etc/rancher/k3s/config.yaml": nodes.kubelet_arg(in_file)} if in_file else {}
    node = nodes.Node(files, ["/usr/local/bin/k3s", "server", *arguments], "/k3s.service")

    assert system_reserved(tmp_path, node, is_audit=is_audit) == reserved


def test_configz_leaves_an_edit_of_the_unit_unchecked(tmp_path: Path) -> None:
    root = nodes.write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.RAISED)
    (tmp_path / "configz").write_text('{"kubeletconfig": {"maxPods": 110}}')

    config = KubeletReader(Host(str(root)), [tmp_path / "configz"]).config

    start = config.source.next_start if config else None
    assert start is not None
    assert not start.checks_file_flags
    assert [edit.flag for edit in start.edits] == ["system-reserved"]


def test_given_file_does_not_hide_a_misspelled_flag(tmp_path: Path) -> None:
    root = nodes.write_node(tmp_path, nodes.kubeadm_deb, nodes.MISSPELLED)

    with pytest.raises(InputError, match="kube-reserverd"):
        KubeletReader(Host(str(root)), [root / nodes.CONFIG]).config_or_gap()


@pytest.mark.parametrize(("is_audit", "reserved"), [(False, "2Gi"), (True, "1Gi")])
def test_edited_unit_of_k3s_applies_only_to_the_next_start(
    tmp_path: Path, is_audit: bool, reserved: str
) -> None:
    command = "/usr/local/bin/k3s server --kubelet-arg=system-reserved=memory="
    files = {
        "etc/systemd/system/k3s.service": nodes.service(f"ExecStart={command}2Gi"),
        "etc/rancher/k3s/config.yaml": nodes.kubelet_arg([nodes.SYSTEM]),
    }
    node = nodes.Node(files, f"{command}1Gi".split(), "/system.slice/k3s.service")

    assert system_reserved(tmp_path, node, is_audit=is_audit) == reserved


def test_unit_whose_file_is_gone_gives_way_to_k3s(tmp_path: Path) -> None:
    files = {
        nodes.UNIT: nodes.service("ExecStart=/usr/bin/kubelet --config=/absent.yaml"),
        "etc/rancher/k3s/config.yaml": nodes.kubelet_arg([nodes.SYSTEM]),
    }

    assert system_reserved(tmp_path, nodes.Node(files, [])) == "512Mi"


def test_default_location_can_hold_a_file_of_flags(tmp_path: Path) -> None:
    files = {"etc/kubernetes/kubelet.conf": f'KUBELET_ARGS="{nodes.SYSTEM}"'}

    assert system_reserved(tmp_path, nodes.Node(files, [])) == "512Mi"


@pytest.mark.parametrize(("is_running", "rejected"), [(True, []), (False, ["network-plugin"])])
def test_removed_flag_is_accepted_if_an_unknown_version_runs_with_it(
    tmp_path: Path, is_running: bool, rejected: list[str]
) -> None:
    flags = ["--network-plugin=cni"]
    edit = nodes.HEALTHY._replace(running=flags, flags=flags)
    root = nodes.write_node(tmp_path, nodes.kubeadm_deb, edit, is_running=is_running)
    (root / "memqos/kubelet-release").unlink()

    config = KubeletReader(Host(str(root))).config

    assert config is not None
    assert [fault.flag for fault in config.source.flag_faults] == rejected
