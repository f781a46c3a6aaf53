"""Files as nodes, shells and other systems hold them."""

import gzip
import json
import subprocess
from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.files import read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroups import read_cgroups
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.errors import HostIOError
from tests.support.processes import add_process
from tests.support.program import PROGRAM, memqos


REPORTS = Path(__file__).parents[2] / "data" / "reports"
STATE = REPORTS / "drift" / "overcommitted-state.json"
MACHINE = REPORTS / "drift" / "overcommitted-machine.json"


def test_packed_and_wide_text(tmp_path: Path) -> None:
    """Gzip is unpacked, UTF-16 becomes UTF-8; neither without a bound."""
    file = tmp_path / "f"
    file.write_bytes(gzip.compress(b"kind"))
    assert read_input(str(file)) == b"kind"
    file.write_text("kind", encoding="utf-16")
    assert read_input(str(file)) == b"kind"
    file.write_bytes(gzip.compress(bytes(1000)))
    with pytest.raises(HostIOError, match="after decompression"):
        read_input(str(file), limit=999)


def test_packed_and_wide_manifests() -> None:
    """Manifests are read as they are streamed, and no less forgivingly."""
    text = "kind: Pod\nmetadata: {name: a} # ä\nspec: {containers: [{name: c}]}\n"
    plans = [
        memqos("plan-cgroups", "-f", "-", stdin=data)
        for data in (text.encode(), gzip.compress(text.encode()), text.encode("utf-16"))
    ]
    assert [plan.code for plan in plans] == [0, 0, 0]
    assert plans[0].out == plans[1].out == plans[2].out


@pytest.mark.parametrize(
    ("files", "policy"),
    [
        ({"config.yaml": "token: x\n"}, "None"),
        ({"config.yaml": "kubelet-arg: [memory-manager-policy=Static]\n"}, "Static"),
        (
            {
                "config.yaml": "kubelet-arg: [memory-manager-policy=Static]\n",
                "config.yaml.d/1.yaml": "kubelet-arg: [max-pods=50]\n",
            },
            "None",
        ),
        (
            {
                "config.yaml": "kubelet-arg: [memory-manager-policy=Static]\n",
                "config.yaml.d/1.yaml": "kubelet-arg+: [max-pods=50]\n",
            },
            "Static",
        ),
    ],
)
def test_k3s_and_its_drop_ins(files: dict[str, str], policy: str, tmp_path: Path) -> None:
    """The last list counts, and `kubelet-arg+` adds to it."""
    folder = tmp_path / "etc" / "rancher" / "k3s"
    (folder / "config.yaml.d").mkdir(parents=True)
    for name, text in files.items():
        (folder / name).write_text(text)
    config = read_kubelet_config(host=Host(str(tmp_path)))
    assert config is not None
    assert config.memory_manager_policy == policy


def test_a_tree_that_tar_copied(tmp_path: Path) -> None:
    """Files of a cgroup say that they are empty, so tar keeps nothing of them."""
    (tmp_path / "kubepods").mkdir()
    (tmp_path / "kubepods" / "memory.min").touch()
    with pytest.raises(HostIOError, match="tar cannot copy cgroup files"):
        read_cgroups(root=str(tmp_path))


def test_flags_without_the_policy(tmp_path: Path) -> None:
    """They are no reason to give up a checkpoint of the policy Static."""
    flags = tmp_path / "kubeadm-flags.env"
    flags.write_text('KUBELET_KUBEADM_ARGS="--node-ip=192.0.2.1"\n')
    command = ("validate-checkpoint", STATE, "--machine-info", MACHINE, "--kubelet-config", flags)
    answer = memqos(*command)
    assert (answer.code, answer.out) == (3, "")
    assert "does not specify memoryManagerPolicy" in answer.err
    assert memqos(*command, "--memory-manager-policy", "None").code == 1


def test_pods_beside_what_controls_them(tmp_path: Path) -> None:
    """As `kubectl get all` prints them; the pods count where they run."""
    container = {"name": "c", "resources": {"limits": {"memory": "1Gi"}}}
    spec = {"containers": [container]}

    def pod(name: str, node: str) -> dict[str, object]:
        owner = {"kind": "StatefulSet", "name": "db", "controller": True}
        metadata = {"name": name, "uid": name, "ownerReferences": [owner]}
        return {"kind": "Pod", "metadata": metadata, "spec": {**spec, "nodeName": node}}

    items = [
        {"kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {"template": {"spec": spec}}},
        pod("db-0", "a"),
        pod("db-1", "b"),
    ]
    (tmp_path / "all.json").write_text(json.dumps({"kind": "List", "items": items}))
    (tmp_path / "node.json").write_text(json.dumps({"kind": "Node", "metadata": {"name": "a"}}))
    answer = memqos(
        *("plan-cgroups", "-f", tmp_path / "all.json", "--node-file", tmp_path / "node.json"),
        *("--capacity", "memory=16Gi", "-o", "json"),
    )
    pods = [item["role"] for item in answer.json["cgroups"] if item["role"].startswith("pod:")]
    assert pods == ["pod:Pod/default/db-0"]


def test_a_snapshot_through_a_pipe() -> None:
    """`memqos snapshot - | memqos … --root -`, as over ssh."""
    node = Path(__file__).parents[3] / "examples" / "kep-6232"
    packed = subprocess.run(
        [PROGRAM, "snapshot", "-", "--root", node], capture_output=True, check=False
    ).stdout
    command = ("validate-checkpoint", "-o", "json", "--root")
    piped, direct = memqos(*command, "-", stdin=packed), memqos(*command, node)
    assert (piped.code, piped.json["driftPerNode"]) == (0, direct.json["driftPerNode"])
    assert memqos(*command, "-", stdin=b"no archive").code in (2, 3)


def test_nested_drop_ins_are_merged_in_walk_order(fs: FakeFilesystem) -> None:
    add_process(Path("/"), 7, "kubelet", "--config-dir=/etc/conf.d")
    header = "kind: KubeletConfiguration\n"
    nested = f"{header}memoryManagerPolicy: Static\nkubeReserved: {{memory: 1Gi}}"
    fs.create_file("/etc/conf.d/10/a.conf", contents=nested)
    fs.create_file("/etc/conf.d/10.conf", contents=f"{header}kubeReserved: {{memory: 2Gi}}")
    fs.create_symlink("/etc/conf.d/loop", "/etc/conf.d")

    for config in (read_kubelet_config(host=Host()), read_kubelet_config("/etc/conf.d")):
        assert config is not None
        assert (config.memory_manager_policy, config.kube_reserved["memory"]) == ("Static", "2Gi")


def test_k3s_config_is_read_from_the_path_in_its_unit(fs: FakeFilesystem) -> None:
    unit = "[Service]\nExecStart=/bin/k3s server --config=/etc/custom.yaml"
    fs.create_file("/etc/systemd/system/k3s.service", contents=unit)
    fs.create_file("/etc/custom.yaml", contents="kubelet-arg: [memory-manager-policy=Static]")

    config = read_kubelet_config(host=Host())
    assert config is not None
    assert config.memory_manager_policy == "Static"
