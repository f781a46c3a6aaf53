"""Apply the edits that a plan advises, and send the pods to a real API server."""

from collections import Counter
from copy import deepcopy
from itertools import product
from typing import Any

from attrs import evolve

from memqos import plan_cgroups
from memqos.manifests.pods.pod import to_bytes
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.usage.checks import preview_usage
from memqos.memory_qos.plan.usage.readings import NodeUsage, Usage
from memqos.reporting.findings import expand_findings
from tests.support.cluster.control_plane import VERSION, ControlPlane
from tests.support.memory_qos.plans import CASES, FACTOR, GUARANTEED, ON, pod, resources


type Object = dict[str, Any]

SMALL_GUARANTEED = {side: {"cpu": "1", "memory": "64Mi"} for side in ("requests", "limits")}
PODS = [
    *(workload for case in CASES for workload in case[2][1].get("pods", ())),
    pod(GUARANTEED, SMALL_GUARANTEED),
    pod(GUARANTEED, initContainers=[{"name": "i", "resources": SMALL_GUARANTEED}]),
    pod(GUARANTEED, resources=GUARANTEED),
    pod(resources("64Mi", "65Mi")),
    pod(resources("200Mi", "300Mi")),
    pod(resources("700Mi", "1000Mi")),
    pod({}, resources=resources("700Mi", "1000Mi")),
    pod(resources("700Mi", "1000Mi"), resources=resources("700Mi", "1000Mi")),
    pod(resources("32m")),
    pod(resources("256m", "1Gi")),
    pod(resources("128", "256")),
    pod(resources(None, "2000m")),
    pod(resources("4000Mi", "10000m")),
    pod(resources("256Mi", "512m"), resources("128m", "128m")),
    pod({}, resources=resources("256m", "2000m")),
]
LIMITS: dict[str, list[Object]] = {
    "none": [],
    "min": [{"type": "Container", "min": {"memory": "64Mi"}}],
    "max": [{"type": "Container", "max": {"memory": "1Gi"}}],
    "defaults": [{"type": "Container", "default": {"memory": "128Mi"}}],
    "ratio": [{"type": "Container", "maxLimitRequestRatio": {"memory": "1"}}],
    "pod": [{"type": "Pod", "min": {"memory": "64Mi"}, "max": {"memory": "1536Mi"}}],
}
# The usage as a share of the limit. The last two are near and above memory.high.
USAGES = (0, 0.92, 0.99)


def with_usage(plan: Plan, share: float) -> Plan:
    """Preview a plan whose pod and containers use a share of their memory limits."""
    readings = {}
    for item in plan.pods:
        for name, limits in ((None, item.limits), *((c.name, c.limits) for c in item.containers)):
            size = int(share * to_bytes(limits.memory if limits else None))
            readings["u", name] = Usage(size, size)
    running = tuple(evolve(item, uid="u") for item in plan.pods)
    return preview_usage(evolve(plan, pods=running), NodeUsage(readings=readings))


def apply_patch(manifest: Object, operations: list[Object]) -> None:
    """Apply the ``add`` and ``remove`` operations of a JSON Patch."""
    for operation in operations:
        *parents, last = operation["path"].split("/")[1:]
        parent: Any = manifest
        for key in parents:
            parent = parent[int(key) if isinstance(parent, list) else key]
        if operation["op"] == "remove":
            del parent[last]
        else:
            parent[last] = operation["value"]


def test_api_server_accepts_the_pod_after_all_edits(control_plane: ControlPlane) -> None:
    ranges = {}
    for namespace, limits in LIMITS.items():
        control_plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        body = {"metadata": {"name": "sizes", "namespace": namespace}, "spec": {"limits": limits}}
        ranges[namespace] = [{"kind": "LimitRange", **body}] if limits else []
        if limits:
            control_plane.call("POST", f"/api/v1/namespaces/{namespace}/limitranges", body)
    applied = Counter[tuple[str, bool]]()
    rejections = []
    for namespace, workload, share in product(LIMITS, PODS, USAGES):
        spec = deepcopy(workload["spec"])
        if spec.keys() & {"overhead", "ephemeralContainers"}:  # A new pod cannot have these.
            continue
        for container in (*spec["containers"], *spec.get("initContainers", ())):
            container["image"] = "app"
        metadata = {"name": "p", "namespace": namespace}
        manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
        objects = [*ranges[namespace], manifest]
        plan = plan_cgroups(ON | FACTOR, pods=objects, kubelet_version=VERSION)
        edited, codes = deepcopy(manifest), set()
        for finding in expand_findings(with_usage(plan, share).report.findings):
            for edit in (item for item in finding.advice.edits if item.target == finding.pod):
                apply_patch(edited, edit.json_patch(edited))
                codes.add(finding.code)
        if codes:
            path = f"/api/v1/namespaces/{namespace}/pods?dryRun=All"
            status, response = control_plane.request("POST", path, edited)
            rejections += [] if status == 201 else [f"{edited}: {response['message']}"]
            applied.update((code, namespace != "none") for code in codes)

    print(dict(applied))  # noqa: T201  # shown with -s
    assert not rejections, "\n".join(rejections)
    codes_with_edits = (
        "empty-pod-resources",
        "go-limit-above-high",
        "limit-below-page",
        "min-equals-max",
        "near-memory-high",
        "near-memory-limit",
        "request-below-page",
        "request-near-limit",
        "would-stall",
    )
    assert applied.keys() == set(product(codes_with_edits, (False, True)))
