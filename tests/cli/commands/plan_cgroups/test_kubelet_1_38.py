"""Tests for ``memqos plan-cgroups`` with kubelet 1.38.

The recorded conformance answers cover further cgroup values, including swap and DRA memory.
"""

import json
import re
from pathlib import Path

import pytest

from memqos.kubelet.config import KubeletConfig
from memqos.manifests.admission.api_server import default_requests
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.change.comparison import compare_plans
from memqos.memory_qos.plan.node.planner import draft_plan
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.kubelet.version_1_38 import DRIFT_GATE, POLICY_GATE, configure, run


GUARANTEED, BURSTABLE = 1 << 30, 256 << 20


@pytest.mark.parametrize(
    ("gates", "line"),
    [
        (
            {"NodeSwap": True, "InPlacePodVerticalScaling": True},
            '"InPlacePodVerticalScaling: true"',
        ),
        ({"PodLevelResources": False}, '"PodLevelResources: false"'),
        ({"MemoryQOS": True}, "Did you mean MemoryQoS"),
        ({"AllAlpha": True}, "GenericWorkload"),
        ({DRIFT_GATE: True}, f'Remove "{DRIFT_GATE}: true"'),
        ({POLICY_GATE: True, "MemoryQoS": False}, f'Remove "{POLICY_GATE}: true"'),
    ],
)
def test_upgrade_check_without_manifests_names_the_rejected_gate(
    tmp_path: Path, gates: dict[str, bool], line: str
) -> None:
    config = configure(tmp_path / "kubelet.yaml", featureGates=gates)

    status, output = run("plan-cgroups", "--kubelet-config", config, "--diff-version", "1.38")

    assert status == 1
    assert line in output


@pytest.mark.parametrize("case", ["k138-workload-swap", "k138-pod-pids-limit"])
def test_swap_and_pids_limits_are_rejected_before_1_38(tmp_path: Path, case: str) -> None:
    new_pods = tmp_path / "pods.yaml"
    new_pods.write_text(
        re.sub(r"uid: \S+", "", (CASES / "plan-cgroups" / case / "pods.yaml").read_text())
    )

    _, output = run("plan-cgroups", "-f", new_pods, "--kubelet-version=1.37")

    assert "requires Kubernetes 1.38" in output


def plan(policy: str, release: int = 38) -> Plan:
    """Plan one Guaranteed and one Burstable pod."""
    resources = {
        "db": {"limits": {"cpu": "1", "memory": "1Gi"}},
        "web": {"requests": {"memory": "256Mi"}},
    }
    pods = [
        parse_pod("Pod", {"name": name}, {"containers": [{"name": "c", "resources": amounts}]})
        for name, amounts in resources.items()
    ]
    gates = {POLICY_GATE if release == 38 else "MemoryQoS": True}
    config = KubeletConfig(memory_reservation_policy=policy, feature_gates=gates)
    return draft_plan(
        config, NodeFacts(), list(map(default_requests, pods)), kubelet_version=release
    )


@pytest.mark.parametrize(
    ("policy", "expected"),
    [("Hard", [GUARANTEED + BURSTABLE, 0]), ("Soft", [0, GUARANTEED + BURSTABLE])],
)
def test_node_gauges_follow_the_policy(policy: str, expected: list[int]) -> None:
    assert list(plan(policy).metrics.values()) == expected


@pytest.mark.parametrize(
    ("old", "new", "role", "when"),
    [
        (("Hard", 38), ("None", 38), "qos:burstable", "kubelet-start"),
        (("", 35), ("TieredReservation", 38), "qos:burstable", "kubelet-start"),
        (("Hard", 38), ("None", 37), "qos:burstable", "never"),
        (("Hard", 38), ("Soft", 38), "pod:Pod/default/web", "pod-recreate"),
    ],
)
def test_diff_reports_when_memory_min_is_cleared(
    old: tuple[str, int], new: tuple[str, int], role: str, when: str
) -> None:
    changes = compare_plans(plan(*old), plan(*new)).changes or ()

    (change,) = (item for item in changes if (item.role, item.file) == (role, "memory.min"))
    assert (change.before, change.after, change.when) == (str(BURSTABLE), "0", when)


def test_rollback_from_hard_drops_the_policy_and_its_gate() -> None:
    assert plan("Hard").config.rollback_fields() == {
        "featureGates": {"MemoryQoS": False},
        "memoryReservationPolicy": None,
    }


@pytest.mark.parametrize("policy", ["hard", "soft"])
def test_plan_matches_every_value_that_a_real_kubelet_wrote(policy: str, tmp_path: Path) -> None:
    """The captures are from kubelet 1.38.0-rc.0, with the systemd driver and 4Ki pages."""
    capture = CASES.parent / "inputs/real-kubelet/1.38" / policy
    extract_archive(capture / "node.tar.gz", tmp_path)
    root = tmp_path / "sys/fs/cgroup"
    scopes = {
        f"container:Pod/default/{pod['metadata']['name']}/{status['name']}": (
            status["containerID"].replace("containerd://", "cri-containerd-") + ".scope"
        )
        for pod in json.loads((capture / "pods.json").read_text())["items"]
        for status in pod["status"]["containerStatuses"]
    }
    defaults = {
        **dict.fromkeys(("memory.min", "memory.low", "memory.oom.group"), "0"),
        **dict.fromkeys(("memory.high", "memory.max", "memory.swap.max"), "max"),
    }

    plan = memqos("plan-cgroups", capture / "pods.json", "--root", tmp_path, "-o", "json").json

    planned = {
        root / cgroup["path"].replace("?", scopes.get(cgroup["role"], "?")) / file: value
        for cgroup in plan["cgroups"]
        for file, value in (defaults | cgroup["files"]).items()
    }
    for path, value in planned.items():
        is_size = value != "max" and path.name != "memory.oom.group"
        assert path.read_text().strip() == (str(int(value) // 4096 * 4096) if is_size else value)
    # The other files belong to the sandboxes, for which kubelet sets nothing.
    others = {path for file in defaults for path in root.glob(f"kubepods.slice/**/{file}")}
    others -= planned.keys()
    assert all(path.read_text().strip() == defaults[path.name] for path in others)
    assert (len(planned), len(others)) == (19 * 6, 7 * 6)


def test_upgrade_that_corrects_two_errors_is_advised_once() -> None:
    config = {
        **KUBELET_TYPE,
        "featureGates": {"NodeMemoryReservationPolicy": True},
        "memoryReservationPolicy": "Hard",
    }
    options = ("--kubelet-config=-", "--kubelet-version=1.37")

    text = memqos("plan-cgroups", *options, stdin=json.dumps(config).encode()).out

    assert (text.count("error["), text.count("upgrade to kubelet 1.38")) == (2, 1)
