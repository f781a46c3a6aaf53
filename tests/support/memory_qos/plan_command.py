"""Manifests and helpers for the tests of ``memqos plan-cgroups``."""

import json
from pathlib import Path
from typing import Any

from tests.support.commands.program import CommandResult, memqos


def stream(*documents: Any) -> bytes:
    """Encode documents as a YAML stream, two lines each. The default is an empty List."""
    documents = documents or ({"kind": "List", "items": []},)
    return b"".join(b"---\n" + json.dumps(document).encode() + b"\n" for document in documents)


def pod_manifest(name: str = "p", *, kind: str = "Pod", **container: Any) -> dict[str, Any]:
    """Make a pod of one container "c" with these resources."""
    spec = {"containers": [{"name": "c", "resources": container}]}
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def deployment(name: str = "web", replicas: int = 1, **container: Any) -> dict[str, Any]:
    """Make a Deployment of one container "c" with these resources."""
    template = {"spec": pod_manifest(name, **container)["spec"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"replicas": replicas, "template": template},
    }


def plan(manifests: bytes, *options: str | Path, output: str = "json") -> CommandResult:
    """Run the command on manifests from standard input."""
    return memqos("plan-cgroups", "-f", "-", "-o", output, *options, stdin=manifests)
