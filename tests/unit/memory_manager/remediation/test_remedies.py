"""Tests for the remedy that each cause of a failed start gets."""

from typing import Any

import pytest

from memqos.core import parse_iomem
from memqos.kubelet.config import parse_kubelet_config, with_source
from memqos.kubelet.validation.rejections import UNPINNED
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_manager.remediation.advisor import advise, advise_with_excess, complete_remedy
from memqos.memory_manager.remediation.later_failures import later_failures
from memqos.memory_manager.remediation.mismatch import explain_large_drift
from memqos.memory_manager.remediation.remedy import Action, Remedy, ToleranceOutcome
from memqos.memory_manager.remediation.resets import reset_needs_drain
from memqos.memory_manager.startup.inputs import ValidationInput, with_coverage
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.reporting.advice import AdviceType
from memqos.reporting.missing_inputs import MissingInput
from tests.support.inputs.vectors import v3_text
from tests.support.memory_manager.static_node import (
    GIB,
    IOMEM,
    MIB,
    checkpoint,
    machine,
    reserved_memory,
    static_node,
    vector_node,
)


MEMORY, CPU = "memory_manager_state", "cpu_manager_state"
DRIFTED = machine((-40 * MIB, 40 * MIB))
KDUMP_512MI = parse_iomem(f"{IOMEM}4f000000-6effffff : Crash kernel")
DAMAGED_CPU_STATE: dict[str, Any] = {"cpu_checkpoint": b"{", "online_cpus": frozenset({0, 1})}
STATIC_CPU = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}
POLICY_NONE = {"memoryManagerPolicy": "None"}
MISSPELLED = {"memoryManagerPolicy": "static"}
RECORDED = {"reservedMemory": reserved_memory("1Gi")}
LARGER = {"systemReserved": {"memory": "1948Mi"}, "reservedMemory": reserved_memory("2Gi")}
EXCESSIVE = {"systemReserved": {"memory": "20380Mi"}, "reservedMemory": reserved_memory("20Gi")}


def remedy_for(inputs: ValidationInput) -> Remedy:
    """Validate a node, and return the remedy."""
    remedy = advise(inputs, predict_startup(inputs))
    assert remedy.explanation
    return remedy


@pytest.mark.parametrize(
    ("fields", "changes", "action", "files", "needs_drain"),
    [
        ({}, {}, Action.RESET, (CPU,), False),
        (STATIC_CPU, {}, Action.RESET, (CPU,), True),
        ({}, {"checkpoint": b"{"}, Action.RESET, (MEMORY, CPU), True),
        (STATIC_CPU | POLICY_NONE, {"checkpoint": b"{"}, Action.RESET, (MEMORY, CPU), True),
        (POLICY_NONE, {"checkpoint": b"{"}, Action.RESET, (MEMORY, CPU), False),
        ({}, {"machine": DRIFTED}, Action.REBASELINE, (CPU,), False),
    ],
)
def test_node_is_drained_if_any_discarded_file_has_a_static_policy(
    fields: dict[str, Any],
    changes: dict[str, Any],
    action: Action,
    files: tuple[str, ...],
    *,
    needs_drain: bool,
) -> None:
    remedy = remedy_for(static_node(fields, **DAMAGED_CPU_STATE, **changes))

    assert (remedy.action, remedy.state_files, remedy.needs_drain) == (action, files, needs_drain)


def test_leaving_a_static_policy_needs_a_drain() -> None:
    remedy = remedy_for(static_node(POLICY_NONE))

    assert (remedy.action, remedy.needs_drain, remedy.what_if) == (Action.RESET, True, ())
    assert remedy.side_effects == (UNPINNED,)
    assert reset_needs_drain(static_node(cpu_checkpoint=b'{"policyName":"static"'), CPU)


def test_unknown_policy_needs_a_drain_unless_no_guaranteed_pod_runs() -> None:
    inputs = static_node(config=None, checkpoint=b"{")

    assert reset_needs_drain(inputs)
    assert not reset_needs_drain(with_coverage(inputs, may_run_guaranteed_pods=False))


@pytest.mark.parametrize("damage", [{"checkpoint": b"{"}, DAMAGED_CPU_STATE])
def test_no_file_is_discarded_if_an_input_was_assumed(damage: dict[str, Any]) -> None:
    inputs = with_coverage(static_node(**damage), missing_inputs=(MissingInput.KUBELET_CONFIG,))

    remedy = remedy_for(inputs)

    assert (remedy.action, remedy.state_files) == (Action.INVESTIGATE, ())


@pytest.mark.parametrize(
    ("data", "action"),
    [
        (b"", Action.RESET),
        (b"\0\0\0", Action.RESET),
        (b"{}", Action.RESET),
        (b'{"policyName":"Sta', Action.RESET),
        (b'{"policyName":"none","defaultCpuSet":"","checksum":1353318690}', Action.INVESTIGATE),
        (b"root:x:0:0", Action.INVESTIGATE),
    ],
)
def test_unreadable_file_is_discarded_only_if_it_can_be_the_checkpoint(
    data: bytes, action: Action
) -> None:
    assert remedy_for(static_node(checkpoint=data)).action is action


@pytest.mark.parametrize(
    ("fields", "changes", "action", "expected"),
    [
        (MISSPELLED, {}, Action.CONFIGURE, {"memoryManagerPolicy": "Static"}),
        ({"reservedMemory": reserved_memory("2Gi")}, {}, Action.CONFIGURE, RECORDED),
        ({"reservedMemory": reserved_memory("512Mi", "512Mi")}, {}, Action.CONFIGURE, RECORDED),
        (
            {"reservedMemory": reserved_memory("512Mi", "512Mi")},
            {"machine": DRIFTED},
            Action.REBASELINE,
            RECORDED,
        ),
        (LARGER, {}, Action.RESET, {}),
        ({}, {"has_swap": True}, Action.CONFIGURE, {"failSwapOn": False}),
        (
            MISSPELLED,
            {"has_swap": True, "checkpoint": b"{"},
            Action.RESET,
            {"memoryManagerPolicy": "Static", "failSwapOn": False},
        ),
    ],
)
def test_remedy_has_every_change_that_the_next_start_needs(
    fields: dict[str, Any], changes: dict[str, Any], action: Action, expected: dict[str, Any]
) -> None:
    remedy = remedy_for(static_node(fields, **changes))

    assert (remedy.action, remedy.fields) == (action, expected)
    assert remedy.needs_drain is (action is Action.RESET)


@pytest.mark.parametrize(
    ("changes", "action"),
    [
        ({}, Action.CONFIGURE),
        ({"machine": DRIFTED}, Action.REBASELINE),
        ({"machine": machine(pages=0)}, Action.RESET),
    ],
)
def test_excessive_reservation_returns_to_the_recorded_one(
    changes: dict[str, Any], action: Action
) -> None:
    remedy = advise_with_excess(static_node(EXCESSIVE, **changes))

    assert remedy.action is action
    assert remedy.fields == {"systemReserved": {"memory": "924Mi"}, **RECORDED}
    assert remedy.what_if[0].verdict is Verdict.REJECTED


@pytest.mark.parametrize("fields", [{}, MISSPELLED])
def test_memory_lost_to_kdump_is_rebaselined_with_that_tolerance(fields: dict[str, Any]) -> None:
    remedy = remedy_for(
        static_node(fields, machine=machine((-512 * MIB, 0)), kernel_image=KDUMP_512MI)
    )

    assert (remedy.action, remedy.tolerance) == (Action.REBASELINE, "512Mi")


@pytest.mark.parametrize(
    ("lost_mib", "cause"), [(40, "main of pod db holds 30Mi"), (200, "-200Mi"), (512, "kdump")]
)
def test_drift_that_leaves_no_room_for_a_pinned_container_needs_a_reset(
    lost_mib: int, cause: str
) -> None:
    state = v3_text(checkpoint(pinned=6 * GIB - 10 * MIB)).encode()
    shrunk = machine((-lost_mib * MIB, 0))

    remedy = remedy_for(static_node(checkpoint=state, machine=shrunk, kernel_image=KDUMP_512MI))

    assert remedy.action is Action.RESET
    assert cause in remedy.explanation


@pytest.mark.parametrize("fields", [{}, MISSPELLED])
def test_small_drift_is_rechecked_if_the_kernel_image_is_unknown(fields: dict[str, Any]) -> None:
    small = remedy_for(static_node(fields, machine=machine((-256 * MIB, 0)), kernel_image=None))
    large = remedy_for(static_node(fields, machine=machine((-257 * MIB, 0)), kernel_image=None))

    assert (small.action, small.needs_recheck) == (Action.INVESTIGATE, True)
    assert (large.action, large.needs_recheck) == (Action.RESET, False)


def test_drift_is_large_above_the_automatic_tolerance() -> None:
    assert explain_large_drift(-108 * MIB, parse_iomem(IOMEM)) is None
    assert "108Mi" in str(explain_large_drift(109 * MIB, parse_iomem(IOMEM)))


def test_simulated_tolerance_does_not_prevent_a_rebaseline() -> None:
    remedy = remedy_for(static_node(machine=DRIFTED, drift_tolerance="1Mi"))

    assert (remedy.action, remedy.tolerance) == (Action.REBASELINE, None)


def test_configured_tolerance_that_is_too_small_becomes_auto() -> None:
    fields = {
        "featureGates": {"MemoryManagerDriftTolerance": True},
        "memoryManagerPolicyOptions": {"memory-drift-tolerance": "1Mi"},
    }

    remedy = remedy_for(static_node(fields, machine=DRIFTED, kubelet_version=None))

    assert remedy.action is Action.CONFIGURE
    assert remedy.fields == {"memoryManagerPolicyOptions": {"memory-drift-tolerance": "auto"}}


def test_each_alternative_tolerance_has_its_verdict() -> None:
    assert remedy_for(static_node(machine=machine((-256 * MIB, 0)))).what_if == (
        ToleranceOutcome("off", Verdict.REJECTED, Reason.TOTAL_DIFFERS),
        ToleranceOutcome("auto", Verdict.REJECTED, Reason.DRIFT_EXCEEDS_TOLERANCE),
        ToleranceOutcome("268435456", Verdict.TOLERATED, Reason.DRIFT_WITHIN_TOLERANCE),
    )


@pytest.mark.parametrize("drift", [0, 256 * MIB + 1])
def test_unknown_needless_or_unsafe_tolerance_is_not_offered(drift: int) -> None:
    inputs = static_node(
        machine=machine((drift, 0)), kernel_image=parse_iomem("0-0 : Kernel code")
    )

    assert [item.option for item in remedy_for(inputs).what_if] == ["off"]


def test_pod_level_assignments_are_kept_by_enabling_their_gate() -> None:
    document = checkpoint(pinned=2 * GIB)
    document["podEntries"] = {"db": {"memoryBlocks": document["entries"]["db"]["main"]}}
    document["entries"] = checkpoint(pinned=GIB)["entries"]
    fields = {"featureGates": {"PodLevelResourceManagers": False}}

    remedy = remedy_for(static_node(fields, checkpoint=v3_text(document).encode()))

    assert remedy.action is Action.CONFIGURE
    assert remedy.fields == {"featureGates": {"PodLevelResourceManagers": True}}


def test_reset_of_overlapping_numa_groups_is_a_workaround() -> None:
    remedy = remedy_for(vector_node("derived/order-dependent-fit-a"))

    assert (remedy.action, remedy.type) == (Action.RESET, AdviceType.WORKAROUND)


@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("unit-start/state-misses-numa-node", "NUMA node 1 was added"),
        ("derived/node-removed", "NUMA node 1 was removed"),
        ("derived/hugepage-size-appears", "hugepages-2Mi was added"),
        ("derived/zero-size-block-missing-resource", "hugepages-1Gi on NUMA node 0"),
        ("derived/allocatable-tampered-within-bound", "allocatable"),
        ("derived/assignment-removed-by-hand", "do not add up"),
    ],
)
def test_change_other_than_drift_needs_a_reset(name: str, cause: str) -> None:
    remedy = remedy_for(vector_node(name))

    assert (remedy.action, remedy.state_files, remedy.side_effects) == (
        Action.RESET,
        (MEMORY,),
        (),
    )
    assert cause in remedy.explanation


def test_overridden_gate_is_disabled_if_only_the_container_assignments_add_up() -> None:
    document = checkpoint(pinned=GIB)
    document["podEntries"] = {"db": {"memoryBlocks": checkpoint(2 * GIB)["entries"]["db"]["main"]}}
    state, gates = v3_text(document).encode(), {"PodLevelResourceManagers": True}

    remedy = remedy_for(static_node(MISSPELLED, checkpoint=state, feature_gates=gates))

    assert remedy.action is Action.CONFIGURE
    assert remedy.fields["featureGates"] == {"PodLevelResourceManagers": False}


def test_unknown_gate_is_removed() -> None:
    remedy = remedy_for(static_node({"featureGates": {"Unheard": True}}))

    assert (remedy.action, remedy.fields) == (Action.CONFIGURE, {"featureGates": {}})


def test_wrong_total_is_explained_with_its_parts() -> None:
    remedy = remedy_for(static_node({"reservedMemory": reserved_memory("2Gi")}))

    assert "924Mi systemReserved + 100Mi evictionHard" in remedy.explanation


def test_rejected_setting_without_a_configuration_to_edit_is_investigated() -> None:
    remedy = remedy_for(vector_node("report-website-32705/lower-case-policy"))

    assert (remedy.action, remedy.fields) == (Action.INVESTIGATE, {})


def test_correction_that_leads_to_a_reset_keeps_its_side_effects() -> None:
    remedy = remedy_for(static_node({"memoryManagerPolicy": "none"}))

    assert (remedy.action, remedy.fields) == (Action.RESET, POLICY_NONE)
    assert remedy.side_effects == (UNPINNED,)


def test_checkpoint_that_records_an_excessive_reservation_gets_no_reset_yet() -> None:
    document = checkpoint()
    document["machineState"]["0"]["memoryMap"]["memory"]["systemReserved"] = 20 * GIB

    remedy = advise_with_excess(
        static_node(EXCESSIVE, checkpoint=v3_text(document).encode(), machine=DRIFTED)
    )

    assert (remedy.action, remedy.fields, remedy.needs_drain) == (Action.CONFIGURE, {}, False)


def test_inconsistent_checkpoint_is_reset_even_if_the_kernel_image_is_unknown() -> None:
    document = checkpoint()
    document["machineState"]["0"]["memoryMap"]["memory"]["allocatable"] += MIB

    remedy = remedy_for(
        static_node(
            checkpoint=v3_text(document).encode(), kernel_image=None, drift_tolerance="8Mi"
        )
    )

    assert remedy.action is Action.RESET


def test_excessive_reservation_gets_words_before_the_first_start() -> None:
    remedy = remedy_for(static_node(EXCESSIVE, checkpoint=None))

    assert (remedy.action, remedy.fields) == (Action.CONFIGURE, {})
    assert "systemReserved" in remedy.instructions[0]


def test_total_that_another_file_may_complete_does_not_block_a_correction() -> None:
    drop_in = with_source(parse_kubelet_config(MISSPELLED | RECORDED), is_partial=True)
    fields = {"memoryManagerPolicy": "Static"}
    correction = Remedy(action=Action.CONFIGURE, explanation="", fields=fields)

    remedy = complete_remedy(static_node(config=drop_in, checkpoint=None), correction)

    assert (remedy.action, remedy.fields) == (Action.CONFIGURE, fields)


def test_correction_keeps_an_overridden_gate() -> None:
    document = checkpoint(pinned=2 * GIB)
    document["podEntries"] = {"db": {"memoryBlocks": document["entries"]["db"]["main"]}}
    document["entries"] = checkpoint(pinned=GIB)["entries"]
    state, gates = v3_text(document).encode(), {"PodLevelResourceManagers": True}

    remedy = remedy_for(static_node(checkpoint=state, feature_gates=gates, has_swap=True))

    assert remedy.fields == {"failSwapOn": False}


def test_total_that_another_file_may_complete_does_not_hide_another_error() -> None:
    fields = {"memoryManagerPolicy": "Static", "featureGates": {"Unheard": True}}
    drop_in = with_source(parse_kubelet_config(fields | RECORDED), is_partial=True)
    correction = Remedy(action=Action.CONFIGURE, explanation="", side_effects=("An effect.",))

    remedy = complete_remedy(static_node(config=drop_in, checkpoint=None), correction)

    assert (remedy.fields, remedy.side_effects) == ({"featureGates": {}}, ("An effect.",))


@pytest.mark.parametrize(
    ("drifts_mib", "cause"),
    [
        ((-900, 0), "too large"),
        ((0, -900), "too large"),
        ((-512, 0), "kdump"),
        ((-40, 40), "KASLR"),
    ],
)
def test_changed_reservation_does_not_hide_the_cause_of_a_drift(
    drifts_mib: tuple[int, int], cause: str
) -> None:
    changed = machine((drifts_mib[0] * MIB, drifts_mib[1] * MIB))

    remedy = remedy_for(static_node(LARGER, machine=changed, kernel_image=KDUMP_512MI))

    assert remedy.action is Action.RESET
    assert cause in remedy.explanation
    assert remedy.has_lost_memory is (cause == "too large")
    assert "reservedMemory" in remedy.explanation


def test_excess_is_found_behind_a_misspelled_policy_and_a_rejected_checkpoint() -> None:
    inputs = static_node(MISSPELLED | EXCESSIVE)

    failures = later_failures(inputs, predict_startup(inputs), remedy_for(inputs))

    assert [bool(failure.excess) for failure, _ in failures] == [False, True]


def test_container_that_only_the_correction_displaces_is_no_later_failure() -> None:
    state = v3_text(checkpoint(pinned=6 * GIB)).encode()
    inputs = static_node(
        {"systemReserved": {"memory": "3996Mi"}}, checkpoint=state, drift_tolerance="auto"
    )
    remedy = remedy_for(inputs)

    assert remedy.action is Action.RESET
    assert list(later_failures(inputs, predict_startup(inputs), remedy)) == []


def test_checksum_that_only_1_36_accepts_is_not_called_damage() -> None:
    state = b'{"policyName":"static","machineState":{},"entries":{},"checksum":366612212}'

    remedy = remedy_for(static_node(checkpoint=state))

    assert remedy.action is Action.RESET
    assert "1.36" in remedy.explanation
    assert "damaged" not in remedy.explanation


def test_reservation_that_still_differs_without_its_excess_needs_a_reset() -> None:
    inputs = static_node(LARGER | {"kubeReserved": {"hugepages-2Mi": "20Gi"}}, kubelet_version=38)

    remedy = advise_with_excess(inputs)

    assert (remedy.action, remedy.fields) == (Action.RESET, {"kubeReserved": {}})
    assert "corrected reservedMemory" in remedy.explanation
