"""Tests for pods at admission, which have a UID but have never run."""

from typing import Any

import pytest

from memqos import parse_manifests, plan_cgroups
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.hierarchy import pods_of_node
from memqos.memory_qos.inputs import pods_to_audit
from memqos.reporting.report import Status
from tests.support.memory_qos.plans import TIERED, pod, resources


NODE = NodeFacts(name="worker-1", capacity_bytes=16 << 30)
TINY = resources("512Ki", "512Ki")
GATED = {"type": "PodScheduled", "status": "False", "reason": "SchedulingGated"}


def created(workload: Any, name: str = "web", **status: Any) -> dict[str, Any]:
    """Give a result of `pod` the UID and the status that the API server adds."""
    return {
        "kind": "Pod",
        "metadata": {"name": name, "uid": f"uid-{name}"},
        "spec": workload["spec"],
        "status": {"phase": "Pending", "qosClass": "Burstable", **status},
    }


@pytest.mark.parametrize("node", [None, NODE])
@pytest.mark.parametrize(
    ("new", "code"),
    [
        (created(pod(TINY)), "limit-too-small"),
        (created(pod(TINY, nodeName="worker-1")), "limit-too-small"),
        (created(pod(TINY), conditions=[GATED]), "limit-too-small"),
        (created(pod({}, resources=TINY)), "limit-too-small"),
        (created(pod(resources("128"))), "request-below-page"),
    ],
)
def test_pod_at_admission_fails_like_a_manifest(
    new: Any, code: str, node: NodeFacts | None
) -> None:
    report = plan_cgroups({}, node, new).report

    assert (report.status(), [item.code for item in report.findings]) == (Status.FAIL, [code])


@pytest.mark.parametrize(
    "status",
    [
        {"phase": "Running"},
        {"conditions": [GATED | {"reason": "Unschedulable"}]},
        {"conditions": [{"type": "PodScheduled", "status": "True"}]},
        {"containerStatuses": [{"name": "c0"}]},
        {"initContainerStatuses": [{"name": "init"}]},
    ],
)
def test_pod_past_admission_passes_and_is_skipped_for_a_named_node(status: Any) -> None:
    stored = created(pod(TINY), **status)

    assert plan_cgroups({}, pods=stored).report.status() is Status.OK
    assert not plan_cgroups({}, NODE, stored).pods


def test_sound_pod_at_admission_gets_the_report_of_a_running_pod() -> None:
    sound = pod(resources("1Gi"), runtimeClassName="kata")

    new, running = created(sound), created(sound, phase="Running")

    assert plan_cgroups({}, pods=new).report == plan_cgroups({}, pods=running).report


def test_pod_at_admission_counts_in_the_totals_only_if_it_is_bound_to_the_node() -> None:
    bound = created(pod(resources("10Gi"), nodeName="worker-1"), "bound")
    pods = [bound, created(pod(resources("9Gi")), "unbound")]

    for plan in (
        plan_cgroups(TIERED, NODE, pods, colocated=True),
        plan_cgroups(TIERED, pods=parse_manifests(pods, node_name="worker-1")),
    ):
        assert (len(plan.pods), plan.burstable_bytes) == (2, 10 << 30)
        assert plan.report.status() is Status.OK


def test_pod_at_admission_does_not_hide_that_a_node_has_no_pods() -> None:
    pods = [created(pod({}, nodeName="worker-2"), "other", phase="Running"), created(pod({}))]

    assert plan_cgroups({}, NODE, pods).report.status() is Status.UNKNOWN


@pytest.mark.parametrize(("phase", "count"), [("Pending", 0), ("Running", 1)])
def test_audit_leaves_out_an_unbound_pod_at_admission(phase: str, count: int) -> None:
    pods = pods_to_audit(created(pod(resources("1Gi")), phase=phase))

    assert len(pods_of_node(pods, {})) == count


def test_gated_pod_is_skipped_only_in_the_pod_list_for_a_named_node() -> None:
    gated = created(pod(TINY, schedulingGates=[{"name": "quota"}]), conditions=[GATED])
    manifest = {"kind": "Pod", "metadata": {"name": "web"}, "spec": gated["spec"]}
    bound = created(pod({}, nodeName="worker-1"), "bound", phase="Running")

    assert plan_cgroups({}, NODE, [gated, bound]).report.status() is Status.OK
    assert plan_cgroups({}, NODE, [gated]).report.status() is Status.FAIL
    assert plan_cgroups({}, NODE, [manifest, bound]).report.status() is Status.FAIL
    assert plan_cgroups({}, None, [gated, bound]).report.status() is Status.FAIL
