"""Preview a higher reservation for a full node, and then give it to a real kubelet."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from memqos.base.quantity import parse_exact_quantity
from tests.support.cluster.control_plane import ControlPlane, run_control_plane
from tests.support.commands.program import CommandResult, memqos
from tests.support.guest.machine import Guest
from tests.support.guest.standalone_node import (
    CHECKPOINT,
    CONFIG_FILE,
    StandaloneNode,
    boot_standalone,
    container,
    kubelet_config,
    pod_object,
    wait,
)


MIB = 1 << 20
PODS = "/api/v1/namespaces/default/pods"
# With the Static policy, the checkpoint would stop kubelet after a change of a reservation.
WITHOUT_POLICY: dict[str, Any] = {"memoryManagerPolicy": None, "reservedMemory": None}


class Cluster:
    """A control plane with one real node, whose systemReserved starts at 200Mi."""

    def __init__(self, plane: ControlPlane, node: StandaloneNode, directory: Path) -> None:
        """Keep the files of the previews in `directory`."""
        self.plane, self.node, self.directory = plane, node, directory

    def allocatable(self) -> int:
        """Return the bytes that the Node reports as allocatable, or 0 before it registers."""
        nodes = self.plane.call("GET", "/api/v1/nodes")["items"]
        sizes = (item["status"]["allocatable"]["memory"] for item in nodes)
        return sum(parse_exact_quantity(size).value for size in sizes)

    def states(self) -> list[str]:
        """Return the reason for which each pod has failed, or else its phase."""
        statuses = (pod["status"] for pod in self.plane.call("GET", PODS)["items"])
        return sorted(status.get("reason", status["phase"]) for status in statuses)

    def preview(self, config: str) -> CommandResult:
        """Preview a configuration for the cluster's current objects."""
        files = {
            "cluster.json": self.plane.kubectl("get", "nodes,pods", "-A", "-ojson").stdout,
            "now.json": self.node.shell(f"cat {CONFIG_FILE}"),
            "next.json": config,
        }
        for name, text in files.items():
            (self.directory / name).write_text(text)
        objects, current, proposed = (self.directory / name for name in files)
        return memqos(
            "plan-cgroups", objects, "--kubelet-config", current, "--diff", proposed, "-o", "json"
        )

    def apply(self, config: str) -> None:
        """Restart kubelet with a configuration, and wait until the Node shows its effect."""
        before = self.allocatable()
        self.node.write(CONFIG_FILE, config)
        self.node.shell("systemctl restart kubelet")
        wait("the new allocatable memory", lambda: self.allocatable() != before)
        self.wait_for_admission()
        # kubelet admits its pods while it updates its Node, so it may have used the old size.
        self.node.shell("systemctl restart kubelet")
        self.wait_for_admission()

    def wait_for_admission(self) -> None:
        """Start a pod without requests, which kubelet admits after all of the older pods."""
        pods = "/api/v1/namespaces/kube-system/pods"
        marker = container("app", "0", "0") | {"resources": {}}
        created = self.plane.call("POST", pods, pod_object({"generateName": "marker-"}, marker))
        path = f"{pods}/{created['metadata']['name']}"
        wait("a new pod", lambda: self.plane.call("GET", path)["status"]["phase"] == "Running")


def reserving(size: int) -> str:
    """Return the configuration with a number of bytes in systemReserved."""
    return kubelet_config(**WITHOUT_POLICY, systemReserved={"memory": str(size)})


@pytest.fixture
def cluster(guest: Guest, tmp_path: Path) -> Iterator[Cluster]:
    with (
        boot_standalone(guest, {}) as node,
        run_control_plane() as plane,
        node.joined(plane, **WITHOUT_POLICY),
    ):
        try:
            yield Cluster(plane, node, tmp_path)
        finally:  # The node returns to the Static policy.
            node.shell(f"systemctl stop kubelet && rm -f {CHECKPOINT}")


def test_kubelet_fails_a_running_pod_exactly_if_the_preview_fails(cluster: Cluster) -> None:
    allocatable = wait("the Node", cluster.allocatable)
    for name in ("first", "second"):
        pod = pod_object({"name": name}, container("app", "1Gi", "2Gi"))
        cluster.plane.call("POST", PODS, pod)
    wait("the pods", lambda: cluster.states() == ["Running", "Running"])
    largest_reservation = 200 * MIB + allocatable - 2048 * MIB

    fitting = reserving(largest_reservation)
    assert cluster.preview(fitting).code == 0
    cluster.apply(fitting)
    assert (cluster.allocatable(), cluster.states()) == (2048 * MIB, ["Running", "Running"])

    too_high = reserving(largest_reservation + MIB)
    preview = cluster.preview(too_high)
    cluster.apply(too_high)
    wait("a failed pod", lambda: cluster.states() == ["OutOfmemory", "Running"])

    (error,) = (item for item in preview.json["findings"] if item["severity"] == "error")
    assert (preview.code, error["code"]) == (1, "running-pods-do-not-fit")
    assert error["evidence"] == {
        "node": "node",
        "requestedBytes": 2048 * MIB,
        "allocatableBytes": cluster.allocatable(),
    }
    assert cluster.preview(too_high).code == 0  # The failed pod no longer counts.
