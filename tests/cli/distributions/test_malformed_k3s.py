"""A syntax error in the configuration of k3s hides the flags that its kubelet runs with."""

from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from tests.support.commands.program import memqos
from tests.support.kubelet import installations as nodes
from tests.support.kubelet.processes import add_process


FILE = "etc/rancher/k3s/config.yaml"


@pytest.mark.parametrize("arguments", [[], ["--kubelet-arg=v=2"]])
def test_running_node_is_audited_and_saved(tmp_path: Path, arguments: list[str]) -> None:
    root, snapshot = tmp_path / "node", tmp_path / "snapshot"
    nodes.write_node(root, nodes.k3s, nodes.HEALTHY, is_running=False)
    (root / FILE).write_text("kubelet-arg: [")
    pods = root / "sys/fs/cgroup/kubepods.slice"
    pods.mkdir(parents=True)
    (pods.parent / "cgroup.controllers").write_text("memory\n")
    for name, value in {"min": 0, "low": 0, "high": "max", "max": "max", "current": 0}.items():
        (pods / f"memory.{name}").write_text(f"{value}\n")
    assert memqos("snapshot", "--root", root, snapshot).code == 3

    add_process(root, 900, "k3s", "server", *arguments, cgroup="0::/system.slice/k3s.service\n")

    assert memqos("snapshot", "--root", root, snapshot).code == 0
    for path in (root, snapshot):
        assert KubeletReader(Host(str(path))).for_audit().config_or_gap()[0] is None
        for command, code in (("audit-cgroups", 0), ("validate-checkpoint", 3)):
            result = memqos(command, "--root", path)
            assert result.code == code
            assert FILE in result.err
