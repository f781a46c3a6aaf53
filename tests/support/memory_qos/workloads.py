"""Workloads and configurations for the tests that plan or audit them."""

import json
from pathlib import Path
from typing import Any

from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.audit_command import pod_list


FACTOR: dict[str, Any] = {"memoryThrottlingFactor": 0.9}
TIERED: dict[str, Any] = {"memoryReservationPolicy": "TieredReservation"}
GATE_OFF: dict[str, Any] = {"featureGates": {"MemoryQoS": False}}
BURSTABLE = {"requests": {"memory": "2Gi"}, "limits": {"memory": "4Gi"}}


def workload(kind: str = "Pod", name: str = "web", resources: Any = BURSTABLE, **spec: Any) -> Any:
    spec["containers"] = [{"name": "app", "resources": resources}]
    if kind != "Pod":
        spec = {"template": {"spec": spec}}
    if kind == "CronJob":
        spec = {"jobTemplate": {"spec": spec}}
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def plan(
    config: Any, objects: list[Any] | None, *options: str, output: str = "json"
) -> CommandResult:
    Path("kubelet.json").write_text(json.dumps({**KUBELET_TYPE, **config}))
    manifests = () if objects is None else ("-f", "-")
    arguments = ("--kubelet-config", "kubelet.json", "-o", output, *manifests, *options)
    return memqos("plan-cgroups", *arguments, stdin=pod_list(*objects or ()))


def findings(result: CommandResult, code: str) -> list[Any]:
    return [finding for finding in result.json["findings"] if finding["code"] == code]


def node_object(name: str, memory: str, system: str = "linux") -> Any:
    status = {"capacity": {"memory": memory}, "nodeInfo": {"operatingSystem": system}}
    return {"kind": "Node", "metadata": {"name": name}, "status": status}
