"""Run a Deployment on a guest that has joined a control plane."""

import json
from typing import Any

from tests.support.cluster.control_plane import ControlPlane, wait_for
from tests.support.guest.joined_node import NODE_TIMEOUT_SECONDS


class Deployment:
    """A Deployment of one BusyBox container, in a namespace of its own."""

    def __init__(self, plane: ControlPlane, name: str) -> None:
        """Create the namespace."""
        self.plane, self.name = plane, name
        plane.kubectl("create", "namespace", name)

    def create(
        self,
        script: str,
        resources: object,
        replicas: int = 1,
        min_ready_seconds: int = 30,
        **pod: object,
    ) -> None:
        """Create the Deployment. By default, a pod must run for a while to replace another."""
        container = {
            "name": "app",
            "image": "memqos.example/busybox:1",
            "command": ["/busybox", "sh", "-c", script],
            "resources": resources,
        }
        template = {
            "metadata": {"labels": {"app": "app"}},
            "spec": {"containers": [container], "terminationGracePeriodSeconds": 0, **pod},
        }
        spec = {"replicas": replicas, "minReadySeconds": min_ready_seconds, "template": template}
        spec["selector"] = {"matchLabels": {"app": "app"}}
        path = f"/apis/apps/v1/namespaces/{self.name}/deployments"
        self.plane.call("POST", path, {"metadata": {"name": "app"}, "spec": spec})

    def kubectl(self, *arguments: str) -> None:
        """Run a command on the Deployment."""
        self.plane.kubectl(*arguments, "--namespace", self.name, "deployment/app")

    def objects(self, api: str, resource: str) -> list[Any]:
        """List the objects of one kind."""
        return list(self.plane.call("GET", f"{api}/namespaces/{self.name}/{resource}")["items"])

    def wait_for_pods(self, text: str, count: int = 1) -> None:
        """Wait until a number of pods have a text in their status."""
        wait_for(
            f"{count} pods with {text}",
            lambda: sum(text in json.dumps(pod["status"]) for pod in self.pods()) >= count,
            NODE_TIMEOUT_SECONDS,
        )

    def pods(self) -> list[Any]:
        """List the pods."""
        return self.objects("/api/v1", "pods")
