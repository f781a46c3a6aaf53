"""Tests for identifying kubelet among processes."""

from typing import Any

import pytest

from memqos.kubelet.process import Process, identify_kubelet


KUBELET = Process(
    pid=812,
    status="Uid:\t0\t0\t0\t0\nNSpid:\t812\n",
    cgroup="0::/system.slice/kubelet.service\n",
    argv=("/usr/bin/kubelet", "--v=2"),
)
INIT = Process(pid=1, name="systemd")


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"argv": ("/usr/local/bin/k3s server",)},
        {"argv": ("k3s", "--debug", "-d", "/data", "agent")},
        {"argv": ("/snap/microk8s/7/kubelite", "--kubelet-args-file=/args")},
        {"argv": ("/hyperkube", "kubelet")},
        {"argv": ("microshift", "run")},
        {"cgroup": "0::/podruntime/kubelet\n"},  # Talos
        {"cgroup": f"0::/system.slice/docker-{'0a' * 32}.scope\n"},  # RKE
        {"cgroup": "0::/kubelet.slice/kubelet.service\n"},  # kind
    ],
    ids=str,
)
def test_system_kubelet_is_verified(changes: dict[str, Any]) -> None:
    """Programs that embed kubelet are recognized, as is kubelet in a system container."""
    process = KUBELET._replace(**changes)

    assert identify_kubelet([process]).verified == (process,)


@pytest.mark.parametrize(
    "command",
    [
        "k3s kubectl logs server",
        "k3s crictl ps",
        "k3s server --disable-agent",
        "hyperkube kube-proxy",
        "microshift version",
        "kubelet --version",
        "kubelet-exporter",
        "rke2 server",
        "k0s worker",
        "runsv kubelet",
        "",
    ],
)
def test_client_or_supervisor_is_not_a_candidate(command: str) -> None:
    """Only a process that can write the checkpoint is treated as kubelet."""
    assert identify_kubelet([KUBELET._replace(argv=tuple(command.split()))]).candidates == ()


@pytest.mark.parametrize(
    "changes",
    [
        {"status": "Uid:\t65534\t65534\t65534\t65534\nNSpid:\t812\n"},
        {"status": "Uid:\t1000\t0\t0\t0\nNSpid:\t812\n"},
        {"status": "Uid:\t0\t0\t0\t0\nNSpid:\t812\t1\n"},
        {"status": "Name:\t\rNSpid:\t1\nUid:\t0\t0\t0\t0\nNSpid:\t812\t1\n"},
        {"cgroup": "0::/kubepods.slice/kubepods-pod1.slice/a/system.slice/kubelet.service\n"},
        {"cgroup": "0::/kubelet.slice/kubelet-kubepods.slice/a\n"},
        {"cgroup": "4:memory:/kubepods/burstable/pod1/a\n0::/\n"},
        {"cgroup": "0::/../../pod5f0c9a1e-0004-4b6d-9c3a-0d2e6f7a0004/a\n"},
        {"cgroup": "0::/k8s.io/0a0a\n"},
        {"cgroup": f"0::/system.slice/crio-{'0a' * 32}.scope\n"},
    ],
    ids=str,
)
def test_impostor_is_not_a_candidate(changes: dict[str, Any]) -> None:
    """A process is ruled out if any one identity check fails."""
    assert identify_kubelet([KUBELET._replace(**changes)]).candidates == ()


@pytest.mark.parametrize("changes", [{"status": ""}, {"status": "Uid:\t0\n"}, {"cgroup": ""}])
def test_unknown_identity_is_an_unverified_candidate(changes: dict[str, Any]) -> None:
    """The process blocks a write, but its arguments are not trusted."""
    process = KUBELET._replace(**changes)

    result = identify_kubelet([process])

    assert (result.candidates, result.verified) == ((process,), ())


@pytest.mark.parametrize(
    ("processes", "is_complete"),
    [
        ([INIT], True),
        ([Process(pid=1, name="runit"), Process(pid=2, name="kthreadd")], True),
        ([], False),
        ([Process(pid=1, name="sh")], False),
        ([Process(pid=4711, name="systemd")], False),
        ([INIT, Process(pid=7, is_readable=False)], False),
        ([INIT._replace(cgroup="0::/kubepods/pod1/a\n")], False),
    ],
)
def test_process_list_is_complete_only_on_a_host(
    processes: list[Process], is_complete: bool
) -> None:
    """A container's /proc and the hidepid mount option can hide kubelet."""
    assert identify_kubelet(processes).is_complete is is_complete


def test_container_with_its_own_init_does_not_count_as_seeing_the_host() -> None:
    init = Process(pid=1, name="init")
    assert not identify_kubelet([init]).is_complete
    assert identify_kubelet([init, Process(pid=2, name="kthreadd")]).is_complete


@pytest.mark.parametrize(
    ("status", "cgroup", "is_running"),
    [
        ("Name:\tkubelet\nUid:\t1000\t1000\t1000\t1000\n", "/user.slice", None),
        ("Name:\tk3s-server\nNSpid:\t812\t7\n", "/system.slice/docker-0a.scope", None),
        ("Name:\tkubelet\nNSpid:\t812\t7\n", "/kubepods/pod0a0a0a0a/x", False),
        ("Name:\tbash\nUid:\t1000\t1000\t1000\t1000\n", "/user.slice", False),
    ],
    ids=["rootless", "nested", "imitated by a pod", "another program"],
)
def test_only_a_node_without_any_kubelet_counts_as_stopped(
    status: str, cgroup: str, is_running: bool | None
) -> None:
    process = Process(pid=812, status=status, cgroup=f"0::{cgroup}\n")

    assert identify_kubelet([INIT, process]).is_running is is_running
    assert identify_kubelet([process]).is_running is None
    assert identify_kubelet([INIT, KUBELET]).is_running is True
