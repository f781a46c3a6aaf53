"""Tests for ineffective, overcommitted and contradictory protection."""

import re
from typing import Any

import pytest

from memqos.memory_qos.audit.value_checks import LEFTOVERS
from tests.support.memory_qos.audit_trees import (
    BURSTABLE,
    BURSTABLE_CONTAINER,
    BURSTABLE_POD,
    CONTAINER,
    ID,
    MIB,
    OTHER_UID,
    POD,
    UID,
    Cgroups,
    audit,
    flat,
    found,
    memory,
    pod_object,
    running_pod,
    usage,
)
from tests.support.memory_qos.plans import OFF, ON, TIERED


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


@pytest.mark.parametrize("path", [CONTAINER, "/app.service"])
def test_low_memory_high_gets_the_caution_about_systemd_only_for_a_unit(path: str) -> None:
    result = audit({path: {"memory.high": MIB, "memory.min": 2 * MIB}})

    (finding,) = found(result, "high-below-protection")
    assert bool(finding.advice.side_effects) is (path != CONTAINER)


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


@pytest.mark.parametrize(
    ("cgroups", "config", "files"),
    [
        ({POD: memory(min=10)}, TIERED, ["memory.min"]),
        ({POD: memory(min=10, low=0)}, TIERED, ["memory.min"]),
        ({POD: memory(min=10, current=0)}, TIERED, []),
        ({"/kubepods": memory(min=10), POD: memory(min=10, low=10)}, None, ["memory.low"]),
        ({"/system/daemon": memory(min=10)}, None, []),
        ({CONTAINER: memory(min=10)}, {}, []),  # It is reported as a stale value instead.
    ],
)
def test_unprotected_ancestor_matters_for_used_protection_that_kubelet_may_have_set(
    cgroups: Cgroups, config: Any, files: list[str]
) -> None:
    findings = found(audit(cgroups, config, kubelet_version=37), "ineffective-ancestor")

    assert [item.file for item in findings] == files


@pytest.mark.parametrize(
    ("kubepods", "burstable", "ancestor"),
    [
        (0, 0, BURSTABLE),
        (99, 100, "/kubepods"),
        # If every ancestor covers the container, the nearest overcommitted one is the cause.
        (100, 150, BURSTABLE),
        (100, 200, "/kubepods"),
    ],
)
def test_limiting_ancestor_is_the_nearest_one_below_the_claim(
    kubepods: int, burstable: int, ancestor: str
) -> None:
    full = memory(current=100, low=100)
    cgroups = {
        "/kubepods": memory(current=200, low=kubepods),
        BURSTABLE: memory(current=200, low=burstable),
        BURSTABLE_POD: full,
        BURSTABLE_CONTAINER: full,
        f"{BURSTABLE}/pod{OTHER_UID}": full,
    }

    result = audit(cgroups, TIERED, pods=[running_pod()], kubelet_version=37)

    ancestors = {
        item.path: item.evidence["ancestor"] for item in found(result, "ineffective-ancestor")
    }
    assert ancestors[BURSTABLE_CONTAINER] == ancestor


@pytest.mark.parametrize(
    ("status", "overcommitted", "is_ineffective"),
    [({}, {BURSTABLE, "/system"}, True), ({"resize": "InProgress"}, {"/system"}, False)],
)
def test_resize_excuses_a_low_total_only_in_kubelets_cgroups(
    status: Any, overcommitted: set[str], is_ineffective: bool
) -> None:
    parents = dict.fromkeys(("/kubepods", BURSTABLE, "/system"), memory(current=200, low=50))
    children = (BURSTABLE_POD, f"{BURSTABLE}/pod{OTHER_UID}", "/system/daemon")
    cgroups = parents | dict.fromkeys(children, memory(current=100, low=100))
    pods = [running_pod(**status), pod_object("b", OTHER_UID, "100Mi")]

    result = audit(cgroups, TIERED, pods=pods, kubelet_version=37)

    assert {item.path for item in found(result, "protection-overcommit")} == overcommitted
    assert bool(found(result, "ineffective-ancestor")) is is_ineffective


@pytest.mark.parametrize(
    ("parent", "config", "count"), [(5, TIERED, 1), (0, TIERED, 0), (5, OFF, 0)]
)
def test_unset_or_stale_protection_is_not_overcommitted(
    parent: int, config: Any, count: int
) -> None:
    result = audit({"/kubepods": memory(min=parent), POD: memory(min=10)}, config)

    assert len(found(result, "protection-overcommit")) == count


FULL = memory(min=10, max=10)


@pytest.mark.parametrize(
    ("cgroups", "expected"),
    [
        ({POD: FULL}, {POD: "warning"}),
        ({"/daemon": FULL}, {"/daemon": "warning"}),
        ({POD: FULL, CONTAINER: FULL}, {POD: "warning"}),
        ({POD: memory(max=10), CONTAINER: FULL}, {POD: "warning"}),
        ({"/kubepods": FULL, POD: FULL}, {"/kubepods": "warning", POD: "warning"}),
        # A container's own memory.min does not prevent reclaim at its own limit.
        ({CONTAINER: FULL | {"memory.events.local": flat(oom=1)}}, {CONTAINER: "info"}),
        ({POD: memory(min=0, max=0)}, {}),
        ({POD: {"memory.min": "max", "memory.max": "max"}}, {}),
    ],
)
def test_memory_min_at_the_limit_is_reported_once_for_each_pod(
    cgroups: Cgroups, expected: dict[str, str]
) -> None:
    findings = found(audit(cgroups, TIERED, kubelet_version=37), "min-equals-max")

    assert {item.path: item.severity for item in findings} == expected
    assert all(item.evidence["actual"] == str(10 * MIB) for item in findings)


@pytest.mark.parametrize(
    ("pod", "config", "severity"),
    [
        (POD, TIERED, "warning"),
        (BURSTABLE_POD, TIERED, "info"),  # Its next container will get memory.low.
        (POD, TIERED | {"memoryThrottlingFactor": 2}, "info"),  # kubelet rejects this factor.
    ],
)
def test_oom_is_blamed_on_memory_min_only_if_the_next_container_will_get_it(
    pod: str, config: Any, severity: str
) -> None:
    cgroups: Cgroups = {pod: FULL | {"memory.events.local": flat(oom=1)}, f"{pod}/{ID}": {}}

    (finding,) = found(audit(cgroups, config, kubelet_version=37), "min-equals-max")

    assert finding.severity == severity


@pytest.mark.parametrize(
    ("parent", "config", "is_leftover", "policies"),
    [
        (POD, TIERED, False, ["Soft"]),
        (POD, None, False, []),
        (POD, OFF, True, []),
        ("/daemon", TIERED, False, []),
    ],
)
def test_soft_policy_is_advised_only_if_the_current_policy_sets_memory_min(
    parent: str, config: Any, is_leftover: bool, policies: list[str]
) -> None:
    cgroups: Cgroups = {parent: FULL, f"{parent}/{ID}": memory(min=10), f"{parent}/sandbox": {}}

    (finding,) = found(audit(cgroups, config, kubelet_version=38), "min-equals-max")

    assert (finding.cause == LEFTOVERS) is is_leftover
    assert [edit.fields["memoryReservationPolicy"] for edit in finding.advice.edits] == policies


@pytest.mark.parametrize(
    ("path", "protected", "bounds"),
    [("/kubepods", 8901, [8900]), ("/kubepods", 9001, [9000]), ("/system", 9001, [])],
)
def test_protection_of_kubepods_is_reported_with_the_highest_bound_that_it_exceeds(
    path: str, protected: int, bounds: list[int]
) -> None:
    result = audit({path: memory(min=protected)}, TIERED | {"kubeReserved": {"memory": "1000Mi"}})

    findings = found(result, "protection-exceeds-allocatable")
    assert [int(item.evidence["expected"]) / MIB for item in findings] == bounds


@pytest.mark.parametrize(
    ("files", "inherited"),
    [
        (memory(current=100), [60]),
        (memory(current=100, min=60), []),
        (memory(current=0), []),
        (memory(low=100), []),  # The usage is unknown.
    ],
)
def test_qos_class_inherits_the_protection_that_guaranteed_pods_do_not_use(
    files: dict[str, object], inherited: list[int]
) -> None:
    cgroups = {
        "/kubepods": memory(current=140, min=100),
        POD: memory(current=40, min=100),
        BURSTABLE: files,
    }

    findings = found(audit(cgroups), "protection-leak")

    assert [int(item.evidence["actual"]) / MIB for item in findings] == inherited


def test_resize_does_not_excuse_the_partial_protection_of_a_reservation() -> None:
    config = TIERED | {
        "kubeReserved": {"memory": "100Mi"},
        "kubeReservedCgroup": "/system/kube",
        "enforceNodeAllocatable": ["pods", "kube-reserved"],
    }
    cgroups = {
        "/system": memory(min=30),
        "/system/kube": memory(current=80, min=100),
        BURSTABLE_POD: {},
    }

    result = audit(cgroups, config, pods=[running_pod(resize="InProgress")], kubelet_version=37)

    (finding,) = found(result, "ineffective-ancestor")
    assert finding.evidence["actual"] == str(30 * MIB)
    assert sorted(re.findall(r"\d+Mi", finding.message)) == ["100Mi", "30Mi", "30Mi", "80Mi"]


@pytest.mark.parametrize(
    ("parent", "file", "version", "needs_upgrade"),
    [
        ("/kubepods", "memory.low", 36, True),
        ("/kubepods", "memory.low", 37, False),
        ("/kubepods", "memory.min", 36, False),
        (BURSTABLE, "memory.low", 36, False),
    ],
)
def test_upgrade_is_advised_only_for_the_memory_low_of_kubepods_before_1_37(
    parent: str, file: str, version: int, needs_upgrade: bool
) -> None:
    """The source is kubernetes/kubernetes#140267."""
    cgroups = {parent: {file: MIB}, f"{parent}/pod{UID}": {file: 2 * MIB}}

    (finding,) = found(
        audit(cgroups, ON | TIERED, kubelet_version=version), "protection-overcommit"
    )

    assert ("1.37" in finding.advice.explanation) is needs_upgrade


@pytest.mark.parametrize(
    ("file", "setting"), [("memory.min", "MemoryMin="), ("memory.low", "MemoryLow=")]
)
def test_overcommitted_slice_needs_the_matching_systemd_setting(file: str, setting: str) -> None:
    result = audit({"/system.slice": {file: MIB}, "/system.slice/a.service": {file: 2 * MIB}})

    (finding,) = found(result, "protection-overcommit")
    assert any(setting in effect for effect in finding.advice.side_effects)


def test_oom_of_a_resizing_pod_is_not_blamed_on_memory_min_without_a_policy() -> None:
    cgroups: Cgroups = {
        BURSTABLE_POD: FULL | {"memory.events.local": flat(oom=1)},
        BURSTABLE_CONTAINER: {},
    }

    result = audit(cgroups, {}, pods=[running_pod(resize="InProgress")], kubelet_version=37)

    assert [item.severity for item in found(result, "min-equals-max")] == ["info"]
