"""Tests for audit-cgroups on a real kernel."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.guest.machine import Guest


SCRIPT = Path(__file__).parent / "scripts" / "audit.py"
MIB = 1 << 20
ON = {"memoryReservationPolicy": "TieredReservation", "memoryThrottlingFactor": 0.9}
OFF = {"featureGates": {"MemoryQoS": False}}
HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}

# The role, file and wrong value of each scenario.
DAMAGES = {
    "changed": {"container:Pod/default/b1/c memory.high": str(100 * MIB)},
    "missing": {"container:Pod/default/b1/c memory.low": "0"},
    "ancestor": {"kubepods memory.low": "0"},
    "overcommit": {"qos:burstable memory.low": str(32 * MIB)},
    "unexpected": {"qos:besteffort memory.high": str(512 * MIB)},
}


def pod(name: str, qos: str, request: str | None, limit: str | None, number: int) -> Any:
    """Make a running pod of one container."""
    resources: Any = {}
    if request:
        resources["requests"] = {"memory": request}
    if limit:
        resources["limits"] = {"memory": limit}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": "default",
            "uid": f"5f0c9a1e-000{number}-4b6d-9c3a-0d2e6f7a0000",
        },
        "spec": {"containers": [{"name": "c", "resources": resources}]},
        "status": {
            "phase": "Running",
            "qosClass": qos,
            "containerStatuses": [
                {
                    "name": "c",
                    "containerID": f"containerd://{f'0{number}' * 32}",
                    "state": {"running": {}},
                }
            ],
        },
    }


PODS = [
    pod("g1", "Guaranteed", "64Mi", "64Mi", 1),
    pod("b1", "Burstable", "64Mi", "128Mi", 2),
    pod("b2", "Burstable", "32Mi", None, 3),
    pod("e1", "BestEffort", None, None, 4),
]


@pytest.fixture(scope="module")
def results(guest: Guest) -> Any:
    """Run all scenarios in one boot."""
    files = {
        "pods.json": {"apiVersion": "v1", "kind": "PodList", "items": PODS},
        "on.json": HEADER | ON,
        "off.json": HEADER | OFF,
        "damages.json": DAMAGES,
    }
    result = guest.run(
        SCRIPT,
        nodes=1,
        memory_mib=1024,
        scratch_mib=512,
        files={name: json.dumps(data).encode() for name, data in files.items()},
        timeout=500,
    )
    assert result.status == 0, result.stderr
    return json.loads(result.files["answer"])


def added_findings(
    results: Any, driver: str, name: str
) -> set[tuple[str, str | None, str | None]]:
    """Return the findings caused by one wrong value, identifying cgroups by role."""
    tree = results[driver]
    roles = {path: role for role, path in tree["paths"].items()}
    clean = {tuple(item) for item in tree["clean"]}
    return {
        (code, roles.get(path, path), file)
        for code, path, file in map(tuple, tree["damage"][name])
        if (code, path, file) not in clean
    }


DRIVERS = pytest.mark.parametrize("driver", ["systemd", "cgroupfs"])
C = "container:Pod/default/"
P = "pod:Pod/default/"


@DRIVERS
def test_planned_tree_has_no_value_mismatch(results: Any, driver: str) -> None:
    tree = results[driver]
    roles = {path: role for role, path in tree["paths"].items()}
    codes = {(code, roles.get(path, path)) for code, path, _ in tree["clean"]}

    assert codes - {
        ("protection-leak", "qos:burstable"),
        ("protection-leak", "qos:besteffort"),
    } == {
        ("min-equals-max", f"{P}g1"),
    }
    assert tree["again"] == tree["clean"]


@DRIVERS
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("changed", {("value-differs", f"{C}b1/c", "memory.high")}),
        ("missing", {("value-missing", f"{C}b1/c", "memory.low")}),
        (
            "ancestor",
            {
                ("value-missing", "kubepods", "memory.low"),
                *(
                    ("ineffective-ancestor", role, "memory.low")
                    for role in ("qos:burstable", f"{P}b1", f"{P}b2", f"{C}b1/c", f"{C}b2/c")
                ),
            },
        ),
        (
            "overcommit",
            {
                ("value-differs", "qos:burstable", "memory.low"),
                ("protection-overcommit", "qos:burstable", "memory.low"),
            },
        ),
        ("unexpected", {("unexpected", "qos:besteffort", "memory.high")}),
        ("removed", {("cgroup-missing", None, None)}),
    ],
)
def test_wrong_value_adds_only_its_findings(
    results: Any, driver: str, name: str, expected: set[Any]
) -> None:
    findings = added_findings(results, driver, name)
    if name == "removed":
        assert [code for code, _, _ in findings] == ["cgroup-missing"]
    else:
        assert findings == expected


@DRIVERS
def test_rollback_reports_stale_pod_and_container_values(results: Any, driver: str) -> None:
    roles = {path: role for role, path in results[driver]["paths"].items()}
    findings = {
        (code, roles.get(path, path), file) for code, path, file in results[driver]["rollback"]
    }

    assert {item for item in findings if item[0].startswith("stale-")} == {
        ("stale-high", f"{C}b2/c", "memory.high"),
        ("stale-high", f"{C}e1/c", "memory.high"),
        ("stale-protection-neutral", f"{P}g1", "memory.min"),
        ("stale-protection-effective", f"{C}g1/c", "memory.min"),
        ("stale-protection-neutral", f"{P}b1", "memory.low"),
        ("stale-protection-neutral", f"{P}b2", "memory.low"),
        ("stale-protection-neutral", f"{C}b2/c", "memory.low"),
    }


def test_predicted_protection_survives_global_pressure(results: Any) -> None:
    run = results["held"]
    predicted, kept = run["predicted"], run["kept"]

    assert run["grown"], run
    assert predicted["g1"]["effectiveMin"] >= 96 * MIB
    assert kept["g1"] >= 95 * MIB
    assert predicted["b1"]["effectiveLow"] >= 64 * MIB
    # memory.low is best effort, but holds without MGLRU if other memory is reclaimable.
    assert kept["b1"] >= 56 * MIB
    assert predicted["other"]["effectiveMin"] == predicted["other"]["effectiveLow"] == 0
    # The reclaim order of unprotected cgroups is arbitrary, so compare their sum.
    assert kept["e1"] + kept["other"] < kept["b1"] + kept["g1"]
    assert kept["other"] < run["before"]["other"]


def test_protection_is_ineffective_under_unprotected_ancestors(results: Any) -> None:
    run = results["stale"]

    assert run["grown"], run
    for name, field in (("g1", "effectiveMin"), ("b1", "effectiveLow")):
        assert run["predicted"][name][field] == 0
    # An effective memory.min would have kept all of it. How much is reclaimed varies.
    assert run["kept"]["g1"] < 0.95 * run["before"]["g1"]
