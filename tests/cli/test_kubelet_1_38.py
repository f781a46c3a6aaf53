"""Variants of the k138-* cases in tests/data/reports.

The recorded conformance answers cover further cgroup values, including swap and DRA memory.
"""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.kubelet import KubeletConfig
from memqos.manifests import NodeFacts
from memqos.manifests.admission import default_requests
from memqos.manifests.pod_spec import parse_pod
from memqos.memory_qos import Plan, plan_cgroups
from memqos.memory_qos.plan.planner import compare_plans
from tests.support.fixes import first_fix
from tests.support.program import memqos


CASES = Path(__file__).parents[1] / "data" / "reports"
EXAMPLES = Path(__file__).parents[2] / "examples"
CONFIG = "var/lib/kubelet/config.yaml"
DRIFT_GATE, POLICY_GATE = "MemoryManagerDriftTolerance", "NodeMemoryReservationPolicy"
OPTION = {"memory-drift-tolerance": "auto"}
GUARANTEED, BURSTABLE = 1 << 30, 256 << 20


def configure(path: Path, **fields: Any) -> Path:
    config = yaml.safe_load(path.read_text()) if path.exists() else {}
    header = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    path.write_text(json.dumps(header | config | fields))
    return path


def run(*arguments: str | Path) -> tuple[int, str]:
    """Return the exit status, and all output without line wrapping."""
    result = memqos(*arguments)
    return result.code, " ".join((result.out + result.err).split())


def validate(root: Path, *options: str) -> Any:
    return memqos("validate-checkpoint", "--root", root, "-o", "json", *options).json


@pytest.fixture
def drifted(tmp_path: Path) -> Path:
    return shutil.copytree(EXAMPLES / "nodes" / "drifted", tmp_path / "node")


def test_main_example_is_rejected_then_rebaselined_then_accepted(drifted: Path) -> None:
    assert validate(drifted)["verdict"] == "rejected"
    assert run("rebaseline-checkpoint", "--root", drifted, "--write")[0] == 0
    assert validate(drifted)["verdict"] == "exact"


@pytest.mark.parametrize(("version", "enabled"), [("1.31", True), ("1.37", True), ("1.38", False)])
def test_drift_gate_stops_a_known_version(drifted: Path, version: str, *, enabled: bool) -> None:
    (drifted / "memqos/kubelet-release").write_text(f"Kubernetes v{version}.1\n")
    configure(
        drifted / CONFIG, featureGates={DRIFT_GATE: enabled}, memoryManagerPolicyOptions=OPTION
    )

    result = validate(drifted)

    assert (result["kubeletVersion"], result["kubeletStarts"]) == (version, False)
    assert f"unrecognized feature gate: {DRIFT_GATE}" in result["message"]
    assert first_fix(result)["fields"] == {"featureGates": {}}


@pytest.mark.parametrize("version", ["1.37", "1.38"])
def test_drift_option_alone_is_ignored_by_a_known_version(drifted: Path, version: str) -> None:
    configure(drifted / CONFIG, memoryManagerPolicyOptions=OPTION)

    result = validate(drifted, "--kubelet-version", version)

    assert result["reason"] == "total-differs"
    assert f"kubelet {version} ignores memoryManagerPolicyOptions" in str(result["notes"])


@pytest.mark.parametrize("version", [(), ("--kubelet-version", "1.39")])
@pytest.mark.parametrize(
    "command",
    [
        ("validate-checkpoint", "--root", EXAMPLES / "kep-6232"),
        ("forecast-reboot", EXAMPLES / "kep-6232"),
        ("report-drift", EXAMPLES / "kep-6232"),
        ("plan-cgroups", "--kubelet-config", EXAMPLES / "kep-6232" / CONFIG),
    ],
    ids=lambda command: command[0],
)
def test_drift_gate_on_an_unverified_version_states_the_assumption(
    command: tuple[str | Path, ...], version: tuple[str, ...]
) -> None:
    status, output = run(*command, *version)

    assert status == 0
    assert "assumes a kubelet with KEP-6232; releases up to 1.38 reject" in output
    assert ("newer than any verified" if version else "--kubelet-version") in output


@pytest.mark.parametrize("command", ["validate-checkpoint", "forecast-reboot"])
@pytest.mark.parametrize("options", [{}, OPTION])
def test_drift_gate_is_never_advised(drifted: Path, command: str, options: dict[str, str]) -> None:
    configure(drifted / CONFIG, memoryManagerPolicyOptions=options)

    status, output = run(command, "--root", drifted, "--kubelet-version", "1.39")

    assert status == 1
    assert not re.search(rf"{DRIFT_GATE}\W+true", output)


def test_drift_tolerance_option_is_labeled_as_a_what_if(drifted: Path) -> None:
    result = validate(drifted, "--drift-tolerance", "auto")

    assert result["verdict"] == "tolerated"
    assert "what-if assumes a kubelet with KEP-6232" in result["message"]


@pytest.mark.parametrize(
    ("error", "gate"),
    [
        ("unrecognized feature gate: NodeSwap", "NodeSwap"),
        (
            "cannot set feature gate PodLevelResources to false, feature is locked to true",
            "PodLevelResources",
        ),
    ],
)
def test_gate_panic_in_a_log_names_the_gate(tmp_path: Path, error: str, gate: str) -> None:
    text = (CASES / "validate-checkpoint/k138-gate-panic-log" / "kubelet.log").read_text()
    log = tmp_path / "kubelet.log"
    log.write_text(text.replace(f"unrecognized feature gate: {DRIFT_GATE}", error))

    status, output = run("validate-checkpoint", log)

    assert status == 1
    assert f"{gate} from featureGates" in output


@pytest.mark.parametrize(
    ("gates", "line"),
    [
        (
            {"NodeSwap": True, "InPlacePodVerticalScaling": True},
            '"InPlacePodVerticalScaling: true"',
        ),
        ({"PodLevelResources": False}, '"PodLevelResources: false"'),
        ({"MemoryQOS": True}, "did you mean MemoryQoS"),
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


@pytest.mark.parametrize("amount", ["0", "2Mi", "3Mi", "64Gi"])
def test_fix_for_wrong_hugepages_keeps_the_checkpoint(tmp_path: Path, amount: str) -> None:
    root = shutil.copytree(
        CASES / "validate-checkpoint/k138-hugepages-reserved" / "node", tmp_path / "node"
    )
    reserved = yaml.safe_load((root / CONFIG).read_text())["systemReserved"]
    configure(root / CONFIG, systemReserved=reserved | {"hugepages-2Mi": amount})

    result = validate(root)
    configure(root / CONFIG, **first_fix(result)["fields"])

    assert not result["kubeletStarts"]
    assert "hugepages-2Mi" in result["message"]
    assert validate(root)["reason"] == "equal"


def test_recorded_hugepages_are_not_removed_for_an_assumed_version(tmp_path: Path) -> None:
    root = shutil.copytree(
        CASES / "validate-checkpoint/k138-hugepages-reserved" / "node", tmp_path / "node"
    )
    (root / "memqos/kubelet-release").unlink()

    result = validate(root)

    assert "before kubelet 1.38" in result["message"]
    assert first_fix(result)["fields"] is None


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
    return plan_cgroups(config, NodeFacts(), map(default_requests, pods), kubelet_version=release)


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


def test_audit_under_soft_accepts_only_memory_low(tmp_path: Path) -> None:
    case = shutil.copytree(CASES / "audit-cgroups/k138-audit-hard", tmp_path / "case")
    config = configure(case / "kubelet.yaml", memoryReservationPolicy="Soft")
    inputs = ("--root", case / "node", "-f", case / "pods.yaml", "--kubelet-config", config)
    command = ("audit-cgroups", *inputs, "--capacity=memory=8Gi", "--kubelet-version=1.38")
    assert run(*command)[0] == 1
    without_pods = ("--root", case / "node", "--kubelet-config", config, "--kubelet-version=1.38")
    assert "stale-protection" in run("audit-cgroups", *without_pods)[1]

    for path in case.rglob("memory.min"):
        path.with_name("memory.low").write_text(path.read_text())
        path.write_text("0\n")

    assert run(*command)[0] == 0
