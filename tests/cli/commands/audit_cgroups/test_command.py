"""Tests for ``memqos audit-cgroups``, using vectors and trees captured from real kernels."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupTree
from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.audit_command import (
    BURSTABLE,
    ID,
    OFF,
    PATHS,
    TIERED,
    VECTOR,
    arrange,
    audit,
    counters,
    host,
    measure,
    pod_list,
    pods_of,
    rolled_back,
    running_pod,
)
from tests.support.memory_qos.cgroups import MIB, capture, captured, changed, scenario, write_tree
from tests.support.tools.programs import run_tool


STALE = "stale-protection-effective"


def reported(result: CommandResult) -> set[tuple[str, str, str | None, str | None]]:
    """Return the (code, severity, path, file) of each finding."""
    return {
        (item["code"], item["severity"], item["path"], item["evidence"].get("file"))
        for item in result.json["findings"]
    }


MIRROR = ("kubernetes.io/config.hash", "kubernetes.io/config.mirror")


@VECTOR
def test_findings_match_vector(case: Any, tmp_path: Path) -> None:
    arguments, items, config = arrange(case, tmp_path)
    pods = None if items is None else pod_list(*items)
    result = audit(tmp_path / "now", *arguments, pods=pods, config=config)
    findings, code = result.json["findings"], result.code
    if case["input"].get("events"):
        before = write_tree(tmp_path / "before", counters(case, "before"))
        measured = measure(before, tmp_path / "now", "--fail-on", "info")
        findings = [item for item in findings if item["code"] != "pressure"]
        findings += measured.json["findings"]
        code = max(code, measured.code)
    roles = {path: role for role, path in PATHS.items()}
    # Unlike in the vectors, a leak needs no action, and a pod's problem is reported once.
    wanted = [
        item | {"severity": "info"} if item["code"] == "protection-leak" else item
        for item in case["expect"]["findings"]
        if (item["code"], item.get("role")) != ("min-equals-max", "container:g/c")
    ]

    assert {
        (item["code"], item["severity"], roles.get(item["path"], "")) for item in findings
    } == {(item["code"], item["severity"], item.get("role", "")) for item in wanted}
    assert len(findings) == len(wanted)
    assert code == (1 if wanted else 0)


@pytest.mark.parametrize("name", ["idle-systemd", "idle-cgroupfs"])
def test_idle_capture_differs_from_the_plan_only_in_kubepods_min(
    name: str, tmp_path: Path
) -> None:
    result = audit(capture(tmp_path, name, "t0"), "-o", "json", pods=pods_of(name), config=TIERED)
    names = scenario(name)
    kubepods = "/kubepods.slice" if name == "idle-systemd" else "/kubepods"
    expected = {
        # The capture counts only Guaranteed requests here; 1.37 adds Burstable requests.
        ("value-differs", "error", kubepods, "memory.min"),
        ("min-equals-max", "warning", names["pods"]["g1"], "memory.min"),
    }

    assert {item for item in reported(result) if item[0] != "protection-leak"} == expected
    assert {item[1] for item in reported(result) if item[0] == "protection-leak"} == {"info"}


@pytest.mark.parametrize(
    ("time", "expected"),
    [
        ("t-equal", {("warning", "pods")}),
        ("t-half", set()),
        ("t-none", set()),
        ("t-podmin", {("info", "pods")}),
        ("t-slack", {("info", "containers")}),
    ],
)
def test_only_the_oom_killed_variant_gets_a_warning(
    time: str, expected: Any, tmp_path: Path
) -> None:
    result = audit(capture(tmp_path, "gcache-systemd", time), "-o", "json")
    names = scenario("gcache-systemd")

    kills = {item for item in reported(result) if item[0] == "oom-kill"}
    assert bool(kills) == (time == "t-equal")
    assert reported(result) - kills == {
        ("min-equals-max", severity, names[kind]["g1"], "memory.min")
        for severity, kind in expected
    }


def test_one_reading_finds_the_same_stall_as_a_measurement(tmp_path: Path) -> None:
    now = capture(tmp_path, "high-systemd", "t2-throttled")
    before = capture(tmp_path, "high-systemd", "t1-over-high")
    container = scenario("high-systemd")["containers"]["b1"]
    alone = reported(audit(now, "-o", "json"))
    both = reported(measure(before, now))

    assert {item[:3] for item in alone if item[2] == container} == {
        ("livelock-suspected", "error", container),
        ("throttled", "warning", container),
        ("pressure", "warning", container),
    }
    assert both <= alone


def test_rollback_with_reset_ancestors_leaves_memory_high_active(tmp_path: Path) -> None:
    write_tree(tmp_path / "t", rolled_back())
    result = audit(tmp_path / "t", "--rollback", "-o", "json", config=OFF)
    by_code: dict[str, set[str]] = {}
    for item in result.json["findings"]:
        by_code.setdefault(item["code"], set()).add(
            f"{item['path'].count('/')} {item['evidence']['file']}"
        )
    containers = scenario("idle-systemd")["containers"]

    assert result.code == 1  # memory.high
    # A container's memory.min applies at its pod's limit, regardless of the ancestors.
    assert by_code.pop("stale-protection-effective") == {"3 memory.min"}
    assert set(by_code) == {"stale-high", "stale-protection-neutral", "min-equals-max"}
    commands = " ".join(str(item["advice"]["command"]) for item in result.json["findings"])
    assert set(re.findall(r"MemoryMin=(\w+)", commands)) == {"0"}
    # Depths: 2 and 3 are Guaranteed pod and container, 3 and 4 Burstable ones.
    assert by_code["stale-protection-neutral"] == {"2 memory.min", "3 memory.low", "4 memory.low"}
    high = {item["path"] for item in result.json["findings"] if item["code"] == "stale-high"}
    # Guaranteed containers have none.
    assert high == {path for name, path in containers.items() if name != "g1"}


def test_rollback_on_1_36_leaves_protection_active(tmp_path: Path) -> None:
    """See kubernetes/kubernetes#138436."""
    write_tree(tmp_path / "t", rolled_back({}))
    result = audit(
        tmp_path / "t", "--rollback", "--kubelet-version", "1.36", "-o", "json", config=OFF
    )
    top = {
        item["evidence"]["file"]: (item["code"], item["evidence"]["clearedBy"])
        for item in result.json["findings"]
        if item["path"] == "/kubepods.slice"
    }

    assert top["memory.min"][0] == "stale-protection-effective"
    assert top["memory.min"][1] == "never"


def test_rollback_table_has_one_row_per_stale_value(tmp_path: Path) -> None:
    write_tree(tmp_path / "t", rolled_back())
    result = audit(tmp_path / "t", "--rollback", config=OFF)
    lines = result.out.splitlines()
    rows = {" ".join(line.split()) for line in lines}

    assert lines[0] == "FAIL: The rollback of Memory QoS left 6 old values in effect."
    assert rows >= {
        "CGROUP FILE VALUE ACTIVE CLEARED BY",
        "pod5f0c9a1e…0002 020102010201 memory.high 243.2Mi yes container restart/resize",
        "pod5f0c9a1e…0002 memory.low 128Mi no recreating the pod",
        "pod5f0c9a1e…0002 020102010201 memory.low 128Mi no container restart",
        "pod5f0c9a1e…0001 010101010101 memory.min 256Mi yes container restart",
        "warning[min-equals-max] pod5f0c9a1e…0001",
    }
    assert re.search(r"Found 12 values .* \(6 active\)", result.out)
    assert re.search("Found 6 errors.* in 25 cgroups", result.out)


def test_stale_min_of_a_reserved_cgroup_is_never_cleared(tmp_path: Path) -> None:
    write_tree(
        tmp_path / "t",
        {
            "/kubepods.slice": {},
            "/system.slice/sshd.service": {},
            "/system.slice": {
                "memory.min": str(MIB),
                "memory.max": str(MIB),
                "memory.current": str(MIB),
            },
        },
    )
    config = {**OFF, "systemReservedCgroup": "/system.slice"}
    result = audit(tmp_path / "t", "--rollback", "-o", "json", config=config)

    assert reported(result) == {
        ("stale-protection-effective", "error", "/system.slice", "memory.min")
    }
    assert result.json["findings"][0]["evidence"]["clearedBy"] == "never"


def test_complete_rollback_exits_0(tmp_path: Path) -> None:
    write_tree(tmp_path / "t", {"/kubepods": {"memory.min": "0", "memory.max": "4096"}})
    result = audit(tmp_path / "t", "--rollback")

    assert (result.code, result.out.splitlines()[-1]) == (0, "Checked 1 cgroup.")


def test_mirror_pod_is_matched_by_its_config_hash(tmp_path: Path) -> None:
    digest = "0123456789abcdef" * 2
    mirror = running_pod(
        "etcd", "aaaa", containers={"etcd": ("64Mi", None, ID)},
        metadata={"annotations": dict.fromkeys(MIRROR, digest)},
    )  # fmt: skip
    low = {"memory.low": str(64 * MIB)}
    write_tree(
        tmp_path / "t",
        {
            "/kubepods": {"memory.min": str(64 * MIB), **low},
            "/kubepods/besteffort": {},
            "/kubepods/burstable": low,
            f"/kubepods/burstable/pod{digest}": low,
            f"/kubepods/burstable/pod{digest}/{ID}": {"memory.min": "0", **low},
        },
    )
    result = audit(tmp_path / "t", "-o", "json", pods=pod_list(mirror), config=TIERED)

    assert (result.code, reported(result)) == (0, set())


def test_stopped_containers_need_no_cgroup(tmp_path: Path) -> None:
    item = running_pod(
        "web", "u", containers={"app": (None, None, ID), "crashed": (None, None, "d0" * 32)}
    )
    item["status"]["containerStatuses"][1]["state"] = {"waiting": {"reason": "CrashLoopBackOff"}}
    item["spec"]["initContainers"] = [{"name": "init"}]
    item["status"]["initContainerStatuses"] = [
        {"name": "init", "containerID": f"containerd://{'e0' * 32}", "state": {"terminated": {}}}
    ]
    write_tree(
        tmp_path / "t",
        {path: {} for path in ("/kubepods/burstable", f"/kubepods/besteffort/podu/{ID}")},
    )
    result = audit(tmp_path / "t", "-o", "json", pods=pod_list(item), config=OFF)

    assert {item[0] for item in reported(result)} <= {"file-missing"}


def test_missing_and_unlisted_pods_are_reported(tmp_path: Path) -> None:
    write_tree(tmp_path / "t", {"/kubepods/burstable/podother": {}, "/kubepods/besteffort": {}})
    result = audit(tmp_path / "t", "-o", "json", pods=pod_list(BURSTABLE), config=OFF)

    assert ("cgroup-missing", "warning", "/kubepods/burstable/podb", None) in reported(result)
    assert "1 pod missing from the pod list" in result.err


def test_partial_pod_list_does_not_flag_ancestor_totals(tmp_path: Path) -> None:
    one, both = {"memory.low": 128 << 20}, {"memory.low": 256 << 20}
    sums = {"/kubepods": {**both, "memory.min": 256 << 20}, "/kubepods/burstable": both}
    write_tree(
        tmp_path / "t",
        {**sums, "/kubepods/burstable/podb": one, "/kubepods/burstable/podother": one},
    )
    flagged = [
        {path for code, _, path, _ in reported(result) if code in ("value-differs", STALE)}
        for config in (TIERED, KUBELET_TYPE)
        for result in [
            audit(tmp_path / "t", "-o", "json", pods=pod_list(BURSTABLE), config=config)
        ]
    ]

    assert not flagged[0] & set(sums)
    assert flagged[1] >= set(sums)  # without the policy they are 0, whatever the pods are


@pytest.mark.parametrize("option", ["--capacity", "--node-file"])
def test_known_capacity_enables_dependent_checks(option: str, tmp_path: Path) -> None:
    """Checks of memory.max and memory.high run once the node's capacity is known.

    The captured values are inconsistent: memory.max implies 1636Mi, and memory.high 1536Mi.
    """
    tree = capture(tmp_path, "idle-systemd", "t0")
    pods = pods_of("idle-systemd")
    file = tmp_path / "node.json"

    def with_capacity(size: str) -> set[tuple[str, str, str | None, str | None]]:
        node = {
            "kind": "Node",
            "metadata": {"name": "n"},
            "status": {"capacity": {"memory": size}},
        }
        file.write_text(json.dumps({"apiVersion": "v1", **node}))
        value = f"memory={size}" if option == "--capacity" else str(file)
        return reported(audit(tree, "-o", "json", option, value, pods=pods, config=TIERED))

    unknown = reported(audit(tree, "-o", "json", pods=pods, config=TIERED))
    unlimited = [scenario("idle-systemd")["containers"][name] for name in ("b2", "e1", "e2")]
    limit = {("value-differs", "error", "/kubepods.slice", "memory.max")}
    high = {("value-differs", "error", path, "memory.high") for path in unlimited}
    assert with_capacity("1636Mi") - unknown == high
    assert with_capacity("1536Mi") - unknown == limit
    assert with_capacity("2Gi") - unknown == limit | high


def test_pods_of_other_nodes_are_skipped(tmp_path: Path) -> None:
    local_pod = running_pod("b", "b", containers={"c": ("128Mi", None, ID)})
    gone = running_pod("x", "x", containers={"c": ("128Mi", None, ID)})
    remote_pod = running_pod("y", "y", containers={"c": ("128Mi", None, ID)})
    unbound_pod = running_pod("z", "z", containers={"c": ("128Mi", None, ID)})
    for item, node in ((local_pod, "n1"), (gone, "n1"), (remote_pod, "n2")):
        item["spec"]["nodeName"] = node
    write_tree(tmp_path / "t", {"/kubepods/burstable/podb": {}, "/kubepods/besteffort": {}})
    pods = pod_list(local_pod, gone, remote_pod, unbound_pod)
    result = audit(tmp_path / "t", "-o", "json", pods=pods, config=OFF)

    missing = {path for code, _, path, _ in reported(result) if path and code == "cgroup-missing"}
    assert {path.split("/")[3] for path in missing} == {"podx"}
    assert "skipped 2 pods on other nodes or not yet scheduled" in result.err


def node_file(path: Path, **fields: Any) -> Path:
    """Write a v1 Node."""
    document = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}, **fields}
    path.write_text(json.dumps(document))
    return path


@pytest.mark.parametrize("named", [False, True])
def test_empty_node_expects_pods_only_if_it_is_named(named: bool, tmp_path: Path) -> None:
    pods = []
    for number, node in enumerate(("n1", "n2", "n3")):
        item = running_pod(f"p{number}", f"p{number}", containers={"c": ("128Mi", None, ID)})
        item["spec"]["nodeName"] = node
        pods.append(item)
    write_tree(tmp_path / "t", {"/kubepods/burstable": {}, "/kubepods/besteffort": {}})
    extra = ("--node-file", node_file(tmp_path / "node.json")) if named else ()
    result = audit(tmp_path / "t", "-o", "json", *extra, pods=pod_list(*pods), config=OFF)

    missing = {path for code, _, path, _ in reported(result) if path and code == "cgroup-missing"}
    assert {path.split("/")[3] for path in missing} == ({"podp0"} if named else set())
    assert result.err.splitlines()[0] == (
        "memqos: skipped 2 pods on other nodes or not yet scheduled"
        if named
        else "memqos: none of the listed pods has a cgroup here, so pass the pods of this node"
    )


def test_node_is_selected_by_the_pods_in_the_tree(tmp_path: Path) -> None:
    item = running_pod("b", "b", containers={"c": ("128Mi", None, ID)})
    item["spec"]["nodeName"] = "n2"
    nodes = [
        {"kind": "Node", "metadata": {"name": name}, "status": {"nodeInfo": {"kubeletVersion": v}}}
        for name, v in (("n1", "v1.37.0"), ("n2", "v1.36.1"))
    ]
    file = tmp_path / "nodes.json"
    file.write_text(json.dumps({"kind": "List", "items": nodes}))
    write_tree(tmp_path / "t", {"/kubepods/burstable/podb": {}, "/kubepods/besteffort": {}})
    result = audit(
        tmp_path / "t", "-o", "json", "--node-file", file, pods=pod_list(item), config=OFF
    )

    assert result.json["kubeletVersion"] == "1.36"
    assert "on other nodes" not in result.err


def test_list_without_running_pods_exits_3(tmp_path: Path) -> None:
    items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}}, {
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"template": {"spec": {"containers": [{"name": "a"}]}}},
    }]  # fmt: skip
    write_tree(tmp_path / "t", {"/kubepods/burstable": {}, "/kubepods/besteffort": {}})
    for inputs in (items, items[:1]):
        result = audit(tmp_path / "t", "-o", "json", pods=pod_list(*inputs), config=OFF)

        assert (result.code, result.json["status"]) == (3, "UNKNOWN")
        assert "no pods with a UID" in result.err


def test_empty_pod_list_skips_value_checks(tmp_path: Path) -> None:
    files = {"memory.min": "4096\n", "memory.current": "8192\n"}
    write_tree(tmp_path / "t", {"/kubepods": files, "/kubepods/podu": files})
    result = audit(tmp_path / "t", "-o", "json", pods=pod_list(), config=TIERED)

    assert "ignored the empty pod list" in result.err
    assert not [code for code, *_ in reported(result) if code.startswith(("stale-", "value-"))]


def test_unknown_config_skips_value_checks(tmp_path: Path) -> None:
    root = write_tree(tmp_path / "t", captured("idle-systemd", "t0"))
    result = audit(root, "-o", "json", pods=pods_of("idle-systemd"))

    needs = {item["needs"] for item in result.json["skippedChecks"]}
    assert needs & {"kubelet-config", "pods"} == {"kubelet-config"}
    assert not [code for code, *_ in reported(result) if code.startswith(("stale-", "value-"))]


@pytest.mark.usefixtures("as_root")
def test_each_stale_file_gets_a_command(tmp_path: Path) -> None:
    files = {"memory.min": "4096\n", "memory.low": "4096\n", "memory.current": "8192\n"}
    root = write_tree(tmp_path / "t", {"/kubepods": files})
    result = audit(root, "--rollback", "-v", config=OFF)

    for name in ("min", "low"):
        assert f"echo 0 > /sys/fs/cgroup/kubepods/memory.{name}\n" in result.out


def test_pod_without_status_is_still_compared(tmp_path: Path) -> None:
    item = running_pod("b", "b", containers={"c": ("128Mi", None, ID)})
    del item["status"]
    write_tree(
        tmp_path / "t",
        {"/kubepods/burstable/podb": {"memory.low": "0\n"}, "/kubepods/besteffort": {}},
    )
    result = audit(tmp_path / "t", "-o", "json", pods=pod_list(item), config=TIERED)

    assert ("value-missing", "error", "/kubepods/burstable/podb", "memory.low") in reported(result)


def damaged(directory: Path) -> Path:
    """Write a tree with a wrong memory.high in b1 and no memory.low in kubepods."""
    b1 = scenario("idle-systemd")["containers"]["b1"]
    changes = {b1: {"memory.high": 241590272}, "/kubepods.slice": {"memory.low": 0}}
    return write_tree(directory / "t", changed(captured("idle-systemd", "t0"), changes))


def test_text_lists_errors_first_and_each_cause_once(tmp_path: Path) -> None:
    tree, pods = damaged(tmp_path), pods_of("idle-systemd")
    result = audit(tree, pods=pods, config=TIERED)
    verbose = audit(tree, "-v", pods=pods, config=TIERED)
    severities = re.findall(r"^(error|warning|info)\[", result.out, re.MULTILINE)

    assert result.code == 1
    assert severities == sorted(severities, key=["error", "warning", "info"].index)
    assert "ineffective-ancestor" not in result.out
    assert verbose.out.count(" [ineffective-ancestor].") == 6
    assert "error[value-differs] default/b1, container b1\n" in result.out
    assert re.search(r"memory.high is 230.4Mi, but [a-z\s]+ 243.2Mi", result.out)
    assert " in 25 cgroups." in result.out


def test_repeated_findings_are_limited_to_five(tmp_path: Path) -> None:
    tree = {
        f"/kubepods/pod{number}": {"memory.min": "9", "memory.max": "9"} for number in range(20)
    }
    result = audit(write_tree(tmp_path / "t", tree))

    assert result.out.count("warning[min-equals-max]") == 5
    assert "15 more findings of this kind [min-equals-max]" in result.out


def test_fail_on_sets_the_severity_threshold(tmp_path: Path) -> None:
    write_tree(tmp_path / "t", {"/kubepods": {"memory.high": "9", "memory.max": "9"}})

    codes = {
        severity: audit(tmp_path / "t", "--fail-on", severity).code
        for severity in ("info", "warning", "error")
    }
    assert codes == {"info": 1, "warning": 0, "error": 0}


def test_pod_option_limits_the_report(tmp_path: Path) -> None:
    root = damaged(tmp_path)
    result = audit(
        root, "--pod", "default/b1", "-o", "json", pods=pods_of("idle-systemd"), config=TIERED
    )
    pod_path = scenario("idle-systemd")["pods"]["b1"]

    assert {item["path"] for item in result.json["findings"]} == {
        pod_path, scenario("idle-systemd")["containers"]["b1"],
    }  # fmt: skip
    assert len(result.json["effective"]) == 5  # with the two ancestors of the pod


@pytest.mark.tools
def test_metrics_count_findings_and_pass_promtool(tmp_path: Path) -> None:
    result = audit(
        damaged(tmp_path), "-o", "prometheus", pods=pods_of("idle-systemd"), config=TIERED
    )

    assert 'memqos_cgroup_findings{code="value-differs",severity="error"} 2.0\n' in result.out
    assert "memqos_audited_cgroups 25.0\n" in result.out
    process = run_tool("promtool", "check", "metrics", input=result.out)
    assert (process.returncode, process.stderr) == (0, "")


def test_metrics_include_the_event_counters_of_kubepods(tmp_path: Path) -> None:
    now = capture(tmp_path, "high-systemd", "t2-throttled")
    text = captured("high-systemd", "t2-throttled")["/kubepods.slice"]["memory.events"]
    high = dict(line.split() for line in text.splitlines())["high"]

    result = audit(now, "-o", "prometheus")

    assert int(high) > 0
    assert f'memqos_pod_memory_events_total{{event="high"}} {high}.0\n' in result.out


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["--fail-on", "bad"], 2, "bad"),
        (["-f", "-", "--kubelet-config", "-"], 2, "only one input"),
        (["-f", "/nowhere"], 3, "/nowhere"),
        (["--container", "x"], 2, "--container needs --pod"),
        (["--kubelet-version", "2.0"], 2, "not a kubelet version"),
    ],
)
def test_invalid_arguments_print_one_error_line(
    arguments: list[str], code: int, message: str, tmp_path: Path
) -> None:
    result = audit(write_tree(tmp_path / "t", {"/kubepods": {}}), *arguments)

    assert (result.code, result.out, result.err.count("\n")) == (code, "", 1)
    assert message in result.err


def test_directory_without_cgroups_exits_3(tmp_path: Path) -> None:
    (tmp_path / "sys/fs/cgroup").mkdir(parents=True)
    answers = [audit(target, "-o", "json") for target in (tmp_path, tmp_path / "sys")]

    assert [result.code for result in answers] == [3, 3]
    assert "pass its sys/fs/cgroup subdirectory" in answers[0].err
    assert "no cgroup tree found" in answers[1].err


@pytest.mark.parametrize("name", ["memory.high", "memory.max", "memory.min", "memory.current"])
def test_malformed_size_exits_3_with_the_file_name(name: str, tmp_path: Path) -> None:
    write_tree(tmp_path / "t", {"/kubepods": {name: "\x1b[31mfoo\n"}})
    result = audit(tmp_path / "t")

    assert (result.code, result.out) == (3, "")
    assert f"/kubepods/{name}: expected bytes or max" in result.err


def test_host_root_supplies_mount_options_mglru_and_names(tmp_path: Path) -> None:
    result = memqos("audit-cgroups", "--root", host(tmp_path), "-o", "json")

    assert result.json["cgroupVersion"] == 2
    assert result.json["memoryRecursiveprot"] is True
    assert "low-not-floor" in {item["code"] for item in result.json["findings"]}
    text = memqos("audit-cgroups", "--root", tmp_path, "--pod", "default/b1", "-v").out
    assert "low-not-floor" in text


def test_hugepages_reduce_allocatable_memory(tmp_path: Path) -> None:
    root = host(tmp_path)
    with (root / "proc/meminfo").open("a") as file:
        file.write("Hugetlb:         1782580 kB\n")
    result = memqos("audit-cgroups", "--root", root, "-o", "json")

    finding = ("protection-exceeds-allocatable", "warning", "/kubepods.slice", "memory.min")
    assert finding in reported(result)


@pytest.mark.parametrize(
    ("capacity", "options"),
    [({}, []), ({"hugepages-2Mi": "0"}, []), ({}, ["--capacity", "hugepages-2Mi=0"])],
)
def test_options_do_not_override_the_detected_capacity(
    capacity: Any, options: list[str], tmp_path: Path
) -> None:
    """With 1740Mi of hugepages, a 2Gi node has less memory than kubepods protects."""
    root = host(tmp_path)
    with (root / "proc/meminfo").open("a") as file:
        file.write("Hugetlb:         1782580 kB\n")
    inputs = node_file(tmp_path / "node.json", status={"capacity": capacity})
    result = memqos("audit-cgroups", "--root", root, "--node-file", inputs, *options, "-o", "json")

    codes = {item["code"] for item in result.json["findings"]}
    assert "protection-exceeds-allocatable" in codes


def test_directory_in_place_of_the_node_file_exits_3(tmp_path: Path) -> None:
    node_file(tmp_path / "node.json", status={"capacity": {"memory": "1Gi"}})
    result = memqos("audit-cgroups", "--root", host(tmp_path / "host"), "--node-file", tmp_path)

    assert (result.code, result.out, result.err) == (
        3,
        "",
        f"memqos: {tmp_path}: is a directory\n",
    )


def test_old_host_kernel_gets_a_livelock_warning(tmp_path: Path) -> None:
    root = host(tmp_path)
    (root / "proc/sys/kernel/osrelease").write_text("5.4.0-150-generic\n")
    result = memqos("audit-cgroups", "--root", root, "-o", "json")

    assert ("kernel-livelock", "warning", None, None) in reported(result)


def test_root_without_cgroups_exits_3(tmp_path: Path) -> None:
    result = memqos("audit-cgroups", "--root", tmp_path)

    assert result.code == 3
    assert "no cgroup2 mount or saved cgroup tree found" in result.err


@pytest.mark.parametrize(
    ("config", "expected"),
    [(TIERED, ["error", "ok", "warning"]), (OFF, ["stale", "stale", "stale"])],
)
def test_status_column_summarizes_each_container_and_its_pod(
    config: Any, expected: list[str], tmp_path: Path
) -> None:
    lines = audit(damaged(tmp_path), pods=pods_of("idle-systemd"), config=config).out.splitlines()
    status = {line.split()[1]: line.split()[-1] for line in lines if line.startswith("default/")}

    assert [status[name] for name in ("b1", "e1", "g1")] == expected


def test_fail_on_a_code_still_fails_for_other_errors(tmp_path: Path) -> None:
    result = audit(damaged(tmp_path), "--fail-on", "stale-high")

    assert (result.code, result.out[:5]) == (1, "FAIL:")


def test_rollback_states_a_preview_or_an_assumed_gate(tmp_path: Path) -> None:
    root = capture(tmp_path, "idle-systemd", "t0")

    assert audit(root, "--rollback", config=TIERED).out.startswith(
        "FAIL: Memory QoS is still on, and a rollback would leave"
    )
    assert "assumes that the MemoryQoS feature gate is off" in audit(root, "--rollback").err


def test_long_stall_without_events_or_capture_times_is_reported(tmp_path: Path) -> None:
    fields = "avg10=0.00 avg60=0.00 avg300=0.00 total={0}\n"
    line = f"some {fields}full {fields}"
    before, after = (
        write_tree(tmp_path / str(total), {"/kubepods": {"memory.pressure": line.format(total)}})
        for total in (0, 600_000_000)
    )

    result = measure(before, after)

    assert reported(result) == {("pressure", "warning", "/kubepods", None)}
    assert "stall-percentage" in [item["check"] for item in result.json["skippedChecks"]]


@pytest.mark.usefixtures("workstation")
def test_workstation_with_cgroup_v1_is_not_told_to_drain(monkeypatch: pytest.MonkeyPatch) -> None:
    tree = CgroupTree(version=1)
    monkeypatch.setattr("memqos.adapters.node.audit.read_cgroups", lambda *_, **__: tree)

    result = memqos("audit-cgroups", "-o", "json")

    assert (result.code, result.json["findings"]) == (3, [])
    assert [note["needs"] for note in result.json["notes"]] == ["node-root"]
