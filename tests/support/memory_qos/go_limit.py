"""Build a Go controller that takes GOMEMLIMIT from its memory limit, as those of Flux do."""

from typing import Any

from tests.support.memory_qos.plans import resources


CODE = "go-limit-above-high"


def from_limit(**reference: object) -> dict[str, Any]:
    """Return a GOMEMLIMIT that refers to the memory limit."""
    field = {"resource": "limits.memory", **reference}
    return {"name": "GOMEMLIMIT", "valueFrom": {"resourceFieldRef": field}}


def literal(value: str) -> dict[str, Any]:
    """Return a GOMEMLIMIT with a value."""
    return {"name": "GOMEMLIMIT", "value": value}


def go_controller(name: str = "sync", **fields: object) -> dict[str, Any]:
    """Return a Deployment. `fields` replace those of its container."""
    namespace = {
        "name": "NAMESPACE",
        "valueFrom": {"fieldRef": {"fieldPath": "metadata.namespace"}},
    }
    container = {
        "name": "manager",
        "image": "memqos.example/manager:1",
        "env": [namespace, from_limit(containerName="manager")],
        "resources": resources("64Mi", "1Gi"),
        **fields,
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": {"app.kubernetes.io/part-of": "flux"}},
        "spec": {
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [container]},
            },
        },
    }
