"""Follow the advice of explain-oom literally, with a real kubelet and the real controllers."""

from collections.abc import Iterator

import pytest

from tests.support.cluster.control_plane import ControlPlane, run_control_plane, wait_for
from tests.support.commands.program import CommandResult, memqos
from tests.support.guest.deployment import Deployment
from tests.support.guest.joined_node import NODE_TIMEOUT_SECONDS, join_guest
from tests.support.guest.machine import Guest


# dd fills its buffer, and blocks on the pipe.
HOLD_100_MIB = "/busybox dd if=/dev/zero bs=100M count=1 | /busybox sleep 1000000"


@pytest.fixture(scope="module")
def plane(guest: Guest) -> Iterator[ControlPlane]:
    """Start a cluster with the node node-1."""
    with run_control_plane() as plane:
        plane.start_controllers("deployment", "replicaset")
        with join_guest(guest, plane):
            yield plane


def explain(app: Deployment) -> CommandResult:
    """Run explain-oom on what kubectl prints."""
    pods = app.plane.kubectl("get", "pods", "-n", app.name, "-ojson").stdout
    return memqos("explain-oom", "-", "-o", "json", stdin=pods.encode())


def test_going_back_to_the_earlier_limit_ends_the_kills(plane: ControlPlane) -> None:
    app = Deployment(plane, "lowered")
    app.create(HOLD_100_MIB, {"requests": {"memory": "32Mi"}, "limits": {"memory": "256Mi"}})
    app.kubectl("rollout", "status")
    app.kubectl("set", "resources", "--limits=memory=48Mi")  # Twice that is too little as well.
    app.wait_for_pods("OOMKilled")

    ((field, size),) = explain(app).json["findings"][0]["advice"]["fields"].items()
    assert (field, size) == ("containers[app].resources.limits.memory", "256Mi")
    app.kubectl("set", "resources", f"--limits=memory={size}")
    app.kubectl("rollout", "status")
    wait_for("the end of the killed pod", lambda: len(app.pods()) == 1)

    assert explain(app).code == 0


def test_removing_the_node_name_and_the_failed_pods_ends_the_rejections(
    plane: ControlPlane,
) -> None:
    allocatable = plane.call("GET", "/api/v1/nodes/node-1")["status"]["allocatable"]["memory"]
    request = f"{int(allocatable.removesuffix('Ki')) * 2 // 3}Ki"  # Only one replica fits.
    app = Deployment(plane, "rejected")
    app.create("/busybox sleep 1000000", {"requests": {"memory": request}}, 2, nodeName="node-1")
    app.wait_for_pods("OutOfmemory", 3)

    (finding,) = explain(app).json["findings"]
    assert (finding["code"], finding["evidence"]["workload"]) == (
        "allocatable-rejection",
        "rejected/app",
    )
    app.kubectl("patch", "--patch", '{"spec": {"template": {"spec": {"nodeName": null}}}}')
    # No node has room, so the new pod stays Pending, and the old template is still in use.
    app.wait_for_pods("Unschedulable")
    app.wait_for_pods("OutOfmemory", len(app.pods()) + 3)
    app.kubectl("scale", "--replicas=1")

    def has_settled() -> bool:
        sets = app.objects("/apis/apps/v1", "replicasets")
        is_scaled = all(
            item["status"]["replicas"] == item["spec"]["replicas"] <= 1 for item in sets
        )
        bound = [pod["status"]["phase"] for pod in app.pods() if "nodeName" in pod["spec"]]
        return is_scaled and "Running" in bound and "Pending" not in bound

    wait_for("the last rejection", has_settled, NODE_TIMEOUT_SECONDS)
    (delete,) = finding["advice"]["steps"]
    plane.kubectl(*delete["argv"][1:])

    assert explain(app).code == 0
    assert "Running" in [pod["status"]["phase"] for pod in app.pods()]
