"""Tests for the inputs, output and exit codes of ``memqos plan-cgroups``."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from memqos.memory_qos.updates import When
from memqos.reporting.rules.kubelet import REJECTED
from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_HEADER, KUBELET_TYPE
from tests.support.memory_qos.plan_command import deployment, plan, pod_manifest, stream
from tests.support.memory_qos.plans import resources


VECTORS = Path(__file__).parents[3] / "data" / "vectors" / "memoryqos.json"
CASES: list[dict[str, Any]] = json.loads(VECTORS.read_text(encoding="utf-8"))["cases"]
MIB = 1 << 20
GIB = 1 << 30

TIERED = {
    **KUBELET_TYPE,
    "memoryThrottlingFactor": 0.9,
    "memoryReservationPolicy": "TieredReservation",
    "featureGates": {"MemoryQoS": True},
}


def cases_of_kind(kind: str) -> list[Any]:
    """Return the cases of a kind as pytest parameters."""
    return [pytest.param(case, id=case["name"]) for case in CASES if case["kind"] == kind]


@pytest.fixture
def write(tmp_path: Path) -> Any:
    """Return a function that saves a document. The default kind is KubeletConfiguration."""

    def write(name: str, document: Any) -> Path:
        document = document if "kind" in document else {**KUBELET_TYPE, **document}
        path = tmp_path / name
        path.write_text(json.dumps(document), encoding="utf-8")
        return path

    return write


def files(result: CommandResult) -> dict[str, dict[str, str]]:
    """Return the planned files by cgroup role."""
    return {cgroup["role"]: cgroup["files"] for cgroup in result.json["cgroups"]}


def codes(result: CommandResult) -> list[str]:
    """Return the codes of all warnings."""
    return [warning["code"] for warning in result.json["findings"]]


def with_explicit_requests(spec: dict[str, Any]) -> dict[str, Any]:
    """Set missing requests to 0, so that they do not default to the limits."""
    containers = [
        {**container, "resources": _explicit_requests(container.get("resources") or {})}
        for container in spec["containers"]
    ]
    inits = [
        {**container, "resources": _explicit_requests(container.get("resources") or {})}
        for container in spec.get("initContainers", [])
    ]
    return {**spec, "containers": containers} | ({"initContainers": inits} if inits else {})


def _explicit_requests(resources: dict[str, Any]) -> dict[str, Any]:
    limits = resources.get("limits", {})
    return {**resources, "requests": dict.fromkeys(limits, "0") | resources.get("requests", {})}


def manifests_of(case: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the workloads, LimitRanges and RuntimeClasses of a vector."""
    inputs = case["input"]
    objects = []
    for manifest in inputs["manifests"]:
        if inputs["defaulting"] == "none" and manifest["kind"] == "Pod":
            manifest = {**manifest, "spec": with_explicit_requests(manifest["spec"])}  # noqa: PLW2901 - a copy
        objects.append(manifest)
    objects += inputs.get("limitRanges", [])
    for name, runtime_class in inputs.get("runtimeClasses", {}).items():
        body = {"kind": "RuntimeClass", "metadata": {"name": name}, **runtime_class}
        objects.append(body)
    return objects


def options_of(inputs: Mapping[str, Any], write: Any) -> Iterator[str]:
    """Return the options for a case's kubelet and node."""
    config = {**KUBELET_TYPE, "failCgroupV1": False, **inputs.get("config", {})}
    yield from ("--kubelet-config", str(write("kubelet.json", config)))
    yield from ("--kubelet-version", inputs["kubeletVersion"])
    node = inputs.get("node", {})
    capacity = [f"memory={node.get('memoryCapacity', '16Gi')}"]
    if node.get("swapController"):
        capacity.append(f"swap={node.get('swapCapacity', 0)}")
    capacity += [f"{name}={size}" for name, size in node.get("hugepages", {}).items()]
    yield from ("--capacity", ",".join(capacity))
    yield from ("--page-size", str(node.get("pageSize", 4096)))
    yield from ("--cgroup-version", str(node.get("cgroupVersion", 2)))


# These vectors omit API server defaulting, which from 1.37 raises a pod's limit to its request.
NOT_ADMITTED = ("pod-level-request-overrides", "unit-qos-pod-level")
# kubelet rejects the configuration of these vectors.
NOT_STARTED = ("allocatable-zero", "pod-level-gate-off")
# These vectors have values, but fail the check. The swap vectors leave failSwapOn at its default.
VECTOR_ERRORS = {
    "tiny-container-floor-zero": ["limit-below-page", "request-below-page"],
    "unit-qos-aggregate-1.36": ["burstable-protection-void"],
    "unit-swap-one-guaranteed-container": ["swap-refused"],
    "unit-swap-critical": ["swap-refused"],
    "unit-swap-noswap-default": ["swap-refused"],
}


@pytest.mark.parametrize(
    "case", [case for case in cases_of_kind("plan") if case.id not in NOT_ADMITTED]
)
def test_plan_matches_vector(case: Any, write: Any) -> None:
    result = plan(stream(*manifests_of(case)), "--allow-empty", *options_of(case["input"], write))

    if case["name"] in NOT_STARTED:
        assert (result.code, result.json["cgroups"]) == (1, [])
        return
    errors = [item["code"] for item in result.json["findings"] if item["severity"] == "error"]
    assert errors == VECTOR_ERRORS.get(case["name"], [])
    assert result.code == int(bool(errors))
    actual, expected = files(result), case["expect"]["cgroups"]
    for role, name in case.get("unasserted", []):
        actual.get(role, {}).pop(name, None)
        expected.get(role, {}).pop(name, None)
    assert actual == expected
    document = result.json
    classes = {
        item["pod"]: item["qosClass"]
        for item in document["cgroups"]
        if item["role"].startswith("pod:")
    }
    assert classes == {name: case["expect"]["qos"][name] for name in classes}
    assert document["metrics"] == case["expect"]["metrics"]


@pytest.mark.parametrize("case", cases_of_kind("config"))
def test_config_validation_matches_vector(case: Any, write: Any) -> None:
    result = plan(stream(pod_manifest()), *options_of(case["input"], write))

    rejections = [
        warning
        for warning in result.json["findings"]
        if warning["code"] in {rule.code for rule in REJECTED}
    ]
    expect = case["expect"]
    assert result.code == (1 if expect["errors"] else 0)
    assert [warning["code"] for warning in rejections] == expect["errors"]
    for warning, message in zip(rejections, expect.get("messages", []), strict=False):
        assert warning["message"].endswith(f"kubelet reports: {message}.")
    if "effective" in expect:
        assert {
            "MemoryQoS": result.json["memoryQoS"],
            "memoryThrottlingFactor": result.json["memoryThrottlingFactor"],
            "memoryReservationPolicy": result.json["memoryReservationPolicy"],
        } == expect["effective"]


@pytest.mark.parametrize("case", cases_of_kind("node"))
def test_node_allocatable_matches_vector(case: Any, write: Any) -> None:
    result = plan(stream(pod_manifest()), *options_of(case["input"], write))

    expect = case["expect"]
    assert result.json["nodeAllocatableBytes"] == expect["allocatableAbsolute"]
    wanted = expect["kubepodsMemoryMax"]
    if codes(result) == ["reservation-exceeds-capacity"]:
        assert (result.code, files(result)) == (1, {})
        return
    assert files(result)["kubepods"].get("memory.max") == (str(wanted) if wanted else None)


@pytest.mark.parametrize("case", cases_of_kind("environment"))
def test_startup_warnings_match_vector(case: Any) -> None:
    inputs = case["input"]
    options = ["--kubelet-version", inputs["kubeletVersion"], "--kernel", inputs["kernel"]]
    gates = json.dumps({**KUBELET_TYPE, "featureGates": {"MemoryQoS": inputs["gate"]}}).encode()

    manifest = Path(__file__).parents[3] / "data" / "manifests" / "burstable.yaml"
    result = memqos(
        *("plan-cgroups", "-f", manifest, "-o", "json", "--kubelet-config", "-"),
        *("--cgroup-version", str(inputs["cgroupVersion"]), *options),
        stdin=gates,
    )

    own = {"cgroup-v1", "kernel-livelock"}
    assert [code for code in codes(result) if code in own] == case["expect"]["warnings"]


@pytest.mark.parametrize("case", cases_of_kind("path"))
def test_cgroup_paths_match_vector(case: Any, write: Any) -> None:
    inputs, expect = case["input"], dict(case["expect"])
    expect.pop("container", None)
    config = {
        "cgroupDriver": inputs["cgroupDriver"],
        "cgroupRoot": inputs.get("cgroupRoot", "/"),
        "enforceNodeAllocatable": ["pods", "system-reserved"],
        "systemReserved": {"memory": "1Gi"},
        "systemReservedCgroup": inputs.get("reservedCgroup", "/system.slice"),
    }
    manifest = pod_manifest(**resources("1Mi"))
    manifest["metadata"]["uid"] = inputs.get("podUID", "u")
    manifest["status"] = {"qosClass": inputs.get("qosClass", "Burstable")}

    result = plan(stream(manifest), "--kubelet-config", write("kubelet.json", config))

    if inputs.get("reservedCgroup", "").endswith(".service") and result.code == 1:
        assert codes(result) == ["reserved-service"]
        assert expect["reserved"] in result.json["findings"][0]["message"]
        return
    names = {"pod:Pod/default/p": "pod", "system-reserved": "reserved"}
    actual = {
        names.get(item["role"], item["role"]): item["path"] for item in result.json["cgroups"]
    }
    assert {name: actual[name] for name in expect} == expect


@pytest.mark.parametrize("case", cases_of_kind("quantity"))
def test_request_quantity_matches_vector(case: Any, write: Any) -> None:
    result = plan(
        stream(pod_manifest(**resources(case["input"]["text"]))),
        *("--kubelet-config", write("kubelet.json", TIERED)),
    )

    if case["input"]["text"] == "1Gi ":  # the API server trims a quantity before it parses it
        assert files(result)["pod:Pod/default/p"]["memory.low"] == str(1 << 30)
    elif "error" in case["expect"] or case["expect"]["bytes"] < 0:
        (finding,) = (item for item in result.json["findings"] if item["pod"])
        assert (result.code, finding["location"]["line"]) == (1, 2)
        assert finding["evidence"]["field"] == "spec.containers[0].resources.requests.memory"
    else:
        low = files(result)["pod:Pod/default/p"].get("memory.low", "0")
        assert low == str(case["expect"]["bytes"])


REACHED = {
    "kubelet-restart": {When.KUBELET_START},
    "kubelet-upgrade": {When.KUBELET_START},
    "qos-reconcile": {When.KUBELET_START},
    "resize": {When.KUBELET_START, When.RESIZE},
    "container-restart": {When.KUBELET_START, When.RESIZE, When.CONTAINER_RESTART},
    "pod-recreate": set(When) - {When.NEVER},
}


def is_config_change(parameter: Any) -> bool:
    """Return whether a vector changes only the configuration, so that --diff can test it."""
    inputs = parameter.values[0]["input"]
    resizes = any(event.startswith("resize ") for event in inputs["events"])
    return "runtime" not in inputs and not resizes


@pytest.mark.parametrize("case", list(filter(is_config_change, cases_of_kind("transition"))))
def test_diff_timing_matches_vector(case: Any, write: Any) -> None:
    inputs = case["input"]
    before: dict[str, Any] = {
        **KUBELET_TYPE,
        "memoryReservationPolicy": "None",
        "featureGates": {"MemoryQoS": True},
    }
    if inputs["before"]["kubepods"]["memory.min"] != "0":
        before = {
            **TIERED,
            "enforceNodeAllocatable": ["pods", "system-reserved"],
            "systemReserved": {"memory": "1Gi"},
            "systemReservedCgroup": "/system.slice",
        }
    sizes = {"cpu": "1", "memory": "256Mi"}
    pods = {
        "pod:b": pod_manifest("b", **resources("128Mi", "256Mi")),
        "pod:g": pod_manifest("g", requests=sizes, limits=sizes),
    }

    result = plan(
        stream(*(manifest for role, manifest in pods.items() if role in inputs["before"])),
        *("--kubelet-config", write("now.json", before), "--kubelet-version", "1.37"),
        *("--diff", write("then.json", inputs["config"]), "--capacity", "memory=16Gi"),
        *("--diff-version", inputs["kubeletVersion"]),
    )

    changes = {
        (item["role"].replace("Pod/default/", ""), item["file"]): item
        for item in result.json["changes"]
    }
    reached = set().union(*(REACHED[event] for event in inputs["events"]))
    after = {}
    for role, values in inputs["before"].items():
        after[role] = dict(values)
        for name, value in values.items():
            change = changes.get((role, name))
            if change is not None:
                assert change["before"] == value
                if change["when"] in reached:
                    after[role][name] = change["after"]
    if "container-restart" in inputs["events"]:  # nothing happens to the pods' own cgroups
        assert all(
            item["when"] != "resize" for (role, _), item in changes.items() if role[:4] == "pod:"
        )
    assert after == case["expect"]["after"]


def test_tree_output_nests_pods_by_qos_class(write: Any) -> None:
    sizes = {"cpu": "1", "memory": "1Gi"}
    manifests = stream(
        pod_manifest("b", **resources("128Mi", "256Mi")),
        pod_manifest("g", requests=sizes, limits=sizes),
        pod_manifest("e"),
    )
    options = ("--kubelet-config", write("k.json", TIERED), "--capacity", "memory=32Gi")

    lines = plan(manifests, *options, output="tree").out.split("\n\n")[1].splitlines()

    # 1Gi + 128Mi = 1207959552; 0.9 of 32Gi in pages is 30923763712.
    assert lines[:9] == [
        "kubepods.slice  max=34359738368 min=1207959552 low=134217728",
        "  Pod/default/g  max=1073741824 min=1073741824",
        "    c  max=1073741824 oom.group=1 min=1073741824",
        "  kubepods-burstable.slice  low=134217728",
        "    Pod/default/b  max=268435456 low=134217728",
        "      c  max=268435456 oom.group=1 low=134217728 high=255012864",
        "  kubepods-besteffort.slice",
        "    Pod/default/e",
        "      c  oom.group=1 min=0 low=0 high=30923763712",
    ]


def test_table_output_has_one_exact_row_per_cgroup(write: Any) -> None:
    options = ("--kubelet-config", write("k.json", TIERED), "--capacity", "memory=32Gi")

    result = plan(
        stream(pod_manifest("b", **resources("128Mi", "256Mi"))), *options, output="table"
    )

    rows = [line.split() for line in result.out.splitlines()]
    assert " ".join(rows[0]) == "CGROUP QOS CLASS MIN LOW HIGH MAX SWAP.MAX OOM.GROUP"
    assert rows[1] == ["kubepods", "-", "134217728", "134217728", "-", "34359738368", "-", "-"]
    assert rows[-1] == [
        *("Pod/default/b/c", "Burstable", "-", "134217728", "255012864", "268435456", "-", "1")
    ]
    assert len(rows) == 6


def test_text_output_has_verdict_findings_and_summary(write: Any) -> None:
    config = {"memoryThrottlingFactor": 0.9}

    result = plan(
        stream(pod_manifest("b", **resources("128Mi"))),
        *("--kubelet-config", write("k.json", config), "--kernel", "5.4.0"),
        output="text",
    )

    assert result.code == 0
    assert result.out.startswith("WARNING:")
    assert re.findall(r"k.json:1:\s+warning\[(.+)\]", result.out) == ["kernel-livelock"]
    assert "Found 1 warning in a check of 1 pod." in result.out


def test_repeated_findings_are_grouped_and_limited(write: Any) -> None:
    config = write("k.json", {"memoryThrottlingFactor": 0.9})
    options = ("--kubelet-config", config, "--capacity", "4Gi", "--fail-on", "info")

    out = plan(
        stream(*(pod_manifest(f"p{number}") for number in range(29))), *options, output="text"
    ).out

    assert re.findall(r"Pod/default/p(\d+)", out) == [str(number) for number in range(25)]
    assert out.count("No action needed.") == 1
    assert "4 more findings of this kind [besteffort-throttled]" in out


def test_rejected_config_shows_the_error_instead_of_a_table(write: Any) -> None:
    options = ("--kubelet-config", write("k.json", {"memoryThrottlingFactor": 1.5}))

    for output in ("text", "tree", "table"):
        result = plan(stream(pod_manifest()), *options, output=output)

        assert result.code == 1
        assert result.out.startswith("FAIL: kubelet")
        assert "error[factor-range]" in result.out
        assert result.out.endswith("\nFound 1 error.\n")


def test_diff_groups_changes_by_event(write: Any) -> None:
    manifests = stream(pod_manifest("b", **resources("128Mi", "256Mi")))
    current = ("--kubelet-config", write("now.json", TIERED))

    changed = plan(manifests, *current, "--diff", write("then.json", {}), "-v", output="text").out
    same = plan(manifests, *current, "--diff", write("same.json", TIERED), "-v", output="text").out

    titles = re.findall(r"These values will change (.*:)\n", changed)
    assert titles == [
        "when kubelet starts:",
        "on container restart or resize:",
        "on container restart:",
        "when the pod is recreated:",
    ]
    assert "No values change." in same


RESERVED = {
    "enforceNodeAllocatable": ["pods", "system-reserved"],
    "systemReserved": {"memory": "1Gi"},
    "systemReservedCgroup": "/system.slice",
}
OFF = {**KUBELET_TYPE, "featureGates": {"MemoryQoS": False}}
ON = {**KUBELET_TYPE, "featureGates": {"MemoryQoS": True}}
POD, CONTAINER = "pod:Pod/default/b", "container:Pod/default/b/c"
# A pod of 128Mi/256Mi: 128Mi + 0.9 * 128Mi in pages is 255012864.
LOW, HIGH = "134217728", "255012864"

TRANSITIONS = [
    pytest.param(
        (TIERED, "1.37", OFF, "1.37"),
        {
            ("kubepods", "memory.min"): (LOW, "0", "kubelet-start"),
            ("kubepods", "memory.low"): (LOW, "0", "kubelet-start"),
            ("qos:burstable", "memory.low"): (LOW, "0", "kubelet-start"),
            (POD, "memory.low"): (LOW, "0", "pod-recreate"),
            (CONTAINER, "memory.low"): (LOW, "0", "container-restart"),
            (CONTAINER, "memory.high"): (HIGH, "max", "resize"),
        },
        {"stale-throttling"},
        id="gate off, 1.37",
    ),
    pytest.param(
        (TIERED, "1.36", OFF, "1.36"),
        {
            ("kubepods", "memory.min"): (LOW, "0", "never"),
            ("qos:burstable", "memory.low"): (LOW, "0", "never"),
            (POD, "memory.low"): (LOW, "0", "pod-recreate"),
            (CONTAINER, "memory.low"): (LOW, "0", "container-restart"),
            (CONTAINER, "memory.high"): (HIGH, "max", "container-restart"),
        },
        {"stale-protection", "stale-throttling"},
        id="gate off, 1.36",
    ),
    pytest.param(
        (TIERED, "1.37", {"memoryThrottlingFactor": 0.9}, "1.37"),
        {
            ("kubepods", "memory.min"): (LOW, "0", "kubelet-start"),
            ("kubepods", "memory.low"): (LOW, "0", "kubelet-start"),
            ("qos:burstable", "memory.low"): (LOW, "0", "kubelet-start"),
            (POD, "memory.low"): (LOW, "0", "pod-recreate"),
            (CONTAINER, "memory.low"): (LOW, "0", "resize"),
        },
        set(),
        id="tiered to none",
    ),
    pytest.param(
        ({"memoryThrottlingFactor": 0.9}, "1.37", TIERED, "1.37"),
        {
            ("kubepods", "memory.min"): ("0", LOW, "kubelet-start"),
            ("kubepods", "memory.low"): ("0", LOW, "kubelet-start"),
            ("qos:burstable", "memory.low"): ("0", LOW, "kubelet-start"),
            (POD, "memory.low"): ("0", LOW, "pod-recreate"),
            (CONTAINER, "memory.low"): ("0", LOW, "resize"),
        },
        {"protection-delayed"},
        id="none to tiered",
    ),
    pytest.param(
        # a resize of requests alone reaches the pod's cgroup (kubernetes/kubernetes#140262)
        ({"memoryThrottlingFactor": 0.9}, "1.38", TIERED, "1.38"),
        {
            ("kubepods", "memory.min"): ("0", LOW, "kubelet-start"),
            ("kubepods", "memory.low"): ("0", LOW, "kubelet-start"),
            ("qos:burstable", "memory.low"): ("0", LOW, "kubelet-start"),
            (POD, "memory.low"): ("0", LOW, "resize"),
            (CONTAINER, "memory.low"): ("0", LOW, "resize"),
        },
        {"protection-delayed"},
        id="none to tiered, 1.38",
    ),
    pytest.param(
        # 128Mi + 0.5 * 128Mi = 192Mi
        (TIERED, "1.37", {**TIERED, "memoryThrottlingFactor": 0.5}, "1.37"),
        {(CONTAINER, "memory.high"): (HIGH, "201326592", "resize")},
        {"stale-throttling"},
        id="factor changed",
    ),
    pytest.param(
        (TIERED, "1.37", {**TIERED, "memoryThrottlingFactor": None}, "1.37"),
        {(CONTAINER, "memory.high"): (HIGH, "max", "container-restart")},
        {"stale-throttling"},
        id="factor null",
    ),
    pytest.param(
        (ON, "1.36", ON, "1.37"),
        {(CONTAINER, "memory.high"): (HIGH, "max", "container-restart")},
        {"throttling-dropped", "stale-throttling"},
        id="1.36 to 1.37, factor not in the file",
    ),
    pytest.param(
        ({}, "1.36", {}, "1.37"),
        {},
        set(),
        id="1.36 to 1.37, all defaults",
    ),
    pytest.param(
        (RESERVED, "1.36", RESERVED, "1.37"),
        {("system-reserved", "memory.min"): ("0", "1073741824", "kubelet-start")},
        {"reserved-protected"},
        id="1.36 to 1.37, enforced reservation",
    ),
    pytest.param(
        (RESERVED, "1.37", {**RESERVED, **OFF}, "1.37"),
        {("system-reserved", "memory.min"): ("1073741824", "0", "never")},
        {"stale-protection", "reserved-limited"},
        id="gate off, enforced reservation",
    ),
]


@pytest.mark.parametrize(("sides", "changes", "warnings"), TRANSITIONS)
def test_diff_reports_when_each_value_changes(
    sides: tuple[Any, ...], changes: Any, warnings: set[str], write: Any
) -> None:
    current, version, proposed, next_version = sides

    result = plan(
        stream(pod_manifest("b", **resources("128Mi", "256Mi"))),
        *("--kubelet-config", write("now.json", current), "--kubelet-version", version),
        *("--diff", write("then.json", proposed), "--diff-version", next_version),
        *("--capacity", "memory=16Gi"),
    )

    actual = {
        (item["role"], item["file"]): (item["before"], item["after"], item["when"])
        for item in result.json["changes"]
    }
    assert actual == changes
    assert set(codes(result)) - {"protection-node-wide", "throttled-without-swap"} == warnings
    assert result.json["kubeletVersion"] == next_version
    assert result.code == 0


def test_diff_version_uses_the_node_in_the_manifests() -> None:
    node = {
        "kind": "Node",
        "metadata": {"name": "n"},
        "status": {"capacity": {"memory": "1Gi"}, "nodeInfo": {"kernelVersion": "5.4.17-el8"}},
    }

    result = plan(
        stream(node, pod_manifest()), "--kubelet-version", "1.36", "--diff-version", "v1.37.2"
    )

    assert result.json["nodeAllocatableBytes"] == GIB
    assert codes(result) == ["kernel-livelock"]


def test_diff_fails_only_if_the_proposed_config_is_rejected(write: Any) -> None:
    wrong, right = write("wrong.json", {"memoryThrottlingFactor": 2}), write("right.json", {})

    for current, proposed, errors in ((wrong, right, 0), (right, wrong, 1)):
        result = plan(stream(pod_manifest()), "--kubelet-config", current, "--diff", proposed)
        assert result.code == errors
        assert codes(result).count("factor-range") == errors


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ([], 0),
        (["--fail-on", "min-equals-max"], 1),
        (["--fail-on", "would-stall"], 0),
        (["--fail-on", "would-stall", "--fail-on", "min-equals-max"], 1),
        (["--fail-on", "error"], 0),
        (["--fail-on", "warning"], 1),
        (["--fail-on", "info"], 1),
        (["--fail-on", "no-such-code"], 2),
    ],
)
def test_fail_on_accepts_codes_and_severities(options: list[str], code: int, write: Any) -> None:
    sizes = {"cpu": "1", "memory": "1Gi"}
    config = ("--kubelet-config", write("k.json", TIERED), "--capacity", "memory=4Gi")

    assert plan(stream(pod_manifest(requests=sizes, limits=sizes)), *config, *options).code == code


@pytest.mark.parametrize(
    "options",
    [
        ["--node", "node.yaml"],
        ["--capacity", "cpu=4"],
        ["--capacity", "memory=4GB"],
        ["--capacity", "memory=-1"],
        ["--capacity", "memory=1Gi,memory=2Gi"],
        ["--capacity", "hugepages-2Mi=1Gi,hugepages-2Mi=1Gi"],
        ["--capacity", "hugepages-=1Gi"],
        ["--capacity", "hugepages-foo=1Gi"],
        ["--capacity", "hugepages-0=1Gi"],
        ["--capacity", "hugepages=1Gi"],
        ["--page-size", "1000"],
        ["--page-size", "x"],
        ["--page-size", "-4096"],
        ["--kernel", "new"],
        ["--cgroup-driver", "none"],
        ["--cgroup-version", "3"],
        ["--kubelet-version", "37"],
        ["--diff-version", "1"],
        ["--kubelet-config", "-"],
        ["-f", "-"],
        ["-o", "xml"],
    ],
)
def test_invalid_option_exits_2(options: list[str]) -> None:
    result = plan(stream(pod_manifest()), *options)

    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)


def test_missing_manifests_and_config_exit_2() -> None:
    assert memqos("plan-cgroups").code == 2


def test_kubelet_1_30_is_supported_only_with_the_gate_off(write: Any) -> None:
    on = write("on.json", ON)

    assert (
        plan(stream(pod_manifest()), "--kubelet-version", "1.30", "--kubelet-config", on).code == 3
    )
    assert plan(stream(pod_manifest()), "--kubelet-version", "1.30").code == 0


@pytest.mark.parametrize(("version", "expected"), [("1.27", False), ("1.28", True)])
def test_oom_group_is_set_from_1_28(version: str, expected: bool) -> None:
    """See kubernetes/kubernetes#117793."""
    cgroups = plan(stream(pod_manifest()), "--kubelet-version", version, "-o", "json").json[
        "cgroups"
    ]

    assert any("memory.oom.group" in cgroup["files"] for cgroup in cgroups) is expected


MALFORMED = [
    pytest.param("a: [1\n", "document 1", id="no YAML"),
    pytest.param("- 1\n", "document 1: line 1: $[0]: ", id="no object"),
    pytest.param(
        "apiVersion: v1\n", "document 1: line 1: $: not a Kubernetes object", id="no kind"
    ),
    pytest.param(
        "NAMESPACE   NAME   READY\ndefault     web    1/1\n", "kubectl get -o yaml", id="a table"
    ),
    pytest.param("kind: Pod\nmetadata: {name: 1e3}\n{P}", "line 2: $.metadata.name: ", id="1e3"),
]
INVALID = [
    pytest.param(
        "kind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - name: c\n    resources:\n"
        "      limits:\n        memory: 1 Gi\n",
        8,
        id="quantity",
    ),
    pytest.param(
        "kind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - name: c\n    resources:\n"
        "      limits: {memory: -5}\n",
        7,
        id="negative",
    ),
    pytest.param(
        "kind: List\nitems:\n- kind: ConfigMap\n- kind: Job\n  metadata: {name: a}\n  spec:\n"
        "    parallelism: 1e9\n    template: {spec: {containers: [{name: c}]}}\n",
        7,
        id="in a list",
    ),
    pytest.param(
        '{"kind": "Pod",\n "metadata": {"name": "a"},\n "spec":\n  {"containers": [{"name": 5}]}}',
        4,
        id="JSON",
    ),
]


@pytest.mark.parametrize(("text", "line"), INVALID)
def test_invalid_workload_is_a_finding_with_its_line(text: str, line: int) -> None:
    result = plan(text.encode())

    (finding,) = result.json["findings"]
    assert (result.code, finding["code"]) == (1, "invalid-workload")
    assert finding["location"] == {"file": "-", "line": line}


@pytest.mark.parametrize(("text", "message"), MALFORMED)
def test_malformed_manifest_exits_3_with_its_location(
    text: str, message: str, tmp_path: Path
) -> None:
    file = tmp_path / "bad.yaml"
    spec = "spec: {containers: [{name: c}]}\n"
    file.write_text(text.replace("{P}", spec))

    result = memqos("plan-cgroups", "-f", file)

    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert result.err.startswith(f"memqos: {file}: ")
    assert message in result.err


def test_error_location_counts_from_the_start_of_the_stream() -> None:
    first = "apiVersion: v1\nkind: ConfigMap\ndata: {a: b}\n---\n"
    second = "kind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - {}\n"

    result = plan(f"{first}{first}{second}".encode())

    (finding,) = result.json["findings"]
    assert (finding["pod"], finding["location"]) == ("Pod/default/a", {"file": "-", "line": 13})


def roles(result: CommandResult) -> list[str]:
    """Return the pods' roles in order."""
    return [
        cgroup["role"].removeprefix("pod:")
        for cgroup in result.json["cgroups"]
        if cgroup["role"].startswith("pod:")
    ]


def test_every_workload_kind_is_planned(write: Any) -> None:
    template = {"spec": pod_manifest(**resources("1Mi"))["spec"]}
    job = {"spec": {"template": template}}
    kinds = {
        "Deployment": "apps/v1",
        "StatefulSet": "apps/v1",
        "DaemonSet": "extensions/v1beta1",
        "ReplicaSet": "apps/v1",
        "ReplicationController": "v1",
        "Job": "batch/v1",
    }
    objects: list[Any] = [
        {"apiVersion": version, "kind": kind, "metadata": {"name": "x"}, **job}
        for kind, version in kinds.items()
    ]
    objects.append(
        {
            "apiVersion": "batch/v1",
            "kind": "CronJob",
            "metadata": {"name": "x", "namespace": "team"},
            "spec": {"jobTemplate": job},
        }
    )
    objects.append({"kind": "PodTemplate", "metadata": {"name": "x"}, "template": template})

    result = plan(stream(*objects), "--kubelet-config", write("k.json", {}))

    assert roles(result) == [
        *(f"{kind}/default/x" for kind in kinds),
        "CronJob/team/x",
        "PodTemplate/default/x",
    ]
    assert result.err == ""


def test_nested_lists_and_items_without_a_kind_are_read() -> None:
    item = pod_manifest("a")
    bare = {
        key: value for key, value in pod_manifest("b").items() if key not in ("kind", "apiVersion")
    }
    inner = {"apiVersion": "v1", "kind": "PodList", "items": [bare]}
    outer = {"apiVersion": "v1", "kind": "List", "items": [item, inner, deployment("c")]}

    result = plan(json.dumps(outer).encode())

    assert roles(result) == ["Pod/default/a", "Pod/default/b", "Deployment/default/c"]
    deep: dict[str, Any] = {"kind": "List", "items": []}
    for _ in range(20):
        deep = {"kind": "List", "items": [deep]}
    assert "nested too deeply" in plan(stream(deep)).err
    assert plan(stream({"kind": "List", "items": None}), "--allow-empty").code == 0


def test_pod_list_skips_finished_pods_and_uses_static_pod_uids() -> None:
    live = pod_manifest("live", **resources("1Mi"))
    live["metadata"]["uid"] = "0a-1b"
    mirror = pod_manifest("mirror")
    mirror["metadata"] |= {
        "uid": "its-own",
        "annotations": {
            "kubernetes.io/config.mirror": "ab12",
            "kubernetes.io/config.source": "file",
        },
    }
    finished_pod = {**pod_manifest("done"), "status": {"phase": "Succeeded"}}
    document = {"kind": "PodList", "apiVersion": "v1", "items": [live, mirror, finished_pod]}

    result = plan(json.dumps(document).encode(), "--cgroup-driver", "systemd")

    paths = {item["role"]: item["path"] for item in result.json["cgroups"]}
    assert roles(result) == ["Pod/default/live", "Pod/default/mirror"]
    assert paths["pod:Pod/default/live"].endswith("/kubepods-burstable-pod0a_1b.slice")
    assert paths["pod:Pod/default/mirror"].endswith("/kubepods-besteffort-podab12.slice")


CLUSTER_OBJECTS = {
    "range": {
        "apiVersion": "v1",
        "kind": "LimitRange",
        "metadata": {"name": "r", "namespace": "team"},
        "spec": {"limits": [{"type": "Container", "defaultRequest": {"memory": "64Mi"}}]},
    },
    "class": {
        "apiVersion": "node.k8s.io/v1",
        "kind": "RuntimeClass",
        "metadata": {"name": "kata"},
        "handler": "kata",
        "overhead": {"podFixed": {"memory": "160Mi"}},
    },
    "node": {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": "n1"},
        "status": {"capacity": {"memory": "8Gi", "pods": "110"}},
    },
}


@pytest.mark.parametrize(
    "order", [("range", "class", "node", "pod"), ("pod", "node", "class", "range")]
)
def test_limit_range_runtime_class_and_node_apply_in_any_order(
    order: tuple[str, ...], write: Any
) -> None:
    manifest = pod_manifest("p")
    manifest["metadata"]["namespace"] = "team"
    manifest["spec"]["runtimeClassName"] = "kata"
    objects = {**CLUSTER_OBJECTS, "pod": manifest}

    result = plan(
        stream(*(objects[name] for name in order)), "--kubelet-config", write("k.json", TIERED)
    )

    assert result.json["nodeAllocatableBytes"] == 8 * GIB
    actual = files(result)
    assert actual["container:Pod/team/p/c"]["memory.low"] == str(64 * MIB)
    assert actual["pod:Pod/team/p"] == {"memory.low": str((64 + 160) * MIB)}


def test_overhead_that_conflicts_with_the_runtime_class_is_invalid() -> None:
    manifest = pod_manifest("p")
    manifest["spec"] |= {"runtimeClassName": "kata", "overhead": {"memory": "1Mi"}}

    result = plan(stream(CLUSTER_OBJECTS["class"], manifest))

    assert (result.code, codes(result)) == (1, ["invalid-workload"])


def test_unknown_kinds_are_noted_or_rejected(write: Any) -> None:
    sized = {"resources": resources(limit="1Gi")}
    objects = [
        {"apiVersion": "v1", "kind": "Service"},
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role"},
        {"apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus", "spec": sized},
        {"apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus"},
        {"apiVersion": "apps.kruise.io/v1", "kind": "StatefulSet", "spec": sized},
        pod_manifest(),
    ]

    result = plan(stream(*objects), "--kubelet-config", write("k.json", {}))
    strict = plan(stream(*objects), "--fail-on-unknown-kinds")

    assert result.code == 0
    assert result.err == (
        "memqos: skipped objects of unknown kinds: "
        "Prometheus.monitoring.coreos.com (2), StatefulSet.apps.kruise.io (1). If these objects "
        "create pods, pass the output of 'kubectl get pods -o yaml' or 'oc process' with -f.\n"
    )
    assert (strict.code, strict.json["status"]) == (3, "UNKNOWN")
    assert strict.err.startswith("memqos: -: document 3: line 6: $.kind: unknown kind")
    assert plan(stream(*objects[:2], pod_manifest()), "--fail-on-unknown-kinds").code == 0


@pytest.mark.parametrize(
    ("kind", "spec", "is_named"),
    [
        ("Cluster", {"resources": resources(limit="1Gi")}, True),
        ("SparkApplication", {"driver": {"memory": "4g"}}, True),
        ("Runner", {"pod": {"containers": [{"name": "c"}]}}, True),
        ("Addon", {"values": "resources: {limits: {memory: 1Gi}}"}, True),
        ("Alert", {"summary": "memory is low", "inMemory": True}, False),
        ("Backup", {"resources": {"requests": {"storage": "1Gi"}}}, False),
        ("ClusterPolicy", {"pattern": {"containers": [{"resources": resources("1Gi")}]}}, False),
    ],
)
def test_only_a_kind_with_a_size_is_said_to_create_pods(
    kind: str, spec: Any, is_named: bool
) -> None:
    manifests = stream(
        {"apiVersion": "example.com/v1", "kind": kind, "spec": spec}, pod_manifest()
    )

    report = plan(manifests).json

    assert (kind in plan(manifests, output="text").out) is is_named
    assert {"check": "unknown-kinds", "needs": "generated-pods"} in report["skippedChecks"]
    (note,) = (item for item in report["notes"] if kind in item["message"])
    assert (note["needs"] == "generated-pods") is is_named


def test_deployer_that_was_not_followed_is_named() -> None:
    chart = {"apiVersion": "helm.cattle.io/v1", "kind": "HelmChart", "spec": {"chart": "db"}}

    report = plan(stream(chart, pod_manifest())).json

    assert {"check": "unknown-kinds", "needs": "rendered-manifests"} in report["skippedChecks"]
    assert "HelmChart" in plan(stream(chart, pod_manifest()), output="text").out


def test_quiet_output_names_unknown_kinds_if_there_is_no_other_workload() -> None:
    spec = {"workers": {"resources": {"limits": {"memory": "1Gi"}}}}
    group = {"apiVersion": "example.com/v1", "kind": "WorkerGroup", "spec": spec}

    alone = plan(stream(group), "-q", output="text")

    assert alone.code == 0
    assert "WorkerGroup.example.com" in alone.out
    assert "WorkerGroup" in plan(stream(group), "-q", output="json").err
    assert "WorkerGroup" not in plan(stream(group, pod_manifest()), "-q", output="json").err


@pytest.mark.parametrize(
    ("validate", "code", "notes"), [("strict", 3, 1), ("warn", 0, 2), ("ignore", 0, 0)]
)
def test_validate_option_controls_unknown_fields(
    validate: str, code: int, notes: int, write: Any
) -> None:
    manifest = pod_manifest()
    manifest["spec"]["containers"][0]["imag"] = "app"
    config = write("k.json", {"podsPerCores": 1, "maxPods": 5})

    result = plan(stream(manifest), "--kubelet-config", config, "--validate", validate)

    assert (result.code, result.err.count("\n")) == (code, notes)
    assert ("did you mean image?" in result.err) is bool(notes)


def test_kustomization_file_is_not_a_manifest(tmp_path: Path) -> None:
    (tmp_path / "kustomization.yaml").write_text("namePrefix: prod-\nresources: [pod.yaml]\n")

    named = memqos("plan-cgroups", "-f", tmp_path / "kustomization.yaml")

    assert named.code == 3
    assert "pass its directory" in named.err


def test_directory_is_read_recursively_in_sorted_order(tmp_path: Path) -> None:
    for directory, name in (("c", "fourth"), ("b", "third")):
        (tmp_path / directory).mkdir()
        (tmp_path / directory / "x.yml").write_bytes(stream(pod_manifest(name)))
    (tmp_path / "a.json").write_text(json.dumps(pod_manifest("first")))
    (tmp_path / "a.yaml").write_bytes(stream(pod_manifest("second")))
    (tmp_path / "notes.txt").write_text("kind: [")
    (tmp_path / "values.yaml").write_text("replicas: 3\non: push\n")
    (tmp_path / "list.json").write_text("[1]")

    result = memqos("plan-cgroups", "-f", tmp_path, "-o", "json", "-v")
    strict = memqos("plan-cgroups", "-f", tmp_path, "--fail-on-unknown-kinds")

    names = ("first", "second", "third", "fourth")
    assert roles(result) == [f"Pod/default/{name}" for name in names]
    assert "skipped 2 documents" in result.err
    skipped = f"skipped 2 documents without a Kubernetes object in {tmp_path / 'list.json'}"
    assert any(note["message"].startswith(skipped) for note in result.json["notes"])
    assert strict.code == 3
    assert "list.json" in strict.out
    (tmp_path / "empty").mkdir()
    assert memqos("plan-cgroups", "-f", tmp_path / "empty").code == 3


def test_repeated_and_generated_names_are_separate_pods() -> None:
    generated = {**pod_manifest(), "metadata": {"generateName": "job-"}}

    result = plan(
        stream(
            pod_manifest(**resources("1Mi")),
            deployment(),
            pod_manifest(**resources("2Mi")),
            generated,
            generated,
        )
    )

    assert roles(result) == [
        *("Deployment/default/web", "Pod/default/p@stdin", "Pod/default/p@stdin#2"),
        *("Pod/default/job-*", "Pod/default/job-*#2"),
    ]


def test_owned_objects_are_skipped_if_their_controller_is_present() -> None:
    owner = {"kind": "ReplicaSet", "name": "web-1", "controller": True}
    replica = pod_manifest("web-1-a")
    replica["metadata"]["ownerReferences"] = [owner]
    replica_set = {**deployment("web-1"), "kind": "ReplicaSet"}
    replica_set["metadata"] |= {
        "ownerReferences": [{"kind": "Deployment", "name": "web", "controller": True}]
    }

    result = plan(stream(replica, replica_set, deployment("web")))

    assert roles(result) == ["Deployment/default/web"]
    assert "skipped 2 objects that are owned by a controller" in result.err
    assert roles(plan(stream(replica))) == ["Pod/default/web-1-a"]


def test_replicas_are_summed_but_reported_once(write: Any) -> None:
    sizes = {"cpu": "1", "memory": "1Gi"}
    web = deployment(replicas=3, requests=sizes, limits=sizes)
    daemon = {**deployment("d", 7, **resources("1Gi")), "kind": "DaemonSet"}
    gone = deployment("gone", 0, **resources("1Gi"))
    options = ("--kubelet-config", write("k.json", TIERED), "--capacity", "memory=64Gi")

    each = plan(stream(web, daemon, gone), *options)
    every = plan(stream(web, daemon, gone), *options, "--replicas")

    assert files(each)["kubepods"]["memory.min"] == str(3 * GIB)
    assert files(every)["kubepods"]["memory.min"] == str(4 * GIB)
    assert roles(every) == [
        *(f"Deployment/default/{name}" for name in ("web", "web#2", "web#3")),
        "DaemonSet/default/d",
    ]
    assert codes(every).count("min-equals-max") == 1


def test_huge_replica_count_fails_only_with_replicas_option() -> None:
    many = stream(deployment(replicas=1_000_000_000))

    assert plan(many).code == 0
    result = plan(many, "--replicas")
    assert (result.code, result.err.count("\n")) == (3, 1)


def test_sums_are_capped_at_int64(write: Any) -> None:
    manifest = pod_manifest(**resources("8Ei"))
    (container,) = manifest["spec"]["containers"]
    manifest["spec"]["containers"].append({**container, "name": "other"})

    result = plan(stream(manifest), "--kubelet-config", write("k.json", TIERED))

    assert files(result)["pod:Pod/default/p"] == {"memory.low": str(2**63 - 1)}


def test_empty_input_exits_3_unless_an_empty_list_is_allowed() -> None:
    for text in (b"", b"# nothing\n---\n"):
        result = plan(text)
        assert (result.code, result.json["status"]) == (3, "UNKNOWN")
    assert plan(stream()).code == 3
    result = plan(stream(), "--allow-empty")
    assert (result.code, roles(result)) == (0, [])
    assert "no pods or workloads" in result.err


def test_capacity_overrides_node_file_which_overrides_manifests(write: Any) -> None:
    other = json.loads(json.dumps(CLUSTER_OBJECTS["node"]))
    other["status"] = {
        "capacity": {"memory": "16Gi", "hugepages-1Gi": "2Gi"},
        "nodeInfo": {"swap": {"capacity": 0}, "kernelVersion": "5.4.0-1"},
    }
    file = write("node.json", {"kind": "List", "items": [other, other]})

    in_stream = plan(stream(CLUSTER_OBJECTS["node"], pod_manifest()))
    from_file = plan(stream(CLUSTER_OBJECTS["node"], pod_manifest()), "--node-file", file)
    overridden = plan(stream(pod_manifest()), "--node-file", file, "--capacity", "memory=4Gi")

    assert in_stream.json["nodeAllocatableBytes"] == 8 * GIB
    assert from_file.json["nodeAllocatableBytes"] == 16 * GIB
    assert "the largest of 2 nodes (n1)" in from_file.err
    assert files(from_file)["container:Pod/default/p/c"]["memory.swap.max"] == "0"
    assert codes(from_file) == ["kernel-livelock"]
    assert overridden.json["nodeAllocatableBytes"] == 4 * GIB
    assert "memory.swap.max" in files(overridden)["container:Pod/default/p/c"]


def test_node_file_without_a_linux_node_exits_3(write: Any) -> None:
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}}
    result = plan(stream(pod_manifest()), "--node-file", write("service.json", service))

    assert result.code == 3
    assert "service.json: the file has no v1 Node" in result.err
    windows = {"metadata": {"name": "w"}, "status": {"nodeInfo": {"operatingSystem": "windows"}}}
    result = plan(
        stream(pod_manifest()), "--node-file", write("w.json", {"kind": "Node", **windows})
    )
    assert (result.code, result.err) == (3, "memqos: node w runs Windows, which has no cgroups\n")


@pytest.mark.parametrize(("name", "drained"), [("node-7", "node-7"), (None, "NODE")])
def test_drain_command_names_the_node_of_the_pods(name: Any, drained: str, write: Any) -> None:
    manifest = pod_manifest(**resources("1Gi", "2Gi"))
    manifest["spec"]["nodeName"] = name
    files = [write("now.json", {"memoryThrottlingFactor": 0.9}), write("then.json", OFF)]
    result = plan(stream(manifest), "--kubelet-config", files[0], "--diff", files[1])

    (step,) = [i["advice"] for i in result.json["findings"] if i["code"] == "stale-throttling"]
    assert step["command"] == f"kubectl drain {drained} --ignore-daemonsets --delete-emptydir-data"
    assert "emptyDir" in step["steps"][0]["description"]


@pytest.mark.parametrize("text", ["cgroupDriver: cgroupv3", "cgroupDriver: 'off'"])
def test_unknown_cgroup_driver_exits_3(text: str, tmp_path: Path) -> None:
    (tmp_path / "k.yaml").write_text(f"{KUBELET_HEADER}{text}\n")

    result = plan(stream(pod_manifest()), "--kubelet-config", tmp_path / "k.yaml")

    assert (result.code, result.json["status"], result.err.count("\n")) == (3, "UNKNOWN", 1)
    assert f"{tmp_path}/k.yaml: line 3: $.cgroupDriver: " in result.err


@pytest.mark.parametrize(
    ("capacity", "message"),
    [
        ("memory=16", "memory=16 is only 16 bytes; add a unit, as in memory=16Gi"),
        ("memory=16GB", "; did you mean 16Gi or 16G?"),
        ("memory=16gi", "; did you mean 16Gi?"),
    ],
)
def test_mistyped_capacity_gets_a_suggestion(capacity: str, message: str) -> None:
    result = plan(stream(pod_manifest()), "--capacity", capacity)

    assert (result.code, result.out) == (2, "")
    assert message in result.err


@pytest.mark.parametrize("option", ["--kubelet-config", "--diff", "--node-file", "-f"])
def test_missing_file_exits_3_with_its_name(option: str, tmp_path: Path) -> None:
    result = plan(stream(pod_manifest()), option, tmp_path / "missing")

    assert (result.code, result.json["status"], result.err.count("\n")) == (3, "UNKNOWN", 1)
    assert str(tmp_path / "missing") in result.err


@pytest.mark.parametrize("output", ["text", "github"])
def test_oversized_pod_is_reported_once(tmp_path: Path, output: str) -> None:
    config, pods = tmp_path / "kubelet.json", tmp_path / "pods.yaml"
    config.write_text(json.dumps(TIERED))
    pods.write_bytes(stream(pod_manifest(**resources("17Gi", "34Gi"))))

    result = memqos(
        *("plan-cgroups", str(pods), "--kubelet-config", str(config)),
        *("--capacity", "16Gi", "-o", output),
    )

    assert result.code == 1
    assert len(re.findall(r"17Gi(?: from reclaim)?, but only", result.out)) == 1
