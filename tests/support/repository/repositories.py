"""Write repositories with manifests, and plan them."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.support.commands.program import CommandResult, memqos


CHART = "{apiVersion: v2, name: shop, version: 1.0.0}"


def deployment(limit: str | None = "200Mi", name: str = "web") -> str:
    """Return a Deployment whose resources are on line 11. A limit of 512m is an error."""
    resources = "{}" if limit is None else f"{{limits: {{memory: {limit}}}}}"
    return f"""\
apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      containers:
      - name: app
        resources: {resources}
        image: registry.example.com/web:1
"""


def wrapper_chart(name: str, /, **repositories: str) -> str:
    """Return a Chart.yaml that depends on version 1.x of a chart from each repository."""
    entries = [
        {"name": key, "version": "1.x", "repository": url} for key, url in repositories.items()
    ]
    return json.dumps(
        {"apiVersion": "v2", "name": name, "version": "1.0.0", "dependencies": entries}
    )


def limit_range(default: str) -> str:
    """Return a LimitRange with a default memory limit."""
    spec = {"limits": [{"type": "Container", "default": {"memory": default}}]}
    metadata = {"name": "defaults"}
    return json.dumps(
        {"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": spec}
    )


def write_files(files: Mapping[str, str]) -> None:
    """Write files below the working directory."""
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text, encoding="utf-8")


def plan(*options: str) -> CommandResult:
    """Plan the working directory, with JSON output."""
    return memqos("plan-cgroups", ".", "-o", "json", *options)


def limits(result: CommandResult) -> dict[str, int | None]:
    """Return the memory.max of each pod's container in MiB."""
    cgroups = (item for item in result.json["cgroups"] if item["container"])
    values = {item["pod"].split("/", 2)[2]: item["files"].get("memory.max") for item in cgroups}
    return {
        pod: None if text in (None, "max") else int(text) >> 20 for pod, text in values.items()
    }


def errors(result: CommandResult) -> list[tuple[str, str, int]]:
    """Return the code, file and line of each error."""
    findings: list[Any] = result.json["findings"]
    return [
        (item["code"], item["location"]["file"], item["location"]["line"])
        for item in findings
        if item["severity"] == "error"
    ]


def unchecked(result: CommandResult) -> list[str]:
    """Return the reasons why something was not checked."""
    return [item["message"] for item in result.json["notes"] if item["unchecked"]]


def unrendered(result: CommandResult) -> dict[str, str]:
    """Return the reason of each ``not-rendered`` finding, by target."""
    findings = (item for item in result.json["findings"] if item["code"] == "not-rendered")
    return {item["pod"]: item["evidence"]["reason"] for item in findings}


def gaps(result: CommandResult) -> dict[str, str]:
    """Return the reason of each ``not-checked`` finding, by subject."""
    findings = (item for item in result.json["findings"] if item["code"] == "not-checked")
    return {item["pod"]: item["evidence"]["reason"] for item in findings}
