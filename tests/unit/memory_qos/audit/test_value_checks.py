"""Tests for the comparison of cgroup values with those that kubelet writes."""

import re
from typing import Any

import pytest

from memqos import audit_cgroups
from memqos.kubelet.sources.files.loader import as_config
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.audit.auditor import draft_audit
from memqos.reporting.findings import Finding, expand_findings
from tests.support.memory_qos.audit_trees import (
    BURSTABLE_CONTAINER,
    BURSTABLE_POD,
    ID,
    MIB,
    UID,
    Cgroups,
    audit,
    found,
    memory,
    pod_object,
    running_pod,
    tree,
)
from tests.support.memory_qos.plans import FACTOR, OFF, ON, SWAP, TIERED, pod, resources


BURSTABLE = "/kubepods/burstable"
POD = f"{BURSTABLE}/poda"
CONTAINER = f"{POD}/{ID}"
PAGE = 4096


def listed(uid: str, request: str, **status: Any) -> Pod:
    spec = pod(resources(request, "300Mi"))["spec"]
    return parse_pod("Pod", {"name": uid, "uid": uid}, spec, status)


RUNNING = listed(
    "a", "100Mi", containerStatuses=[{"name": "c0", "containerID": f"containerd://{ID}"}]
)


def value_findings(
    path: str, files: dict[str, Any], config: Any, *pods: Pod, swap_gib: int = 0, version: int = 37
) -> list[Finding]:
    """Audit a node with 16Gi of memory, and return the wrong or missing values at `path`."""
    cgroups = tree({"/kubepods": {}, BURSTABLE: {}, POD: {}, path: files})
    node = NodeFacts(capacity_bytes=16 << 30, swap_bytes=swap_gib << 30)
    report = draft_audit(cgroups, as_config(config), node, pods, kubelet_version=version).report
    return [
        item
        for item in expand_findings(report.findings)
        if item.path == path and item.code.startswith("value-")
    ]


@pytest.mark.parametrize(
    ("anon", "tmpfs", "swap_gib", "stalls"),
    [
        (200 * MIB, 0, 0, False),
        (200 * MIB + 1, 0, 0, True),
        (200 * MIB, 1, 0, True),
        (250 * MIB, 0, 8, False),
        (250 * MIB + 1, 0, 8, True),
    ],
)
def test_advice_changes_if_the_container_would_stall_after_a_restart(
    anon: int, tmpfs: int, swap_gib: int, stalls: bool
) -> None:
    """The expected memory.high is 200Mi, and the container's share of 8Gi of swap is 50Mi."""
    config = SWAP | {"memoryThrottlingFactor": 0.5}
    idle = {"high": "max", "current": 260 * MIB, "stat": f"inactive_file {260 * MIB}"}
    cache = 260 * MIB - anon - tmpfs
    busy = idle | {"stat": f"anon {anon}\nshmem {tmpfs}\ninactive_file {cache}"}

    (usual,) = value_findings(CONTAINER, idle, config, RUNNING, swap_gib=swap_gib)
    (finding,) = value_findings(CONTAINER, busy, config, RUNNING, swap_gib=swap_gib)

    assert finding.evidence["expected"] == str(200 * MIB)
    assert (finding.advice != usual.advice) is stalls


@pytest.mark.parametrize(("swap_behavior", "stalls"), [("LimitedSwap", False), ("NoSwap", True)])
def test_container_without_a_swap_limit_of_its_own_does_not_stall(
    swap_behavior: str, stalls: bool
) -> None:
    """If only the pod has a request, kubelet 1.38 sets the container's memory.swap.max to max."""
    spec = {"resources": {"requests": {"memory": "12Gi"}}, "containers": [{"name": "c0"}]}
    status = {"containerStatuses": [{"name": "c0", "containerID": f"containerd://{ID}"}]}
    running = parse_pod("Pod", {"name": "a", "uid": "a"}, spec, status)
    config = SWAP | {"memoryThrottlingFactor": 0.5, "memorySwap": {"swapBehavior": swap_behavior}}
    idle = {"high": "max", "current": 9 << 30, "stat": f"inactive_file {9 << 30}"}
    busy = idle | {"stat": f"anon {9 << 30}\ninactive_file 0"}

    (usual,) = value_findings(CONTAINER, idle, config, running, swap_gib=8, version=38)
    (finding,) = value_findings(CONTAINER, busy, config, running, swap_gib=8, version=38)

    assert finding.evidence["expected"] == str(8 << 30)
    assert (finding.advice != usual.advice) is stalls


@pytest.mark.parametrize(
    ("actual", "codes"),
    [
        (MIB, []),
        (MIB + PAGE, ["value-differs"]),
        (MIB - PAGE, ["value-differs"]),
        (0, ["value-missing"]),
    ],
)
def test_expected_value_is_rounded_down_to_a_page(actual: int, codes: list[str]) -> None:
    findings = value_findings(POD, {"low": actual}, TIERED, listed("a", str(MIB + PAGE - 1)))

    assert [item.code for item in findings] == codes


@pytest.mark.parametrize(
    ("path", "mebibytes", "codes"),
    [
        (BURSTABLE, 100, []),
        (BURSTABLE, 130, []),
        (BURSTABLE, 129, ["value-differs"]),
        (BURSTABLE, 200, ["value-differs"]),
        (POD, 130, ["value-differs"]),
    ],
)
def test_only_a_total_may_still_include_the_request_of_a_finished_pod(
    path: str, mebibytes: int, codes: list[str]
) -> None:
    finished = listed("b", "30Mi", phase="Failed")

    findings = value_findings(path, {"low": mebibytes * MIB}, TIERED, RUNNING, finished)

    assert [item.code for item in findings] == codes


@pytest.mark.parametrize(
    ("file", "pod_limit", "severity"),
    [("min", MIB, "error"), ("min", MIB + PAGE, "info"), ("low", MIB, "info")],
)
def test_stale_value_below_unprotected_ancestors_matters_only_if_it_blocks_reclaim(
    file: str, pod_limit: int, severity: str
) -> None:
    cgroups = tree(
        {"/kubepods": {}, BURSTABLE: {}, POD: {"max": pod_limit}, CONTAINER: {file: MIB}}
    )

    findings = expand_findings(audit_cgroups(cgroups, OFF, kubelet_version=37).report.findings)

    assert [item.severity for item in findings if item.path == CONTAINER] == [severity]


@pytest.mark.parametrize("name", ["app", "sshd.service", "s*.scope"])
def test_leftover_in_any_child_of_a_pod_is_reset_without_naming_a_host_unit(name: str) -> None:
    path = f"/kubepods.slice/kubepods-pod{UID.replace('-', '_')}.slice/{name}"
    cgroups = {path: {"memory.high": MIB}, f"{path}/nested": {"memory.high": MIB}}

    (finding,) = found(audit(cgroups, rollback=True), "stale-high")

    (command,) = finding.advice.commands
    assert command.output_file == f"/sys/fs/cgroup{path}/memory.high"


@pytest.mark.parametrize(
    ("files", "codes"),
    [({"min": 130 * MIB}, []), ({"max": (16 << 30) + 30 * MIB}, ["value-differs"])],
)
def test_either_of_two_finished_pods_explains_the_protection_but_not_the_limit(
    files: dict[str, int], codes: list[str]
) -> None:
    finished = [listed("b", "30Mi", phase="Failed"), listed("c", "50Mi", phase="Succeeded")]

    findings = value_findings("/kubepods", files, TIERED, RUNNING, *finished)

    assert [item.code for item in findings] == codes


def test_only_a_file_that_kubelet_writes_can_be_missing() -> None:
    result = audit({BURSTABLE_POD: {}}, OFF, pods=[running_pod()], kubelet_version=36)

    missing = [item.file for item in found(result, "file-missing") if item.path == BURSTABLE_POD]
    assert missing == ["memory.max"]


def test_missing_cgroup_is_only_a_warning_if_its_pod_may_have_ended() -> None:
    result = audit({}, {}, node={"name": "n"}, pods=[running_pod()], kubelet_version=37)

    assert {
        item.path: (item.severity, [command.argv[0] for command in item.advice.commands])
        for item in result.report.findings
        if item.code == "cgroup-missing"
    } == {
        "/kubepods/besteffort": ("error", []),
        BURSTABLE: ("error", []),
        BURSTABLE_POD: ("warning", ["kubectl"]),
    }


SCOPE = (
    f"/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod{UID.replace('-', '_')}.slice"
    f"/cri-containerd-{'a' * 64}.scope"
)


@pytest.mark.parametrize(
    ("path", "runtime", "value", "severities"),
    [
        (SCOPE, "containerd", 1, []),
        (SCOPE, "containerd", 0, ["warning"]),
        (SCOPE, "docker", 0, ["error"]),
        (BURSTABLE_CONTAINER, "containerd", 0, ["error"]),
        (BURSTABLE_POD, "containerd", 0, []),
    ],
)
def test_unset_oom_group_is_only_a_warning_if_systemd_may_have_reset_it(
    path: str, runtime: str, value: int, severities: list[str]
) -> None:
    pods = [running_pod(runtime=runtime)]

    result = audit({path: {"memory.oom.group": value}}, {}, pods=pods, kubelet_version=37)

    findings = expand_findings(result.report.findings)
    assert [item.severity for item in findings if item.file == "memory.oom.group"] == severities


@pytest.mark.parametrize(
    ("path", "file", "value", "blames_runtime"),
    [
        (BURSTABLE_CONTAINER, "memory.low", 0, True),
        (BURSTABLE_CONTAINER, "memory.high", "max", True),
        (BURSTABLE_CONTAINER, "memory.low", MIB, False),
        (BURSTABLE_CONTAINER, "memory.max", "max", False),
        (BURSTABLE_POD, "memory.low", 0, False),
    ],
)
def test_docker_explains_only_a_missing_memory_qos_value_of_a_container(
    path: str, file: str, value: object, blames_runtime: bool
) -> None:
    pods = [running_pod(runtime="docker")]

    result = audit({path: {file: value}}, TIERED | FACTOR, pods=pods, kubelet_version=37)

    (finding,) = found(result, "value-missing") + found(result, "value-differs")
    assert (finding.cause == ("node", "runtime")) is blames_runtime


@pytest.mark.parametrize(
    ("path", "file", "code"),
    [
        (BURSTABLE_CONTAINER, "memory.high", "stale-high"),
        (BURSTABLE, "memory.low", "stale-protection-neutral"),
        (BURSTABLE, "memory.high", "unexpected"),
        ("/kubepods/besteffort", "memory.low", "unexpected"),
    ],
)
def test_value_is_stale_only_where_kubelet_could_have_written_it(
    path: str, file: str, code: str
) -> None:
    result = audit(
        {BURSTABLE_CONTAINER: {}, path: {file: MIB}}, OFF, pods=[running_pod()], kubelet_version=37
    )

    assert [(item.path, item.file) for item in found(result, code)] == [(path, file)]


@pytest.mark.parametrize(
    ("cgroups", "severities"),
    [
        ({"/kubepods": memory(min=1, current=1)}, {"memory.min": "error"}),
        ({"/kubepods": memory(min=1, current=0)}, {"memory.min": "info"}),
        ({"/kube": memory(min=1, current=1)}, {"memory.min": "warning"}),
        ({POD: memory(min=1, low=1, max=1)}, {"memory.min": "error", "memory.low": "info"}),
    ],
)
def test_severity_of_stale_protection_follows_its_effect(
    cgroups: Cgroups, severities: dict[str, str]
) -> None:
    config = OFF | {
        "kubeReserved": {"memory": "512Mi"},
        "kubeReservedCgroup": "/kube",
        "enforceNodeAllocatable": ["pods", "kube-reserved"],
    }

    findings = expand_findings(audit(cgroups, config, kubelet_version=37).report.findings)

    assert {
        item.file: item.severity for item in findings if item.code.startswith("stale-")
    } == severities


def test_stale_value_protects_only_as_much_as_its_parent_allows() -> None:
    result = audit({"/kubepods": memory(min=3), BURSTABLE: memory(min=8)}, OFF, kubelet_version=37)

    messages = {item.path: item.message for item in found(result, "stale-protection-effective")}
    assert re.findall(r"\d+Mi", messages[BURSTABLE]) == ["8Mi", "3Mi"]


@pytest.mark.parametrize(
    ("config", "version", "files", "is_stale"),
    [
        (TIERED, 37, memory(low=30), False),
        (TIERED, 37, memory(low=31), True),
        (TIERED, 38, memory(min=30), True),
        ({}, 37, memory(low=30), True),
        (ON, 34, memory(min=30), True),  # This version never writes a total of 0.
    ],
)
def test_request_of_the_last_finished_pod_is_not_stale_if_kubelet_will_clear_it(
    config: Any, version: int, files: dict[str, object], is_stale: bool
) -> None:
    finished = pod_object("job", UID, "30Mi", nodeName="n") | {"status": {"phase": "Succeeded"}}

    result = audit(
        {BURSTABLE: files}, config, node={"name": "n"}, pods=[finished], kubelet_version=version
    )

    assert bool(found(result, "stale-protection-neutral")) is is_stale


@pytest.mark.parametrize(
    ("mebibytes", "codes"),
    [(160, []), (180, []), (210, []), (190, ["value-differs"]), (107, ["value-differs"])],
)
def test_burstable_total_may_include_each_finished_burstable_pod_once(
    mebibytes: int, codes: list[str]
) -> None:
    requests = {"b": "30Mi", "c": "30Mi", "d": "50Mi"}
    finished = [listed(name, size, phase="Succeeded") for name, size in requests.items()]
    guaranteed = listed("e", "7Mi", phase="Succeeded", qosClass="Guaranteed")

    findings = value_findings(
        BURSTABLE, {"low": mebibytes * MIB}, TIERED, RUNNING, *finished, guaranteed
    )

    assert [item.code for item in findings] == codes


def test_finished_pods_with_too_many_combinations_do_not_hide_a_wrong_total() -> None:
    finished = [listed(f"b{n}", str(n**4), phase="Failed") for n in range(1, 100)]

    findings = value_findings(BURSTABLE, {"low": 1 << 41}, TIERED, RUNNING, *finished)

    assert [item.code for item in findings] == ["value-differs"]
