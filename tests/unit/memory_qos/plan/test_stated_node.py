"""Tests for which Node a plan uses, and which of a workload's objects it plans there."""

import pytest

from memqos import NodeFacts, parse_manifests, plan_cgroups
from memqos.errors import InputError


def node(name, memory, **status):
    capacity = {"memory": memory, **status.pop("capacity", {})}
    return {"kind": "Node", "metadata": {"name": name}, "status": {"capacity": capacity, **status}}


def pod_spec(memory):
    return {"containers": [{"name": "app", "resources": {"requests": {"memory": memory}}}]}


NODES = [node("small", "8Gi"), node("large", "64Gi")]


def test_parsed_manifests_keep_only_the_named_node():
    plan = plan_cgroups(None, pods=parse_manifests(NODES, node_name="small"))

    assert (plan.node.name, plan.node.capacity_bytes) == ("small", 8 << 30)
    with pytest.raises(InputError, match="other"):
        parse_manifests(NODES, node_name="other")


def test_node_object_replaces_those_in_the_manifests_but_facts_select_one():
    assert plan_cgroups(None, node("new", "32Gi"), NODES).node.capacity_bytes == 32 << 30
    assert plan_cgroups(None, NodeFacts(name="small"), NODES).node.capacity_bytes == 8 << 30


@pytest.mark.parametrize(
    ("kernel", "pool", "kibibytes"),
    [
        ("5.14.0-427.13.1.el9_4.aarch64+64k", "2Mi", 64),
        ("6.8.0-1013-nvidia-64k", "2Mi", 64),
        ("5.14.21-150500.55.65-64kb", "2Mi", 64),
        ("6.6.3-414.asahi.fc39.aarch64+16k", "32Mi", 16),
        ("4.18.0-553.el8_10.aarch64", "512Mi", 64),
        ("6.8.0-64-generic", "64Ki", 4),
    ],
)
def test_kernel_or_hugepages_show_the_page_size(kernel, pool, kibibytes):
    capacity = {f"hugepages-{pool}": "0"}
    arm = node("arm", "8Gi", capacity=capacity, nodeInfo={"kernelVersion": kernel})
    facts = NodeFacts(kernel=kernel, hugepages_by_size=[(f"hugepages-{pool}", 0)])

    for stated in (arm, facts):
        assert plan_cgroups(None, stated).node.page_size == kibibytes * 1024


@pytest.mark.parametrize(
    ("kind", "uid", "colocated", "planned"),
    [
        ("StatefulSet", "b", False, {"Pod"}),
        ("StatefulSet", None, False, {"StatefulSet", "Pod"}),
        ("StatefulSet", None, True, {"StatefulSet"}),
        ("DaemonSet", "b", False, {"Pod"}),
        ("DaemonSet", None, False, {"DaemonSet"}),
    ],
)
def test_running_pod_stands_only_for_an_exported_controller(kind, uid, colocated, planned):
    owner = {"apiVersion": "apps/v1", "kind": kind, "name": "db", "controller": True}
    pod = {
        "kind": "Pod",
        "metadata": {"name": "db-0", "uid": "a", "ownerReferences": [owner]},
        "spec": {"nodeName": "small", **pod_spec("1Gi")},
    }
    controller = {
        "kind": kind,
        "metadata": {"name": "db", "uid": uid},
        "spec": {"template": {"spec": pod_spec("2Gi")}},
    }

    plan = plan_cgroups(None, NODES[0], [controller, pod], colocated=colocated)

    assert {item.kind for item in plan.pods} == planned
