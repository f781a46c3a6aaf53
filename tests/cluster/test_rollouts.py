"""Follow the advice for an OOM kill with the real controllers. The tests act as kubelet."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.control_plane import ControlPlane, wait_for
from tests.support.commands.cases import CASES
from tests.support.commands.fixes import kind_of_size_advice
from tests.support.commands.program import memqos


# A healthy node, a pod that was recently killed on it, and the pod that it runs.
NODE = CASES / "doctor" / "raised-size-is-lowered-again"
KILLED, BYSTANDER = json.loads((NODE / "pods.json").read_text())["items"]
PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module", autouse=True)
def _controllers(control_plane: ControlPlane) -> None:
    control_plane.start_controllers("deployment", "replicaset", "statefulset")


class Workload:
    """A workload with two replicas. The first was killed at its 256Mi limit, and is not ready."""

    def __init__(self, plane: ControlPlane, kind: str, name: str, directory: Path) -> None:
        """Create the workload and start its pods."""
        self.plane, self.name, self.reference = plane, name, f"{kind}/{name}"
        self.file = directory / "pods.json"
        resources = {"requests": {"memory": "64Mi"}, "limits": {"memory": "256Mi"}}
        container = {"name": "app", "image": "app", "resources": resources}
        template = {
            "metadata": {"labels": {"app": name}},
            "spec": {"nodeName": "worker-1", "containers": [container]},
        }
        spec = {"replicas": 2, "selector": {"matchLabels": {"app": name}}, "template": template}
        path = f"/apis/apps/v1/namespaces/default/{kind}s"
        plane.call("POST", path, {"metadata": {"name": name}, "spec": spec})
        self.victim = self.start_next_pod()
        self.start_next_pod()
        self.set_status(
            self.victim, ready=False, containerStatuses=KILLED["status"]["containerStatuses"]
        )

    def pods(self) -> Any:
        """Return the PodList."""
        return self.plane.call("GET", f"{PODS}?labelSelector=app={self.name}")

    def pending_pod(self) -> Any:
        """Wait for the controller to create a pod."""
        return wait_for(
            "a new pod",
            lambda: [pod for pod in self.pods()["items"] if pod["status"]["phase"] == "Pending"],
        )[0]

    def start_next_pod(self) -> str:
        """Make a new pod ready, and return its name."""
        name: str = self.pending_pod()["metadata"]["name"]
        self.set_status(name, ready=True)
        return name

    def deleted_pods(self) -> int:
        """Count the pods that are being deleted. Without a kubelet, they stay listed."""
        return sum("deletionTimestamp" in pod["metadata"] for pod in self.pods()["items"])

    def raise_limit(self) -> None:
        """Set a higher limit than memqos advises."""
        self.plane.kubectl("set", "resources", self.reference, "--limits=memory=2Gi")

    def advice(self) -> Any:
        """Return the advice of explain-oom."""
        listed = self.pods()
        listed["items"].append(BYSTANDER)
        self.file.write_text(json.dumps(listed))
        return memqos("explain-oom", self.file, "-o", "json").json["findings"][0]["advice"]

    def result(self) -> tuple[str, int]:
        """Return the kind of advice, and the exit code of doctor."""
        kind = kind_of_size_advice(self.advice())
        return kind, memqos("doctor", NODE / "node.tar.gz", "-f", self.file).code

    def set_status(self, name: str, *, ready: bool, **fields: object) -> None:
        """Report a pod as running."""
        conditions = [{"type": "Ready", "status": str(ready)}]
        status = {"phase": "Running", "conditions": conditions, **fields}
        self.plane.call("PATCH", f"{PODS}/{name}/status", {"status": status})


def test_doctor_fails_until_the_rollout_has_finished(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    web = Workload(control_plane, "deployment", "web", tmp_path)
    assert web.result() == ("edit", 1)

    web.raise_limit()
    web.start_next_pod()
    wait_for("the victim's deletion", web.deleted_pods)
    assert web.result() == ("partly", 1)

    web.start_next_pod()
    wait_for("the end of the rollout", lambda: web.deleted_pods() == 2)
    assert web.result() == ("applied", 0)


def test_stuck_rollout_gets_no_edit_until_it_is_rolled_back(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    api = Workload(control_plane, "deployment", "api", tmp_path)

    api.raise_limit()
    assert api.pending_pod()["metadata"]["name"] in api.advice()["explanation"]
    assert api.result() == ("partly", 1)

    control_plane.kubectl("rollout", "undo", api.reference)
    # The controller keeps the larger pod until enough replicas are ready.
    api.set_status(api.victim, ready=True)
    wait_for("the rollback", api.deleted_pods)
    assert api.result() == ("edit", 1)


def test_statefulset_replaces_its_broken_pod_only_after_a_deletion(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    db = Workload(control_plane, "statefulset", "db", tmp_path)
    assert db.victim in db.advice()["sideEffects"][0]
    control_plane.kubectl(
        "wait", db.reference, "--for=jsonpath={.status.readyReplicas}=1", "--timeout=5m"
    )

    db.raise_limit()
    control_plane.kubectl(
        "wait", db.reference, "--for=jsonpath={.status.observedGeneration}=2", "--timeout=5m"
    )
    assert db.deleted_pods() == 0

    control_plane.call("DELETE", f"{PODS}/{db.victim}?gracePeriodSeconds=0")
    assert db.pending_pod()["spec"]["containers"][0]["resources"]["limits"] == {"memory": "2Gi"}
