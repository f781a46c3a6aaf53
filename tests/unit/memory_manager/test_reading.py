"""Tests for assessing what was read from a node."""

from pathlib import Path

import pytest
from attrs import evolve

from memqos.adapters import read_validation_input
from memqos.findings import Note
from memqos.memory_manager.machine import Machine
from memqos.memory_manager.prediction import OtherMachineError
from memqos.memory_manager.reading import NodeReading, assess
from memqos.memory_manager.validate import coverage_of


NODE = read_validation_input(Path(__file__).parents[3] / "examples/kep-6232")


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
        (NodeReading(inputs=NODE, is_other_root=True, is_collected=True), ("kubelet-version",)),
        (
            NodeReading(inputs=evolve(NODE, config=None), is_other_root=True),
            ("kubelet-config", "kubelet-version"),
        ),
    ],
)
def test_only_a_partial_copy_lacks_inputs(reading: NodeReading, missing: tuple[str, ...]) -> None:
    inputs, _ = assess(reading)

    assert coverage_of(inputs).missing_inputs == missing


def test_kernel_image_matters_only_under_the_static_policy() -> None:
    note = Note("the addresses are hidden")
    unmanaged = evolve(NODE, config={"memoryManagerPolicy": "None"})

    assert assess(NodeReading(inputs=NODE, image_note=note))[1] == (note,)
    assert assess(NodeReading(inputs=unmanaged, image_note=note))[1] == ()
