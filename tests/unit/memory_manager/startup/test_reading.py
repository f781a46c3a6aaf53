"""Tests for assessing what was read from a node."""

from pathlib import Path

import pytest
from attrs import evolve

from memqos.adapters import read_validation_input
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.startup.inputs import with_coverage
from memqos.memory_manager.startup.prediction import OtherMachineError
from memqos.memory_manager.startup.reading import NodeReading, assess, assess_reservation
from memqos.reporting.findings import Note
from tests.support.memory_manager.static_node import machine, static_node


EXAMPLE = Path(__file__).parents[4] / "examples/kep-6232"
NODE = evolve(read_validation_input(EXAMPLE), kubelet_version=None)


def test_mismatch_on_a_machine_without_kubelet_raises() -> None:
    one_node = Machine(NODE.machine.nodes[:1], NODE.machine.capacity_bytes)

    for inputs in (evolve(NODE, drift_tolerance="off"), evolve(NODE, machine=one_node)):
        with pytest.raises(OtherMachineError):
            assess(NodeReading(inputs=inputs, uses_local_machine=True, has_run_kubelet=False))


@pytest.mark.parametrize(
    ("reading", "missing"),
    [
        (NodeReading(inputs=evolve(NODE, config=None)), ()),
        (NodeReading(inputs=NODE, is_other_root=True), ()),
        (NodeReading(inputs=static_node(), is_other_root=True, is_collected=True), ()),
        (NodeReading(inputs=NODE, is_other_root=True, is_collected=True), ("kubelet-version",)),
        (
            NodeReading(inputs=evolve(NODE, config=None), is_other_root=True),
            ("kubelet-config", "kubelet-version"),
        ),
    ],
)
def test_only_a_partial_copy_lacks_inputs(reading: NodeReading, missing: tuple[str, ...]) -> None:
    inputs, _ = assess(reading)

    assert inputs.coverage.missing_inputs == missing


def test_kernel_image_matters_only_under_the_static_policy() -> None:
    note = Note("the addresses are hidden")
    unmanaged = evolve(NODE, config={"memoryManagerPolicy": "None"})

    assert assess(NodeReading(inputs=NODE, image_note=note))[1] == (note,)
    assert assess(NodeReading(inputs=unmanaged, image_note=note))[1] == ()


@pytest.mark.parametrize("is_local_node", [True, False])
def test_mismatch_is_accepted_on_a_node_or_with_a_given_machine(*, is_local_node: bool) -> None:
    inputs = static_node(machine=machine((4096, 0)))
    reading = NodeReading(
        inputs=inputs, uses_local_machine=is_local_node, has_run_kubelet=is_local_node
    )

    assert assess(reading)[0] == inputs


def test_notes_about_the_checkpoint_and_the_kernel_need_a_machine() -> None:
    note = Note("a file is unreadable")
    reading = NodeReading(inputs=NODE, checkpoint_notes=(note,))
    unknown = with_coverage(NODE, machine_known=False)

    assert assess(reading)[1] == (note,)
    assert assess(evolve(reading, inputs=unknown, image_note=note))[1] == ()


def test_reservation_uses_the_recorded_machine_only_if_the_real_one_is_unknown() -> None:
    known = static_node(machine=machine((4096, 0)))
    unknown = with_coverage(known, machine_known=False)

    assert assess_reservation(known).machine == known.machine
    assert assess_reservation(unknown).machine == machine()
    assert assess_reservation(evolve(unknown, checkpoint=None)).machine == known.machine
