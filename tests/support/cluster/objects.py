"""Build Kubernetes objects, and run the kubectl plugin against a control plane."""

import shlex
from typing import Any

from tests.support.cluster.control_plane import ControlPlane
from tests.support.commands.program import CommandResult
from tests.support.docs.snippets import run_shell, snippet
from tests.support.paths import ROOT


TIERED = {"memoryReservationPolicy": "TieredReservation"}


def node_object(name: str, version: str = "v1.37.0", address: str = "10.1.0.1") -> dict[str, Any]:
    """Return a Node with 16Gi of memory."""
    return {
        "metadata": {"name": name},
        "status": {
            "capacity": {"memory": "16Gi"},
            "addresses": [{"type": "InternalIP", "address": address}],
            "nodeInfo": {"kubeletVersion": version, "kernelVersion": "6.12.9-cloud-amd64"},
        },
    }


def pod_object(
    path: str, node: str, request: str, limit: str, deployment: str | None = None
) -> dict[str, Any]:
    """Return the pod ``namespace/name``. It is Guaranteed if the request equals the limit."""
    namespace, name = path.split("/")
    metadata: dict[str, Any] = {"namespace": namespace, "name": name}
    if deployment:
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "uid": "1", "controller": True}
        metadata["ownerReferences"] = [owner | {"name": f"{deployment}-5d8f7c9b6"}]
        metadata["labels"] = {"app": deployment, "pod-template-hash": "5d8f7c9b6"}
    resources = {
        "requests": {"cpu": "100m", "memory": request},
        "limits": {"cpu": "100m", "memory": limit},
    }
    container = {"name": "app", "image": "memqos.example/busybox:1", "resources": resources}
    return {"metadata": metadata, "spec": {"nodeName": node, "containers": [container]}}


def eviction_event(path: str, node: str) -> dict[str, Any]:
    """Return the Event with which a node reports that it evicted the pod ``namespace/name``."""
    namespace, name = path.split("/")
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"namespace": namespace, "name": f"{name}.1"},
        "involvedObject": {"kind": "Pod", "namespace": namespace, "name": name, "uid": name},
        "type": "Warning",
        "reason": "Evicted",
        "message": "The node was low on resource: memory. Threshold quantity: 100Mi, available: "
        "50Mi. Container app was using 900Mi, request is 32Mi, has larger consumption of memory. ",
        "source": {"component": "kubelet", "host": node} if node else {},
        "lastTimestamp": "2026-01-01T08:00:00Z",
    }


def create_pod(plane: ControlPlane, pod: dict[str, Any]) -> Any:
    """Create a pod, and its namespace if necessary."""
    namespace = pod["metadata"]["namespace"]
    plane.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
    return plane.call("POST", f"/api/v1/namespaces/{namespace}/pods", pod)


def bind_shipped_roles(plane: ControlPlane) -> None:
    """Bind one example role to the user `viewer`, and both to the user `node-reader`."""
    script = snippet("docs/kubectl.md", "create clusterrolebinding")
    run_shell(script.replace("USER", "node-reader"), ROOT, plane.environment)
    plane.kubectl("set", "subject", "clusterrolebinding", "memqos-viewer", "--user=viewer")


def plugin(
    plane: ControlPlane, arguments: str, user: str = "viewer", stdin: str = ""
) -> CommandResult:
    """Run ``kubectl memqos``."""
    words = shlex.split(arguments)
    result = plane.kubectl("memqos", *words, f"--context={user}", stdin=stdin, check=False)
    return CommandResult(result.returncode, result.stdout, result.stderr)
