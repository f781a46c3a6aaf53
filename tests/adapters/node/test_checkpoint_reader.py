"""What is known of the kubelet that runs on a node."""

import shutil
from pathlib import Path

import pytest
from attrs import evolve
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import (
    _check_local_machine,
    find_unit,
    read_node_inputs,
    read_validation_input,
)
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.errors import HostIOError, InputError
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager import Machine, validate_checkpoint
from tests.support.processes import add_process


DRIFTED = Path(__file__).parents[3] / "examples/kep-6232"


@pytest.mark.parametrize(
    ("cgroup", "unit"),
    [
        ("0::/system.slice/kubelet.service\n", "kubelet"),
        ("0::/system.slice/snap.kubelet-eks.daemon.service\n", "snap.kubelet-eks.daemon"),
        ("0::/\n", "kubelet"),
    ],
)
def test_unit(cgroup: str, unit: str, tmp_path: Path) -> None:
    """The unit to stop is that of the running kubelet, and none without systemd."""
    add_process(tmp_path, 4711, "kubelet", cgroup=cgroup)
    assert find_unit(Host(str(tmp_path))) is None
    (tmp_path / "run/systemd/system").mkdir(parents=True)

    assert find_unit(Host(str(tmp_path))) == unit


def test_read_start() -> None:
    """A saved node is read with its own configuration, which tells the release."""
    start = read_validation_input(str(DRIFTED))

    assert (start.minor_version, start.version_assumed) == (37, True)
    assert validate_checkpoint(start).starts


FILE = "kind: KubeletConfiguration\nmemoryManagerPolicy: Static\nkubeReserved: {memory: 1Gi}\n"
DROP_IN = (
    "[Service]\nEnvironment='KUBELET_CONFIG_ARGS=--config=/etc/own.yaml --config-dir=/etc/own.d'\n"
    "EnvironmentFile=-/etc/default/kubelet\nEnvironmentFile=-/etc/missing\nExecStart=\n"
    "ExecStart=/usr/bin/kubelet $KUBELET_CONFIG_ARGS --system-reserved=memory=${RESERVED} "
    "$KUBELET_EXTRA_ARGS\n"
)


def read_config(root: Path, files: dict[str, str]) -> KubeletConfig:
    """Read the configuration of a node with these files."""
    if "proc/7/cmdline" in files:
        add_process(root, 7, *files["proc/7/cmdline"].split("\0"))
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    config = read_kubelet_config(host=Host(str(root)))
    assert config is not None
    return config


@pytest.mark.parametrize("place", ["proc/7/cmdline", "etc/systemd/system/k3s-agent.service"])
def test_arguments_of_k3s(place: str, tmp_path: Path) -> None:
    """Those of the command take the place of those in its file, wherever the command is seen."""
    command = "/bin/k3s agent --kubelet-arg=memory-manager-policy=Static"
    is_unit = place.endswith(".service")
    text = f"[Service]\nExecStart={command}\n" if is_unit else command.replace(" ", "\0")
    file = "kubelet-arg: [kube-reserved=memory=1]"

    config = read_config(tmp_path, {place: text, "etc/rancher/k3s/config.yaml": file})

    assert (config.memory_manager_policy, dict(config.kube_reserved)) == ("Static", {})


def test_arguments_of_k0s(tmp_path: Path) -> None:
    """They lie over its file, and are in its unit."""
    unit = "[Service]\nExecStart=/bin/k0s worker --kubelet-extra-args=--kube-reserved=memory=4Gi\n"
    files = {"var/lib/k0s/kubelet-config.yaml": FILE, "etc/systemd/system/k0sworker.service": unit}

    config = read_config(tmp_path, files)

    assert (config.memory_manager_policy, config.kube_reserved["memory"]) == ("Static", "4Gi")


def test_a_kubelet_that_is_down(tmp_path: Path) -> None:
    """Its unit says with which files and flags it will start; kubelet reads *.conf alone."""
    config = read_config(
        tmp_path,
        {
            "etc/own.yaml": FILE,
            "etc/own.d/10.conf": "kind: KubeletConfiguration\nkubeReserved: {memory: 2Gi}\n",
            "etc/own.d/20.yaml": "kind: KubeletConfiguration\nkubeReserved: {memory: 3Gi}\n",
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


def test_a_comment_in_the_unit_of_k3s(tmp_path: Path) -> None:
    """An argument that is commented out does not count; that in the file does."""
    config = read_config(
        tmp_path,
        {
            "etc/systemd/system/k3s.service": "[Service]\n"
            "# ExecStart=/bin/k3s server --kubelet-arg=memory-manager-policy=None\n"
            "ExecStart=/bin/k3s server\n",
            "etc/rancher/k3s/config.yaml": "kubelet-arg: [kube-reserved=memory=2Gi]\n",
        },
    )

    assert dict(config.kube_reserved) == {"memory": "2Gi"}


def test_a_file_that_a_flag_names(tmp_path: Path) -> None:
    """Where it is missing, defaults would be another kubelet's."""
    with pytest.raises(HostIOError, match=r"etc/own\.yaml"):
        read_config(tmp_path, {"proc/7/cmdline": "/usr/bin/kubelet\0--config=/etc/own.yaml\0"})


def test_a_file_that_is_given_too(tmp_path: Path) -> None:
    """It is no longer said to be missing."""
    (tmp_path / "kubelet.env").write_text("ARGS='--config=/etc/kubelet.yaml --v=2'\n")
    (tmp_path / "kubelet.yaml").write_text(FILE)

    alone = read_kubelet_config(tmp_path / "kubelet.env")
    both = read_kubelet_config([tmp_path / "kubelet.env", tmp_path / "kubelet.yaml"])

    assert alone is not None
    assert both is not None
    assert [len(alone.notes), len(both.notes)] == [1, 0]


def test_files_of_k3s_and_rke2(tmp_path: Path) -> None:
    """An argument can name a file; drop-ins lie over it, and the other arguments over both."""
    config = read_config(
        tmp_path,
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
    assert config.unspecified_fields == ()


def test_drop_ins_of_k3s_alone(tmp_path: Path) -> None:
    """They need no file in /etc/rancher, and leave kubelet without a threshold for memory."""
    folder = "var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
    drop_in = f"{FILE}evictionHard: {{nodefs.available: 5%}}\n"

    config = read_config(tmp_path, {f"{folder}/00-k3s-defaults.conf": drop_in})

    assert (config.memory_manager_policy, config.memory_available) == ("Static", None)


def test_a_checkpoint_from_elsewhere(tmp_path: Path) -> None:
    """Compared with this machine, it is named; not so the node's own, or one with its machine."""
    here, elsewhere = Host("/"), Host(str(tmp_path))
    same = read_validation_input(str(DRIFTED))

    assert "with this machine" in _check_local_machine(here, "state.json", None, same)[0]
    assert _check_local_machine(here, None, None, same) == ()
    assert (
        _check_local_machine(here, "/var/lib/kubelet/memory_manager_state.backup", None, same)
        == ()
    )
    assert _check_local_machine(here, "state.json", "machine.json", same) == ()
    assert _check_local_machine(elsewhere, "state.json", None, same) == ()


def test_mismatch_on_a_machine_without_kubelet_raises(fs: FakeFilesystem) -> None:
    """Where no kubelet has run, a difference says nothing about the node that it comes from."""
    fs.add_real_directory(DRIFTED)
    healthy = read_validation_input(str(DRIFTED))
    drifted = evolve(healthy, drift_tolerance="off")
    one_node = Machine(healthy.machine.nodes[:1], healthy.machine.capacity_bytes)

    for start in (drifted, evolve(healthy, machine=one_node)):
        with pytest.raises(InputError, match="where no kubelet has run"):
            _check_local_machine(Host("/"), "state.json", None, start)


def test_checkpoint_next_to_pods_is_compared_with_this_machine(fs: FakeFilesystem) -> None:
    """Beside its pods, as in /var/lib/k0s/kubelet, a checkpoint may be this machine's own."""
    fs.add_real_directory(DRIFTED)
    fs.create_dir("/data/pods")
    drifted = evolve(read_validation_input(str(DRIFTED)), drift_tolerance="off")

    assert _check_local_machine(Host("/"), "/data/state.json", None, drifted)


def test_a_root_in_place_of_a_checkpoint(tmp_path: Path) -> None:
    """The option that reads it is named."""
    with pytest.raises(InputError, match="is a directory"):
        read_node_inputs(Host("/"), checkpoint=str(tmp_path))
    for kind in ("tar", "gztar"):
        archive = shutil.make_archive(str(tmp_path / "node"), kind, "examples/kep-6232")
        with pytest.raises(InputError, match="is a snapshot"):
            read_node_inputs(Host("/"), checkpoint=archive)


#: what starts kubelet there, after each one's own units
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
        "etc/own.d/40-nodeadm.conf": "kind: KubeletConfiguration\nsystemReserved: {memory: 4Gi}\n",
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
def test_distributions_while_kubelet_is_down(name: str, tmp_path: Path) -> None:
    """What each sets beside kubelet's file is found."""
    config = read_config(tmp_path, {"etc/own.yaml": FILE, **DISTRIBUTIONS[name]})

    assert (config.memory_manager_policy, config.system_reserved["memory"]) == ("Static", "4Gi")
