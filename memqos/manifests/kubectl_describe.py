"""Pods and nodes as ``kubectl describe`` prints them."""

from __future__ import annotations

import re


_SYSTEM = {
    "Kernel Version": "kernelVersion",
    "Kubelet Version": "kubeletVersion",
    "Container Runtime Version": "containerRuntimeVersion",
    "Operating System": "operatingSystem",
}


def described_objects(text: str) -> list[dict[str, object]]:
    """Return pods and nodes as manifests; none of another text."""
    parts = re.split(r"(?m)^(?=Name:)", text)
    return [item for part in parts for item in (_pod(part), _node(part)) if item]


def _node(text: str) -> dict[str, object] | None:
    capacity = _pairs(_block(text, "Capacity"))
    if not capacity:
        return None
    system = _pairs(_block(text, "System Info"))
    info = {field: system.get(name) for name, field in _SYSTEM.items()}
    status = {"capacity": capacity, "nodeInfo": info}
    return {"kind": "Node", "metadata": {"name": _pairs(text, "").get("Name")}, "status": status}


def _pod(text: str) -> dict[str, object] | None:
    facts = _pairs(text, "")
    node = facts.get("Node", "").partition("/")[0]  # its address follows
    spec = {
        "nodeName": None if node in ("", "<none>") else node,
        "runtimeClassName": facts.get("Runtime Class Name"),
        "priorityClassName": facts.get("Priority Class Name"),
        "resources": _resources(_block(text, "Resources"), "  "),
        "containers": _containers(_block(text, "Containers"), restart=False),
        # It does not say which of them restart: those that run beside the others do.
        "initContainers": _containers(
            _block(text, "Init Containers"), restart=facts.get("Status") == "Running"
        ),
    }
    if not spec["containers"]:
        return None
    meta = {"name": facts.get("Name"), "namespace": facts.get("Namespace")}
    status = {"phase": facts.get("Status"), "qosClass": facts.get("QoS Class")}
    return {"kind": "Pod", "metadata": meta, "spec": spec, "status": status}


def _containers(text: str, *, restart: bool) -> list[dict[str, object]]:
    return [
        {
            "name": name,
            "resources": _resources(body, "    "),
            "restartPolicy": "Always"
            if restart and _pairs(body, "    ").get("State") == "Running"
            else None,
        }
        for name, body in re.findall(r"(?m)^  (\S+):[ \t\r]*\n((?:    .*\n?)+)", text)
    ]


def _resources(text: str, indent: str) -> dict[str, dict[str, str]]:
    return {title.lower(): _pairs(_block(text, title, indent)) for title in ("Limits", "Requests")}


def _block(text: str, title: str, indent: str = "") -> str:
    """Return the lines below a title."""
    match = re.search(rf"(?m)^{indent}{title}:[ \t\r]*\n((?:{indent}[ \t]+.*\n?)+)", text)
    return "" if match is None else match[1]


def _pairs(text: str, indent: str = "[ \t]*") -> dict[str, str]:
    """Return the first word behind each name."""
    return dict(re.findall(rf"(?m)^{indent}(\w[^:\n]*):[ \t]+(\S+)", text))
