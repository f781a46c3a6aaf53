"""Tests for deciding whether a verdict depends on a fact that memqos did not read."""

from typing import Any

import pytest

from memqos.core import parse_iomem
from memqos.kubelet.faults import DecodeFault
from memqos.memory_manager.checkpoint.encoder import encode_v3
from memqos.memory_manager.policy.machine import Machine, NUMANode
from memqos.memory_manager.startup.assumed_version import (
    choose_version,
    depends_on_version,
    startup_uncertainty,
)
from memqos.memory_manager.startup.inputs import ValidationInput, with_coverage
from memqos.memory_manager.startup.prediction import (
    OtherMachineError,
    predict_startup,
    require_matching_machine,
    require_verdict,
)
from memqos.memory_manager.startup.reading import fails_on_any_machine
from memqos.memory_manager.startup.validate import evaluate, hidden_excess
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, MissingInputError
from tests.support.inputs.vectors import content, v3_text
from tests.support.memory_manager.static_node import (
    GIB,
    MIB,
    checkpoint,
    kubelet_config,
    machine,
    reserved_memory,
    static_node,
)


STATIC_STATE = encode_v3(content(checkpoint())).encode()
NONE_STATE = v3_text({"policyName": "None"}).encode()
STATIC = {"memoryManagerPolicy": "Static"}
#: kubelet 1.36 removed this gate.
REMOVED_GATE = {"featureGates": {"MemoryManager": True}}
UNKNOWN_GATE = {"featureGates": {"Unheard": True}}
EXCESSIVE = {"systemReserved": {"memory": "20380Mi"}, "reservedMemory": reserved_memory("20Gi")}
PARTIAL = {"is_partial": True}
POOL = {"is_partial": True, "is_pool": True}
INCOMPLETE = "needs complete-kubelet-config"


def outcome(inputs: ValidationInput) -> str:
    """Return "starts", "fails", or the input that the verdict needs."""
    try:
        return "starts" if predict_startup(inputs).starts else "fails"
    except MissingInputError as error:
        return f"needs {error.needs}"


def test_node_without_files_has_a_verdict_only_for_an_error_or_a_first_start() -> None:
    empty = static_node(config=None, checkpoint=None)

    require_verdict(empty)
    assert predict_startup(empty, first_start=True).starts
    assert outcome(empty) == "needs kubelet-config"
    assert outcome(static_node(config=None, checkpoint=None, cpu_checkpoint=b"{")) == "fails"


@pytest.mark.parametrize(
    ("source", "state", "is_node", "expected"),
    [
        pytest.param({}, STATIC_STATE, False, "fails", id="complete"),
        pytest.param(PARTIAL, None, False, INCOMPLETE, id="partial"),
        pytest.param(PARTIAL, STATIC_STATE, False, INCOMPLETE, id="partial-and-static-checkpoint"),
        pytest.param(PARTIAL, NONE_STATE, False, "starts", id="partial-and-matching-checkpoint"),
        pytest.param(PARTIAL, b"{", False, "fails", id="partial-and-damaged-checkpoint"),
        pytest.param(POOL, None, False, "starts", id="pool"),
        pytest.param(POOL, None, True, INCOMPLETE, id="pool-on-a-node"),
        pytest.param({"is_pool": True}, None, True, "starts", id="complete-pool-on-a-node"),
        pytest.param(
            {"is_pool": True, "missing_files": ("a.conf",)},
            None,
            False,
            INCOMPLETE,
            id="pool-with-a-missing-file",
        ),
    ],
)
def test_omitted_policy_is_none_only_if_no_other_file_can_set_it(
    source: dict[str, Any], state: bytes | None, expected: str, *, is_node: bool
) -> None:
    inputs = static_node(config=kubelet_config({}, **source), checkpoint=state)

    assert outcome(with_coverage(inputs, is_node=is_node)) == expected


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"memoryManagerPolicy": "None"}, "starts"),
        (UNKNOWN_GATE, "fails"),
        ({"cpuManagerPolicy": "dynamic"}, "fails"),
        (STATIC | {"reservedMemory": reserved_memory("100Mi")}, "starts"),
        (STATIC | {"reservedMemory": reserved_memory("1Gi")}, INCOMPLETE),
        (STATIC | {"reservedMemory": reserved_memory("1Gi", "1Gi", "1Gi")}, "fails"),
        (STATIC | UNKNOWN_GATE, "fails"),
    ],
)
def test_partial_configuration_fails_only_if_no_other_file_can_correct_it(
    fields: dict[str, Any], expected: str
) -> None:
    config = kubelet_config(fields, is_partial=True)

    assert outcome(static_node(config=config, checkpoint=None)) == expected


def test_omitted_policy_does_not_hide_the_uncertainty_about_another_setting() -> None:
    fields = {"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}
    inputs = static_node(config=kubelet_config(fields, is_partial=True), checkpoint=None)

    (uncertainty,) = predict_startup(inputs).unchecked

    assert uncertainty.needs is MissingInput.COMPLETE_KUBELET_CONFIG


def test_reservation_that_a_tool_adds_is_needed_even_with_an_unknown_numa_node() -> None:
    fields = STATIC | {"reservedMemory": reserved_memory("1Gi", "1Gi", "1Gi")}
    config = kubelet_config(fields, added_reservations=("kubeReserved",))

    assert outcome(static_node(config=config)) == "needs reservations"


def test_checkpoint_without_a_configuration_is_not_uncertain() -> None:
    assert startup_uncertainty(static_node(config=None)) is None


def test_undecodable_configuration_fails_although_its_settings_are_unknown() -> None:
    fault = DecodeFault(file="config.yaml", problem="a tab is not allowed", fix="Use spaces.")

    assert outcome(static_node(config=kubelet_config({}, faults=(fault,)))) == "fails"


@pytest.mark.parametrize(("hugepages", "expected"), [(None, "needs numa-topology"), ((), "fails")])
def test_recorded_hugepages_are_missing_only_if_the_pools_were_read(
    hugepages: tuple[()] | None, expected: str
) -> None:
    nodes = (NUMANode(0, 8 * GIB, hugepages), NUMANode(1, 8 * GIB, hugepages))

    assert outcome(static_node(machine=Machine(nodes, 16 * GIB))) == expected


@pytest.mark.parametrize(
    ("iomem", "tolerance", "lost_mib", "expected"),
    [
        pytest.param(None, "auto", 40, "needs iomem", id="not-read"),
        pytest.param("0-0 : Kernel code\n", "auto", 40, "needs iomem", id="hidden"),
        pytest.param(None, "auto", 0, "starts", id="no-drift"),
        pytest.param(None, "8Mi", 40, "fails", id="explicit-tolerance"),
        pytest.param(None, "auto", 5121, "fails", id="no-room-for-the-pinned-container"),
    ],
)
def test_kernel_image_is_needed_only_if_its_size_decides_the_verdict(
    iomem: str | None, tolerance: str, lost_mib: int, expected: str
) -> None:
    inputs = static_node(
        machine=machine((-lost_mib * MIB, 0)),
        kernel_image=parse_iomem(iomem) if iomem else None,
        drift_tolerance=tolerance,
    )

    assert outcome(inputs) == expected


@pytest.mark.parametrize(
    ("fields", "changes", "is_node", "expected"),
    [
        pytest.param({}, {}, True, 37, id="default-starts"),
        pytest.param(REMOVED_GATE, {}, True, 35, id="newest-that-starts"),
        pytest.param(
            {},
            {"has_swap": True, "cpu_checkpoint": v3_text({"policyName": "none"}).encode()},
            True,
            37,
            id="fewest-errors",
        ),
        pytest.param(REMOVED_GATE, {}, False, 37, id="files-without-a-node"),
        pytest.param(
            REMOVED_GATE, {"machine": machine((MIB, 0))}, True, 35, id="accepts-the-configuration"
        ),
        pytest.param(
            {}, {"has_swap": True, "cpu_checkpoint": b"{"}, True, 37, id="all-fail-alike"
        ),
    ],
)
def test_node_of_unknown_version_gets_the_one_that_objects_the_least(
    fields: dict[str, Any], changes: dict[str, Any], expected: int, *, is_node: bool
) -> None:
    inputs = static_node(fields, checkpoint=STATIC_STATE, kubelet_version=None, **changes)

    assert choose_version(with_coverage(inputs, is_node=is_node)).minor_version == expected


@pytest.mark.parametrize(
    ("version", "coverage", "needs"),
    [
        (35, {}, None),
        (None, {}, None),
        (None, {"assumed_version": 35}, MissingInput.KUBELET_VERSION),
        (35, {"config_gap": Note("unreadable", MissingInput.DROP_INS)}, MissingInput.DROP_INS),
    ],
)
def test_start_is_uncertain_after_a_chosen_version_or_an_unread_file(
    version: int | None, coverage: dict[str, Any], needs: MissingInput | None
) -> None:
    inputs = static_node(REMOVED_GATE, checkpoint=STATIC_STATE, kubelet_version=version)

    uncertainty = startup_uncertainty(with_coverage(inputs, **coverage))

    assert (uncertainty.needs if uncertainty else None) is needs


@pytest.mark.parametrize(
    ("stated", "coverage", "state", "is_uncertain"),
    [
        pytest.param(None, {}, None, True, id="configuration-alone"),
        pytest.param(None, {}, NONE_STATE, False, id="checkpoint"),
        pytest.param(None, {"is_node": True}, None, False, id="node"),
        pytest.param(99, {}, None, False, id="states-that-version"),
        pytest.param(99, {"installed_version": 37}, None, True, id="older-version-installed"),
    ],
)
def test_feature_gate_is_uncertain_only_for_an_upgrade_to_an_unknown_release(
    stated: int | None, coverage: dict[str, Any], state: bytes | None, *, is_uncertain: bool
) -> None:
    config = kubelet_config({"featureGates": {"MemoryQoS": True}}, minor_version=stated)
    inputs = static_node(config=config, checkpoint=state, kubelet_version=99)

    assert (startup_uncertainty(with_coverage(inputs, **coverage)) is not None) is is_uncertain


@pytest.mark.parametrize(
    ("fields", "changes", "is_node", "expected"),
    [
        ({}, {}, False, False),
        (
            {
                "topologyManagerPolicy": "restricted",
                "topologyManagerPolicyOptions": {"max-allowable-numa-nodes": "9"},
            },
            {"machine": machine((0,) * 9)},
            False,
            False,
        ),  # since 1.31, so in every supported release
        (REMOVED_GATE, {}, True, True),
        (REMOVED_GATE, {"drift_tolerance": "auto"}, False, False),
        ({"featureGates": {"PodLevelResourceManagers": True}}, {}, False, True),  # since 1.36
        ({"featureGates": {"PodLevelResourceManagers": True}}, {}, True, False),
        ({"memorySwap": {"swapBehavior": "UnlimitedSwap"}}, {}, False, True),  # up to 1.29
    ],
)
def test_result_depends_on_the_version_if_another_release_decides_otherwise(
    fields: dict[str, Any], changes: dict[str, Any], *, is_node: bool, expected: bool
) -> None:
    files = static_node(fields, checkpoint=None, kubelet_version=None, **changes)
    inputs = with_coverage(files, is_node=is_node)

    assert depends_on_version(inputs, evaluate(inputs)) is expected


@pytest.mark.parametrize(
    ("fields", "state", "is_hidden"),
    [(EXCESSIVE, b"{", True), (EXCESSIVE, None, False), ({}, b"{", False)],
)
def test_rejected_checkpoint_hides_an_excessive_reservation(
    fields: dict[str, Any], state: bytes | None, *, is_hidden: bool
) -> None:
    inputs = static_node(fields, checkpoint=state)

    assert (hidden_excess(inputs, evaluate(inputs)) is not None) is is_hidden


def test_switch_to_the_static_policy_fails_on_any_machine() -> None:
    static = kubelet_config(STATIC)

    assert fails_on_any_machine(NONE_STATE, static)
    assert not fails_on_any_machine(STATIC_STATE, static)
    assert not fails_on_any_machine(None, static)
    assert not fails_on_any_machine(NONE_STATE, kubelet_config({}))
    assert not fails_on_any_machine(NONE_STATE, None)


def test_only_a_failure_that_depends_on_the_memory_points_to_another_machine() -> None:
    require_matching_machine(static_node())
    require_matching_machine(static_node(checkpoint=b"{"))

    with pytest.raises(OtherMachineError):
        require_matching_machine(
            static_node(config=kubelet_config(EXCESSIVE), checkpoint=NONE_STATE)
        )


def test_pools_are_not_needed_if_the_checkpoint_records_no_hugepages() -> None:
    document = checkpoint()
    document["machineState"]["0"]["memoryMap"] = {}
    topology = Machine((NUMANode(0, 8 * GIB, None), machine().nodes[1]), 16 * GIB)

    assert outcome(static_node(machine=topology, checkpoint=v3_text(document).encode())) == "fails"
