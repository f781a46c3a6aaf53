"""Pods, configurations and helpers for the tests of the planner."""

import json
from collections.abc import Mapping
from typing import Any

from memqos.cgroup.drivers import Driver
from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.planner import draft_plan
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding, expand_findings


TIERED: dict[str, Any] = {"memoryReservationPolicy": "TieredReservation"}
FACTOR: dict[str, Any] = {"memoryThrottlingFactor": 0.9}
ON: dict[str, Any] = {"featureGates": {"MemoryQoS": True}}
OFF: dict[str, Any] = {"featureGates": {"MemoryQoS": False}}
SWAP: dict[str, Any] = {"memorySwap": {"swapBehavior": "LimitedSwap"}, "failSwapOn": False}
STATIC: dict[str, Any] = {"memoryManagerPolicy": "Static"}
ALIGNED: dict[str, Any] = {"topologyManagerPolicy": "restricted"}
DRA: dict[str, Any] = {"featureGates": {"DRANodeAllocatableResources": True}}
POD_LEVEL_OFF: dict[str, Any] = {
    "featureGates": {
        "PodLevelResources": False,
        "InPlacePodLevelResourcesVerticalScaling": False,
        "PodLevelResourcesFixDefaulting": False,
        "PodLevelResourcesFixKubeletQOSClass": False,
    }
}
SYSTEM: dict[str, Any] = {
    "enforceNodeAllocatable": ["pods", "system-reserved"],
    "systemReserved": {"memory": "1Gi"},
    "systemReservedCgroup": "/system.slice",
}


def planned(settings: Mapping[str, Any], *pods: Any, minor_version: int = 37, **node: Any) -> Plan:
    """Plan a node with 16Gi of memory."""
    driver = node.pop("driver", None)
    node.setdefault("capacity_bytes", 16 << 30)
    facts = NodeFacts(**node)
    parsed = [parse_pod("Pod", {"name": "p"}, item["spec"], item["status"]) for item in pods]
    return draft_plan(
        parse_kubelet_config(settings), facts, parsed, kubelet_version=minor_version, driver=driver
    )


def findings(settings: Mapping[str, Any], *pods: Any, **node: Any) -> dict[str, Finding]:
    """Return the findings of a plan, by code."""
    return {
        item.code: item
        for item in expand_findings(planned(settings, *pods, **node).report.findings)
    }


def edits(finding: Finding) -> dict[str, object]:
    """Return the fields that the fix of a finding sets."""
    return {name: value for edit in finding.advice.edits for name, value in edit.fields.items()}


def resources(request: str | None = None, limit: str | None = None) -> dict[str, Any]:
    """Build a container's memory request and limit."""
    named = {"requests": request, "limits": limit}
    return {name: {"memory": value} for name, value in named.items() if value is not None}


def pod(*containers: Mapping[str, Any], status: Any = None, **spec: Any) -> Any:
    """Build a pod with one container for each set of resources."""
    items = [{"name": f"c{n}", "resources": item} for n, item in enumerate(containers)]
    return {"spec": {"containers": items, **spec}, "status": status}


def device_status(size: str) -> dict[str, Any]:
    """Build the status of a pod whose first container has a DRA device with this much memory."""
    device = resources(size, size)
    return {"extraNodeAllocatableResources": [device, {"containerName": "c0", **device}]}


GUARANTEED = {
    "requests": {"cpu": "1", "memory": "1Gi"},
    "limits": {"cpu": "1", "memory": "1Gi"},
}


SMALL = pod(resources("64Mi", "256Mi"))
SLICE = {"cgroupRoot": "/edge.slice"}
V1 = {"failCgroupV1": False}
PLAIN = pod({})
CRI_O = {"runtime": "cri-o://1.34.3"}
CONTAINERD = {"runtime": "containerd://2.1.4"}


def with_init(request: str, init: str, **extra: Any) -> dict[str, Any]:
    """Make a pod with an init container."""
    containers = [{"name": "i", "resources": resources(init), **extra}]
    return {"pods": [pod(resources(request), initContainers=containers)]}


def with_variable(name: str, value: str) -> dict[str, Any]:
    """Make a pod with an environment variable and a limit of 1Gi."""
    workload = pod(resources("512Mi", "1Gi"))
    workload["spec"]["containers"][0]["env"] = [{"name": name, "value": value}]
    return {"pods": [workload]}


# Each case has a code, a severity, an input that triggers the finding, and inputs that do not.
CASES: list[Any] = [
    (
        "cgroup-v1",
        "warning",
        (V1, {"cgroup_version": 1}),
        (V1, {}),
        (V1 | OFF, {"cgroup_version": 1}),
    ),
    ("cgroup-v1-refused", "error", ({}, {"cgroup_version": 1}), (V1, {"cgroup_version": 1})),
    (
        "cgroup-v1-refused",
        "error",
        ({}, {"cgroup_version": 1, "minor_version": 35}),
        ({}, {"cgroup_version": 1, "minor_version": 34}),
    ),
    ("cgroup-v1-refused", "error", (V1 | SWAP, {"cgroup_version": 1}), (V1 | SWAP, {})),
    ("cgroup-v1-refused", "error", (V1 | {"singleProcessOOMKill": False}, {"cgroup_version": 1})),
    ("swap-refused", "warning", ({}, {"swap_bytes": 1, "runs_with_swap": True})),
    (
        "swap-refused",
        "error",
        ({}, {"swap_bytes": 1}),
        ({"failSwapOn": False}, {"swap_bytes": 1}),
        ({}, {"swap_bytes": 0}),
    ),
    # no finite memory.high: only kubelet's own warning
    ("kernel-livelock", "info", ({}, {"kernel": "5.8.18"}), ({}, {"kernel": "5.9.0"})),
    (
        "kernel-livelock",
        "warning",
        (FACTOR, {"kernel": "4.18.0-553.el8", "pods": [SMALL]}),
        (OFF, {"kernel": "4.18.0"}),
    ),
    (
        "no-swap",
        "info",
        (SWAP, {"pods": [PLAIN], "swap_bytes": 1 << 30}),
        (SWAP, {"pods": [SMALL], "swap_bytes": 1 << 30}),
        (SWAP, {"pods": [PLAIN], "swap_bytes": 0}),
    ),
    (
        "resize-infeasible",
        "warning",
        (OFF, {"pods": [pod({}, status={"resize": "Infeasible"})]}),
        (OFF, {"pods": [pod({}, status={"resize": "Deferred"})]}),
    ),
    (
        "resize-in-progress",
        "info",
        (OFF, {"pods": [pod({}, status={"resize": "InProgress"})]}),
        (OFF, {"pods": [pod({}, status={"resize": "Deferred"})]}),
    ),
    (
        "reservation-exceeds-capacity",
        "error",
        # 1Gi and the default threshold of 100Mi
        ({"kubeReserved": {"memory": "1Gi"}}, {"capacity_bytes": 1 << 30}),
        ({"kubeReserved": {"memory": "1Gi"}}, {"capacity_bytes": (1 << 30) + (100 << 20)}),
    ),
    ("gate-not-planned", "info", ({"featureGates": {"QOSReserved": True}}, {}), ({}, {})),
    (
        "setting-ignored",
        "info",
        (FACTOR, {"minor_version": 36}),
        (FACTOR | ON, {"minor_version": 36}),
    ),
    (
        "setting-ignored",
        "info",
        (TIERED, {"minor_version": 35}),
        (TIERED | ON, {"minor_version": 36}),
    ),
    (
        "throttled-without-swap",
        "info",
        (FACTOR, {"pods": [SMALL], "swap_bytes": 0}),
        (FACTOR | SWAP, {"pods": [SMALL], "swap_bytes": 1 << 30}),
        ({"memoryThrottlingFactor": 1.0}, {"pods": [SMALL], "swap_bytes": 0}),
        # Measured: killed as promptly as without throttling.
        (FACTOR, {"pods": [pod(resources("224Mi", "256Mi"))], "swap_bytes": 0}),
        (FACTOR | SWAP, {"pods": [SMALL]}),  # skipped: the node may have swap
        ({}, {"pods": [SMALL], "swap_bytes": 0}),
    ),
    (
        "cgroup-root-slice",
        "warning",
        (SLICE, {}),
        (SLICE, {"driver": Driver.CGROUPFS}),
        ({"cgroupRoot": "/edge"}, {}),
    ),
    (
        "cgroup-root-unprotected",
        "warning",
        (TIERED | {"cgroupRoot": "/kubelet"}, {}),
        ({"cgroupRoot": "/kubelet"}, {}),
        (TIERED, {}),
    ),
    (
        "pods-not-enforced",
        "info",
        ({"enforceNodeAllocatable": [], "kubeReserved": {"memory": "1Gi"}}, {}),
        ({"kubeReserved": {"memory": "1Gi"}}, {}),
        ({"enforceNodeAllocatable": []}, {}),
    ),
    ("reserved-limited", "info", (SYSTEM | OFF, {}), (SYSTEM, {})),
    (
        "reserved-protected",
        "warning",
        (SYSTEM, {}),
        (SYSTEM | OFF, {}),
        (SYSTEM, {"minor_version": 36}),
    ),
    ("reserved-protected", "warning", (SYSTEM | ON, {"minor_version": 36}), ({}, {})),
    (
        "reserved-nested",
        "warning",
        (SYSTEM | {"systemReservedCgroup": "/kube-reserved.slice"}, {}),
        (SYSTEM, {}),
    ),
    (
        "reserved-service",
        "error",
        (SYSTEM | {"systemReservedCgroup": "/system.slice/kubelet.service"}, {}),
        (
            SYSTEM | {"systemReservedCgroup": "/system.slice/kubelet.service"},
            {"driver": Driver.CGROUPFS},
        ),
    ),
    (
        "protection-exceeds-allocatable",
        "error",
        (TIERED, {"pods": [pod(resources("17Gi"))]}),
        ({}, {"pods": [pod(resources("17Gi"))]}),
    ),
    (
        "protection-exceeds-allocatable",
        "warning",
        # above the schedulable memory, but below the limit of kubepods
        (TIERED, {"pods": [pod(resources("16Gi"))]}),
        (TIERED, {"pods": [pod(resources("16284Mi"))]}),
    ),
    (
        "protection-node-wide",
        "info",
        (TIERED, {"pods": [SMALL]}),
        ({}, {"pods": [SMALL]}),
        (TIERED, {"pods": [PLAIN]}),
    ),
    (
        "burstable-protection-void",
        "error",
        (TIERED | ON, {"pods": [SMALL], "minor_version": 36}),
        (TIERED | ON, {"pods": [SMALL], "minor_version": 37}),
        (TIERED | ON, {"pods": [pod(GUARANTEED)], "minor_version": 36}),
    ),
    (
        "min-equals-max",
        "warning",
        (TIERED, {"pods": [pod(GUARANTEED)]}),
        (TIERED, {"pods": [SMALL]}),
        (
            TIERED,
            {"pods": [pod(GUARANTEED, overhead={"memory": "1Mi"})]},
        ),  # the overhead adds headroom
        ({}, {"pods": [pod(GUARANTEED)]}),
    ),
    (
        "min-equals-max",
        "warning",
        # Only crun protects a child of the container's cgroup.
        (ON, {"pods": [pod(GUARANTEED, resources("64Mi"))], "minor_version": 34, **CRI_O}),
        (ON, {"pods": [pod(GUARANTEED, resources("64Mi"))], "minor_version": 34, **CONTAINERD}),
        (ON, {"pods": [SMALL], "minor_version": 34, **CRI_O}),
        # A Burstable pod gets memory.low instead.
        (TIERED, {"pods": [pod(GUARANTEED, resources("64Mi"))], **CRI_O}),
    ),
    (
        "min-equals-max",
        "warning",
        # an equally large init container: each phase reaches the pod's limit
        (
            TIERED,
            {"pods": [pod(GUARANTEED, initContainers=[{"name": "i", "resources": GUARANTEED}])]},
        ),
        # their sum reaches the limit, but they never run at the same time
        (
            TIERED,
            {
                "pods": [
                    pod(
                        GUARANTEED,
                        initContainers=[{"name": "i", "resources": GUARANTEED}],
                        overhead={"memory": "64Mi"},
                    )
                ]
            },
        ),
    ),
    (
        "request-above-allocatable",
        "warning",
        ({}, {"pods": [pod(resources("17Gi"))]}),
        ({}, {"pods": [pod(resources("16284Mi"))]}),
    ),
    (
        "request-below-page",
        "error",
        (TIERED, {"pods": [pod(resources("4095"))]}),
        (TIERED, {"pods": [pod(resources("1M"))]}),
    ),
    (
        "request-below-page",
        "error",
        (TIERED, {"pods": [pod(resources("4096"))], "page_size": 65536}),
    ),
    (
        "request-below-page",
        "warning",
        ({}, {"pods": [pod(resources("65536"))], "page_size": 65536}),
        ({}, {"pods": [pod(resources("0"))]}),
    ),
    (
        "empty-pod-resources",
        "warning",
        ({}, {"pods": [pod(resources("1Gi"), resources={}, status={"qosClass": "BestEffort"})]}),
        ({}, {"pods": [pod(resources("1Gi"), resources={})]}),
    ),
    # 512m rounds up to one byte, so the container cannot start
    (
        "limit-below-page",
        "error",
        (OFF, {"pods": [pod(resources("512m", "512m"))]}),
        (OFF, {"pods": [pod(resources("512m", "4096"))]}),
    ),
    (
        "heap-reaches-limit",
        "warning",
        (OFF, with_variable("NODE_OPTIONS", "--max-old-space-size=1024")),
        (OFF, with_variable("NODE_OPTIONS", "--max-old-space-size=1023")),
    ),
    (
        "runtime-rejects-size",
        "error",
        (OFF, with_variable("GOMEMLIMIT", "900Mi")),
        (OFF, with_variable("GOMEMLIMIT", "900MiB")),
    ),
    (
        "go-limit-above-high",
        "warning",
        (FACTOR, with_variable("GOMEMLIMIT", "1000MiB")),
        (FACTOR, with_variable("GOMEMLIMIT", "900MiB")),
        ({}, with_variable("GOMEMLIMIT", "1000MiB")),
    ),
    (
        "request-near-limit",
        "info",
        (FACTOR, {"pods": [pod(resources("95Mi", "100Mi"))]}),
        (FACTOR, {"pods": [pod(resources("94Mi", "100Mi"))]}),
        (FACTOR, {"pods": [pod(resources("100Mi", "100Mi"))]}),
        ({}, {"pods": [pod(resources("95Mi", "100Mi"))]}),
    ),
    (
        "init-peak",
        "info",
        (TIERED, with_init("1Mi", "2Mi")),
        (TIERED, with_init("2Mi", "2Mi")),
        (TIERED, with_init("1Mi", "2Mi", restartPolicy="Always")),
    ),
    (
        "pod-level-high",
        "info",
        (FACTOR, {"pods": [pod({}, resources=resources("1Gi", "2Gi"))]}),
        ({}, {"pods": [pod({}, resources=resources("1Gi", "2Gi"))]}),
    ),
    (
        "resize-pending",
        "info",
        (
            {},
            {
                "pods": [
                    pod(
                        {}, status={"conditions": [{"type": "PodResizePending", "status": "True"}]}
                    )
                ]
            },
        ),
        ({}, {"pods": [PLAIN]}),
    ),
    (
        "besteffort-throttled",
        "info",
        (FACTOR, {"pods": [PLAIN]}),
        ({}, {"pods": [PLAIN]}),
        (FACTOR | ON, {"pods": [PLAIN], "minor_version": 36}),  # fixed since, see 138139
        (FACTOR, {"pods": [SMALL]}),
    ),
    (
        "besteffort-overhead",
        "info",
        (TIERED, {"pods": [pod({}, overhead={"memory": "1Mi"})]}),
        (TIERED, {"pods": [PLAIN]}),
    ),
    (
        "ephemeral-throttled",
        "info",
        (FACTOR, {"pods": [pod(GUARANTEED, ephemeralContainers=[{"name": "e"}])]}),
        ({}, {"pods": [pod(GUARANTEED, ephemeralContainers=[{"name": "e"}])]}),
    ),
]


CHANGES: list[Any] = [
    ("throttling-dropped", (36, ON), (37, ON), True),
    ("throttling-dropped", (36, ON | FACTOR), (37, ON | FACTOR), False),
    ("throttling-dropped", (36, {}), (37, {}), False),
    ("throttling-dropped", (37, FACTOR), (37, {}), False),  # removed on purpose
    ("stale-throttling", (37, FACTOR), (37, {}), True),
    ("stale-throttling", (37, FACTOR), (37, OFF), True),
    ("stale-throttling", (37, FACTOR), (37, FACTOR | TIERED), False),
    ("stale-throttling", (37, {}), (37, FACTOR), False),
    ("stale-protection", (36, ON | TIERED), (36, {}), True),
    ("stale-protection", (37, TIERED), (37, OFF), False),
    ("stale-protection", (37, SYSTEM), (37, SYSTEM | OFF), True),
    ("stale-protection", (37, SYSTEM), (37, {}), True),
    ("protection-delayed", (37, {}), (37, TIERED), True),
    ("protection-delayed", (37, TIERED), (37, {}), False),
]


REFUSED: list[Any] = [
    ({"enforceNodeAllocatable": ["pod"]}, ["enforce-unknown"]),
    ({"enforceNodeAllocatable": ["pods", "pods"]}, ["enforce-duplicate"]),
    ({"enforceNodeAllocatable": ["none", "pods"]}, ["enforce-none-exclusive"]),
    ({"enforceNodeAllocatable": ["none"]}, []),
    (
        {
            "enforceNodeAllocatable": ["kube-reserved", "kube-reserved-compressible"],
            "kubeReservedCgroup": "/kube.slice",
        },
        ["enforce-compressible-conflict"],
    ),
    ({"enforceNodeAllocatable": ["kube-reserved"]}, ["kube-reserved-cgroup-missing"]),
    (
        {"enforceNodeAllocatable": ["system-reserved-compressible"]},
        ["system-reserved-cgroup-missing"],
    ),
    (
        {"enforceNodeAllocatable": ["system-reserved"], "systemReservedCgroup": "/system.slice"},
        ["enforce-nothing-reserved"],
    ),
    ({"cgroupRoot": "/my_root"}, []),
    ({"cpuManagerPolicy": "None"}, ["manager-policy-invalid"]),
    ({"reservedSystemCPUs": "0, 1"}, ["reservation-invalid"]),
    (
        STATIC | {"reservedMemory": [{"limits": {"memory": "100.0Mi"}}]},
        ["reserved-memory-invalid"],
    ),
    ({"cgroupsPerQOS": False}, ["enforce-needs-cgroups-per-qos"]),
    ({"cgroupsPerQOS": False, "enforceNodeAllocatable": []}, []),
    ({"kubeReserved": {"memory": "-1Gi"}}, ["reservation-invalid"]),
    ({"systemReserved": {"memory": "1GB"}}, ["reservation-invalid"]),
    ({"evictionHard": {"memory.available": "101%"}}, ["eviction-invalid"]),
    ({"evictionHard": {"memory.available": "5%"}}, []),
    ({"evictionHard": {"memory.avaliable": "100Mi"}}, ["eviction-invalid"]),
    ({"evictionHard": {"memory.available": "0"}}, ["eviction-invalid"]),
    ({"evictionHard": {"memory.available": "0%", "nodefs.available": "10%"}}, []),
    ({"evictionHard": {"nodefs.available": "10GB"}}, ["eviction-invalid"]),
    ({"systemReserved": {"memroy": "1Gi"}}, ["reservation-invalid"]),
    ({"kubeReserved": {"hugepages-2Mi": "1Gi", "cpu": "-1"}}, ["reservation-invalid"]),
    ({"kubeReserved": {"cpu": "100m", "pid": "1000", "ephemeral-storage": "1Gi"}}, []),
    ({"memorySwap": {"swapBehavior": "UnlimitedSwap"}}, ["swap-behavior-unknown"]),
    ({"memorySwap": {"swapBehavior": "LimitedSwap"}}, []),
    ({"evictionSoft": {"memory.available": "1Gi"}}, ["eviction-invalid"]),
    ({"evictionSoft": {"memory.available": "0%"}}, []),
    ({"evictionSoftGracePeriod": {"memory.available": "90"}}, ["eviction-invalid"]),
    ({"evictionMinimumReclaim": {"memory.available": "0%"}}, ["eviction-invalid"]),
    ({"evictionMinimumReclaim": {"memory.available": "0Mi"}}, []),
    (SYSTEM | {"reservedSystemCPUs": "0"}, ["reservation-invalid"]),
    ({"memoryManagerPolicy": "static"}, ["manager-policy-invalid", "reserved-memory-invalid"]),
    ({"memoryManagerPolicy": "BestEffort"}, ["manager-policy-invalid"]),
    ({"topologyManagerPolicy": "SingleNUMANode"}, ["manager-policy-invalid"]),
    ({"reservedMemory": [{"limits": {"memory": "0"}}]}, ["reserved-memory-invalid"]),
    ({"reservedMemory": [{"limits": {"memory": "1Gi"}}]}, []),
    (STATIC | {"reservedMemory": [{"limits": {"memory": "100Mi"}}]}, []),
    ({"topologyManagerScope": "Pod"}, ["manager-policy-invalid"]),
    ({"topologyManagerScope": "pod", "qosReserved": {"memory": "50%"}}, []),
    ({"topologyManagerPolicyOptions": {"ignored-without-a-policy": "true"}}, []),
    *(
        (ALIGNED | {"topologyManagerPolicyOptions": {name: "4"}}, ["manager-policy-invalid"])
        for name in ("max-allowable-numa-nodes", "prefer-closest-numa-nodes", "unknown")
    ),
    (ALIGNED | {"topologyManagerPolicyOptions": {"max-allowable-numa-nodes": "8"}}, []),
    ({"qosReserved": {"memory": "1Gi"}}, ["reservation-invalid"]),
    ({"qosReserved": {"cpu": "50%"}}, ["reservation-invalid"]),
    (STATIC, ["reserved-memory-invalid"]),
    (STATIC | {"evictionHard": {}}, ["reserved-memory-invalid"]),
    (STATIC | {"evictionHard": {"memory.available": "5%"}}, ["reserved-memory-invalid"]),
    (STATIC | {"kubeReserved": {"memory": "1.1Gi"}}, ["reserved-memory-invalid"]),
    # each is reported, not only the first
    (
        {"memoryThrottlingFactor": 0, "memoryReservationPolicy": "tiered"},
        ["factor-range", "policy-unknown"],
    ),
    (OFF | {"memoryThrottlingFactor": 0.8}, ["factor-gate-off"]),
    (OFF | TIERED, ["policy-gate-off"]),
    # kubelet exits on an unknown gate before it validates the gated fields
    ({"featureGates": {"MemoryQOS": True}} | TIERED, ["gate-invalid"]),
    ({"kubeReserved": {"memory": "16Gi"}}, ["reservation-exceeds-capacity"]),
]


def follow(advice: Advice, old: Mapping[str, Any], pods_and_node: Mapping[str, Any]) -> Any:
    """Apply advice, and return the new configuration with the new pods and node."""
    settings, inputs = dict(old), json.loads(json.dumps(pods_and_node))
    for edit in advice.edits:
        match edit.target:
            case "the KubeletConfiguration":
                settings |= edit.fields
            case "the kernel's command line":
                assert edit.fields == {"systemd.unified_cgroup_hierarchy": 1}
                inputs["cgroup_version"] = 2
            case "the node" if "kubelet" in edit.fields:
                inputs["minor_version"] = int(str(edit.fields["kubelet"]).removeprefix("1."))
            case "the node":
                inputs |= edit.fields
            case target:
                assert target == "Pod/default/p"
                for path, value in edit.fields.items():
                    set_field(inputs["pods"][0]["spec"], path, value)
                if "resources" in edit.fields:  # the recreated pod gets a new QoS class
                    inputs["pods"][0]["status"] = None
    for command in advice.commands:
        if command.argv[1] not in ("drain", "audit-cgroups"):  # A plan has no running pods.
            run(list(command.argv), inputs)
    return settings, inputs


def set_field(spec: Any, path: str, value: object) -> None:
    """Set a PodSpec field. The path selects containers and variables by name."""
    while "[" in path:
        field, _, path = path.partition("[")
        name, _, path = path.partition("].")
        (spec,) = (item for item in spec[field] if item["name"] == name)
    *parents, last = path.split(".")
    for parent in parents:
        spec = spec.setdefault(parent, {})
    spec[last] = value


def run(words: list[str], inputs: dict[str, Any]) -> None:
    """Simulate the effect of a command on the node."""
    assert words[:6] == ["kubectl", "-n", "default", "patch", "pod", "p"]
    patch = json.loads(words[words.index("--patch") + 1])
    containers = inputs["pods"][0]["spec"]["containers"]
    for container, change in zip(containers, patch["spec"]["containers"], strict=True):
        container.update(change)
    inputs["pods"][0]["status"] = {}  # kubelet clears the resize condition.


def plan_of(settings: Any, inputs: Mapping[str, Any]) -> Plan:
    """Plan the pods and node of a case."""
    options = {name: value for name, value in inputs.items() if name != "pods"}
    return planned(settings, *inputs.get("pods", ()), **options)
