"""memqos plan-cgroups: the vectors through the command, its inputs, and its exit statuses."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from memqos.memory_qos import When
from tests.support.program import Answer, memqos


VECTORS = Path(__file__).parents[2] / "data" / "vectors" / "memoryqos.json"
CASES: list[dict[str, Any]] = json.loads(VECTORS.read_text(encoding="utf-8"))["cases"]
MIB = 1 << 20
GIB = 1 << 30

TIERED = {
    "kind": "KubeletConfiguration",
    "memoryThrottlingFactor": 0.9,
    "memoryReservationPolicy": "TieredReservation",
    "featureGates": {"MemoryQoS": True},
}


def of_kind(kind: str) -> list[Any]:
    """Return the cases of a kind as pytest parameters."""
    return [pytest.param(case, id=case["name"]) for case in CASES if case["kind"] == kind]


def stream(*documents: Any) -> bytes:
    """Write documents as a YAML stream, of two lines a document; none are an empty list."""
    documents = documents or ({"kind": "List", "items": []},)
    return b"".join(b"---\n" + json.dumps(document).encode() + b"\n" for document in documents)


def pod(name: str = "p", *, kind: str = "Pod", **container: Any) -> dict[str, Any]:
    """Make a pod of one container "c" with these resources."""
    spec = {"containers": [{"name": "c", "resources": container}]}
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def memory(request: str | None = None, limit: str | None = None) -> dict[str, Any]:
    """Make container resources with a memory request and limit."""
    named = {"requests": request, "limits": limit}
    return {name: {"memory": value} for name, value in named.items() if value is not None}


def deployment(name: str = "web", replicas: int = 1, **container: Any) -> dict[str, Any]:
    """Make a Deployment of one container "c" with these resources."""
    template = {"spec": pod(name, **container)["spec"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"replicas": replicas, "template": template},
    }


@pytest.fixture
def write(tmp_path: Path) -> Any:
    """Return a function that writes a document to a file; one without a kind is kubelet's."""

    def write(name: str, document: Any) -> Path:
        document = {"kind": "KubeletConfiguration", **document}
        path = tmp_path / name
        path.write_text(json.dumps(document), encoding="utf-8")
        return path

    return write


def plan(manifests: bytes, *options: str | Path, output: str = "json") -> Answer:
    """Run the command on manifests from standard input."""
    return memqos("plan-cgroups", "-f", "-", "-o", output, *options, stdin=manifests)


def files(answer: Answer) -> dict[str, dict[str, str]]:
    """Return role to file to value."""
    return {cgroup["role"]: cgroup["files"] for cgroup in answer.json["cgroups"]}


def codes(answer: Answer) -> list[str]:
    """Return the codes of all warnings."""
    return [warning["code"] for warning in answer.json["warnings"]]


# --- the vectors ---------------------------------------------------------------------------------


def spelled_out(spec: dict[str, Any]) -> dict[str, Any]:
    """Write absent requests of limited containers as 0, which keeps defaulting off.

    For kubelet both are the same: only the API server tells an absent request from one of 0.
    """
    containers = [
        {**container, "resources": _spelled_out(container.get("resources") or {})}
        for container in spec["containers"]
    ]
    inits = [
        {**container, "resources": _spelled_out(container.get("resources") or {})}
        for container in spec.get("initContainers", [])
    ]
    return {**spec, "containers": containers} | ({"initContainers": inits} if inits else {})


def _spelled_out(resources: dict[str, Any]) -> dict[str, Any]:
    limits = resources.get("limits", {})
    return {**resources, "requests": dict.fromkeys(limits, "0") | resources.get("requests", {})}


def manifests_of(case: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return everything that goes into the stream."""
    given = case["input"]
    found = []
    for manifest in given["manifests"]:
        if given["defaulting"] == "none" and manifest["kind"] == "Pod":
            manifest = {**manifest, "spec": spelled_out(manifest["spec"])}  # noqa: PLW2901
        found.append(manifest)
    found += given.get("limitRanges", [])
    for name, runtime_class in given.get("runtimeClasses", {}).items():
        body = {"kind": "RuntimeClass", "metadata": {"name": name}, **runtime_class}
        found.append(body)
    return found


def options_of(given: Mapping[str, Any], write: Any) -> Iterator[str]:
    """Return the options for a case's kubelet and node."""
    config = {"kind": "KubeletConfiguration", "failCgroupV1": False, **given.get("config", {})}
    yield from ("--kubelet-config", str(write("kubelet.json", config)))
    yield from ("--kubelet-version", given["kubeletVersion"])
    node = given.get("node", {})
    capacity = [f"memory={node.get('memoryCapacity', '16Gi')}"]
    if node.get("swapController"):
        capacity.append(f"swap={node.get('swapCapacity', 0)}")
    capacity += [f"{name}={size}" for name, size in node.get("hugepages", {}).items()]
    yield from ("--capacity", ",".join(capacity))
    yield from ("--page-size", str(node.get("pageSize", 4096)))
    yield from ("--cgroup-version", str(node.get("cgroupVersion", 2)))


# Given without the defaults of the API server, which the command adds: from 1.37 on, it raises the
# pod's limit to its request.
NOT_ADMITTED = ("pod-level-request-overrides", "unit-qos-pod-level")
# Given with a configuration that kubelet refuses.
NOT_STARTED = ("allocatable-zero", "pod-level-gate-off")


@pytest.mark.parametrize("case", [case for case in of_kind("plan") if case.id not in NOT_ADMITTED])
def test_plan_vectors(case: Any, write: Any) -> None:
    """The document has just the cgroups, files, values, classes and metrics of the vector."""
    answer = plan(stream(*manifests_of(case)), "--allow-empty", *options_of(case["input"], write))

    if case["name"] in NOT_STARTED:
        assert (answer.code, answer.json["cgroups"]) == (1, [])
        return
    has_errors = any(item["severity"] == "error" for item in answer.json["warnings"])
    assert answer.code == int(has_errors)
    found, expected = files(answer), case["expect"]["cgroups"]
    for role, name in case.get("unasserted", []):
        found.get(role, {}).pop(name, None)
        expected.get(role, {}).pop(name, None)
    assert found == expected
    document = answer.json
    classes = {
        item["pod"]: item["qosClass"]
        for item in document["cgroups"]
        if item["role"].startswith("pod:")
    }
    assert classes == {name: case["expect"]["qos"][name] for name in classes}
    assert document["metrics"] == case["expect"]["metrics"]


@pytest.mark.parametrize("case", of_kind("config"))
def test_config_vectors(case: Any, write: Any) -> None:
    """What kubelet refuses exits 1 with the vector's codes and texts; the rest exits 0."""
    answer = plan(stream(pod()), *options_of(case["input"], write))

    refused = [
        warning
        for warning in answer.json["warnings"]
        if warning["message"].startswith("kubelet refuses to start: ")
    ]
    expect = case["expect"]
    assert answer.code == (1 if expect["errors"] else 0)
    assert [warning["code"] for warning in refused] == expect["errors"]
    for warning, message in zip(refused, expect.get("messages", []), strict=False):
        assert warning["message"].endswith(message)
    if "effective" in expect:
        assert {
            "MemoryQoS": answer.json["memoryQoS"],
            "memoryThrottlingFactor": answer.json["memoryThrottlingFactor"],
            "memoryReservationPolicy": answer.json["memoryReservationPolicy"],
        } == expect["effective"]


@pytest.mark.parametrize("case", of_kind("node"))
def test_node_vectors(case: Any, write: Any) -> None:
    """Allocatable and kubepods' memory.max are the vector's; 0 is never written."""
    answer = plan(stream(pod()), *options_of(case["input"], write))

    expect = case["expect"]
    assert answer.json["nodeAllocatableBytes"] == expect["allocatableAbsolute"]
    wanted = expect["kubepodsMemoryMax"]
    if codes(answer) == ["reservation-exceeds-capacity"]:
        assert (answer.code, files(answer)) == (1, {})
        return
    assert files(answer)["kubepods"].get("memory.max") == (str(wanted) if wanted else None)


@pytest.mark.parametrize("case", of_kind("environment"))
def test_environment_vectors(case: Any) -> None:
    """Kubelet's own start-up warnings are among the warnings."""
    given = case["input"]
    options = ["--kubelet-version", given["kubeletVersion"], "--kernel", given["kernel"]]
    gates = json.dumps(
        {"kind": "KubeletConfiguration", "featureGates": {"MemoryQoS": given["gate"]}}
    ).encode()

    manifest = Path(__file__).parents[2] / "data" / "manifests" / "burstable.yaml"
    answer = memqos(
        *("plan-cgroups", "-f", manifest, "-o", "json", "--kubelet-config", "-"),
        *("--cgroup-version", str(given["cgroupVersion"]), *options),
        stdin=gates,
    )

    own = {"cgroup-v1", "kernel-livelock"}
    assert [code for code in codes(answer) if code in own] == case["expect"]["warnings"]


@pytest.mark.parametrize("case", of_kind("path"))
def test_path_vectors(case: Any, write: Any) -> None:
    """Paths are the vector's; the container's own id is not known before it runs."""
    given, expect = case["input"], dict(case["expect"])
    expect.pop("container", None)
    config = {
        "cgroupDriver": given["cgroupDriver"],
        "cgroupRoot": given.get("cgroupRoot", "/"),
        "enforceNodeAllocatable": ["pods", "system-reserved"],
        "systemReserved": {"memory": "1Gi"},
        "systemReservedCgroup": given.get("reservedCgroup", "/system.slice"),
    }
    manifest = pod(**memory("1Mi"))
    manifest["metadata"]["uid"] = given.get("podUID", "u")
    manifest["status"] = {"qosClass": given.get("qosClass", "Burstable")}

    answer = plan(stream(manifest), "--kubelet-config", write("kubelet.json", config))

    if given.get("reservedCgroup", "").endswith(".service") and answer.code == 1:
        assert codes(answer) == ["reserved-service"]
        assert expect["reserved"] in answer.json["warnings"][0]["message"]
        return
    names = {"pod:Pod/default/p": "pod", "system-reserved": "reserved"}
    found = {
        names.get(item["role"], item["role"]): item["path"] for item in answer.json["cgroups"]
    }
    assert {name: found[name] for name in expect} == expect


@pytest.mark.parametrize("case", of_kind("quantity"))
def test_quantity_vectors(case: Any, write: Any) -> None:
    """A memory request has the vector's bytes, or the answer is 3 with its field."""
    answer = plan(
        stream(pod(**memory(case["input"]["text"]))),
        *("--kubelet-config", write("kubelet.json", TIERED)),
    )

    if case["input"]["text"] == "1Gi ":  # the API server trims a quantity before it parses it
        assert files(answer)["pod:Pod/default/p"]["memory.low"] == str(1 << 30)
    elif "error" in case["expect"] or case["expect"]["bytes"] < 0:
        assert answer.code == 3
        assert "line 2: $.spec.containers[0].resources.requests.memory: " in answer.err
    else:
        low = files(answer)["pod:Pod/default/p"].get("memory.low", "0")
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
    """Return whether --diff can express a vector: it takes no runtime and resizes no pod."""
    given = parameter.values[0]["input"]
    resizes = any(event.startswith("resize ") for event in given["events"])
    return "runtime" not in given and not resizes


@pytest.mark.parametrize("case", list(filter(is_config_change, of_kind("transition"))))
def test_transition_vectors(case: Any, write: Any) -> None:
    """--diff says of each file which of the vector's events has brought the new value."""
    given = case["input"]
    before: dict[str, Any] = {
        "kind": "KubeletConfiguration",
        "memoryReservationPolicy": "None",
        "featureGates": {"MemoryQoS": True},
    }
    if given["before"]["kubepods"]["memory.min"] != "0":
        before = {
            **TIERED,
            "enforceNodeAllocatable": ["pods", "system-reserved"],
            "systemReserved": {"memory": "1Gi"},
            "systemReservedCgroup": "/system.slice",
        }
    both = {"cpu": "1", "memory": "256Mi"}
    pods = {
        "pod:b": pod("b", **memory("128Mi", "256Mi")),
        "pod:g": pod("g", requests=both, limits=both),
    }

    answer = plan(
        stream(*(manifest for role, manifest in pods.items() if role in given["before"])),
        *("--kubelet-config", write("now.json", before), "--kubelet-version", "1.37"),
        *("--diff", write("then.json", given["config"]), "--capacity", "memory=16Gi"),
        *("--diff-version", given["kubeletVersion"]),
    )

    changes = {
        (item["role"].replace("Pod/default/", ""), item["file"]): item
        for item in answer.json["changes"]
    }
    reached = set().union(*(REACHED[event] for event in given["events"]))
    after = {}
    for role, values in given["before"].items():
        after[role] = dict(values)
        for name, value in values.items():
            change = changes.get((role, name))
            if change is not None:
                assert change["before"] == value
                if change["when"] in reached:
                    after[role][name] = change["after"]
    if "container-restart" in given["events"]:  # nothing happens to the pods' own cgroups
        assert all(
            item["when"] != "resize" for (role, _), item in changes.items() if role[:4] == "pod:"
        )
    assert after == case["expect"]["after"]


# --- text ----------------------------------------------------------------------------------------


def test_tree(write: Any) -> None:
    """Guaranteed pods are directly in kubepods, the others in their class, containers inside."""
    both = {"cpu": "1", "memory": "1Gi"}
    manifests = stream(
        pod("b", **memory("128Mi", "256Mi")), pod("g", requests=both, limits=both), pod("e")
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


def test_table(write: Any) -> None:
    """One row a cgroup, a dash for what is not written."""
    options = ("--kubelet-config", write("k.json", TIERED), "--capacity", "memory=32Gi")

    answer = plan(stream(pod("b", **memory("128Mi", "256Mi"))), *options, output="table")

    rows = [line.split() for line in answer.out.splitlines()]
    assert " ".join(rows[0]) == "CGROUP QOS CLASS MIN LOW HIGH MAX SWAP.MAX OOM.GROUP"
    assert rows[1] == ["kubepods", "-", "134217728", "134217728", "-", "34359738368", "-", "-"]
    assert rows[-1] == [
        *("Pod/default/b/c", "Burstable", "-", "134217728", "255012864", "268435456", "-", "1")
    ]
    assert len(rows) == 6


def test_text(write: Any) -> None:
    """The text has the table, the worst warnings first, and the counts."""
    config = {"memoryThrottlingFactor": 0.9}

    answer = plan(
        stream(pod("b", **memory("128Mi"))),
        *("--kubelet-config", write("k.json", config), "--kernel", "5.4.0"),
        output="text",
    )

    assert answer.code == 0
    assert answer.out.startswith("OK: no errors, but 2 warnings")
    assert re.findall(r"k.json:1:\s+warning\[(.+)\]", answer.out) == [
        "kernel-livelock",
        "throttled-without-swap",
    ]
    assert answer.out.splitlines()[-1] == "1 pod, 1 container, 0 errors, 2 warnings"


def test_many_alike_are_told_once(write: Any) -> None:
    """Of a thousand pods with the same finding five are shown, with what to do."""
    config = write("k.json", {"memoryThrottlingFactor": 0.9})
    options = ("--kubelet-config", config, "--capacity", "4Gi", "--fail-on", "info")

    out = plan(stream(*(pod(f"p{number}") for number in range(9))), *options, output="text").out

    assert out.count("info[besteffort-throttled] Pod/default/p") == 5
    assert out.count("No action needed.") == 5
    assert "... and 4 more with besteffort-throttled (show with -v)\n" in out


def test_text_of_a_refusal(write: Any) -> None:
    """Where kubelet does not start there is no table, only the reason."""
    options = ("--kubelet-config", write("k.json", {"memoryThrottlingFactor": 1.5}))

    for output in ("text", "tree", "table"):
        answer = plan(stream(pod()), *options, output=output)

        assert answer.code == 1
        assert answer.out.startswith("FAIL: kubelet does not start")
        assert "error[factor-range]" in answer.out
        assert answer.out.endswith("\nNothing planned, 1 error, 0 warnings\n")


def test_text_of_a_comparison(write: Any) -> None:
    """Changes are grouped by the event that brings them; no change is said, too."""
    manifests = stream(pod("b", **memory("128Mi", "256Mi")))
    now = ("--kubelet-config", write("now.json", TIERED))

    changed = plan(manifests, *now, "--diff", write("then.json", {}), output="text").out
    same = plan(manifests, *now, "--diff", write("same.json", TIERED), output="text").out

    titles = [line for line in changed.splitlines() if line.startswith("Applied")]
    assert titles == [
        "Applied when kubelet starts:",
        "Applied on container restart or resize:",
        "Applied on container restart:",
        "Applied when the pod is recreated:",
    ]
    assert "No values change." in same


# --- section 8 of the specification: what a change leaves behind ---------------------------------

RESERVED = {
    "enforceNodeAllocatable": ["pods", "system-reserved"],
    "systemReserved": {"memory": "1Gi"},
    "systemReservedCgroup": "/system.slice",
}
OFF = {"kind": "KubeletConfiguration", "featureGates": {"MemoryQoS": False}}
ON = {"kind": "KubeletConfiguration", "featureGates": {"MemoryQoS": True}}
POD, CONTAINER = "pod:Pod/default/b", "container:Pod/default/b/c"
# A pod of 128Mi/256Mi: 128Mi + 0.9 * 128Mi in pages is 255012864.
LOW, HIGH = "134217728", "255012864"

ROWS = [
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


@pytest.mark.parametrize(("sides", "changes", "warnings"), ROWS)
def test_what_a_change_leaves_behind(
    sides: tuple[Any, ...], changes: Any, warnings: set[str], write: Any
) -> None:
    """Each row of the specification's table: what changes when, and what stays stale."""
    now, version, then, next_version = sides

    answer = plan(
        stream(pod("b", **memory("128Mi", "256Mi"))),
        *("--kubelet-config", write("now.json", now), "--kubelet-version", version),
        *("--diff", write("then.json", then), "--diff-version", next_version),
        *("--capacity", "memory=16Gi"),
    )

    found = {
        (item["role"], item["file"]): (item["before"], item["after"], item["when"])
        for item in answer.json["changes"]
    }
    assert found == changes
    assert set(codes(answer)) - {"protection-node-wide", "throttled-without-swap"} == warnings
    assert answer.json["kubeletVersion"] == next_version
    assert answer.code == 0


def test_diff_version_alone_and_the_nodes_kernel() -> None:
    """--diff-version compares the same file, and both plans know the Node of the stream."""
    node = {
        "kind": "Node",
        "metadata": {"name": "n"},
        "status": {"capacity": {"memory": "1Gi"}, "nodeInfo": {"kernelVersion": "5.4.17-el8"}},
    }

    answer = plan(stream(node, pod()), "--kubelet-version", "1.36", "--diff-version", "v1.37.2")

    assert answer.json["nodeAllocatableBytes"] == GIB
    assert codes(answer) == ["kernel-livelock"]


def test_refused_configuration_to_compare_with(write: Any) -> None:
    """A configuration that could not run is an error on either side."""
    wrong, right = write("wrong.json", {"memoryThrottlingFactor": 2}), write("right.json", {})

    for now, then in ((wrong, right), (right, wrong)):
        answer = plan(stream(pod()), "--kubelet-config", now, "--diff", then)
        assert answer.code == 1
        assert codes(answer).count("factor-range") == 1


# --- exit statuses -------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ([], 0),
        (["--fail-on", "min-equals-max"], 1),
        (["--fail-on", "factor-one"], 0),
        (["--fail-on", "factor-one", "--fail-on", "min-equals-max"], 1),
        (["--fail-on", "error"], 0),
        (["--fail-on", "warning"], 1),
        (["--fail-on", "info"], 1),
        (["--fail-on", "no-such-code"], 2),
    ],
)
def test_fail_on(options: list[str], code: int, write: Any) -> None:
    """--fail-on takes codes and severities; what is found below them exits 0."""
    both = {"cpu": "1", "memory": "1Gi"}
    config = ("--kubelet-config", write("k.json", TIERED), "--capacity", "memory=4Gi")

    assert plan(stream(pod(requests=both, limits=both)), *config, *options).code == code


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
def test_wrong_usage(options: list[str]) -> None:
    """Wrong usage exits 2 with one line and nothing on stdout."""
    answer = plan(stream(pod()), *options)

    assert (answer.code, answer.out, answer.err.count("\n")) == (2, "", 1)


def test_no_manifests_named() -> None:
    """-f is required."""
    assert memqos("plan-cgroups").code == 2


def test_alpha_before_the_policy(write: Any) -> None:
    """With the gate on, releases before 1.36 are refused; with it off all are alike."""
    on = write("on.json", ON)

    assert plan(stream(pod()), "--kubelet-version", "1.30", "--kubelet-config", on).code == 3
    assert plan(stream(pod()), "--kubelet-version", "1.30").code == 0


@pytest.mark.parametrize(("release", "expected"), [("1.27", False), ("1.28", True)])
def test_oom_group(release: str, expected: bool) -> None:
    """The OOM killer ends containers whole from 1.28 on (kubernetes/kubernetes#117793)."""
    cgroups = plan(stream(pod()), "--kubelet-version", release, "-o", "json").json["cgroups"]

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
    pytest.param(
        "kind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - name: c\n    resources:\n"
        "      limits:\n        memory: 1 Gi\n",
        "line 8: $.spec.containers[0].resources.limits.memory: '1 Gi'",
        id="quantity",
    ),
    pytest.param(
        "kind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - name: c\n    resources:\n"
        "      limits: {memory: -5}\n",
        "line 7: $.spec.containers[0].resources.limits.memory: -5 is negative",
        id="negative",
    ),
    pytest.param(
        "kind: List\nitems:\n- kind: ConfigMap\n- kind: Job\n  metadata: {name: a}\n  spec:\n"
        "    parallelism: 1e9\n    template: {spec: {containers: [{name: c}]}}\n",
        "line 7: $.items[1].spec.parallelism: ",
        id="in a list",
    ),
    pytest.param(
        '{"kind": "Pod",\n "metadata": {"name": "a"},\n "spec":\n  {"containers": [{"name": 5}]}}',
        "document 1: line 4: $.spec.containers[0].name: expected a string",
        id="JSON",
    ),
]


@pytest.mark.parametrize(("text", "message"), MALFORMED)
def test_malformed(text: str, message: str, tmp_path: Path) -> None:
    """What cannot be read exits 3 with file, document, line and field in one line."""
    file = tmp_path / "bad.yaml"
    spec = "spec: {containers: [{name: c}]}\n"
    file.write_text(text.replace("{P}", spec))

    answer = memqos("plan-cgroups", "-f", file)

    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert answer.err.startswith(f"memqos: {file}: ")
    assert message in answer.err


def test_malformed_second_document() -> None:
    """The document's number and the line count from the start of the stream."""
    first = "apiVersion: v1\nkind: ConfigMap\ndata: {a: b}\n---\n"
    second = "kind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - {}\n"

    answer = plan(f"{first}{first}{second}".encode())

    assert answer.err == (
        "memqos: -: document 3: line 13: $.spec.containers[0].name: expected a string, got null\n"
    )


# --- what is read --------------------------------------------------------------------------------


def roles(answer: Answer) -> list[str]:
    """Return the pods' roles in order."""
    return [
        cgroup["role"].removeprefix("pod:")
        for cgroup in answer.json["cgroups"]
        if cgroup["role"].startswith("pod:")
    ]


def test_every_workload_kind(write: Any) -> None:
    """Each kind's pod template is planned under the workload's name."""
    template = {"spec": pod(**memory("1Mi"))["spec"]}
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

    answer = plan(stream(*objects), "--kubelet-config", write("k.json", {}))

    assert roles(answer) == [
        *(f"{kind}/default/x" for kind in kinds),
        "CronJob/team/x",
        "PodTemplate/default/x",
    ]
    assert answer.err == ""


def test_lists() -> None:
    """Lists nest; kubelet's /pods gives items without a kind, which is the list's."""
    item = pod("a")
    bare = {key: value for key, value in pod("b").items() if key not in ("kind", "apiVersion")}
    inner = {"apiVersion": "v1", "kind": "PodList", "items": [bare]}
    outer = {"apiVersion": "v1", "kind": "List", "items": [item, inner, deployment("c")]}

    answer = plan(json.dumps(outer).encode())

    assert roles(answer) == ["Pod/default/a", "Pod/default/b", "Deployment/default/c"]
    deep: dict[str, Any] = {"kind": "List", "items": []}
    for _ in range(20):
        deep = {"kind": "List", "items": [deep]}
    assert "nested too deeply" in plan(stream(deep)).err
    assert plan(stream({"kind": "List", "items": None}), "--allow-empty").code == 0


def test_kubelets_pods() -> None:
    """Of a node's /pods ended pods are left out, and a mirror pod has its static pod's UID."""
    live = pod("live", **memory("1Mi"))
    live["metadata"]["uid"] = "0a-1b"
    mirror = pod("mirror")
    mirror["metadata"] |= {
        "uid": "its-own",
        "annotations": {
            "kubernetes.io/config.mirror": "ab12",
            "kubernetes.io/config.source": "file",
        },
    }
    done = {**pod("done"), "status": {"phase": "Succeeded"}}
    document = {"kind": "PodList", "apiVersion": "v1", "items": [live, mirror, done]}

    answer = plan(json.dumps(document).encode(), "--cgroup-driver", "systemd")

    paths = {item["role"]: item["path"] for item in answer.json["cgroups"]}
    assert roles(answer) == ["Pod/default/live", "Pod/default/mirror"]
    assert paths["pod:Pod/default/live"].endswith("/kubepods-burstable-pod0a_1b.slice")
    assert paths["pod:Pod/default/mirror"].endswith("/kubepods-besteffort-podab12.slice")


SHAPING = {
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
def test_what_shapes_pods(order: tuple[str, ...], write: Any) -> None:
    """LimitRange, RuntimeClass and Node are used wherever they stand in the stream."""
    shaped = pod("p")
    shaped["metadata"]["namespace"] = "team"
    shaped["spec"]["runtimeClassName"] = "kata"
    objects = {**SHAPING, "pod": shaped}

    answer = plan(
        stream(*(objects[name] for name in order)), "--kubelet-config", write("k.json", TIERED)
    )

    assert answer.json["nodeAllocatableBytes"] == 8 * GIB
    found = files(answer)
    assert found["container:Pod/team/p/c"]["memory.low"] == str(64 * MIB)
    assert found["pod:Pod/team/p"] == {"memory.low": str((64 + 160) * MIB)}


def test_overhead_that_differs() -> None:
    """The API server refuses another overhead than the RuntimeClass has."""
    shaped = pod("p")
    shaped["spec"] |= {"runtimeClassName": "kata", "overhead": {"memory": "1Mi"}}

    answer = plan(stream(SHAPING["class"], shaped))

    assert answer.code == 3
    assert "document 2: line " in answer.err
    assert "overhead differs" in answer.err


def test_unknown_kinds(write: Any) -> None:
    objects = [
        {"apiVersion": "v1", "kind": "Service"},
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role"},
        {"apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus"},
        {"apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus"},
        {"apiVersion": "apps.kruise.io/v1", "kind": "StatefulSet", "spec": {}},
        pod(),
    ]

    answer = plan(stream(*objects), "--kubelet-config", write("k.json", {}))
    strict = plan(stream(*objects), "--fail-on-unknown-kinds")

    assert answer.code == 0
    assert answer.err == (
        "memqos: skipped unknown kinds: "
        "Prometheus.monitoring.coreos.com (2), StatefulSet.apps.kruise.io (1); if they create "
        "pods, pass the output of 'kubectl get pods -o yaml' or 'oc process'\n"
    )
    assert (strict.code, strict.out) == (3, "")
    assert strict.err.startswith("memqos: -: document 3: line 6: $.kind: unknown kind")
    assert plan(stream(*objects[:2], pod()), "--fail-on-unknown-kinds").code == 0


@pytest.mark.parametrize(
    ("validate", "code", "notes"), [("strict", 3, 1), ("warn", 0, 2), ("ignore", 0, 0)]
)
def test_unknown_fields(validate: str, code: int, notes: int, write: Any) -> None:
    """As with kubectl: an error, a warning with the nearest name, or nothing."""
    manifest = pod()
    manifest["spec"]["containers"][0]["resorces"] = {}
    config = write("k.json", {"memoryReservationPolcy": "None", "maxPods": 5})

    answer = plan(stream(manifest), "--kubelet-config", config, "--validate", validate)

    assert (answer.code, answer.err.count("\n")) == (code, notes)
    assert ("did you mean resources?" in answer.err) is bool(notes)


def test_kustomization(tmp_path: Path) -> None:
    """Manifests are planned as they stand; the answer says that kustomize would change them."""
    (tmp_path / "pod.yaml").write_bytes(stream(pod("web")))
    (tmp_path / "kustomization.yaml").write_text("namePrefix: prod-\nresources: [pod.yaml]\n")

    answer = memqos("plan-cgroups", "-f", tmp_path, "-o", "json", "--fail-on-unknown-kinds")
    named = memqos("plan-cgroups", "-f", tmp_path / "kustomization.yaml")

    assert roles(answer) == ["Pod/default/web"]
    assert f"not applied: {tmp_path / 'kustomization.yaml'};" in answer.err
    assert named.code == 3
    assert "pass the output of 'kustomize build'" in named.err


def test_directory(tmp_path: Path) -> None:
    """Directories are read recursively and sorted; what is no manifest is left out, or named."""
    for folder, name in (("c", "fourth"), ("b", "third")):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "x.yml").write_bytes(stream(pod(name)))
    (tmp_path / "a.json").write_text(json.dumps(pod("first")))
    (tmp_path / "a.yaml").write_bytes(stream(pod("second")))
    (tmp_path / "notes.txt").write_text("kind: [")
    (tmp_path / "values.yaml").write_text("replicas: 3\non: push\n")
    (tmp_path / "list.json").write_text("[1]")

    answer = memqos("plan-cgroups", "-f", tmp_path, "-o", "json")
    strict = memqos("plan-cgroups", "-f", tmp_path, "--fail-on-unknown-kinds")

    names = ("first", "second", "third", "fourth")
    assert roles(answer) == [f"Pod/default/{name}" for name in names]
    assert "skipped 2 documents without a Kubernetes object" in answer.err
    assert f"Kubernetes object in {tmp_path / 'list.json'}" in answer.err
    assert strict.code == 3
    assert "list.json" in strict.err
    (tmp_path / "empty").mkdir()
    assert memqos("plan-cgroups", "-f", tmp_path / "empty").code == 3


def test_the_last_of_a_name_counts() -> None:
    """As with apply, an object given twice is one; of generateName each is another."""
    generated = {**pod(), "metadata": {"generateName": "job-"}}

    answer = plan(
        stream(pod(**memory("1Mi")), deployment(), pod(**memory("2Mi")), generated, generated)
    )

    assert roles(answer) == [
        *("Pod/default/p", "Deployment/default/web", "Pod/default/job-*", "Pod/default/job-*#2")
    ]
    assert "appear more than once: Pod/default/p\n" in answer.err


def test_a_dump_of_a_cluster() -> None:
    """Pods and ReplicaSets whose controller is there too are not counted again."""
    owner = {"kind": "ReplicaSet", "name": "web-1", "controller": True}
    one = pod("web-1-a")
    one["metadata"]["ownerReferences"] = [owner]
    replica_set = {**deployment("web-1"), "kind": "ReplicaSet"}
    replica_set["metadata"] |= {
        "ownerReferences": [{"kind": "Deployment", "name": "web", "controller": True}]
    }

    answer = plan(stream(one, replica_set, deployment("web")))

    assert roles(answer) == ["Deployment/default/web"]
    assert "skipped 2 objects: owned by a controller" in answer.err
    assert roles(plan(stream(one))) == ["Pod/default/web-1-a"]


def test_replicas(write: Any) -> None:
    """--replicas puts every replica on the node; warnings are given once a workload."""
    both = {"cpu": "1", "memory": "1Gi"}
    web = deployment(replicas=3, requests=both, limits=both)
    daemon = {**deployment("d", 7, **memory("1Gi")), "kind": "DaemonSet"}
    gone = deployment("gone", 0, **memory("1Gi"))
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


def test_too_many_replicas() -> None:
    """A million replicas are nothing to plan, and no trouble where they are not multiplied."""
    many = stream(deployment(replicas=1_000_000_000))

    assert plan(many).code == 0
    answer = plan(many, "--replicas")
    assert (answer.code, answer.err.count("\n")) == (3, 1)


def test_sums_beyond_int64(write: Any) -> None:
    """Sums are capped where kubelet's own integers end."""
    manifest = pod(**memory("8Ei"))
    (container,) = manifest["spec"]["containers"]
    manifest["spec"]["containers"].append({**container, "name": "other"})

    answer = plan(stream(manifest), "--kubelet-config", write("k.json", TIERED))

    assert files(answer)["pod:Pod/default/p"] == {"memory.low": str(2**63 - 1)}


def test_empty_stream() -> None:
    """Nothing at all is a mistake, as of a pipe that broke; an empty list needs the opt-out."""
    for text in (b"", b"# nothing\n---\n"):
        answer = plan(text)
        assert (answer.code, answer.out) == (3, "")
    assert plan(stream()).code == 3
    answer = plan(stream(), "--allow-empty")
    assert (answer.code, roles(answer)) == (0, [])
    assert "no pods or workloads" in answer.err


# --- the node ------------------------------------------------------------------------------------


def test_node_file(write: Any) -> None:
    """--node-file wins over a Node in the stream, and --capacity over both, amount by amount."""
    other = json.loads(json.dumps(SHAPING["node"]))
    other["status"] = {
        "capacity": {"memory": "16Gi", "hugepages-1Gi": "2Gi"},
        "nodeInfo": {"swap": {"capacity": 0}, "kernelVersion": "5.4.0-1"},
    }
    file = write("node.json", {"kind": "List", "items": [other, other]})

    in_stream = plan(stream(SHAPING["node"], pod()))
    given = plan(stream(SHAPING["node"], pod()), "--node-file", file)
    overridden = plan(stream(pod()), "--node-file", file, "--capacity", "memory=4Gi")

    assert in_stream.json["nodeAllocatableBytes"] == 8 * GIB
    assert given.json["nodeAllocatableBytes"] == 16 * GIB
    assert "using the first of 2 nodes (n1)" in given.err
    assert files(given)["container:Pod/default/p/c"]["memory.swap.max"] == "0"
    assert codes(given) == ["kernel-livelock"]
    assert overridden.json["nodeAllocatableBytes"] == 4 * GIB
    assert "memory.swap.max" in files(overridden)["container:Pod/default/p/c"]


def test_node_file_without_a_node(write: Any) -> None:
    """A file that is no Node is no answer, and neither is a node without cgroups."""
    answer = plan(stream(pod()), "--node-file", write("pod.json", pod()))

    assert answer.code == 3
    assert "pod.json: no v1 Node found" in answer.err
    windows = {"metadata": {"name": "w"}, "status": {"nodeInfo": {"operatingSystem": "windows"}}}
    answer = plan(stream(pod()), "--node-file", write("w.json", {"kind": "Node", **windows}))
    assert (answer.code, answer.err) == (3, "memqos: node w runs Windows, which has no cgroups\n")


@pytest.mark.parametrize(("name", "drained"), [("node-7", "node-7"), (None, "NODE")])
def test_the_node_to_drain_is_that_of_the_pods(name: Any, drained: str, write: Any) -> None:
    """The command works where the plan is made, which is seldom on the node."""
    found = pod(**memory("1Gi", "2Gi"))
    found["spec"]["nodeName"] = name
    files = [write("now.json", {"memoryThrottlingFactor": 0.9}), write("then.json", OFF)]
    answer = plan(stream(found), "--kubelet-config", files[0], "--diff", files[1])

    (step,) = [i["next"] for i in answer.json["warnings"] if i["code"] == "stale-throttling"]
    assert step["command"] == f"kubectl drain {drained} --ignore-daemonsets"


# --- around it -----------------------------------------------------------------------------------


@pytest.mark.parametrize("text", ["cgroupDriver: cgroupv3", "cgroupDriver: off"])
def test_unknown_cgroup_driver(text: str, tmp_path: Path) -> None:
    """A driver that does not exist is no answer, and no crash."""
    (tmp_path / "k.yaml").write_text(f"kind: KubeletConfiguration\n{text}\n")

    answer = plan(stream(pod()), "--kubelet-config", tmp_path / "k.yaml")

    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert f"{tmp_path}/k.yaml: line 2: $.cgroupDriver: " in answer.err


@pytest.mark.parametrize(
    ("capacity", "message"),
    [
        ("memory=16", "memory=16 is only 16 bytes; add a unit, as in memory=16Gi"),
        ("memory=16GB", "; did you mean 16G?"),
        ("memory=16gi", "; did you mean 16Gi?"),
    ],
)
def test_a_capacity_as_people_write_it(capacity: str, message: str) -> None:
    """It is refused with what was probably meant."""
    answer = plan(stream(pod()), "--capacity", capacity)

    assert (answer.code, answer.out) == (2, "")
    assert message in answer.err


@pytest.mark.parametrize("option", ["--kubelet-config", "--diff", "--node-file", "-f"])
def test_unreadable_input(option: str, tmp_path: Path) -> None:
    """Whatever file is missing, its name is in the one line."""
    answer = plan(stream(pod()), option, tmp_path / "missing")

    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert str(tmp_path / "missing") in answer.err
