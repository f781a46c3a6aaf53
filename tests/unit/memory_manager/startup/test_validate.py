"""Tests for the Memory Manager's startup checks."""

from __future__ import annotations

from typing import Any

import pytest
from attrs import astuple, evolve

from memqos import ValidationInput
from memqos.core.iomem import parse_iomem
from memqos.errors import InputError
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE
from memqos.memory_manager.checkpoint.encoder import encode_v3, machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.policy.config import MemoryManagerConfig, Tolerance, ToleranceSource
from memqos.memory_manager.policy.machine import Machine, NUMANode, default_state
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.policy.static_policy import check_memory_manager
from memqos.memory_manager.reasons import ConfigRejection, Reason, Verdict
from memqos.memory_manager.reports.validation import input_notes
from memqos.memory_manager.startup.inputs import (
    is_draft,
    seen_state_files,
    uses_kep_6232,
    with_coverage,
)
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.memory_manager.startup.validate import evaluate, with_new_checkpoint
from memqos.memory_manager.state import (
    Block,
    CheckpointContent,
    MachineState,
    MemoryTable,
    NUMANodeState,
)
from tests.support.inputs import vectors as of
from tests.support.inputs.vectors import Case, named, vectors
from tests.support.memory_manager.static_node import kubelet_config, static_node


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


DEFAULT_STATE: MachineState = {0: node(0, (0,)), 1: node(1, (1,))}


def validate(
    loaded: LoadedCheckpoint | LoadFailure | None,
    *,
    tolerance: str | None = None,
    machine: Machine = MACHINE,
    **changes: Any,
) -> ValidationResult:
    """Validate on two nodes of 8 GiB."""
    settings = evolve(SETTINGS, **changes)
    if tolerance is not None:
        settings = evolve(
            settings, policy_options={DRIFT_TOLERANCE: tolerance}, drift_tolerance_gate=True
        )
    return check_memory_manager(settings, machine, loaded, IMAGE)


@pytest.mark.parametrize("case", named("validate"))
def test_result_matches_the_vector(case: Case) -> None:
    expected = case["expect"]

    result = check_memory_manager(
        of.settings(case), of.machine(case), of.checkpoint(case), of.image(case)
    )

    assert (str(result.verdict), str(result.reason)) == (
        expected["verdict"],
        expected["reason_kind"],
    )
    assert {str(drift.numa_node): drift.drift_bytes for drift in result.drifts} == expected[
        "drift_per_node"
    ]
    assert result.file_rewritten == expected["file_rewritten"]
    assert result.starts == (expected["verdict"] in ("exact", "tolerated"))
    if "tolerance_bytes" in expected:
        assert result.tolerance is not None
        assert result.tolerance.bytes == expected["tolerance_bytes"]
    if "where" in expected:
        assert result.where == expected["where"]
    if "state_after" in expected:
        assert machine_state_document(result.state_after) == expected["state_after"]
    if "metrics" in expected:
        assert result.tolerance is not None
        assert {
            "kubelet_memory_manager_drift_tolerance_bytes": result.tolerance.bytes,
            "kubelet_memory_manager_drift_bytes": {
                str(number): value for number, value in result.drift_metric.items()
            },
        } == expected["metrics"]
    if "error_text" in expected:
        assert expected["error_text"] in result.message
    other = result.other_order
    assert (other is not None) == expected.get("order_dependent", False)
    if other is not None:
        assert {"verdict": str(other[0]), "reason_kind": str(other[1])} == expected["other_order"]


def test_vectors_have_no_unchecked_fields() -> None:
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


REJECTION = ConfigRejection(Reason.RESERVED_MEMORY_MISMATCH, "sums differ")


@pytest.mark.parametrize(
    ("name", "changes", "verdict", "reason"),
    [
        ("none", {}, "exact", "initialized"),
        ("empty", {}, "exact", "initialized"),
        ("empty with pod", {}, "rejected", "machine-state-empty-with-assignments"),
        ("corrupt", {}, "error", "checkpoint-corrupt"),
        ("not json", {}, "error", "checkpoint-invalid-json"),
        ("other policy", {}, "error", "policy-mismatch"),
        ("null table", {}, "error", "kubelet-would-panic"),
        ("null node", {}, "error", "kubelet-would-panic"),
        ("none", {"policy_name": "static"}, "error", "unknown-policy"),
        ("none", {"policy_name": ""}, "error", "unknown-policy"),
        ("none", {"policy_name": "BestEffort"}, "error", "policy-unavailable"),
        ("none", {"policy_name": "None"}, "exact", "policy-none-not-validated"),
        ("other policy", {"policy_name": "None"}, "exact", "policy-none-not-validated"),
        ("empty", {"policy_name": "None"}, "error", "policy-mismatch"),
        ("corrupt", {"policy_name": "None"}, "error", "checkpoint-corrupt"),
        ("not json", {"policy_name": "None"}, "error", "checkpoint-invalid-json"),
        (
            "not json",
            {"policy_name": "None", "policy_options": {"x": "y"}},
            "error",
            "option-unsupported-for-policy",
        ),
        (
            "none",
            {"policy_name": "BestEffort", "policy_options": {DRIFT_TOLERANCE: "off"}},
            "error",
            "option-unsupported-for-policy",
        ),
        # The order at start: policy, reserved memory, options and gate, file.
        (
            "not json",
            {"policy_name": "x", "system_reserved": REJECTION},
            "error",
            "unknown-policy",
        ),
        (
            "not json",
            {"system_reserved": REJECTION, "policy_options": {"x": "y"}},
            "error",
            "reserved-memory-mismatch",
        ),
        ("not json", {"policy_options": {"x": "y"}}, "error", "option-unknown"),
        (
            "not json",
            {"policy_options": {DRIFT_TOLERANCE: "off"}},
            "error",
            "option-requires-gate",
        ),
        (
            "none",
            {"config_rejection": ConfigRejection(Reason.CONFIG_INVALID, "no"), "policy_name": "x"},
            "error",
            "config-invalid",
        ),
        (
            "none",
            {"policy_name": "None", "system_reserved": REJECTION},
            "exact",
            "policy-none-not-validated",
        ),
    ],
)
def test_checks_run_in_kubelet_order(
    name: str, changes: dict[str, Any], verdict: str, reason: str
) -> None:
    result = validate(loaded_file(name), **changes)

    assert (str(result.verdict), str(result.reason)) == (verdict, reason)
    assert result.message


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
            'policy "BestEffort" is not available for platform "linux"',
        ),
        (
            "other policy",
            {},
            (
                '[memorymanager] configured policy "Static" differs from state checkpoint policy '
                '"None"'
            ),
        ),
        ("none", {"system_reserved": REJECTION}, "sums differ"),
        (
            "none",
            {"policy_options": {DRIFT_TOLERANCE: "off"}},
            f'memory manager policy option "{DRIFT_TOLERANCE}" requires',
        ),
        ("corrupt", {}, "the checkpoint is corrupted: the checksum is 5"),
        ("not json", {}, "the checkpoint is not valid JSON for kubelet"),
    ],
)
def test_failure_message_includes_the_error(name: str, changes: dict[str, Any], text: str) -> None:
    message = validate(loaded_file(name), **changes).message

    assert message.startswith(f"kubelet cannot start: {text}")


def test_null_table_reports_its_node_and_resource() -> None:
    assert validate(loaded_file("null table")).where == {"node": 0, "resource": "memory"}


def test_policy_none_writes_a_checkpoint_only_if_it_is_missing() -> None:
    fresh = validate(None, policy_name="None")
    kept = validate(checkpoint(DEFAULT_STATE, policy="None"), policy_name="None")

    assert (fresh.file_rewritten, fresh.state_after) == (True, {})
    assert (kept.file_rewritten, kept.state_after) == (False, DEFAULT_STATE)
    assert kept.drift_metric == {}


@pytest.mark.parametrize("name", ["none", "other policy", "not json"])
def test_policy_none_has_zero_tolerance(name: str) -> None:
    result = validate(loaded_file(name), policy_name="None")

    assert result.tolerance == Tolerance(0, ToleranceSource.UNSET)


def test_exact_match_keeps_the_recorded_state() -> None:
    result = validate(checkpoint(DEFAULT_STATE))

    assert (result.state_after, result.expected) == (
        DEFAULT_STATE,
        DEFAULT_STATE,
    )
    assert result.order_dependent is False


def test_rejection_includes_drift_and_expected_state() -> None:
    recorded = 8 * GI - 4096
    result = validate(checkpoint({0: node(0, (0,), total=recorded), 1: DEFAULT_STATE[1]}))

    assert result.reason is Reason.TOTAL_DIFFERS
    assert [astuple(drift) for drift in result.drifts] == [(0, 4096, recorded), (1, 0, 8 * GI)]
    assert result.expected == DEFAULT_STATE


def test_first_start_reports_no_drift() -> None:
    result = validate(None, tolerance="auto")

    assert result.state_after == default_state(MACHINE, RESERVED)
    assert result.file_rewritten
    assert (result.drifts, result.drift_metric) == ((), {0: 0, 1: 0})
    assert result.tolerance is not None
    assert result.tolerance.bytes == 0x2C00000 + 64 * 2**20


def test_assignment_short_by_one_byte_fails_despite_tolerance() -> None:
    size = 7 * GI
    loaded = checkpoint(
        {0: node(0, (0,), size, 1), 1: node(1, (1,))},
        {"p": {"c": (Block((0,), "memory", size),)}},
    )
    shrunk = Machine((NUMANode(0, 8 * GI - 1, ()), NUMANode(1, 8 * GI, ())), 0)

    assert validate(loaded).reason is Reason.EQUAL
    result = validate(loaded, machine=shrunk, tolerance="1Gi")
    assert result.reason is Reason.ASSIGNMENT_DOES_NOT_FIT
    assert {drift.numa_node: drift.drift_bytes for drift in result.drifts} == {0: -1, 1: 0}
    assert "short by 1 byte)" in result.message
    assert result.expected == {
        0: node(0, (0,), size - 1, 1, 8 * GI - 1),
        1: node(1, (1,)),
    }
    assert validate(loaded, machine=shrunk, tolerance="1").reason is Reason.ASSIGNMENT_DOES_NOT_FIT


def test_assignment_to_a_removed_node_is_rejected() -> None:
    pods = {"p": {"c": (Block((2,), "memory", GI),)}}

    result = validate(checkpoint(DEFAULT_STATE, pods))

    assert result.reason is Reason.ASSIGNMENT_NUMA_MISSING
    assert result.expected == DEFAULT_STATE


def pod_level() -> LoadedCheckpoint:
    """Build a checkpoint with one pod-level block and two container blocks for the same pod."""
    blocks = {"p": {"a": (Block((0,), "memory", GI),), "b": (Block((0,), "memory", GI),)}}
    pods = {"p": (Block((0,), "memory", 3 * GI),), "q": (Block((1,), "memory", GI),)}
    return checkpoint({0: node(0, (0,), 3 * GI, 1), 1: node(1, (1,))}, blocks, pods)


def test_pod_entries_replace_container_entries_with_the_gate() -> None:
    assert validate(pod_level(), pod_level_gate=True).reason is Reason.EQUAL


def test_pod_entries_are_ignored_without_the_gate() -> None:
    result = validate(pod_level())

    assert result.reason is Reason.ASSIGNMENT_COUNT_DIFFERS
    assert result.where == {"node": 0}


def test_oversized_pod_block_is_reported_without_a_container() -> None:
    loaded = checkpoint(DEFAULT_STATE, {"p": {"c": ()}}, {"p": (Block((0,), "memory", 8 * GI),)})

    result = validate(loaded, pod_level_gate=True, tolerance="1Gi")

    assert "(pod: p) the memory assignment does not fit" in result.message
    assert result.where == {"pod": "p", "container": "", "resource": "memory"}


def split() -> LoadedCheckpoint:
    """Build a checkpoint whose split within a NUMA group differs from the calculated one."""
    pods = {"p": {"c": (Block((0, 1), "memory", 8 * GI),)}}
    return checkpoint({0: node(0, (0, 1), GI, 1), 1: node(1, (0, 1), 7 * GI, 1)}, pods)


@pytest.mark.parametrize(
    ("minor", "reason"), [(38, "equal"), (32, "equal"), (31, "group-free-differs")]
)
def test_different_split_within_a_group_passes_since_1_32(minor: int, reason: str) -> None:
    assert str(validate(split(), minor_version=minor).reason) == reason


def test_tolerated_start_writes_a_state_that_matches_exactly() -> None:
    pods = {"p": {"c": (Block((1, 0), "memory", 8 * GI),)}}
    loaded = checkpoint({0: node(0, (1, 0), GI, 1), 1: node(1, (1, 0), 7 * GI, 1)}, pods)
    machine = Machine((NUMANode(0, 8 * GI + 4096, ()), NUMANode(1, 8 * GI - 4096, ())), 16 * GI)

    result = validate(loaded, machine=machine, tolerance="4Ki")

    assert result.verdict is Verdict.TOLERATED
    assert result.state_after == {
        0: node(0, (0, 1), GI + 4096, 1, 8 * GI + 4096),
        1: node(1, (0, 1), 7 * GI - 4096, 1, 8 * GI - 4096),
    }
    assert result.drift_metric == {0: 4096, 1: 4096}
    revalidated = validate(checkpoint(result.state_after, pods), machine=machine)
    assert (revalidated.reason, revalidated.file_rewritten) == (Reason.EQUAL, False)
    assert revalidated.drift_metric == {0: 0, 1: 0}


@pytest.mark.parametrize(
    "config",
    [
        {"kind": "KubeletConfiguration", "memoryManagerPolicy": "static"},
        "kind: KubeletConfiguration\nmemoryManagerPolicy: static\n",
    ],
)
def test_configuration_is_accepted_as_mapping_or_text(config: dict[str, str] | str) -> None:
    inputs = ValidationInput(machine=MACHINE, checkpoint=None, kernel_image=None, config=config)
    assert predict_startup(inputs).reason is Reason.UNKNOWN_POLICY


def test_sampled_pod_orders_mark_the_result_order_dependent() -> None:
    entries = {
        str(number): {"c": (Block((0,) if number % 2 else (0, 1), "memory", 1),)}
        for number in range(6)
    }

    result = validate(checkpoint(DEFAULT_STATE, entries))

    assert result.verdict is Verdict.REJECTED
    assert (result.order_dependent, result.other_order) == (True, None)


@pytest.mark.parametrize(
    "entries", [None, {"p": None}, {"p": {"c": None}}, {"p": {"c": [{"numaAffinity": None}]}}]
)
def test_null_in_the_assignments_counts_as_empty(entries: object) -> None:
    state = machine_state_document(DEFAULT_STATE)
    text = of.v3_text({"policyName": "Static", "machineState": state, "entries": entries})

    assert validate(load(text.encode(), minor_version=38)).reason is Reason.EQUAL


def test_negative_numa_node_id_is_rejected_as_another_node() -> None:
    assert (
        validate(checkpoint({**DEFAULT_STATE, -1: node(-1, (-1,))})).reason
        is Reason.NODE_SET_DIFFERS
    )


def test_null_machine_state_is_initialized() -> None:
    text = of.v3_text({"policyName": "Static", "machineState": None})

    assert (
        evaluate(static_node(checkpoint=text.encode(), config=None)).reason is Reason.INITIALIZED
    )


KEP_GATE = {"featureGates": {"MemoryManagerDriftTolerance": True}}
KEP_OPTION = {"memoryManagerPolicyOptions": {DRIFT_TOLERANCE: "auto"}}
PERCENTAGE = {"evictionHard": {"memory.available": "5%"}}
SHRUNK = Machine((NUMANode(0, 8 * GI - (37 << 20), ()), NUMANode(1, 8 * GI, ())), 16 * GI)
DRIFTED = Machine((NUMANode(0, 8 * GI - 4096, ()), NUMANode(1, 8 * GI, ())), 16 * GI)
FIRST_CPU_FORMAT = b'{"policyName":"static","defaultCpuSet":"0","entries":{"id":"1"}}'


@pytest.mark.parametrize(
    ("fields", "version", "expected"),
    [({}, None, False), (KEP_GATE, None, True), (KEP_OPTION, None, True), (KEP_GATE, 37, False)],
)
def test_kep_6232_is_used_if_it_is_configured_for_a_kubelet_that_may_have_it(
    fields: dict[str, Any], version: int | None, *, expected: bool
) -> None:
    assert uses_kep_6232(static_node(fields, kubelet_version=version)) is expected


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({"reservedSystemCPUs": "0"}, True), ({"failSwapOn": False}, False), (None, False)],
)
def test_configuration_is_a_draft_if_it_changes_a_recorded_setting(
    fields: dict[str, Any] | None, *, expected: bool
) -> None:
    inputs = with_coverage(static_node(config=fields), own_config=kubelet_config({}))

    assert is_draft(inputs) is expected


def test_empty_state_file_counts_as_seen() -> None:
    assert seen_state_files(static_node(checkpoint=b"")) == ("memory_manager_state",)


@pytest.mark.parametrize(("given", "expected"), [(None, 35), (36, 36)])
def test_version_in_the_configuration_applies_unless_one_is_given(
    given: int | None, expected: int
) -> None:
    inputs = static_node(config=kubelet_config({}, minor_version=35), kubelet_version=given)

    assert inputs.minor_version == expected


def test_configuration_of_a_kubelet_before_1_26_is_refused() -> None:
    with pytest.raises(InputError, match=r"1\.26"):
        static_node(kubelet_version=25)


def test_new_checkpoint_is_written_only_for_a_valid_configuration() -> None:
    assert evaluate(with_new_checkpoint(static_node(machine=DRIFTED))).reason is Reason.EQUAL
    assert with_new_checkpoint(static_node({"reservedMemory": []})).checkpoint is None


def test_hypothetical_machine_replaces_that_of_the_inputs() -> None:
    assert evaluate(static_node(machine=DRIFTED), machine=static_node().machine).starts


def test_cpu_error_that_rejects_a_partial_configuration_is_reported_once() -> None:
    fields = {"memoryManagerPolicy": "Static", "cpuManagerPolicy": "dynamic"}

    result = evaluate(static_node(config=kubelet_config(fields, is_partial=True)))

    assert (result.reason, result.other_failures) == (Reason.CONFIG_INVALID, ())


@pytest.mark.parametrize(("hides_flags", "codes"), [(False, ["reservation-invalid"]), (True, [])])
def test_removed_cpu_reservation_fails_although_the_state_file_matches(
    codes: list[str], *, hides_flags: bool
) -> None:
    inputs = static_node(
        config=kubelet_config({"cpuManagerPolicy": "static"}, may_hide_reserved_cpu=hides_flags),
        checkpoint=None,
        cpu_checkpoint=b'{"policyName":"static","defaultCpuSet":"0-1"}',
        online_cpus=frozenset({0, 1}),
    )

    result = evaluate(inputs)

    assert [error.code for error in result.other_failures] == codes
    assert ("reservation-invalid" in {item.check for item in result.skipped}) is hides_flags


def test_misspelled_cpu_policy_does_not_make_its_state_file_an_error() -> None:
    inputs = static_node({"cpuManagerPolicy": "None"}, cpu_checkpoint=b'{"policyName":"none"}')

    assert [error.code for error in evaluate(inputs).other_failures] == ["manager-policy-invalid"]


@pytest.mark.parametrize(
    ("changes", "skipped"),
    [
        ({}, set()),
        ({"fields": PERCENTAGE}, set()),
        ({"config": None}, {"kubelet-startup"}),
        ({"config": None, "kubelet_version": 25}, set()),
        ({"checkpoint": None}, {"memory-manager-state"}),
        ({"kernel_image": None}, set()),
        ({"machine": DRIFTED}, set()),
        ({"kernel_image": None, "machine": DRIFTED}, set()),  # too small for a kernel image
        ({"kernel_image": None, "machine": SHRUNK}, {"drift-cause"}),
    ],
)
def test_check_is_skipped_only_if_the_missing_input_would_help(
    changes: dict[str, Any], skipped: set[str]
) -> None:
    result = evaluate(static_node(has_swap=False, cgroup_version=2, **changes))

    assert {item.check for item in result.skipped} == {"cpu-manager-state", *skipped}


@pytest.mark.parametrize(
    ("fields", "skipped"),
    [
        ({}, set()),
        (PERCENTAGE, {"reserved-memory-total"}),
        (PERCENTAGE | {"memoryManagerPolicy": "None"}, set()),
    ],
)
def test_unknown_machine_skips_the_checks_that_need_its_size(
    fields: dict[str, Any], skipped: set[str]
) -> None:
    result = evaluate(with_coverage(static_node(fields, checkpoint=None), machine_known=False))

    checks = {item.check for item in result.skipped if item.needs == "numa-topology"}
    assert checks == {"reservation-fits-machine", "numa-node-limit", *skipped}
    assert (result.starts, result.file_rewritten) == (True, False)


@pytest.mark.parametrize(
    ("changes", "subjects"),
    [
        ({}, []),
        ({"kubelet_version": 36}, []),
        ({"drift_tolerance": "auto"}, []),
        ({"config": None}, ["taken from the checkpoint"]),
        ({"config": None, "checkpoint": None}, ["Static"]),
        ({"fields": {"unheard": 1}}, ["unheard"]),
        ({"fields": KEP_OPTION}, ["memoryManagerPolicyOptions"]),
        ({"fields": KEP_GATE}, []),
        ({"fields": KEP_GATE, "drift_tolerance": "auto"}, ["MemoryManagerDriftTolerance"]),
        ({"cpu_checkpoint": FIRST_CPU_FORMAT}, []),
        ({"cpu_checkpoint": FIRST_CPU_FORMAT, "kubelet_version": 36}, ["cpu_manager_state"]),
        ({"cpu_checkpoint": FIRST_CPU_FORMAT, "kubelet_version": None}, []),  # This is UNKNOWN.
    ],
)
def test_assumed_or_ignored_input_gets_a_note_unless_it_is_an_error(
    changes: dict[str, Any], subjects: list[str]
) -> None:
    for note, subject in zip(input_notes(static_node(**changes)), subjects, strict=True):
        assert subject in note.message


@pytest.mark.parametrize("name", ["null table", "null node"])
def test_null_in_the_machine_state_panics_without_a_configuration(name: str) -> None:
    inputs = static_node(checkpoint=str(FILES[name]).encode(), config=None)

    assert evaluate(inputs).reason is Reason.KUBELET_WOULD_PANIC
