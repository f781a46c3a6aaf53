"""Tests for ineffective, overcommitted and contradictory protection."""

from typing import Any

import pytest

from tests.support.audit_trees import (
    CONTAINER,
    MIB,
    POD,
    UID,
    audit,
    flat,
    found,
    pod_object,
    usage,
)
from tests.support.plans import TIERED


@pytest.mark.parametrize(
    ("sizes", "code", "severities"),
    [
        ({"high": 99, "max": 100}, "high-not-below-max", []),
        ({"high": 100, "max": 100}, "high-not-below-max", ["info"]),
        ({"high": 100, "min": 100, "low": 100}, "high-below-protection", []),
        ({"high": 100, "min": 101, "low": 1}, "high-below-protection", ["error"]),
        ({"high": 100, "min": 1, "low": 101}, "high-below-protection", ["error"]),
    ],
)
def test_memory_high_must_lie_between_the_protection_and_the_limit(
    sizes: dict[str, int], code: str, severities: list[str]
) -> None:
    files = {f"memory.{name}": size * MIB for name, size in sizes.items()}

    assert [item.severity for item in found(audit({CONTAINER: files}), code)] == severities


@pytest.mark.parametrize("file", ["memory.min", "memory.low"])
@pytest.mark.parametrize(("second", "severities"), [(40, []), (41, ["warning"])])
def test_children_may_claim_all_of_their_parents_protection(
    file: str, second: int, severities: list[str]
) -> None:
    sizes = {"/kubepods": 100, POD: 60, f"{POD[:-1]}1": second}

    result = audit({path: {file: size * MIB} for path, size in sizes.items()})

    assert [item.severity for item in found(result, "protection-overcommit")] == severities


@pytest.mark.parametrize(
    ("protected", "severities"),
    [(8900, []), (8901, ["warning"]), (9000, ["warning"]), (9001, ["error"])],
)
def test_protection_is_an_error_only_above_the_limit_of_kubepods(
    protected: int, severities: list[str]
) -> None:
    """The limit is 9000Mi, of which the eviction threshold leaves 8900Mi allocatable."""
    config = {"memoryReservationPolicy": "TieredReservation", "kubeReserved": {"memory": "1000Mi"}}

    result = audit({"/kubepods": {"memory.min": protected * MIB}}, config)

    findings = found(result, "protection-exceeds-allocatable")
    assert [item.severity for item in findings] == severities


@pytest.mark.parametrize(
    ("pages", "severity"),
    [
        ([100], "warning"),
        ([99], "info"),
        ([99, 0], "info"),
        ([50, 49], "warning"),
        ([49, 49], "info"),
    ],
)
def test_rounding_may_take_one_page_from_the_protection_for_each_further_container(
    pages: list[int], severity: str
) -> None:
    cgroups = {POD: {"memory.min": 100 * 4096, "memory.max": 100 * 4096}}
    for number, count in enumerate(pages):
        cgroups[f"{POD}/{number:064}"] = {"memory.min": count * 4096}

    assert [item.severity for item in found(audit(cgroups), "min-equals-max")] == [severity]


@pytest.mark.parametrize(
    ("ooms", "config", "severity"),
    [(1, TIERED, "warning"), (0, TIERED, "info"), (1, {}, "info"), (1, None, "info")],
)
def test_pod_between_restarts_is_at_risk_only_after_an_oom_on_a_node_with_protection(
    ooms: int, config: Any, severity: str
) -> None:
    files = {"memory.min": MIB, "memory.max": MIB, "memory.events.local": flat(oom=ooms)}

    result = audit({POD: files, CONTAINER: {}}, config, kubelet_version=37)

    assert [item.severity for item in found(result, "min-equals-max")] == [severity]


@pytest.mark.parametrize(
    ("parent", "used", "is_listed", "effective"),
    [
        (100, 100, True, []),
        (99, 100, True, [99]),
        (99, 99, True, []),  # A cgroup claims only the protection that it uses.
        (99, 100, False, []),
        (0, 100, False, [0]),
    ],
)
def test_partial_protection_is_reported_only_for_a_listed_pod(
    parent: int, used: int, is_listed: bool, effective: list[int]
) -> None:
    sizes = {
        "/kubepods": parent,
        "/kubepods/burstable": parent,
        f"/kubepods/burstable/pod{UID}": 100,
    }
    cgroups = {path: usage(used) | {"memory.low": size * MIB} for path, size in sizes.items()}
    pods = [pod_object("a", UID, "100Mi")] if is_listed else None

    findings = found(audit(cgroups, TIERED, pods=pods, kubelet_version=37), "ineffective-ancestor")

    assert [int(item.evidence["actual"]) // MIB for item in findings] == effective
