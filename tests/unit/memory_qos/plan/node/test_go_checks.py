"""Tests for a GOMEMLIMIT above memory.high."""

from typing import Any

import pytest

from memqos import NodeFacts, plan_cgroups
from memqos.errors import InputError
from memqos.reporting.findings import Finding
from tests.support.memory_qos.go_limit import CODE, from_limit, go_controller, literal
from tests.support.memory_qos.plans import FACTOR, SWAP, resources


MIB = 1 << 20
VALUE, VALUE_FROM = (
    f"containers[manager].env[GOMEMLIMIT].{key}" for key in ("value", "valueFrom")
)
CONFIG_MAP = {"kind": "ConfigMap", "metadata": {"name": "go"}, "data": {"GOMEMLIMIT": "1GiB"}}
IN_MEBIBYTES = from_limit(divisor="1Mi") | {"name": "LIMIT"}


def warnings(*objects: Any, config: Any = FACTOR, **options: Any) -> list[Finding]:
    report = plan_cgroups(config, pods=list(objects), **options).report
    return [finding for finding in report.findings if finding.code == CODE]


# With a request of 64Mi and a limit of 1Gi, the factor 0.9 puts memory.high at 928Mi.
@pytest.mark.parametrize(
    ("env", "is_reported"),
    [
        ([from_limit()], True),
        ([from_limit(containerName="manager", divisor="0")], True),  # as the API server stores it
        ([from_limit(divisor=1)], True),
        ([from_limit(divisor="1Mi")], False),  # Go reads 1024 bytes.
        ([from_limit(divisor="much")], False),
        ([from_limit(divisor=["1"])], False),
        ([from_limit(containerName="missing")], False),
        ([from_limit(resource="requests.memory")], False),
        ([IN_MEBIBYTES, literal("$(LIMIT)MiB")], True),
        ([IN_MEBIBYTES, literal("$(LIMIT)KiB")], False),
        ([from_limit() | {"name": "LIMIT"}, literal("$(LIMIT)")], True),
        ([{"name": "LIMIT", "value": "950"}, literal("$(LIMIT)MiB")], True),
        ([literal("$(UNSET)MiB")], False),
        ([literal("928MiB")], False),
        ([literal(str(928 * MIB + 1))], True),
        ([literal("929MiB")], True),
        ([literal("1000000KiB")], True),
        ([literal("2GiB")], True),
        ([literal("1Gi")], False),  # That is runtime-rejects-size.
        ([literal("off")], False),
        ([literal(str(2**63 - 1))], False),  # Go's own way to write "off"
        ([from_limit(), literal("900MiB")], False),
        (
            [{"name": "GOMEMLIMIT", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}],
            False,
        ),
        ([{"name": "JAVA_TOOL_OPTIONS", "value": "-Xmx1000m"}], False),
        ([{"name": "NODE_OPTIONS", "value": "--max-old-space-size=1000"}], False),
    ],
)
def test_only_a_known_size_above_memory_high_is_reported(env: Any, is_reported: bool) -> None:
    assert len(warnings(go_controller(env=env))) == is_reported


@pytest.mark.parametrize(
    ("config", "swap_bytes", "fields", "is_reported"),
    [
        ({}, None, {}, False),
        ({"memoryThrottlingFactor": 1.0}, None, {}, False),
        (FACTOR | SWAP, 1 << 30, {}, False),
        (FACTOR | SWAP, None, {}, False),  # The node may have swap.
        (FACTOR | SWAP, 0, {}, True),
        (FACTOR | {"failSwapOn": False}, 1 << 30, {}, True),
        (FACTOR | SWAP, 1 << 30, {"resources": resources("0", "1Gi")}, True),
        (FACTOR, None, {"resources": resources("1Gi", "1Gi")}, False),
        (FACTOR, None, {"resources": resources("1000Mi", "1Gi")}, False),  # It is hardly delayed.
        (FACTOR, None, {"resources": resources("64Mi")}, False),
        (FACTOR, None, {"command": ["java", "-jar", "app.jar"]}, False),
    ],
)
def test_container_must_have_a_limit_and_be_throttled_without_swap(
    config: Any, swap_bytes: int | None, fields: dict[str, Any], is_reported: bool
) -> None:
    node = NodeFacts(capacity_bytes=8 << 30, swap_bytes=swap_bytes)

    assert len(warnings(go_controller(**fields), config=config, node=node)) == is_reported


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, {VALUE: "881MiB", VALUE_FROM: None}),
        ({"env": [literal("1GiB")]}, {VALUE: "881MiB"}),
        (
            {"env": None, "envFrom": [{"configMapRef": {"name": "go"}}]},
            {VALUE: "881MiB", VALUE_FROM: None},
        ),
    ],
)
def test_fix_sets_95_percent_of_memory_high(fields: Any, expected: dict[str, object]) -> None:
    (finding,) = warnings(go_controller(**fields), CONFIG_MAP)

    assert (finding.severity, finding.evidence["high_bytes"]) == ("warning", 928 * MIB)
    assert [edit.fields for edit in finding.advice.edits] == [expected]


def test_size_that_a_script_sets_gets_no_edit_of_env() -> None:
    command = ["sh", "-c", "export GOMEMLIMIT=1GiB; exec manager"]

    (finding,) = warnings(go_controller(command=command))

    assert (finding.advice.edits, "881MiB" in finding.advice.explanation) == ((), True)


def test_limit_can_come_from_a_limit_range() -> None:
    limits = [{"type": "Container", "default": {"memory": "1Gi"}}]
    limit_range = {"kind": "LimitRange", "metadata": {"name": "a"}, "spec": {"limits": limits}}

    (finding,) = warnings(go_controller(resources=resources("64Mi")), limit_range)

    assert finding.advice.edits[0].fields[VALUE] == "881MiB"


@pytest.mark.parametrize(("own_limit", "value"), [(None, "881MiB"), ("512Mi", "443MiB")])
def test_lower_memory_high_of_the_pod_and_the_container_decides(
    own_limit: str | None, value: str
) -> None:
    workload = go_controller(resources=resources("64Mi", own_limit))
    workload["spec"]["template"]["spec"]["resources"] = resources("64Mi", "1Gi")

    (finding,) = warnings(workload)

    assert finding.advice.edits[0].fields[VALUE] == value


@pytest.mark.parametrize(("other_limit", "is_reported"), [("2Gi", True), ("512Mi", False)])
def test_reference_to_another_container_uses_its_limit(
    other_limit: str, is_reported: bool
) -> None:
    workload = go_controller(env=[from_limit(containerName="other")])
    other = {"name": "other", "resources": resources("64Mi", other_limit)}
    workload["spec"]["template"]["spec"]["containers"].append(other)

    assert len(warnings(workload)) == is_reported


def test_json_patch_changes_the_variable_that_takes_effect() -> None:
    workload = go_controller(env=[literal("1MiB"), from_limit()])
    variable = "/spec/template/spec/containers/0/env/1"

    (finding,) = warnings(workload)

    assert finding.advice.edits[0].json_patch(workload) == [
        {"op": "add", "path": f"{variable}/value", "value": "881MiB"},
        {"op": "remove", "path": f"{variable}/valueFrom"},
    ]
    with pytest.raises(InputError, match="not a list"):
        finding.advice.edits[0].json_patch(go_controller(env="text"))
