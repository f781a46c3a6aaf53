"""Compare memqos with responses recorded from the code of kubelet and Talos."""

import json
from pathlib import Path
from typing import Any

import pytest

from memqos.base.versions import VERIFIED_KUBELETS
from memqos.cgroup.drivers import Driver
from memqos.kubelet.config import KubeletConfig
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.plan.node.planner import draft_plan
from tests.conformance import admission_cases, cpu_loader_cases, victim_cases
from tests.support.kubelet.conformance import memqos_response


RECORDS = sorted((Path(__file__).parents[1] / "data" / "conformance").glob("*.jsonl"))


@pytest.mark.parametrize("path", RECORDS, ids=lambda path: path.stem)
def test_results_match_recorded_kubelet_responses(path: Path) -> None:
    """The few responses that depend on Go's map order are excluded."""
    head, *cases = map(json.loads, path.read_text(encoding="utf-8").splitlines())
    minor = int(head["release"].split(".")[1])
    assert len(cases) > 300
    responses = [memqos_response(case["query"], minor) for case in cases]
    assert responses.count(None) <= 0.02 * len(cases)
    different: list[dict[str, Any]] = [
        case
        for case, response in zip(cases, responses, strict=True)
        if response not in (None, case["response"])
    ]
    assert different == []


def test_every_verified_version_has_recorded_responses() -> None:
    assert [path.stem for path in RECORDS] == [f"1.{minor}" for minor in VERIFIED_KUBELETS]


@pytest.mark.parametrize("minor", admission_cases.MINORS)
def test_admission_matches_the_recorded_kubelet(minor: int) -> None:
    lines = (admission_cases.RECORDS / f"1.{minor}.jsonl").read_text(encoding="utf-8").splitlines()
    for case, line in zip(admission_cases.cases(), lines, strict=True):
        assert admission_cases.memqos_response(case, minor) == json.loads(line), case


@pytest.mark.parametrize("minor", cpu_loader_cases.MINORS)
def test_cpu_state_formats_match_the_recorded_loader(minor: int) -> None:
    records = json.loads(cpu_loader_cases.RECORDS.read_text(encoding="utf-8"))

    assert cpu_loader_cases.memqos_responses(minor) == records[VERIFIED_KUBELETS[minor]]


def test_victims_match_the_recorded_talos(tmp_path: Path) -> None:
    lines = victim_cases.RECORDS.read_text(encoding="utf-8").splitlines()
    for number, line in zip(range(victim_cases.RECORDED), lines, strict=True):
        case, root = victim_cases.random_case(number), tmp_path / str(number)
        victim_cases.write_node(case, root)
        assert victim_cases.differing_commands(case, root, json.loads(line)) == [], case


def test_plan_matches_cgroups_of_running_kubelet() -> None:
    node = json.loads((RECORDS[0].parent / "node.json").read_text(encoding="utf-8"))
    pods = [parse_pod("Pod", pod["metadata"], pod["spec"], pod["status"]) for pod in node["pods"]]
    config = KubeletConfig(
        memory_throttling_factor=0.9,
        memory_reservation_policy="TieredReservation",
        system_reserved={"memory": "100Mi"},
    )
    capacity = int(node["tree"]["kubepods"]["memory.max"]) + (100 << 20)
    plan = draft_plan(config, NodeFacts(capacity_bytes=capacity), pods, driver=Driver.CGROUPFS)
    ids = {
        f"container:Pod/default/{pod['metadata']['name']}/{status['name']}": status["containerID"]
        for pod in node["pods"]
        for status in pod["status"]["containerStatuses"]
    }
    assert len(plan.cgroups) == 10
    for cgroup in plan.cgroups:
        path = cgroup.path.replace("?", ids.get(cgroup.role, "").rpartition("/")[2])
        assert dict(cgroup.files).items() <= node["tree"][path].items()
