"""Tests for discovering and merging kubelet's configuration."""

import gzip
import json
from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.sources.node_config import find_node_config
from memqos.errors import HostIOError
from memqos.kubelet.config import KubeletConfig
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.kubelet.processes import add_process


REPORTS = Path(__file__).parents[3] / "data" / "inputs"
STATE = REPORTS / "memory-manager" / "overcommitted-state.json"
MACHINE = REPORTS / "memory-manager" / "overcommitted-machine.json"


def test_gzip_and_utf16_manifests_give_the_same_plan() -> None:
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
def test_k3s_drop_in_replaces_arguments_unless_it_appends(
    files: dict[str, str], policy: str, tmp_path: Path
) -> None:
    directory = tmp_path / "etc" / "rancher" / "k3s"
    (directory / "config.yaml.d").mkdir(parents=True)
    for name, text in files.items():
        (directory / name).write_text(text)
    config = KubeletReader(Host(str(tmp_path))).config
    assert config is not None
    assert config.memory_manager_policy == policy


def test_flags_without_a_policy_give_no_verdict(tmp_path: Path) -> None:
    flags = tmp_path / "kubeadm-flags.env"
    flags.write_text('KUBELET_KUBEADM_ARGS="--node-ip=192.0.2.1"\n')
    command = ("validate-checkpoint", STATE, "--machine-info", MACHINE, "--kubelet-config", flags)
    result = memqos(*command)
    assert (result.code, result.out) == (3, "")
    assert "does not specify memoryManagerPolicy" in result.err
    assert memqos(*command, "--memory-manager-policy", "None").code == 1


def test_plan_counts_the_pods_on_the_node_instead_of_their_controller(tmp_path: Path) -> None:
    container = {"name": "c", "resources": {"limits": {"memory": "1Gi"}}}
    spec = {"containers": [container]}

    def pod(name: str, node: str) -> dict[str, object]:
        owner = {"kind": "StatefulSet", "name": "db", "controller": True}
        metadata = {"name": name, "uid": name, "ownerReferences": [owner]}
        return {"kind": "Pod", "metadata": metadata, "spec": {**spec, "nodeName": node}}

    stored = {"name": "db", "uid": "db"}
    items = [
        {"kind": "StatefulSet", "metadata": stored, "spec": {"template": {"spec": spec}}},
        pod("db-0", "a"),
        pod("db-1", "b"),
    ]
    (tmp_path / "all.json").write_text(json.dumps({"kind": "List", "items": items}))
    (tmp_path / "node.json").write_text(json.dumps({"kind": "Node", "metadata": {"name": "a"}}))
    result = memqos(
        *("plan-cgroups", "-f", tmp_path / "all.json", "--node-file", tmp_path / "node.json"),
        *("--capacity", "memory=16Gi", "-o", "json"),
    )
    pods = [item["role"] for item in result.json["cgroups"] if item["role"].startswith("pod:")]
    assert pods == ["pod:Pod/default/db-0"]


def test_nested_drop_ins_are_merged_in_walk_order(fs: FakeFilesystem) -> None:
    add_process(Path("/"), 7, "kubelet", "--config-dir=/etc/conf.d")
    header = KUBELET_HEADER
    nested = f"{header}memoryManagerPolicy: Static\nkubeReserved: {{memory: 1Gi}}"
    fs.create_file("/etc/conf.d/10/a.conf", contents=nested)
    fs.create_file("/etc/conf.d/10.conf", contents=f"{header}kubeReserved: {{memory: 2Gi}}")
    fs.create_symlink("/etc/conf.d/loop", "/etc/conf.d")

    for config in (KubeletReader(Host()).config, KubeletReader(None, ["/etc/conf.d"]).config):
        assert config is not None
        assert (config.memory_manager_policy, config.kube_reserved["memory"]) == ("Static", "2Gi")


def test_k3s_config_is_read_from_the_path_in_its_unit(fs: FakeFilesystem) -> None:
    unit = "[Service]\nExecStart=/bin/k3s server --config=/etc/custom.yaml"
    fs.create_file("/etc/systemd/system/k3s.service", contents=unit)
    fs.create_file("/etc/custom.yaml", contents="kubelet-arg: [memory-manager-policy=Static]")

    config = KubeletReader(Host()).config
    assert config is not None
    assert config.memory_manager_policy == "Static"


FILE = KUBELET_HEADER + "memoryManagerPolicy: Static\nkubeReserved: {memory: 1Gi}\n"


DROP_IN = (
    "[Service]\nEnvironment='KUBELET_CONFIG_ARGS=--config=/etc/own.yaml --config-dir=/etc/own.d'\n"
    "EnvironmentFile=-/etc/default/kubelet\nEnvironmentFile=-/etc/missing\nExecStart=\n"
    "ExecStart=/usr/bin/kubelet $KUBELET_CONFIG_ARGS --system-reserved=memory=${RESERVED} "
    "$KUBELET_EXTRA_ARGS\n"
)


def read_config(fs: FakeFilesystem, files: dict[str, str]) -> KubeletConfig:
    """Read the configuration of a node with these files."""
    if "proc/7/cmdline" in files:
        add_process(Path("/"), 7, *files["proc/7/cmdline"].split("\0"))
    for name, text in files.items():
        if name != "proc/7/cmdline":
            fs.create_file(f"/{name}", contents=text)
    config = KubeletReader(Host()).config
    assert config is not None
    return config


@pytest.mark.parametrize("location", ["proc/7/cmdline", "etc/systemd/system/k3s-agent.service"])
def test_discovery_appends_k3s_arguments_to_those_of_its_config_file(
    location: str, fs: FakeFilesystem
) -> None:
    command = "/bin/k3s agent --kubelet-arg=memory-manager-policy=Static"
    is_unit = location.endswith(".service")
    text = f"[Service]\nExecStart={command}\n" if is_unit else command.replace(" ", "\0")
    file = "kubelet-arg: [kube-reserved=memory=1, memory-manager-policy=None]"

    config = read_config(fs, {location: text, "etc/rancher/k3s/config.yaml": file})

    assert (config.memory_manager_policy, config.kube_reserved["memory"]) == ("Static", "1")


@pytest.mark.parametrize(
    ("in_file", "in_unit", "source"),
    [
        ("kube-reserved=memory=1", "max-pods=9", "config.yaml"),
        ("reserved-memory=0:memory=1", "fail-swap-on=false", "config.yaml"),
        ("fail-swap-on=false", "reserved-memory=0:memory=1", "k3s.service"),
    ],
)
def test_source_of_k3s_is_the_place_that_advice_must_edit(
    in_file: str, in_unit: str, source: str, fs: FakeFilesystem
) -> None:
    unit = f"[Service]\nExecStart=/bin/k3s server --kubelet-arg={in_unit}"
    fs.create_file("/etc/systemd/system/k3s.service", contents=unit)
    fs.create_file("/etc/rancher/k3s/config.yaml", contents=f"kubelet-arg: ['{in_file}']")

    found = find_node_config(Host())

    assert found is not None
    assert Path(found[0]).name == source


def test_discovery_applies_k0s_unit_arguments_over_the_file(fs: FakeFilesystem) -> None:
    unit = "[Service]\nExecStart=/bin/k0s worker --kubelet-extra-args=--kube-reserved=memory=4Gi\n"
    files = {"var/lib/k0s/kubelet-config.yaml": FILE, "etc/systemd/system/k0sworker.service": unit}

    config = read_config(fs, files)

    assert (config.memory_manager_policy, config.kube_reserved["memory"]) == ("Static", "4Gi")


def test_discovery_uses_the_unit_of_a_stopped_kubelet(fs: FakeFilesystem) -> None:
    config = read_config(
        fs,
        {
            "etc/own.yaml": FILE,
            "etc/own.d/10.conf": KUBELET_HEADER + "kubeReserved: {memory: 2Gi}\n",
            "etc/own.d/20.yaml": KUBELET_HEADER + "kubeReserved: {memory: 3Gi}\n",
            "usr/lib/systemd/system/kubelet.service": "[Service]\nExecStart=/usr/bin/kubelet\n",
            "etc/systemd/system/kubelet.service.d/10-kubeadm.conf": DROP_IN,
            "etc/default/kubelet": "# own\nRESERVED=4Gi\n"
            'KUBELET_EXTRA_ARGS="--reserved-memory=0:memory=5Gi --v=2"\n',
        },
    )

    assert (config.memory_manager_policy, dict(config.kube_reserved)) == (
        "Static",
        {"memory": "2Gi"},
    )
    assert dict(config.system_reserved) == {"memory": "4Gi"}
    assert [str(item.limits["memory"]) for item in config.reserved_memory] == ["5Gi"]


def test_discovery_ignores_commented_unit_lines(fs: FakeFilesystem) -> None:
    config = read_config(
        fs,
        {
            "etc/systemd/system/k3s.service": "[Service]\n"
            "# ExecStart=/bin/k3s server --kubelet-arg=memory-manager-policy=None\n"
            "ExecStart=/bin/k3s server\n",
            "etc/rancher/k3s/config.yaml": "kubelet-arg: [kube-reserved=memory=2Gi]\n",
        },
    )

    assert dict(config.kube_reserved) == {"memory": "2Gi"}


def test_discovery_raises_if_the_config_flag_names_a_missing_file(fs: FakeFilesystem) -> None:
    with pytest.raises(HostIOError, match=r"etc/own\.yaml"):
        read_config(fs, {"proc/7/cmdline": "/usr/bin/kubelet\0--config=/etc/own.yaml\0"})


def test_referenced_file_is_not_reported_missing_when_passed(tmp_path: Path) -> None:
    (tmp_path / "kubelet.env").write_text("ARGS='--config=/etc/kubelet.yaml --v=2'\n")
    (tmp_path / "kubelet.yaml").write_text(FILE)

    alone = KubeletReader(None, [tmp_path / "kubelet.env"]).config
    both = KubeletReader(None, [tmp_path / "kubelet.env", tmp_path / "kubelet.yaml"]).config

    assert alone is not None
    assert both is not None
    assert [len(alone.notes), len(both.notes)] == [1, 0]


def test_discovery_merges_rke2_file_drop_ins_and_arguments(fs: FakeFilesystem) -> None:
    config = read_config(
        fs,
        {
            "etc/rancher/rke2/config.yaml": "kubelet-arg:\n- config=/etc/own.yaml\n"
            "- system-reserved=memory=3Gi\n",
            "etc/own.yaml": FILE,
            "var/lib/rancher/rke2/agent/etc/kubelet.conf.d/00-rke2-defaults.conf": "kind: "
            "KubeletConfiguration\nevictionHard: {nodefs.available: 5%}\n",
            "var/lib/rancher/rke2/agent/etc/kubelet.conf.d/10-own.conf": "kind: "
            "KubeletConfiguration\nkubeReserved: {memory: 2Gi}\n",
        },
    )

    assert config.memory_manager_policy == "Static"
    assert dict(config.kube_reserved) == {"memory": "2Gi"}
    assert dict(config.system_reserved) == {"memory": "3Gi"}
    assert not config.source.is_overlay


def test_discovery_reads_k3s_drop_ins_without_a_config_file(fs: FakeFilesystem) -> None:
    directory = "var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
    drop_in = f"{FILE}evictionHard: {{nodefs.available: 5%}}\n"

    config = read_config(fs, {f"{directory}/00-k3s-defaults.conf": drop_in})

    assert (config.memory_manager_policy, config.memory_available) == ("Static", None)


#: The units and environment files of each distribution.
DISTRIBUTIONS = {
    "OpenShift": {
        "etc/node-sizing.env": "SYSTEM_RESERVED_MEMORY=4Gi\nSYSTEM_RESERVED_CPU=500m\n",
        "etc/systemd/system/kubelet.service": "[Service]\nEnvironmentFile=/etc/node-sizing.env\n"
        "ExecStart=/usr/local/bin/kubenswrapper \\\n  /usr/bin/kubelet --config=/etc/own.yaml \\\n"
        "  --system-reserved=cpu=${SYSTEM_RESERVED_CPU},memory=${SYSTEM_RESERVED_MEMORY} --v=2\n",
    },
    "EKS": {
        "etc/eks/kubelet/environment": 'NODEADM_KUBELET_ARGS="--config=/etc/own.yaml '
        '--config-dir=/etc/own.d"\n',
        "etc/own.d/40-nodeadm.conf": KUBELET_HEADER + "systemReserved: {memory: 4Gi}\n",
        "etc/systemd/system/kubelet.service": "[Service]\n"
        "EnvironmentFile=/etc/eks/kubelet/environment\n"
        "ExecStart=/usr/bin/kubelet $NODEADM_KUBELET_ARGS\n",
    },
    "AKS": {
        "etc/default/kubelet": "KUBELET_FLAGS=--system-reserved=memory=4Gi --cloud-provider=x \n",
        "etc/systemd/system/kubelet.service": "[Service]\nEnvironmentFile=/etc/default/kubelet\n"
        'ExecStartPre=/bin/bash -c "if [ $(mount | grep x) ]; then exit; fi"\n'
        "ExecStart=/usr/local/bin/kubelet --enable-server $KUBELET_CONFIG_FILE_FLAGS "
        "$KUBELET_FLAGS\n",
        "etc/systemd/system/kubelet.service.d/10-componentconfig.conf": "[Service]\n"
        'Environment="KUBELET_CONFIG_FILE_FLAGS=--config /etc/own.yaml"\n',
    },
}


@pytest.mark.parametrize("name", DISTRIBUTIONS)
def test_discovery_finds_distribution_specific_overrides(name: str, fs: FakeFilesystem) -> None:
    config = read_config(fs, {"etc/own.yaml": FILE, **DISTRIBUTIONS[name]})

    assert (config.memory_manager_policy, config.system_reserved["memory"]) == ("Static", "4Gi")
