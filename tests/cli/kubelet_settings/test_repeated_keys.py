"""Tests for repeated keys in kubelet's files. The values are those of kubelet 1.37.2."""

import shutil
from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.errors import InputError
from memqos.kubelet.config import require_settings
from memqos.kubelet.sources.files.loader import parse_kubelet
from tests.support.commands.program import memqos
from tests.support.memory_manager.boots import EXAMPLE


YAML = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n%s\n"
JSON = '{"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", %s}'
REPEATED = YAML % "maxPods: 1\nmaxPods: 2"


@pytest.mark.parametrize(
    ("text", "reserved"),
    [
        (YAML % "kubeReserved: {memory: 1Gi}\nkubeReserved: {cpu: '1'}", {"cpu": "1"}),
        (YAML % "kubeReserved: {memory: 1Gi, memory: 2Gi}", {"memory": "2Gi"}),
        (YAML % "kubeReserved: {memory: 1Gi}\nkubeReserved:", {}),
        (YAML % "kubeReserved: {memory: 1Gi}" + YAML % "", {"memory": "1Gi"}),
        (JSON % '"kubeReserved": {"memory": "1Gi", "memory": "2Gi"}', {"memory": "2Gi"}),
        (
            JSON % '"kubeReserved": {"memory": "1Gi"}, "kubeReserved": {"cpu": "1"}',
            {"memory": "1Gi", "cpu": "1"},
        ),
    ],
)
def test_main_file_is_decoded_leniently(text: str, reserved: dict[str, str]) -> None:
    config = parse_kubelet(text)

    assert config.kube_reserved == reserved
    assert len(config.notes) == 1


@pytest.mark.parametrize(
    "text",
    [
        JSON % '"memoryManagerPolicy": "Static", "memoryManagerPolicy": null',
        JSON % '"reservedMemory": [{"numaNode": 1}], "reservedMemory": [{"limits": {}}]',
        "kubelet-arg: [max-pods=1]\nkubelet-arg: [max-pods=2]",
    ],
)
def test_repetition_that_is_not_modeled_is_refused(text: str) -> None:
    with pytest.raises(InputError, match="duplicate key"):
        parse_kubelet(text)


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
def test_node_with_appended_settings_keeps_its_verdict(command: str, tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLE, tmp_path / "node")
    file = root / "var/lib/kubelet/config.yaml"
    file.write_text(f"memoryManagerPolicy: None\n{file.read_text()}")

    result, original = (memqos(command, "--root", node, "-ojson") for node in (root, EXAMPLE))

    assert result.code == original.code != 3
    assert len(result.json["findings"]) == len(original.json["findings"])


@pytest.mark.parametrize("names", [["a.conf"], ["main.yaml", "a.conf"]])
def test_named_drop_in_is_decoded_strictly(names: list[str], tmp_path: Path) -> None:
    (tmp_path / "main.yaml").write_text(YAML % "maxPods: 3")
    (tmp_path / names[-1]).write_text(REPEATED)

    with pytest.raises(InputError, match="in a drop-in"):
        _ = KubeletReader(None, [tmp_path / name for name in names]).config


def test_drop_in_of_a_node_is_decoded_strictly(tmp_path: Path) -> None:
    directory = tmp_path / "etc/kubernetes/kubelet/config.json.d"
    directory.mkdir(parents=True)
    (directory.parent / "config.json").write_text(JSON % '"maxPods": 3')
    (directory / "a.conf").write_text(REPEATED)

    with pytest.raises(InputError, match="in a drop-in"):
        require_settings(KubeletReader(Host(str(tmp_path))).config, None)
