"""Tests of the public `reserve_memory`."""

from typing import Any

import pytest

from memqos import Machine, NUMANode, Status, ValidationInput, reserve_memory, validate_checkpoint
from memqos.errors import InputError


GIB = 2**30
MACHINE = Machine((NUMANode(0, 8 * GIB, ()), NUMANode(1, 8 * GIB, ())), 16 * GIB)
RELATIVE = {
    "memoryManagerPolicy": "Static",
    "evictionHard": {"memory.available": "25%", "nodefs.available": "10%"},
}


def test_fields_include_every_setting_that_the_reservation_needs() -> None:
    fields = reserve_memory(RELATIVE, MACHINE).fields

    assert fields == {
        "evictionHard": {"memory.available": "4Gi", "nodefs.available": "10%"},
        "reservedMemory": [{"numaNode": node, "limits": {"memory": "2Gi"}} for node in (0, 1)],
    }
    node = ValidationInput(
        config={**RELATIVE, **fields}, machine=MACHINE, checkpoint=None, kernel_image=None
    )
    assert validate_checkpoint(node).result.starts


def test_refusal_has_no_fields() -> None:
    plan = reserve_memory({**RELATIVE, "kubeReserved": {"memory": "20Gi"}}, MACHINE)

    assert plan.report.status() is Status.FAIL
    assert plan.fields == {}


@pytest.mark.parametrize(
    ("arguments", "error", "subject"),
    [
        ({}, InputError, "NUMA nodes are unknown"),
        ({"machine": MACHINE, "numa_nodes": [2]}, InputError, "no NUMA node 2"),
        ({"numa_nodes": [-1]}, InputError, "numa_nodes"),
        ({"numa_nodes": "0"}, TypeError, "numa_nodes"),
        ({"numa_nodes": 2}, TypeError, "numa_nodes"),
        ({"machine": {}}, TypeError, "machine"),
    ],
)
def test_unusable_argument_is_refused(
    arguments: dict[str, Any], error: type[Exception], subject: str
) -> None:
    with pytest.raises(error, match=subject):
        reserve_memory({}, **arguments)
