"""Tests for finding the name of the Node."""

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.node_name import read_node_name


@pytest.mark.parametrize(
    ("root", "flags", "name"),
    [
        ("/", "--kubeconfig=/a", "worker-1"),
        ("/", "--kubeconfig=/a --cloud-provider=external --hostname-override b.io", "b.io"),
        ("/", "--kubeconfig=/a --cloud-provider=aws", None),
        ("/", "--v=2", None),
        ("/host/", "--kubeconfig=/a", None),
        ("/host/", "--kubeconfig=/a --hostname-override=b", "b"),
    ],
)
def test_node_name_is_returned_only_if_the_flags_determine_it(
    root: str, flags: str, name: str | None, fs: FakeFilesystem
) -> None:
    unit = f"[Service]\nExecStart=/usr/bin/kubelet {flags}\n"
    fs.create_file(f"{root}etc/systemd/system/kubelet.service", contents=unit)
    fs.create_file(f"{root}proc/sys/kernel/hostname", contents="Worker-1\n")
    fs.create_file(f"{root}etc/hostname", contents="Worker-1\n")
    fs.create_dir(f"{root}run/systemd/system")

    assert read_node_name(Host(root)) == name


def test_hostname_of_a_pod_in_a_chroot_is_not_the_node_name(fs: FakeFilesystem) -> None:
    unit = "[Service]\nExecStart=/usr/bin/kubelet --kubeconfig=/a\n"
    fs.create_file("/etc/systemd/system/kubelet.service", contents=unit)
    fs.create_file("/proc/sys/kernel/hostname", contents="debug-x7k2p\n")
    fs.create_file("/etc/hostname", contents="worker-1\n")
    fs.create_dir("/run/systemd/system")

    assert read_node_name(Host("/")) is None
