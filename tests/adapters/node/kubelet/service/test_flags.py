"""Tests for finding kubelet's flags and root directory on a node."""

from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem
from pyfakefs.helpers import set_uid

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.processes import read_process
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir
from memqos.errors import HostIOError, InputError
from tests.support.kubelet.processes import POD_CGROUP, add_process


pytestmark = pytest.mark.usefixtures("fs")

UNITS = "/etc/systemd/system"
START = "[Service]\nExecStart="


@pytest.mark.parametrize(
    "files",
    [
        {f"{UNITS}/kubelet.service": f"{START}/bin/kubelet --root-dir /data/kubelet/"},
        {
            "/lib/systemd/system/kubelet.service": f"{START}/bin/kubelet --root-dir=/old $ARGS",
            f"{UNITS}/kubelet.service.d/1.conf": "[Service]\nEnvironmentFile=/etc/flags",
            "/etc/flags": "ARGS=--root-dir=/data/kubelet",
        },
        {f"{UNITS}/k3s.service": f"{START}/bin/k3s server --kubelet-arg=root-dir=/data/kubelet"},
        {"/etc/rancher/rke2/config.yaml.d/1.yaml": "kubelet-arg+: root-dir=/data/kubelet"},
        {f"{UNITS}/k0sworker.service": f"{START}/bin/k0s worker --data-dir=/data"},
        {"/var/lib/kubelet/kubeadm-flags.env": 'KUBELET_KUBEADM_ARGS="--root-dir=/data/kubelet"'},
        {
            f"{UNITS}/k3s.service": f"{START}/bin/k3s server -c /etc/custom.yaml",
            "/etc/custom.yaml": "kubelet-arg: [root-dir=/data/kubelet]",
        },
        {
            f"{UNITS}/rke2-agent.service": f"{START}/bin/rke2 agent\nEnvironmentFile=/etc/env",
            "/etc/env": "RKE2_CONFIG_FILE=/etc/custom.yaml",
            "/etc/custom.yaml": "kubelet-arg: [root-dir=/data/kubelet]",
        },
        {
            f"{UNITS}/k3s.service": f"{START}/bin/k3s server --kubelet-arg=max-pods=250",
            "/etc/rancher/k3s/config.yaml": "kubelet-arg: [root-dir=/data/kubelet]",
        },
    ],
    ids=["unit", "drop-in", "k3s", "rke2", "k0s", "kubeadm", "k3s-custom", "rke2-custom", "both"],
)
def test_root_dir_of_stopped_kubelet_comes_from_files(
    files: dict[str, str], fs: FakeFilesystem
) -> None:
    """The root directory comes from units and flag files, never from a pod's process."""
    add_process(Path("/"), 7, "kubelet", "--root-dir=/evil", cgroup=POD_CGROUP)
    for path, text in files.items():
        fs.create_file(path, contents=text)

    assert find_root_dir(Host()) == "/data/kubelet"


def test_root_dir_of_microk8s_is_expanded(fs: FakeFilesystem) -> None:
    """MicroK8s refers to its snap's directory by a variable."""
    flag = "--root-dir=${SNAP_COMMON}/var/lib/kubelet\n"
    fs.create_file("/var/snap/microk8s/current/args/kubelet", contents=flag)

    assert find_root_dir(Host()) == "/var/snap/microk8s/common/var/lib/kubelet"


@pytest.mark.parametrize(
    "command",
    [
        "kubelet --root-dir=/data",
        "hyperkube kubelet --root-dir /data",
        "k3s agent --kubelet-arg root-dir=/data",
    ],
)
def test_root_dir_of_running_kubelet_overrides_the_unit(command: str, fs: FakeFilesystem) -> None:
    """The unit may have changed since kubelet started."""
    fs.create_file(f"{UNITS}/kubelet.service", contents=f"{START}/bin/kubelet --root-dir=/new")
    add_process(Path("/"), 7, *command.split())

    assert find_root_dir(Host()) == "/data"


@pytest.mark.parametrize("directories", [["data"], [""], ["/$DISK"], ["/a", "/b"]])
def test_ambiguous_root_dir_raises(directories: list[str]) -> None:
    """The default directory is not a safe guess."""
    for pid, directory in enumerate(directories, 7):
        add_process(Path("/"), pid, "kubelet", f"--root-dir={directory}")

    with pytest.raises(InputError, match="--root-dir"):
        find_root_dir(Host())


def test_several_kubelets_must_agree_on_the_configuration() -> None:
    """Flags that do not affect memory may differ."""
    add_process(Path("/"), 7, "kubelet", "--config=/a")
    add_process(Path("/"), 8, "kubelet", "--config", "/a", "--v=2")
    assert read_process(Host())[1] == {"config": ["/a"]}

    add_process(Path("/"), 9, "kubelet", "--config=/b")
    with pytest.raises(InputError, match="7, 8, 9 have different configurations"):
        read_process(Host())[1]


def test_config_flag_of_k3s_is_not_a_kubelet_flag() -> None:
    """The --config file of k3s holds the join token, not a KubeletConfiguration."""
    add_process(Path("/"), 7, "k3s", "server", "--config=/etc/k3s.yaml")

    assert read_process(Host())[1] == {}


@pytest.mark.parametrize("path", ["/etc/flags", f"{UNITS}/kubelet.service.d/1.conf"])
def test_unreadable_unit_file_does_not_imply_the_default_root_dir(
    path: str, fs: FakeFilesystem
) -> None:
    unit = f"{START}/bin/kubelet $ARGS\nEnvironmentFile=-/etc/flags"
    fs.create_file(f"{UNITS}/kubelet.service", contents=unit)
    fs.create_file(path, st_mode=0o000)
    set_uid(1000)

    with pytest.raises(HostIOError, match=path):
        find_root_dir(Host())
