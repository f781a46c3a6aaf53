"""kubelet's start as a whole."""

from __future__ import annotations

from typing import Any

import pytest
from attrs import astuple

from memqos.memory_manager.checkpoint.encoder import encode_v3, machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.config import (
    DRIFT_TOLERANCE,
    MemoryManagerConfig,
    Tolerance,
    ToleranceSource,
)
from memqos.memory_manager.iomem import parse_iomem
from memqos.memory_manager.machine import Machine, NUMANode, default_state
from memqos.memory_manager.reasons import ConfigRejection, Reason, Verdict
from memqos.memory_manager.result import ValidationResult
from memqos.memory_manager.state import (
    Block,
    CheckpointContent,
    MachineState,
    MemoryTable,
    NUMANodeState,
)
from memqos.memory_manager.validate import check_memory_manager
from tests.support import vectors as of
from tests.support.vectors import Case, named, vectors


GI = 2**30
RESERVED = {0: {"memory": GI}, 1: {"memory": GI}}
MACHINE = Machine((NUMANode(0, 8 * GI, ()), NUMANode(1, 8 * GI, ())), 16 * GI)
SETTINGS = MemoryManagerConfig(
    policy_name="Static",
    policy_options={},
    drift_tolerance_gate=False,
    pod_level_gate=False,
    system_reserved=RESERVED,
)
IMAGE = parse_iomem("1000000-3bfffff : Kernel code")


def checkpoint(
    state: MachineState | None, entries: Any = None, pods: Any = None, policy: str = "Static"
) -> LoadedCheckpoint:
    """Write a v3 file and load it as 1.38 does."""
    content = CheckpointContent(
        policy_name=policy, machine_state=state, entries=entries or {}, pod_entries=pods or {}
    )
    loaded = load(encode_v3(content).encode(), minor_version=38)
    assert isinstance(loaded, LoadedCheckpoint)
    return loaded


def node(
    number: int, cells: tuple[int, ...], reserved: int = 0, count: int = 0, total: int = 8 * GI
) -> NUMANodeState:
    """Make a node without hugepages and with 1 GiB for the system."""
    del number
    allocatable = total - GI
    table = MemoryTable(total, GI, allocatable, reserved, allocatable - reserved)
    return NUMANodeState(count, {"memory": table}, cells)


IDLE: MachineState = {0: node(0, (0,)), 1: node(1, (1,))}


def start(
    loaded: LoadedCheckpoint | LoadFailure | None,
    *,
    tolerance: str | None = None,
    machine: Machine = MACHINE,
    **changes: Any,
) -> ValidationResult:
    """Validate on two nodes of 8 GiB."""
    settings = SETTINGS._replace(**changes)
    if tolerance is not None:
        settings = settings._replace(
            policy_options={DRIFT_TOLERANCE: tolerance}, drift_tolerance_gate=True
        )
    return check_memory_manager(settings, machine, loaded, IMAGE)


@pytest.mark.parametrize("case", named("validate"))
def test_vectors(case: Case) -> None:
    """Each case decides as kubelet does, in every field that is expected of it."""
    expected = case["expect"]

    decision = check_memory_manager(
        of.settings(case), of.machine(case), of.checkpoint(case), of.image(case)
    )

    assert (str(decision.verdict), str(decision.reason)) == (
        expected["verdict"],
        expected["reason_kind"],
    )
    assert {str(drift.numa_node): drift.drift_bytes for drift in decision.drifts} == expected[
        "drift_per_node"
    ]
    assert decision.file_rewritten == expected["file_rewritten"]
    assert decision.starts == (expected["verdict"] in ("exact", "tolerated"))
    if "tolerance_bytes" in expected:
        assert decision.tolerance is not None
        assert decision.tolerance.bytes == expected["tolerance_bytes"]
    if "where" in expected:
        assert decision.where == expected["where"]
    if "state_after" in expected:
        assert machine_state_document(decision.state_after) == expected["state_after"]
    if "metrics" in expected:
        assert decision.tolerance is not None
        assert {
            "kubelet_memory_manager_drift_tolerance_bytes": decision.tolerance.bytes,
            "kubelet_memory_manager_drift_bytes": {
                str(number): value for number, value in decision.drift_metric.items()
            },
        } == expected["metrics"]
    if "error_text" in expected:
        assert expected["error_text"] in decision.message
    other = decision.other_order
    assert (other is not None) == expected.get("order_dependent", False)
    if other is not None:
        assert {"verdict": str(other[0]), "reason_kind": str(other[1])} == expected["other_order"]


def test_vector_fields_are_all_looked_at() -> None:
    """No expected field goes unchecked; the two left out speak of the file and of old code."""
    fields = {field for case in vectors("validate") for field in case["expect"]}

    assert fields - {"format", "stored_pr_code"} == {
        "drift_per_node",
        "error_text",
        "file_rewritten",
        "metrics",
        "order_dependent",
        "other_order",
        "reason_kind",
        "state_after",
        "tolerance_bytes",
        "verdict",
        "where",
    }


FILES: dict[str, str | None] = {
    "corrupt": '{"checksum":5}',
    "not json": "{",
    "null table": of.v3_text(
        {"policyName": "Static", "machineState": {"0": {"memoryMap": {"memory": None}}}}
    ),
    "null node": of.v3_text(
        {"policyName": "Static", "machineState": {"0": None, "1": {"cells": [1]}}}
    ),
    "none": None,
    "empty": of.v3_text({"policyName": "Static"}),
    "empty with pod": of.v3_text({"policyName": "Static", "entries": {"p": None}}),
    "other policy": of.v3_text({"policyName": "None"}),
}


def loaded_file(name: str) -> LoadedCheckpoint | LoadFailure | None:
    """Load one of FILES."""
    text = FILES[name]
    return None if text is None else load(text.encode(), minor_version=38)


REFUSAL = ConfigRejection(Reason.RESERVED_MEMORY_MISMATCH, "sums differ")


@pytest.mark.parametrize(
    ("name", "changes", "verdict", "reason"),
    [
        ("none", {}, "exact", "initialized"),
        ("empty", {}, "exact", "initialized"),
        ("empty with pod", {}, "rejected", "machine_state_empty_with_assignments"),
        ("corrupt", {}, "error", "checkpoint_corrupt"),
        ("not json", {}, "error", "checkpoint_invalid_json"),
        ("other policy", {}, "error", "policy_mismatch"),
        ("null table", {}, "error", "kubelet_would_panic"),
        ("null node", {}, "error", "kubelet_would_panic"),
        ("none", {"policy_name": "static"}, "error", "unknown_policy"),
        ("none", {"policy_name": ""}, "error", "unknown_policy"),
        ("none", {"policy_name": "BestEffort"}, "error", "policy_unavailable"),
        ("none", {"policy_name": "None"}, "exact", "policy_none_not_validated"),
        ("other policy", {"policy_name": "None"}, "exact", "policy_none_not_validated"),
        ("empty", {"policy_name": "None"}, "error", "policy_mismatch"),
        ("corrupt", {"policy_name": "None"}, "error", "checkpoint_corrupt"),
        ("not json", {"policy_name": "None"}, "error", "checkpoint_invalid_json"),
        (
            "not json",
            {"policy_name": "None", "policy_options": {"x": "y"}},
            "error",
            "option_unsupported_for_policy",
        ),
        (
            "none",
            {"policy_name": "BestEffort", "policy_options": {DRIFT_TOLERANCE: "off"}},
            "error",
            "option_unsupported_for_policy",
        ),
        # The order at start: policy, reserved memory, options and gate, file.
        ("not json", {"policy_name": "x", "system_reserved": REFUSAL}, "error", "unknown_policy"),
        (
            "not json",
            {"system_reserved": REFUSAL, "policy_options": {"x": "y"}},
            "error",
            "reserved_memory_mismatch",
        ),
        ("not json", {"policy_options": {"x": "y"}}, "error", "option_unknown"),
        (
            "not json",
            {"policy_options": {DRIFT_TOLERANCE: "off"}},
            "error",
            "option_requires_gate",
        ),
        (
            "none",
            {"config_rejection": ConfigRejection(Reason.CONFIG_INVALID, "no"), "policy_name": "x"},
            "error",
            "config_invalid",
        ),
        (
            "none",
            {"policy_name": "None", "system_reserved": REFUSAL},
            "exact",
            "policy_none_not_validated",
        ),
    ],
)
def test_what_is_looked_at_first(
    name: str, changes: dict[str, Any], verdict: str, reason: str
) -> None:
    """Policy, reservations, options, file and its policy are checked in kubelet's order."""
    decision = start(loaded_file(name), **changes)

    assert (str(decision.verdict), str(decision.reason)) == (verdict, reason)
    assert decision.message


@pytest.mark.parametrize(
    ("name", "changes", "text"),
    [
        ("none", {"policy_name": "static"}, 'unknown policy: "static"'),
        (
            "none",
            {"policy_name": "None", "policy_options": {"b": "1", "a": "2"}},
            'policy "None" does not support policy options: a b',
        ),
        (
            "none",
            {"policy_name": "BestEffort"},
            'policy "BestEffort" is not available on this platform',
        ),
        (
            "other policy",
            {},
            (
                '[memorymanager] configured policy "Static" differs from state checkpoint policy '
                '"None"'
            ),
        ),
        ("none", {"system_reserved": REFUSAL}, "sums differ"),
        (
            "none",
            {"policy_options": {DRIFT_TOLERANCE: "off"}},
            f'memory manager policy option "{DRIFT_TOLERANCE}" requires',
        ),
        ("corrupt", {}, "checkpoint is corrupted: the checksum is 5"),
        ("not json", {}, "the checkpoint is not valid JSON for kubelet"),
    ],
)
def test_what_stops_kubelet_is_told(name: str, changes: dict[str, Any], text: str) -> None:
    """The message has kubelet's own words, or what is wrong with the file."""
    message = start(loaded_file(name), **changes).message

    assert message.startswith(f"kubelet refuses to start: {text}")


def test_a_table_that_is_null_is_located() -> None:
    """The node and the resource at which kubelet follows a nil pointer."""
    assert start(loaded_file("null table")).where == {"node": 0, "resource": "memory"}


def test_policy_none_initialises_without_a_file() -> None:
    """Without a file policy None writes an empty state; with one it keeps what is there."""
    fresh = start(None, policy_name="None")
    kept = start(checkpoint(IDLE, policy="None"), policy_name="None")

    assert (fresh.file_rewritten, fresh.state_after) == (True, {})
    assert (kept.file_rewritten, kept.state_after) == (False, IDLE)
    assert kept.drift_metric == {}


@pytest.mark.parametrize("name", ["none", "other policy", "not json"])
def test_policy_none_tolerates_nothing(name: str) -> None:
    """The bound in effect is 0, whatever becomes of the file."""
    decision = start(loaded_file(name), policy_name="None")

    assert decision.tolerance == Tolerance(0, ToleranceSource.UNSET)


def test_what_an_exact_start_leaves() -> None:
    """The state that was recorded, which no order of the pods changes."""
    decision = start(checkpoint(IDLE))

    assert (decision.state_after, decision.expected) == (IDLE, IDLE)
    assert decision.order_dependent is False


def test_what_a_refused_start_compared() -> None:
    """The drift has the size that it is from, and the state is there that kubelet expected."""
    recorded = 8 * GI - 4096
    decision = start(checkpoint({0: node(0, (0,), total=recorded), 1: IDLE[1]}))

    assert decision.reason is Reason.TOTAL_DIFFERS
    assert [astuple(drift) for drift in decision.drifts] == [(0, 4096, recorded), (1, 0, 8 * GI)]
    assert decision.expected == IDLE


def test_first_start_reports_no_drift() -> None:
    """A start without a state initialises it, and the drift is 0."""
    decision = start(None, tolerance="auto")

    assert decision.state_after == default_state(MACHINE, RESERVED)
    assert decision.file_rewritten
    assert (decision.drifts, decision.drift_metric) == ((), {0: 0, 1: 0})
    assert decision.tolerance is not None
    assert decision.tolerance.bytes == 0x2C00000 + 64 * 2**20


def test_errors_stand_before_the_comparison() -> None:
    """An assignment that no longer fits fails inside the bound, even by one byte."""
    size = 7 * GI
    loaded = checkpoint(
        {0: node(0, (0,), size, 1), 1: node(1, (1,))},
        {"p": {"c": (Block((0,), "memory", size),)}},
    )
    shrunk = Machine((NUMANode(0, 8 * GI - 1, ()), NUMANode(1, 8 * GI, ())), 0)

    assert start(loaded).reason is Reason.EQUAL
    decision = start(loaded, machine=shrunk, tolerance="1Gi")
    assert decision.reason is Reason.ASSIGNMENT_DOES_NOT_FIT
    assert {drift.numa_node: drift.drift_bytes for drift in decision.drifts} == {0: -1, 1: 0}
    assert "1 bytes short" in decision.message
    assert decision.expected == {0: node(0, (0,), size - 1, 1, 8 * GI - 1), 1: node(1, (1,))}
    assert start(loaded, machine=shrunk, tolerance="1").reason is Reason.ASSIGNMENT_DOES_NOT_FIT


def test_an_assignment_to_a_node_that_is_gone() -> None:
    """Nothing can be re-derived, so what is expected is the idle machine."""
    pods = {"p": {"c": (Block((2,), "memory", GI),)}}

    decision = start(checkpoint(IDLE, pods))

    assert decision.reason is Reason.ASSIGNMENT_NUMA_MISSING
    assert decision.expected == IDLE


def pod_level() -> LoadedCheckpoint:
    """Make a state in which a pod holds one block as a whole, and its containers two."""
    blocks = {"p": {"a": (Block((0,), "memory", GI),), "b": (Block((0,), "memory", GI),)}}
    pods = {"p": (Block((0,), "memory", 3 * GI),), "q": (Block((1,), "memory", GI),)}
    return checkpoint({0: node(0, (0,), 3 * GI, 1), 1: node(1, (1,))}, blocks, pods)


def test_pod_entries_with_the_gate() -> None:
    """With the gate the pod's blocks are applied, its containers' are not, other pods' never."""
    assert start(pod_level(), pod_level_gate=True).reason is Reason.EQUAL


def test_pod_entries_without_the_gate() -> None:
    """Without the gate the container blocks are applied, so the count differs."""
    decision = start(pod_level())

    assert decision.reason is Reason.ASSIGNMENT_COUNT_DIFFERS
    assert decision.where == {"node": 0}


def test_pod_level_block_that_does_not_fit() -> None:
    """It counts with a tolerance alone, and has no container name in the message."""
    loaded = checkpoint(IDLE, {"p": {"c": ()}}, {"p": (Block((0,), "memory", 8 * GI),)})

    decision = start(loaded, pod_level_gate=True, tolerance="1Gi")

    assert "(pod: p) the memory assignment does not fit" in decision.message
    assert decision.where == {"pod": "p", "container": "", "resource": "memory"}


def split() -> LoadedCheckpoint:
    """Make a state whose group is split otherwise than it is re-derived."""
    pods = {"p": {"c": (Block((0, 1), "memory", 8 * GI),)}}
    return checkpoint({0: node(0, (0, 1), GI, 1), 1: node(1, (0, 1), 7 * GI, 1)}, pods)


@pytest.mark.parametrize(
    ("minor", "reason"), [(38, "equal"), (32, "equal"), (31, "group_free_differs")]
)
def test_split_of_a_group_by_release(minor: int, reason: str) -> None:
    """A re-split group passes since 1.32, and failed field by field before."""
    assert str(start(split(), minor_version=minor).reason) == reason


def test_rebaselined_state() -> None:
    """A tolerated start writes the expected state, with its cells sorted, and then is exact."""
    pods = {"p": {"c": (Block((1, 0), "memory", 8 * GI),)}}
    loaded = checkpoint({0: node(0, (1, 0), GI, 1), 1: node(1, (1, 0), 7 * GI, 1)}, pods)
    machine = Machine((NUMANode(0, 8 * GI + 4096, ()), NUMANode(1, 8 * GI - 4096, ())), 16 * GI)

    decision = start(loaded, machine=machine, tolerance="4Ki")

    assert decision.verdict is Verdict.TOLERATED
    assert decision.state_after == {
        0: node(0, (0, 1), GI + 4096, 1, 8 * GI + 4096),
        1: node(1, (0, 1), 7 * GI - 4096, 1, 8 * GI - 4096),
    }
    assert decision.drift_metric == {0: 4096, 1: 4096}
    again = start(checkpoint(decision.state_after, pods), machine=machine)
    assert (again.reason, again.file_rewritten) == (Reason.EQUAL, False)
    assert again.drift_metric == {0: 0, 1: 0}


def test_joint_groups_of_many_pods_may_depend_on_the_order() -> None:
    """Six pods have more orders than are tried; that none of those differs proves nothing."""
    entries = {
        str(number): {"c": (Block((0,) if number % 2 else (0, 1), "memory", 1),)}
        for number in range(6)
    }

    decision = start(checkpoint(IDLE, entries))

    assert decision.verdict is Verdict.REJECTED
    assert (decision.order_dependent, decision.other_order) == (True, None)
