"""Compare what memqos says about random namespaces with the real API server and its controllers.

The tests act as kubelet, which makes each pod ready. `QUOTA_SEED` selects other namespaces.
"""

import json
import os
import random
import re
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.cluster.control_plane import VERSION, ControlPlane, wait_for
from tests.support.commands.program import memqos
from tests.support.memory_qos.quotas import (
    BLOCKED,
    ERROR,
    OMITTED,
    OPEN,
    Object,
    answers,
    autoscaler,
    container,
    default_sizes,
    priority_class,
    priority_scope,
    quota,
    workload,
)


pytestmark = pytest.mark.full

SEED = int(os.environ.get("QUOTA_SEED", "0"))
NAMESPACES = 100
CLASSES = [priority_class("usual"), priority_class("high", is_default=False)]
STRATEGIES = [
    {},
    {},
    {"type": "Recreate"},
    {"rollingUpdate": {"maxUnavailable": 0}},
    {"rollingUpdate": {"maxUnavailable": 1}},
    {"rollingUpdate": {"maxUnavailable": "40%"}},
    {"rollingUpdate": {"maxSurge": 0}},
]
SCOPES = [
    *[{}] * 8,
    {"scopes": ["NotBestEffort"]},
    {"scopes": ["NotTerminating"]},
    {"scopes": ["Terminating"]},
    {"scopeSelector": priority_scope("In", "usual")},
    {"scopeSelector": priority_scope("NotIn", "usual")},
    {"scopeSelector": priority_scope("NotIn", "high")},
]


def size(resource: str, units: int) -> str:
    """Return a multiple of one small size, so that many totals are exactly at a quota."""
    return f"{units * 100}m" if "cpu" in resource else f"{units * 128}Mi"


def random_container(choice: random.Random, name: str) -> Object:
    if choice.random() < 0.06:
        return container(name)
    requests = {key: size(key, 1) for key in ("cpu", "memory") if choice.random() < 0.7}
    limited = [key for key in ("cpu", "memory") if choice.random() < 0.97]
    limits = {key: size(key, choice.randint(1, 2)) for key in limited}
    return container(name, requests=requests, limits=limits)


def random_workload(choice: random.Random, name: str) -> Iterator[Object]:
    pod: dict[str, Any] = {"containers": [random_container(choice, "app")]}
    if choice.random() < 0.3:
        restart = choice.choice([{}, {"restartPolicy": "Always"}])
        pod["initContainers"] = [random_container(choice, "prepare") | restart]
    if choice.random() < 0.1:
        pod["resources"] = {"limits": {"memory": size("memory", 4)}}
    if choice.random() < 0.2:
        pod["priorityClassName"] = "high"
    kind = choice.choice(["Deployment", "Deployment", "Deployment", "StatefulSet"])
    item = workload(name, choice.choice([None, 0, 1, 2, 2, 3, 4]), kind, **pod)
    if kind == "Deployment":
        item["spec"]["strategy"] = choice.choice(STRATEGIES)
    yield item
    if choice.random() < 0.25:
        yield autoscaler(choice.randint(1, 4), name, kind)


def random_namespace(choice: random.Random, namespace: str) -> list[Object]:
    """Return the policies, and then the workloads with their autoscalers."""
    names = ["web", "api"][: choice.randint(1, 2)]
    deployed = [item for name in names for item in random_workload(choice, name)]
    pods = sum(item["spec"]["replicas"] or 1 for item in workloads_in(deployed))
    keys = choice.sample(["memory", "requests.memory", "limits.memory", "cpu", "limits.cpu"], 2)
    hard = {key: size(key, pods * 2 + choice.randint(-1, 1)) for key in keys}
    objects = [quota(hard=hard, **choice.choice(SCOPES))]
    # With pod-level sizes, the defaults of a LimitRange can make a pod invalid in this version.
    specs = (item["spec"]["template"]["spec"] for item in workloads_in(deployed))
    if choice.random() < 0.2 and not any("resources" in spec for spec in specs):
        objects.append(default_sizes(cpu=size("cpu", 1), memory=size("memory", 1)))
    objects += deployed
    return [item | {"metadata": item["metadata"] | {"namespace": namespace}} for item in objects]


def collection_of(item: Object) -> str:
    version, namespace = item["apiVersion"], item["metadata"]["namespace"]
    root = "/api/v1" if version == "v1" else f"/apis/{version}"
    return f"{root}/namespaces/{namespace}/{item['kind'].lower()}s"


def path_of(item: Object) -> str:
    return f"{collection_of(item)}/{item['metadata']['name']}"


def listed(plane: ControlPlane, path: str, kind: str = "") -> list[Object]:
    """Return the objects of a kind in all namespaces."""
    response = plane.call("GET", path)
    header = {"apiVersion": response["apiVersion"], "kind": kind}
    return [header | item for item in response["items"]]


def create(plane: ControlPlane, namespaces: dict[str, list[Object]]) -> None:
    plane.start_controllers("deployment", "replicaset", "statefulset", "horizontalpodautoscaling")
    plane.create_all("/apis/scheduling.k8s.io/v1/priorityclasses", CLASSES)
    plane.create_all("/api/v1/namespaces", ({"metadata": {"name": name}} for name in namespaces))
    objects = [item for each in namespaces.values() for item in each]
    for item in objects:
        if item["apiVersion"] == "v1":
            plane.call("POST", collection_of(item), item)
    # A quota has no effect until its controller has written the status.
    wait_for("quotas", lambda: all(i["status"] for i in listed(plane, "/api/v1/resourcequotas")))
    for item in objects:
        if item["apiVersion"] != "v1":
            plane.call("POST", collection_of(item), item)


def run_until(
    plane: ControlPlane, workloads: list[Object], test: Callable[[Object], bool]
) -> None:
    """Make each new pod ready, until each of the workloads has passed a test once."""
    ready = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
    waiting = set(map(path_of, workloads))

    def have_passed() -> bool:
        for pod in listed(plane, "/api/v1/pods?fieldSelector=status.phase=Pending", "Pod"):
            plane.request("PATCH", f"{path_of(pod)}/status", ready)  # It may be gone by now.
        for kind in ("Deployment", "StatefulSet"):
            for item in listed(plane, f"/apis/apps/v1/{kind.lower()}s", kind):
                generation = item["metadata"]["generation"]
                is_seen = item["status"].get("observedGeneration") == generation
                if path_of(item) in waiting and is_seen and test(item):
                    waiting.remove(path_of(item))
        return not waiting

    wait_for("the controllers", have_passed, interval_seconds=1)


def is_complete(stored: Object) -> bool:
    counts = ("replicas", "updatedReplicas", "readyReplicas")
    return all(stored["status"].get(key, 0) == stored["spec"]["replicas"] for key in counts)


def rejection(plane: ControlPlane, item: Object) -> str:
    """Return why a quota rejects one more pod of a workload, or else an empty string."""
    pod = {"metadata": {"name": "trial"}, "spec": item["spec"]["template"]["spec"]}
    path = f"/api/v1/namespaces/{item['metadata']['namespace']}/pods?dryRun=All"
    status, response = plane.request("POST", path, pod)
    message: str = "" if status == 201 else response["message"]
    assert status == 201 or "quota" in message, message
    return message


def namespaces_with_rejected_pods(plane: ControlPlane, objects: list[Object]) -> set[str]:
    """Let the controllers create all pods that they can."""
    minimums = {
        (item["metadata"]["namespace"], item["metadata"]["name"]): item["spec"]["minReplicas"]
        for item in objects
        if "minReplicas" in item["spec"]
    }
    rejected = set()

    def is_settled(stored: Object) -> bool:
        namespace, wanted = stored["metadata"]["namespace"], stored["spec"]["replicas"]
        if 0 < wanted < minimums.get((namespace, stored["metadata"]["name"]), 0):
            return False
        if is_complete(stored):
            return True
        # The last pod may have been created since the status was written, so count afterward.
        if rejection(plane, stored) and count_pods(plane, stored) < wanted:
            rejected.add(namespace)
        return namespace in rejected

    run_until(plane, workloads_in(objects), is_settled)
    return rejected


def count_pods(plane: ControlPlane, item: Object) -> int:
    query = "/api/v1/namespaces/{namespace}/pods?labelSelector=app={name}"
    return len(listed(plane, query.format(**item["metadata"])))


def stuck_updates(plane: ControlPlane, deployments: list[Object]) -> set[str]:
    """Update some Deployments without changing a size. Return the paths of those that stop."""
    patch = {"spec": {"template": {"metadata": {"annotations": {"revision": "2"}}}}}
    for item in deployments:
        plane.call("PATCH", path_of(item), patch)
    stuck = set()

    def has_ended(stored: Object) -> bool:
        # The controller has seen that no new pod can be created, and still keeps all old ones.
        conditions = {item["type"] for item in stored["status"]["conditions"]}
        if "ReplicaFailure" in conditions and not stored["status"].get("updatedReplicas"):
            query = "/apis/apps/v1/namespaces/{namespace}/replicasets?labelSelector=app={name}"
            sets = listed(plane, query.format(**stored["metadata"]))
            (old,) = (i for i in sets if "annotations" not in i["spec"]["template"]["metadata"])
            if old["spec"]["replicas"] == stored["spec"]["replicas"]:
                stuck.add(path_of(stored))
        return path_of(stored) in stuck or is_complete(stored)

    run_until(plane, deployments, has_ended)
    return stuck


def workloads_in(objects: list[Object]) -> list[Object]:
    return [item for item in objects if item["apiVersion"] == "apps/v1"]


def report_for(objects: list[Object]) -> Any:
    text = "\n---\n".join(map(json.dumps, [*CLASSES, *objects]))
    options = ("--kubelet-version", VERSION, "-o", "json")
    return memqos("plan-cgroups", "-", *options, stdin=text.encode()).json


def raise_quota(plane: ControlPlane, objects: list[Object], deployment: Object) -> None:
    """Give a quota the totals in the warning about a Deployment."""
    (message,) = (
        item["message"]
        for item in report_for(objects)["findings"]
        if item["code"] == BLOCKED and item["pod"].endswith(deployment["metadata"]["name"])
    )
    totals = dict(re.findall(r"or ([a-z.]+), [^(]*\((\w+)\)", message))
    hard = {}
    for key in objects[0]["spec"]["hard"]:
        if total := totals.get(key if "." in key else f"requests.{key}"):
            hard[key] = total
    path = path_of(objects[0])
    raised = plane.call("PATCH", path, {"spec": {"hard": hard}})["spec"]["hard"]
    wait_for("the quota", lambda: plane.call("GET", path)["status"]["hard"] == raised)
    # The new ReplicaSet gets this annotation too, and then tries again without its long delay.
    plane.call("PATCH", path_of(deployment), {"metadata": {"annotations": {"quota": "raised"}}})


def test_quotas_agree_with_the_api_server_and_its_controllers(control_plane: ControlPlane) -> None:
    choice = random.Random(SEED)
    names = (f"team-{number}" for number in range(NAMESPACES))
    namespaces = {name: random_namespace(choice, name) for name in names}
    create(control_plane, namespaces)
    objects = [item for each in namespaces.values() for item in each]
    rejected = namespaces_with_rejected_pods(control_plane, objects)

    seen: Counter[str] = Counter()
    to_update, blocked = [], []
    for namespace, own in namespaces.items():
        found = set(answers(report_for(own)))
        seen.update({code for code, _ in found})
        for item in workloads_in(own):
            name, reason = item["metadata"]["name"], rejection(control_plane, item)
            if (ERROR, name) not in found:  # A pod that is too large has only that error.
                assert ((OMITTED, name) in found) == ("must specify" in reason), own
            if item["spec"]["replicas"] == 0 and reason:  # Its first pod would be rejected.
                found -= {(ERROR, name), (OMITTED, name)}
        predicts_rejection = any(code in (ERROR, OPEN, OMITTED) for code, _ in found)
        assert predicts_rejection == (namespace in rejected), own
        # After one update, a quota's usage is outdated for a while, so each has only one.
        deployments = [i for i in own if i["kind"] == "Deployment" and i["spec"]["replicas"] != 0]
        if deployments and namespace not in rejected:
            item = choice.choice(deployments)
            to_update.append(item)
            if (BLOCKED, item["metadata"]["name"]) in found:
                blocked.append(item)

    assert stuck_updates(control_plane, to_update) == set(map(path_of, blocked))
    assert min(seen[ERROR], seen[OMITTED], len(blocked), len(to_update) - len(blocked)) >= 2

    for item in blocked[::2]:
        raise_quota(control_plane, namespaces[item["metadata"]["namespace"]], item)
    for item in blocked[1::2]:
        patch = {"spec": {"strategy": {"rollingUpdate": {"maxUnavailable": 1}}}}
        control_plane.call("PATCH", path_of(item), patch)
    run_until(control_plane, blocked, is_complete)
