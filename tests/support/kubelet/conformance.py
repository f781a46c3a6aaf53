"""Run conformance requests through memqos, and normalize kubelet's responses for comparison.

A query is one JSON request to the Go program in tests/conformance/kubelet.
"""

import json
from collections.abc import Mapping
from functools import reduce
from typing import Any

from memqos.base.quantity import parse_exact_quantity
from memqos.cgroup.drivers import Driver
from memqos.core.iomem import parse_iomem
from memqos.kubelet.config import MemoryReservation, parse_kubelet_config
from memqos.kubelet.sources.files.loader import parse_fragment
from memqos.kubelet.sources.settings.effective import effective_config
from memqos.kubelet.sources.settings.merging import apply_overlay
from memqos.manifests.admission.api_server import default_requests
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_manager.checkpoint.encoder import machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.policy.config import MemoryManagerConfig, check_reserved_memory
from memqos.memory_manager.policy.machine import Machine, NUMANode
from memqos.memory_manager.policy.static_policy import check_memory_manager
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.memory_qos.config import resolve_config
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.planner import draft_plan
from tests.support.inputs.vectors import machine_of


type Query = Mapping[str, Any]
type Response = dict[str, Any]

_FIRST_WITHOUT_FACTOR = 37


def memqos_response(query: Query, minor: int) -> Response | None:
    """Return memqos' prediction for a kubelet version, or None if kubelet is nondeterministic."""
    match query["kind"]:
        case "load":
            return {"loads": _load(query, minor) is not None}
        case "start":
            return _start(query, minor)
        case "cgroups":
            return _cgroups(query, minor)
        case "configuration":
            return _configuration(query, minor)
        case "managers":
            return _managers(query, minor)
    raise ValueError(query["kind"])


def kubelet_response(query: Query, response: Mapping[str, Any]) -> Response:
    """Reduce kubelet's response to the fields that are compared."""
    refused = bool(response.get("error"))
    match query["kind"]:
        case "load":
            return {"loads": not refused}
        case "managers":
            return {"starts": not refused}
        case "start" if refused:
            return {"starts": False}
        case "start":
            return {"starts": True, "state": _recorded_state(response.get("after"))}
        case "cgroups" | "configuration" if refused:
            return {"refused": True}
        case "configuration":
            return _compared(response["configuration"])
    return {"cgroups": {path: files for path, files in response["cgroups"].items() if files}}


def _compared(config: Mapping[str, Any]) -> Response:
    """Select the fields of kubelet's internal configuration that memqos uses."""
    return {
        "policy": config["MemoryManagerPolicy"],
        "kube": config["KubeReserved"] or {},
        "system": config["SystemReserved"] or {},
        "threshold": (config["EvictionHard"] or {}).get("memory.available"),
        "root": config["CgroupRoot"] or "/",
        "driver": config["CgroupDriver"],
        "enforced": config["EnforceNodeAllocatable"] or [],
        "single": config["SingleProcessOOMKill"],
        "factor": config["MemoryThrottlingFactor"],
    }


def _configuration(query: Query, minor: int) -> Response:
    files = sorted(query["files"].items(), key=lambda file: (file[0] != "kubelet.json", file))
    base, *overlays = [parse_fragment(text.encode(), name) for name, text in files]
    flags = [text for text in query["args"] if not text.startswith("--config")]
    if flags:
        overlays.append(parse_fragment("\n".join(flags).encode(), "flags"))
    config = effective_config(reduce(apply_overlay, overlays, base), "kubelet.json")
    if resolve_config(config, minor_version=minor).errors:
        return {"refused": True}
    return {
        "policy": config.memory_manager_policy,
        "kube": dict(config.kube_reserved),
        "system": dict(config.system_reserved),
        "threshold": config.memory_available,
        "root": config.cgroup_root,
        "driver": config.cgroup_driver or "cgroupfs",
        "enforced": list(config.enforce_node_allocatable),
        "single": config.single_process_oom_kill,
        # Before 1.37, kubelet writes the default into the configuration.
        "factor": 0.9
        if config.memory_throttling_factor is None and minor < _FIRST_WITHOUT_FACTOR
        else config.memory_throttling_factor,
    }


def _recorded_state(text: str | None) -> object:
    """Return the machine state of a checkpoint of any version."""
    document = json.loads(text or "{}")
    if "data" in document:
        document = json.loads(document["data"])
    return document.get("machineState") or {}


def _load(query: Query, minor: int) -> LoadedCheckpoint | LoadFailure | None:
    loaded = load(query["checkpoint"].encode(), minor_version=minor)
    if isinstance(loaded, LoadFailure) or loaded.content.policy_name != query["policy"]:
        return None
    nodes = (loaded.content.machine_state or {}).values()
    if any(None in ((node and node.memory_map) or {}).values() for node in nodes):
        return None  # kubelet crashes
    return loaded


def _start(query: Query, minor: int) -> Response | None:
    machine = machine_of(query["nodes"])
    reserved = tuple(
        MemoryReservation(
            item["numaNode"],
            {name: parse_exact_quantity(text) for name, text in item["limits"].items()},
        )
        for item in query["reserved"]
    )
    node_reservation = {
        name: parse_exact_quantity(text) for name, text in query["reservation"].items()
    }
    gates = query.get("gates") or {}
    settings = MemoryManagerConfig(
        policy_name=query["policy"],
        policy_options=query.get("options") or {},
        drift_tolerance_gate=gates.get("MemoryManagerDriftTolerance", False),
        pod_level_gate=gates.get("PodLevelResourceManagers", False),
        system_reserved=check_reserved_memory(reserved, node_reservation, machine),
        minor_version=minor,
    )
    text = query["checkpoint"]
    loaded = (
        None
        if text is None
        else load(text.encode(), minor_version=minor, pod_level_gate=settings.pod_level_gate)
    )
    image = parse_iomem(query["iomem"]) if query.get("iomem") else None
    decision = check_memory_manager(settings, machine, loaded, image)
    if decision.order_dependent:
        return None
    if not decision.starts:
        return {"starts": False}
    return {"starts": True, "state": machine_state_document(decision.state_after) or {}}


def _managers(query: Query, minor: int) -> Response:
    sizes = [query["capacity"]] + [0] * (query["numa_nodes"] - 1)
    nodes = tuple(NUMANode(node_id, size, ()) for node_id, size in enumerate(sizes))
    checkpoint = query["cpu_checkpoint"]
    inputs = ValidationInput(
        machine=Machine(nodes, query["capacity"]),
        checkpoint=None,
        kernel_image=None,
        config=parse_kubelet_config(json.loads(query["files"]["kubelet.json"])),
        kubelet_version=minor,
        cpu_checkpoint=None if checkpoint is None else checkpoint.encode(),
        online_cpus=frozenset(range(query["cpus"])),
    )
    return {"starts": predict_startup(inputs).starts}


def plan_query(query: Query, minor: int) -> Plan:
    """Plan the node of a ``cgroups`` query."""
    hugepages = query.get("hugepages")
    document = json.loads(query["files"]["kubelet.json"])
    node = NodeFacts(
        capacity_bytes=query["capacity"],
        hugepage_bytes=hugepages,
        hugepages_by_size=(("hugepages-2Mi", hugepages),) if hugepages else None,
        swap_bytes=query["swap_capacity"] if query["swap_controller"] else None,
        runs_with_swap=True,  # the oracle does not read /proc/swaps
    )
    pods = [
        default_requests(
            parse_pod("Pod", pod["metadata"], pod["spec"], pod.get("status")), minor_version=minor
        )
        for pod in query["pods"]
    ]
    driver = Driver(document.get("cgroupDriver", "cgroupfs"))
    return draft_plan(
        parse_kubelet_config(document), node, pods, kubelet_version=minor, driver=driver
    )


def _cgroups(query: Query, minor: int) -> Response:
    plan = plan_query(query, minor)
    if not plan.kubelet_starts:
        return {"refused": True}
    files_by_cgroup = {}
    for cgroup in plan.cgroups:
        name = cgroup.path
        if cgroup.container is not None:
            name = f"container:{(cgroup.pod or '').removeprefix('Pod/')}/{cgroup.container}"
        if cgroup.files:
            files_by_cgroup[name] = dict(cgroup.files)
    return {"cgroups": files_by_cgroup}
