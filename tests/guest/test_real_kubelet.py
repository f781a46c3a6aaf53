"""Compare memqos' predictions with released kubelets on a real kernel.

The guest runs a standalone kubelet with containerd and static pods of each QoS class.
`make conformance` builds 1.36, the default version and the newest one, and the older ones come
from conda-forge. 1.31 is the last version that compares each NUMA node separately.
"""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.conformance.build import BUILT_KUBELETS, kubelet_program
from tests.support.guest.machine import Guest
from tests.support.tools.programs import conda_program


SCRIPT = Path(__file__).parent / "scripts" / "real_kubelet.py"
MIB = 1 << 20
# KASLR places the kernel image at random, so consecutive boots rarely have the same totals.
MAX_BOOTS = 8
# How the plan and the audit report that kubepods has no memory.low.
UNPROTECTED = {"burstable-protection-void", "ineffective-ancestor"}
BUILT = [
    pytest.param(minor, id=f"1.{minor}", marks=pytest.mark.source_build)
    for minor in BUILT_KUBELETS
]
# memqos supports Memory QoS for kubelet 1.34 and later.
with_qos = pytest.mark.parametrize("kubelet", [*BUILT, "1.34.3"], indirect=True, scope="module")


@pytest.fixture(
    scope="module", params=[*BUILT, "1.34.3", pytest.param("1.31.4", marks=pytest.mark.full)]
)
def kubelet(request: pytest.FixtureRequest) -> bytes:
    """Return the kubelet binary of a conda-forge release, or of a minor version that was built."""
    if isinstance(request.param, str):
        return conda_program("kubelet", f"kubernetes-node={request.param}").read_bytes()
    program = kubelet_program(request.param)
    if not program.exists():
        pytest.skip(f"no kubelet in {program}: make conformance builds it")
    return program.read_bytes()


def boot(guest: Guest, command: str, files: dict[str, bytes], **options) -> dict[str, Any]:
    """Boot and run the script."""
    result = guest.run(SCRIPT, command, memory_mib=4096, files=files, timeout=1800, **options)
    assert result.status == 0, result.stderr[-4000:]
    results: dict[str, Any] = json.loads(result.files["answer"])
    return results


@pytest.fixture(scope="module")
def first(guest: Guest, kubelet: bytes) -> dict[str, Any]:
    """Start kubelet, turn Memory QoS off, and reset the state files."""
    return boot(guest, "first", {"kubelet": kubelet})


@pytest.fixture(scope="module")
def later(guest: Guest, kubelet: bytes, first: dict[str, Any]) -> dict[str, Any]:
    """Reboot until the memory of a NUMA node changes."""
    files = {"kubelet": kubelet, "checkpoint": first["checkpoint"].encode()}
    for _ in range(MAX_BOOTS):
        results = boot(guest, "later", files)
        if "refused" in results:
            return results
    pytest.fail(f"the memory of each node was the same in {MAX_BOOTS} boots")


@pytest.fixture(scope="module")
def refusals(guest, kubelet):
    """Start kubelet with swap, and with several cgroups in cgroupRoot."""
    return boot(guest, "refusals", {"kubelet": kubelet}, scratch_mib=64)


def containers(results: dict[str, Any]) -> dict[str, str]:
    """Return the cgroup of each container by its role in a plan."""
    ids = {
        f"container:Pod/default/{pod['metadata']['name']}/{status['name']}": status["containerID"]
        for pod in results["pods"]["items"]
        for status in pod["status"]["containerStatuses"]
    }
    return {role: identity.rpartition("/")[2] for role, identity in ids.items()}


@with_qos
def test_plan_matches_every_value_that_kubelet_wrote(first: dict[str, Any]) -> None:
    ids = containers(first)
    assert len(ids) == 4
    planned = {}
    for cgroup in first["plan"]["cgroups"]:
        directory = cgroup["path"].replace("?", ids.get(cgroup["role"], "?"))
        planned[directory] = cgroup["files"]
    for directory, files in first["tree"].items():
        kernel = {"memory.min": "0", "memory.low": "0", "memory.oom.group": "0"}
        expected = dict.fromkeys(files, "max") | kernel | planned.pop(directory, {})
        assert files == expected, directory
    assert planned == {}


def known_errors(results: dict[str, Any]) -> set[str]:
    """Return the codes that kubernetes/kubernetes#140267 causes with this kubelet."""
    return UNPROTECTED if results["version"].startswith("v1.36.") else set()


@with_qos
def test_only_kubelet_1_36_leaves_burstable_pods_unprotected(first: dict[str, Any]) -> None:
    """A cgroup has no more protection than its parent, so kubepods must cover the requests."""
    file = "memory.min" if first["version"].startswith("v1.34.") else "memory.low"
    kubepods = int(first["tree"]["kubepods"][file])
    burstable = int(first["tree"]["kubepods/burstable"][file])
    codes = {item["code"] for item in (*first["plan"]["findings"], *first["audit"]["findings"])}

    assert burstable == 48 * MIB  # The Burstable containers request 32Mi and 16Mi.
    if known_errors(first):
        assert kubepods == 0
    else:
        assert kubepods >= burstable
    assert codes & UNPROTECTED == known_errors(first)


@with_qos
def test_audit_finds_no_mismatch_or_stale_value(first: dict[str, Any]) -> None:
    codes = {finding["code"] for finding in first["audit"]["findings"]}
    assert codes - known_errors(first) <= {"low-not-floor", "protection-leak", "min-equals-max"}


@with_qos
def test_healthy_node_has_only_the_known_errors_of_its_kubelet(first: dict[str, Any]) -> None:
    findings = [
        *first["plan"]["findings"],
        *first["audit"]["findings"],
        *first["plain_audit"]["findings"],
    ]
    errors = {finding["code"] for finding in findings if finding["severity"] == "error"}

    assert errors == known_errors(first)
    assert first["validation"]["code"] == 0
    assert len(first["audit"]["containers"]) == 4


def stale(document: dict[str, Any]) -> set[tuple[str, str]]:
    """Return the cgroup and file of each stale value in an audit."""
    return {
        (finding["path"].strip("/"), finding["evidence"]["file"])
        for finding in document["findings"]
        if finding["code"].startswith("stale-")
        and finding["evidence"]["clearedBy"] != "kubelet-start"
    }


@with_qos
def test_rollback_leaves_only_predicted_values(first: dict[str, Any]) -> None:
    left = {
        (directory, name)
        for directory, files in first["off_tree"].items()
        for name, value in files.items()
        if (name in ("memory.min", "memory.low") and value != "0")
        or (name == "memory.high" and value != "max")
    }
    assert (
        left == stale(first["predicted"]) == stale(first["rollback"]) == stale(first["inferred"])
    )


@with_qos
@pytest.mark.parametrize("state_file", ["cpu_manager_state", "memory_manager_state"])
def test_reset_under_default_policies_restarts_no_container(
    first: dict[str, Any], state_file: str
) -> None:
    reset = first[state_file]
    programs = [step["argv"][0] for step in reset["advice"]["steps"] if step["argv"]]

    assert reset["refused"] != 0
    assert programs == ["mv"]
    assert reset["containers"] == first["undamaged"]


@with_qos
def test_change_to_static_policy_leaves_no_pod_rejected_or_unpinned(first: dict[str, Any]) -> None:
    reset = first["static"]
    pods = reset["pods"]["items"]
    entries = json.loads(reset["checkpoint"])["entries"]
    guaranteed = [pod for pod in pods if pod["status"]["qosClass"] == "Guaranteed"]

    assert reset["refused"] != 0
    assert any("reservedMemory" in (step["fields"] or {}) for step in reset["advice"]["steps"])
    assert [step["argv"][0] for step in reset["advice"]["steps"] if step["argv"]].count("mv") == 2
    assert [pod["status"]["phase"] for pod in pods] == ["Running"] * 4
    assert len(guaranteed) == 2
    for pod in guaranteed:
        uid = pod["metadata"]["uid"]
        (status,) = pod["status"]["containerStatuses"]
        (block,) = entries[uid][status["name"]]
        mems = reset["pinning"][uid][status["containerID"].rpartition("/")[2]]
        assert [mems] == [str(node) for node in block["numaAffinity"]]


def test_kubelet_rejects_checkpoint_with_predicted_totals(later: dict[str, Any]) -> None:
    before = later["before"]
    assert (before["verdict"], before["reason"]) == ("rejected", "total-differs")
    assert later["refused"]["code"] == 1
    # Before 1.32, the sizes appear only in the state dumps.
    sizes = r'(?:TotalMemSize|emoryState)\d=(?:\{"total":)?(\d+)'
    recorded, now, *_ = map(int, re.findall(sizes, later["refused"]["log"]))
    drift = now - recorded
    assert drift in before["driftPerNode"].values()
    assert "the expected machine state is different from the real one" in later["refused"]["log"]


def test_kubelet_keeps_assignments_after_rebaseline(
    first: dict[str, Any], later: dict[str, Any]
) -> None:
    assert later["rebaselined"]["written"]
    entries = json.loads(later["after"])["entries"]
    assert entries == json.loads(first["checkpoint"])["entries"]
    (blocks,) = [block for pod in entries.values() for block in pod.values()]
    assert [block["size"] for block in blocks] == [64 * MIB]


@pytest.mark.parametrize("name", ["swap-running", "swap-in-meminfo"])
def test_swap_fails_if_the_running_command_line_shows_no_flag_for_it(refusals, name):
    assert refusals[name]["code"] == 1
    assert [finding["code"] for finding in refusals[name]["findings"]] == ["swap-refused"]


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("swap", "running with swap on is not supported"),
        ("/absent", "could not read controllers"),
        ("/parent/nested", "has some missing controllers: hugetlb"),
    ],
)
def test_exit_of_kubelet_is_unknown_beforehand_and_a_failure_in_its_log(refusals, name, error):
    """The guest has no unit, which could add a flag or prepare the cgroup."""
    attempt = refusals[name]

    assert not attempt["starts"]
    assert error in attempt["log"]
    assert (attempt["predicted"]["code"], attempt["predicted"]["kubeletStarts"]) == (3, None)
    assert attempt["explained"]["code"] == 1


@pytest.mark.parametrize("name", ["swap-allowed", "/capped"])
def test_allowed_swap_and_usable_cgroup_root_pass(refusals, name):
    assert refusals[name]["starts"]
    assert refusals[name]["predicted"]["code"] == 0
