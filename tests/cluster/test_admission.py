"""Compare memqos with dry runs of a real API server, on random pods with awkward resources.

Set ADMISSION_SEED to draw other pods, and pass ``-s`` to see the counts.
"""

import os
import re
from collections import Counter
from fractions import Fraction
from math import ceil
from random import Random
from typing import Any

from memqos.errors import InputError
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Container, Pod, qos_class, to_bytes
from memqos.manifests.reader import read_argument
from memqos.manifests.resolve import admit_valid
from tests.support.cluster.control_plane import VERSION, ControlPlane


type Object = dict[str, Any]

POD_COUNT = 1500
SIDES = ("requests", "limits")
CONTAINER_AMOUNTS = {
    "memory": ["32Mi", "64Mi", "100M", "128Mi", "256Mi", "0.5Gi", "1Gi", "2Gi"],
    "cpu": ["50m", "100m", "0.25", "500m", "1", "2"],
}
POD_AMOUNTS = {"memory": ["1Gi", "4Gi", "8Gi", "16Gi"], "cpu": ["2", "8", "16"]}
UNUSUAL_AMOUNTS = [
    *("0", 0, "1e9", "129e6", "1.1Gi", "0.1Mi", "400m", "1500u", "1n", "+64Mi", ".5Gi", "5.Mi"),
    *("1E3", "1E", "8Ei", "100k", 134217728, 1.5e8, "064Mi", "1e-4", " 64Mi", "Mi", None),
    *("64K", "64MB", "-1Mi", "", "1e3Mi"),
]
HUGEPAGES = [("", "4Mi"), ("4Mi", "4Mi")] * 4 + [("2Mi", "4Mi"), ("4Mi", ""), ("", "3Mi")]
UNITS: dict[str, Fraction] = {
    **{unit.strip(): Fraction(1000) ** power for power, unit in enumerate("num kMGTPE", -3)},
    **{f"{unit}i": Fraction(1024) ** power for power, unit in enumerate("KMGTPE", 1)},
}
OVERHEAD = {"memory": "120Mi", "cpu": "250m"}


def limit(item_type: str, **memory: str) -> Object:
    """Build a LimitRange item for memory."""
    return {"type": item_type, **{key: {"memory": amount} for key, amount in memory.items()}}


LIMITS_BY_NAMESPACE = {
    "limit": [limit("Container", default="1Gi")],
    "guaranteed": [{"type": "Container", "default": {"memory": "512Mi", "cpu": "1"}}],
    "request": [limit("Container", defaultRequest="64Mi")],
    "max": [limit("Container", max="1Gi")],
    "min": [limit("Container", min="64Mi")],
    "ratio": [
        limit("Container", default="512Mi", defaultRequest="256Mi", maxLimitRequestRatio="4")
    ],
    "pod-max": [limit("Pod", max="2Gi")],
    "pod-min": [limit("Pod", min="128Mi"), limit("Container", defaultRequest="32Mi")],
    "pod-ratio": [limit("Pod", maxLimitRequestRatio="2")],
}


def random_resources(random: Random, amounts: dict[str, list[str]], *, equal: bool) -> Object:
    """Generate requests and limits. `equal` makes the Guaranteed class likely."""
    resources: Object = {side: {} for side in SIDES}
    for name, values in amounts.items():
        low, high = sorted(random.choices(values, k=2), key=values.index)
        pair: list[object] = [high if equal else low, high]
        if random.random() < 0.06:
            pair = [random.choice(UNUSUAL_AMOUNTS)] * 2
        for side, value in zip(SIDES, pair, strict=True):
            if random.random() < 0.55 or (equal and side == "limits"):
                resources[side][name] = value
    if random.random() < 0.07:
        for side, value in zip(SIDES, random.choice(HUGEPAGES), strict=True):
            resources[side] |= {"hugepages-2Mi": value} if value else {}
    if random.random() < 0.03:
        resources["limits"]["ephemeral-storage"] = "1Gi"
    return {side: values for side, values in resources.items() if values}


def random_pod(random: Random) -> Object:
    """Generate a pod with init containers, sidecars, pod-level resources and overhead."""
    equal = random.random() < 0.2
    amounts = {} if random.random() < 0.12 else CONTAINER_AMOUNTS

    def container(name: str) -> Object:
        resources = random_resources(random, amounts, equal=equal)
        return {"name": name, "image": "app", "resources": resources}

    spec: Object = {
        "containers": [container(f"c{index}") for index in range(random.choice([1, 1, 2, 3]))],
        "initContainers": [
            container(f"i{index}") | {"restartPolicy": random.choice([None, "Always"])}
            for index in range(random.choice([0, 0, 1, 2, 3]))
        ],
    }
    if random.random() < 0.3:
        spec["resources"] = random_resources(random, POD_AMOUNTS, equal=equal)
    if random.random() < 0.15:
        spec["runtimeClassName"] = random.choice(["heavy", "heavy", "plain"])
    if random.random() < (0.2 if "runtimeClassName" in spec else 0.01):
        spec["overhead"] = random.choice([OVERHEAD, {"memory": "64Mi"}])
    namespace = random.choice([*LIMITS_BY_NAMESPACE]) if random.random() < 0.45 else "default"
    return {"kind": "Pod", "metadata": {"name": "p", "namespace": namespace}, "spec": spec}


def memory_bytes(amounts: Object) -> int:
    """Convert a quantity from the API server to bytes, without using memqos."""
    match = re.fullmatch(r"([-+\d.]*(?:[eE][-+]?\d+)?)(\D*)", amounts.get("memory", "0"))
    assert match is not None
    return min(ceil(Fraction(match[1] or 0) * UNITS[match[2]]), 2**63 - 1)


def server_result(control_plane: ControlPlane, pod: Object) -> Object | str:
    """Return the class and memory values that the server stores, or why it rejects the pod."""
    path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods?dryRun=All"
    status, body = control_plane.request("POST", path, {"apiVersion": "v1", **pod})
    if status != 201:
        return str(body["message"])
    spec = body["spec"]
    result = {
        "qos": body["status"]["qosClass"],
        "overhead": memory_bytes(spec.get("overhead", {})),
    }
    for owner in (spec, *spec["containers"], *spec.get("initContainers", ())):
        resources = owner.get("resources", {})
        result[owner.get("name", "p")] = [memory_bytes(resources.get(side, {})) for side in SIDES]
    return result


def memqos_result(objects: list[Object]) -> Object | str:
    """Return memqos' prediction in the format of `server_result`."""
    try:
        manifests = read_argument(objects, "test")
        (workload,) = admit_valid(manifests, NodeFacts(kubelet_version=VERSION)).workloads
    except InputError as error:
        return str(error)
    pod = workload.pod
    result: Object = {"qos": qos_class(pod), "overhead": to_bytes(pod.overhead.memory)}
    owners: list[Pod | Container] = [pod, *pod.containers]
    for owner in owners:
        sides = (owner.requests, owner.limits)
        result[owner.name] = [to_bytes(side.memory if side else None) for side in sides]
    return result


def create_policies(control_plane: ControlPlane) -> list[Object]:
    """Create the RuntimeClasses and LimitRanges, and return their manifests."""
    objects: list[Object] = []
    for name, overhead in (("heavy", {"podFixed": OVERHEAD}), ("plain", None)):
        body: Object = {"metadata": {"name": name}, "handler": "runc", "overhead": overhead}
        control_plane.call("POST", "/apis/node.k8s.io/v1/runtimeclasses", body)
        objects.append({"kind": "RuntimeClass", **body})
    for namespace, limits in LIMITS_BY_NAMESPACE.items():
        control_plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        body = {"metadata": {"name": "range", "namespace": namespace}, "spec": {"limits": limits}}
        control_plane.call("POST", f"/api/v1/namespaces/{namespace}/limitranges", body)
        objects.append({"kind": "LimitRange", **body})
    return objects


def classify(pod: Object, expected: Object | str, actual: Object | str) -> str:
    """Name the outcome of a comparison. docs/ci-reference.md has the known differences."""
    if isinstance(expected, str) and isinstance(actual, str):
        return "both reject"
    if expected == actual:
        return "same values"
    if isinstance(actual, str) and "without digits" in actual:
        return "quantity without digits"
    if "Overhead set without" in expected and "runtimeClassName" not in pod["spec"]:
        return "overhead without a RuntimeClass"
    if re.search("LimitRange|per Pod", f"{expected}{actual}") and "'8Ei'" in str(pod):
        return "integer overflow"
    if "aggregate container" in expected and re.search("'(1500u|1n|1e-4)'", str(pod)):
        return "sum before rounding"
    return "unexplained"


def test_random_pods_get_the_class_and_values_of_the_api_server(
    control_plane: ControlPlane,
) -> None:
    policies = create_policies(control_plane)
    random = Random(os.environ.get("ADMISSION_SEED", "46"))  # test data
    outcomes = Counter[str]()
    differences = []
    for _ in range(POD_COUNT):
        pod = random_pod(random)
        expected, actual = server_result(control_plane, pod), memqos_result([*policies, pod])
        outcome = classify(pod, expected, actual)
        outcomes[outcome] += 1
        if outcome == "unexplained":
            differences.append(f"{pod}\nserver: {expected}\nmemqos: {actual}")
    print(dict(outcomes))  # noqa: T201  # shown with -s
    assert not differences, "\n".join(differences)
    assert outcomes["same values"] > POD_COUNT / 2
