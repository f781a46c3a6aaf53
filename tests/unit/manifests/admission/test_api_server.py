"""Tests for pod defaulting and validation. tests/cluster compares with a real API server."""

import json
from typing import Any

import pytest

from memqos import plan_cgroups
from memqos.errors import InputError
from memqos.manifests.admission.api_server import admit_pod, parse_limit_range, parse_overhead
from memqos.manifests.pods.pod import Pod, pod_request, qos_class, to_bytes
from memqos.manifests.pods.spec import parse_pod
from memqos.manifests.reader import parse_manifests
from tests.support.commands.program import memqos


GUARANTEED = {"limits": {"cpu": "1", "memory": "1Gi"}}
DEFAULT_1GI = {"type": "Container", "default": {"memory": "1Gi"}}


def spec(container: Any = GUARANTEED, init: Any = None, **fields: Any) -> dict[str, Any]:
    """Build a PodSpec from the resources of its container and its init container."""
    inits = [{"name": "init", "resources": init}] if init else []
    return {
        "containers": [{"name": "c", "resources": container}],
        "initContainers": inits,
        **fields,
    }


def admitted(pod_spec: object, *limits: object, minor_version: int = 34) -> Pod:
    """Admit a pod into a namespace with LimitRange items."""
    items = parse_limit_range({"limits": list(limits)}, "$")
    return admit_pod(
        parse_pod("Pod", {"name": "p"}, pod_spec), items, {}, minor_version=minor_version
    )


@pytest.mark.parametrize("empty", [{}, {"limits": {}}, {"requests": None}])
@pytest.mark.parametrize(("version", "qos"), [("1.36", "BestEffort"), ("1.37", "Guaranteed")])
def test_empty_pod_resources_are_besteffort_before_1_37(
    empty: Any, version: str, qos: str
) -> None:
    template = {"spec": spec(resources=empty)}
    deployment = {"kind": "Deployment", "metadata": {"name": "d"}, "spec": {"template": template}}
    options = ("--kubelet-version", version, "--fail-on", "empty-pod-resources", "-o", "json")
    result = memqos("plan-cgroups", "-f", "-", *options, stdin=json.dumps(deployment).encode())
    assert result.json["cgroups"][3]["qosClass"] == qos
    assert result.code == (1 if qos == "BestEffort" else 0)


@pytest.mark.parametrize(("minor_version", "request_bytes"), [(36, 2 << 30), (37, 1 << 30)])
def test_pod_request_follows_limit_range_defaults_from_1_37(
    minor_version: int, request_bytes: int
) -> None:
    pod = admitted(
        spec({}, resources={"limits": {"memory": "2Gi"}}), DEFAULT_1GI, minor_version=minor_version
    )
    assert to_bytes(pod_request(pod)) == request_bytes


def test_absent_pod_request_is_defaulted_again_after_limit_ranges() -> None:
    pod = admitted(spec({}, resources={"limits": {"cpu": "2"}}), DEFAULT_1GI)
    assert pod.requests is not None
    assert to_bytes(pod.requests.memory) == 1 << 30


def test_init_limit_above_pod_limit_is_rejected_from_1_38() -> None:
    init = {"requests": {"memory": "1Mi"}, "limits": {"memory": "2Gi"}}
    admitted(spec(init=init, resources=GUARANTEED), minor_version=37)
    with pytest.raises(InputError, match="limit of container init"):
        admitted(spec(init=init, resources=GUARANTEED), minor_version=38)


@pytest.mark.parametrize("requests", [{"cpu": "0.9991"}, {"cpu": "999001u"}, {"memory": " 1Gi "}])
def test_amounts_are_trimmed_and_rounded_up_before_classification(requests: Any) -> None:
    assert qos_class(admitted(spec({**GUARANTEED, "requests": requests}))) == "Guaranteed"


@pytest.mark.parametrize("owner", ["init", "resources"])
def test_null_amount_is_zero_and_reported(owner: str) -> None:
    pod_spec = spec({}, **{owner: {**GUARANTEED, "requests": {"cpu": None}}})
    manifests = parse_manifests({"kind": "Pod", "metadata": {"name": "p"}, "spec": pod_spec})
    assert qos_class(plan_cgroups(None, pods=manifests).pods[0]) == "Burstable"
    assert "null quantity" in manifests.notes[0]


@pytest.mark.parametrize(
    ("pod_spec", "limit", "problem"),
    [
        (spec(init={"limits": {"hugepages-1Gi": "1Gi"}}), {}, "must also set cpu or memory"),
        (spec(resources={"limits": {"hugepages-1Gi": "2Mi"}}), {}, "multiple of the page size"),
        (spec({"limits": {"cpu": 1, "hugepages-x": 1}}), {}, "multiple of the page size"),
        (spec(resources={"requests": {"hugepages-2Mi": "2Mi"}}), {}, "equal the request"),
        (spec(resources={"requests": {"ephemeral-storage": 1}}), {}, "pod level"),
        (spec(resources={"limits": {"example.com/gpu": 1}}), {}, "pod level"),
        (spec(init={"limits": {"cpu": 3}}), {"type": "Pod", "max": {"cpu": 2}}, "max"),
        (spec(), {"type": "$TYPE"}, "variable"),
        (spec(initContainers=[{"name": "i", "restartPolicy": "$POLICY"}]), {}, "variable"),
        (spec({}), {"type": "Pod", "min": {"cpu": 1}}, "requires a cpu request"),
        (spec({}), {"type": "Container", "maxLimitRequestRatio": {"cpu": 2}}, "request and limit"),
        (
            spec(resources={"limits": {"memory": "2Gi"}}),
            {"type": "Pod", "maxLimitRequestRatio": {"memory": "1.5"}},
            "exceeds",
        ),
    ],
)
def test_invalid_resources_are_rejected(pod_spec: Any, limit: Any, problem: str) -> None:
    with pytest.raises(InputError, match=problem):
        admitted(pod_spec, limit)


def memory(request: int | None, limit: int | None) -> dict[str, Any]:
    """Build a resources block from a memory request and limit in bytes."""
    sizes = {"requests": request, "limits": limit}
    return {side: {"memory": size} for side, size in sizes.items() if size is not None}


@pytest.mark.parametrize("kind", ["Container", "Pod"])
@pytest.mark.parametrize(
    ("bound", "accepted", "rejected"),
    [
        ({"min": {"memory": 100}}, memory(100, 200), memory(99, 200)),
        ({"max": {"memory": 200}}, memory(100, 200), memory(100, 201)),
        ({"maxLimitRequestRatio": {"memory": 2}}, memory(100, 200), memory(100, 201)),
        ({"maxLimitRequestRatio": {"memory": 2}}, memory(None, 200), memory(100, None)),
        ({"maxLimitRequestRatio": {"memory": 2}}, memory(1, 1), memory(0, 0)),
    ],
)
def test_limit_range_includes_its_bounds(
    kind: str, bound: Any, accepted: Any, rejected: Any
) -> None:
    """The source is minConstraint, maxConstraint and limitRequestRatioConstraint."""
    admitted(spec(accepted), {"type": kind, **bound})
    with pytest.raises(InputError, match="LimitRange"):
        admitted(spec(rejected), {"type": kind, **bound})


@pytest.mark.parametrize(
    ("container", "sizes", "expected"),
    [
        ({}, {"min": 100}, (100, 0)),
        ({}, {"min": 100, "max": 400}, (400, 400)),
        ({}, {"min": 100, "max": 400, "default": 300}, (300, 300)),
        ({}, {"min": 100, "max": 400, "default": 300, "defaultRequest": 200}, (200, 300)),
        (memory(None, 250), {"default": 300, "defaultRequest": 200}, (250, 250)),
        (memory(0, None), {"default": 300, "defaultRequest": 200}, (0, 300)),
    ],
)
def test_most_specific_default_applies(
    container: Any, sizes: dict[str, int], expected: tuple[int, int]
) -> None:
    """The source is SetDefaults_LimitRangeItem and SetDefaults_Pod."""
    item = {name: {"memory": size} for name, size in sizes.items()}

    (result,) = admitted(spec(container), {"type": "Container", **item}).containers

    assert (to_bytes(result.requests.memory), to_bytes(result.limits.memory)) == expected


def test_limit_range_for_pods_gives_containers_no_default() -> None:
    with pytest.raises(InputError, match="requires a memory limit"):
        admitted(spec({}), {"type": "Pod", "max": {"memory": 200}})


@pytest.mark.parametrize("rejected", [memory(101, 200), memory(100, 201)])
def test_container_may_use_all_pod_level_resources_but_no_more(rejected: Any) -> None:
    admitted(spec(memory(100, 200), resources=memory(100, 200)))
    with pytest.raises(InputError, match="more than the pod's"):
        admitted(spec(rejected, resources=memory(100, 200)))


@pytest.mark.parametrize(
    ("container", "pod_level", "expected"),
    [
        (memory(100, 200), memory(None, 300), (100, 300)),
        ({}, memory(None, 300), (300, 300)),
        (memory(100, 200), memory(150, None), (150, 200)),
        (memory(100, 200), memory(250, None), (250, 250)),
        (memory(100, None), memory(150, None), (150, 0)),
    ],
)
def test_missing_pod_level_value_follows_from_the_containers(
    container: Any, pod_level: Any, expected: tuple[int, int]
) -> None:
    pod = admitted(spec(container, resources=pod_level), minor_version=37)

    assert pod.requests is not None
    assert pod.limits is not None
    assert (to_bytes(pod.requests.memory), to_bytes(pod.limits.memory)) == expected


def test_qos_class_from_the_status_of_a_new_pod_is_reported() -> None:
    pod = {"kind": "Pod", "metadata": {"name": "p"}, "spec": spec()}
    (note,) = parse_manifests({**pod, "status": {"qosClass": "Burstable"}}).notes
    assert "uses status.qosClass" in note


def hugepages(request: str, limit: str) -> dict[str, Any]:
    return {"requests": {"cpu": 1, "hugepages-2Mi": request}, "limits": {"hugepages-2Mi": limit}}


@pytest.mark.parametrize(
    ("accepted", "rejected"),
    [
        (memory(200, 200), memory(201, 200)),
        (memory(0, 0), memory(1, 0)),
        (hugepages("4Mi", "4Mi"), hugepages("2Mi", "4Mi")),
        (hugepages("2Mi", "2Mi"), hugepages("3Mi", "3Mi")),
    ],
)
def test_request_must_fit_its_limit_and_its_page_size(accepted: Any, rejected: Any) -> None:
    """The source is ValidateResourceRequirements."""
    admitted(spec(accepted))

    with pytest.raises(InputError):
        admitted(spec(rejected))


def with_sidecar(limit: int, **fields: Any) -> dict[str, Any]:
    """Build a PodSpec with a container that is limited to 100 bytes, and a sidecar."""
    sidecar = {"name": "s", "restartPolicy": "Always", "resources": memory(None, limit)}
    return spec(memory(100, 100), initContainers=[sidecar], **fields)


@pytest.mark.parametrize(
    ("kind", "accepted", "rejected"),
    [
        ("Container", with_sidecar(200), with_sidecar(201)),
        ("Pod", with_sidecar(100), with_sidecar(101)),
        ("Pod", spec(memory(1, 100), memory(1, 200)), spec(memory(1, 100), memory(1, 201))),
        (
            "Pod",
            with_sidecar(1, resources=memory(None, 200)),
            with_sidecar(1, resources=memory(None, 201)),
        ),
    ],
)
def test_limit_range_for_pods_adds_up_only_what_runs_at_the_same_time(
    kind: str, accepted: Any, rejected: Any
) -> None:
    item = {"type": kind, "max": {"memory": 200}}
    admitted(accepted, item)

    with pytest.raises(InputError):
        admitted(rejected, item)


@pytest.mark.parametrize(
    ("sidecar_limit", "minor_version", "pod_limit"),
    [(50, 36, 0), (50, 37, 150), (0, 37, 150), (0, 38, 0)],
)
def test_default_pod_limit_depends_on_the_version_and_on_zero_limits(
    sidecar_limit: int, minor_version: int, pod_limit: int
) -> None:
    pod = admitted(
        with_sidecar(sidecar_limit, resources=memory(150, None)), minor_version=minor_version
    )

    assert pod.limits is not None
    assert to_bytes(pod.limits.memory) == pod_limit


@pytest.mark.parametrize(
    ("accepted", "rejected"), [({}, {"memory": 99}), ({"memory": 100}, {"memory": 101})]
)
def test_overhead_must_be_omitted_or_equal_that_of_the_runtime_class(
    accepted: Any, rejected: Any
) -> None:
    overheads = {"kata": parse_overhead({"overhead": {"podFixed": {"memory": 100}}}, "$")}
    valid, invalid = (
        parse_pod("Pod", {"name": "p"}, spec(runtimeClassName="kata", overhead=overhead))
        for overhead in (accepted, rejected)
    )

    assert to_bytes(admit_pod(valid, (), overheads).overhead.memory) == 100
    with pytest.raises(InputError):
        admit_pod(invalid, (), overheads)


@pytest.mark.parametrize("kind", ["Container", "Pod"])
@pytest.mark.parametrize(
    ("bounds", "named"),
    [
        ([{"min": "4Gi"}], ["1Gi", "3Gi"]),
        ([{"max": "512Mi"}], ["1Gi", "3Gi"]),
        ([{"min": "2Gi"}, {"max": "2Gi"}], ["1Gi", "3Gi"]),
        ([{"min": "2Gi"}], ["1Gi"]),
        ([{"max": "2Gi"}], ["3Gi"]),
    ],
)
def test_rejection_by_limit_ranges_names_each_wrong_size(
    kind: str, bounds: list[dict[str, str]], named: list[str]
) -> None:
    sizes = {"requests": {"memory": "1Gi"}, "limits": {"memory": "3Gi"}}
    items = [
        {"type": kind, key: {"memory": size}} for bound in bounds for key, size in bound.items()
    ]

    with pytest.raises(InputError) as error:
        admitted(spec(sizes), *items)

    assert [size for size in ("1Gi", "3Gi") if size in error.value.message] == named
