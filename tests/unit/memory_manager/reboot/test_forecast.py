"""Tests for the reboot forecast."""

import json
from typing import Any

import pytest
from attrs import astuple, evolve

from memqos.errors import InputError
from memqos.kubelet.config import parse_kubelet_config
from memqos.memory_manager import Machine, NUMANode, ValidationInput, parse_iomem
from memqos.memory_manager.reboot.forecast import (
    Forecast,
    Placement,
    RebootOutcome,
    Span,
    forecast_reboot,
)
from memqos.memory_manager.reboot.history import Boot
from memqos.memory_manager.remediation.advice import Action
from memqos.results import MissingInput
from tests.support import vectors as of


MIB = 1024 * 1024
GIB = 1024 * MIB

# The parts add up to 30 MiB, and span 40 MiB.
IMAGE = parse_iomem("1000000-1ffffff : Kernel code\n2a00000-37fffff : Kernel bss\n")
BOOT = Boot(
    boot_id="now",
    booted=None,
    kernel="6.12",
    image_bytes=40 * MIB,
    image_parts_bytes=30 * MIB,
    image_node=0,
    image_moves=True,
    memory_bytes={0: 4 * GIB - 35 * MIB, 1: 4 * GIB},
)
#: The same machine with the image on node 1: 35 MiB have moved.
EARLIER = BOOT._replace(
    boot_id="then", image_node=1, memory_bytes={0: 4 * GIB, 1: 4 * GIB - 35 * MIB}
)


def table(total: int, used: int) -> dict[str, int]:
    """Return the memory table of a NUMA node with 1 GiB reserved."""
    available = total - GIB
    return {
        "total": total,
        "systemReserved": GIB,
        "allocatable": available,
        "reserved": used,
        "free": available - used,
    }


def make_inputs(boot: Boot = BOOT, *, pinned: int = 0, **changes: Any) -> ValidationInput:
    """Build the inputs of a node whose checkpoint was written during `boot`.

    Args:
        boot: The boot that determines the NUMA node sizes.
        pinned: The bytes assigned to a pod on NUMA node 1.
        changes: Overrides for `ValidationInput` fields.
    """
    state = {
        str(node): {
            "numberOfAssignments": int(bool(pinned and node)),
            "memoryMap": {"memory": table(size, pinned if node else 0)},
            "cells": [node],
        }
        for node, size in boot.memory_bytes.items()
    }
    block = {"numaAffinity": [1], "type": "memory", "size": pinned}
    document = {
        "policyName": "Static",
        "machineState": state,
        "entries": {"uid-1": {"main": [block]}} if pinned else {},
        "checksum": 0,
    }
    nodes = tuple(NUMANode(node, size, ()) for node, size in boot.memory_bytes.items())
    inputs = ValidationInput(
        machine=Machine(nodes, sum(boot.memory_bytes.values())),
        checkpoint=json.dumps(document).encode(),
        kernel_image=IMAGE,
        config=None,
    )
    return evolve(inputs, **changes)


def placement(forecast: Forecast, node: int) -> Placement:
    """Return the forecast for the kernel being loaded on `node`."""
    return next(item for item in forecast.placements if item.numa_node == node)


def test_moved_kernel_shifts_between_its_segment_sum_and_span() -> None:
    forecast = forecast_reboot(make_inputs(), [BOOT])

    moved = placement(forecast, 1)
    change = [
        (node.lowest_bytes - node.now_bytes, node.highest_bytes - node.now_bytes)
        for node in moved.memory
    ]
    assert change == [(30 * MIB, 40 * MIB), (-40 * MIB, -30 * MIB)]
    assert (moved.outcome, moved.advice.action) == (RebootOutcome.FAILS, Action.REBASELINE)
    assert forecast.outcome is RebootOutcome.FAILS


def test_placement_probability_is_the_share_of_memory() -> None:
    boot = BOOT._replace(memory_bytes={0: 4 * GIB - 40 * MIB, 1: 8 * GIB})

    forecast = forecast_reboot(make_inputs(boot), [boot])

    assert [round(item.probability, 3) for item in forecast.placements] == [0.333, 0.667]
    assert round(forecast.failure_probability, 3) == 0.667


def test_earlier_boot_gives_the_exact_kernel_footprint() -> None:
    forecast = forecast_reboot(make_inputs(), [EARLIER, BOOT])

    after = {node.numa_node: node.lowest_bytes for node in placement(forecast, 1).memory}
    assert after == EARLIER.memory_bytes
    assert (forecast.image_source, forecast.image_bytes) == ("measured", Span(35 * MIB, 35 * MIB))


@pytest.mark.parametrize(
    "other",
    [
        EARLIER._replace(kernel="6.11"),
        EARLIER._replace(image_node=0),
        EARLIER._replace(memory_bytes={0: 4 * GIB}),
        EARLIER._replace(memory_bytes={0: 8 * GIB, 1: 4 * GIB}),  # a module was taken out
    ],
    ids=["kernel", "place", "nodes", "memory"],
)
def test_incomparable_earlier_boot_is_ignored(other: Boot) -> None:
    assert forecast_reboot(make_inputs(), [other, BOOT]).image_source == "iomem"


def test_unmoved_kernel_is_uncertain_without_a_tolerance() -> None:
    unmoved = placement(forecast_reboot(make_inputs(), [BOOT]), 0)

    assert unmoved.outcome is RebootOutcome.UNCERTAIN
    assert all(
        node.lowest_bytes == node.highest_bytes == node.now_bytes for node in unmoved.memory
    )


@pytest.mark.parametrize(
    "settings",
    [{"rebaselined": True}, {"drift_tolerance": "auto"}],
    ids=["re-baselined", "tolerated"],
)
def test_tolerance_or_rebaseline_passes_every_placement(settings: dict[str, Any]) -> None:
    changes = {name: value for name, value in settings.items() if name != "rebaselined"}

    forecast = forecast_reboot(
        make_inputs(**changes), [BOOT], rebaselined=settings.get("rebaselined", False)
    )

    assert [item.outcome for item in forecast.placements] == [RebootOutcome.STARTS] * 2


def test_pod_that_fills_its_node_fails_when_the_kernel_moves_there() -> None:
    full = make_inputs(pinned=3 * GIB - 10 * MIB)

    forecast = forecast_reboot(full, [EARLIER, BOOT], rebaselined=True)

    moved = placement(forecast, 1)
    assert moved.outcome is RebootOutcome.FAILS
    assert [(failure.pod, failure.container) for failure in moved.unsatisfiable] == [
        ("uid-1", "main")
    ]
    missing = moved.unsatisfiable[0].missing_bytes or 0
    assert 25 * MIB <= missing <= 25 * MIB + 64 * 1024
    assert "Drain" in moved.advice.explanation
    assert placement(forecast, 0).outcome is RebootOutcome.STARTS


def test_forecast_from_assumed_configuration_advises_no_drain() -> None:
    full = make_inputs(pinned=3 * GIB - 10 * MIB, missing_inputs=(MissingInput.KUBELET_CONFIG,))

    forecast = forecast_reboot(full, [EARLIER, BOOT], rebaselined=True)

    assert placement(forecast, 1).advice.action == "look"


def test_failing_kubelet_may_recover_if_the_kernel_moves_back() -> None:
    now = evolve(make_inputs(EARLIER), machine=make_inputs().machine)

    forecast = forecast_reboot(now, [EARLIER, BOOT])

    assert not forecast.decision.starts
    assert placement(forecast, 0).outcome is RebootOutcome.FAILS
    assert placement(forecast, 1).outcome is RebootOutcome.UNCERTAIN


@pytest.mark.parametrize(
    ("size", "change", "outcome"),
    [
        (60 * MIB, (-27, -8), RebootOutcome.FAILS),
        (40 * MIB, (-7, 7), RebootOutcome.UNCERTAIN),
    ],
)
def test_new_kernel_changes_memory_on_the_same_node(
    size: int, change: tuple[int, int], outcome: RebootOutcome
) -> None:
    """The old kernel frees 35Mi. The new one uses 75% to 100% of its size, within 2Mi."""
    forecast = forecast_reboot(make_inputs(), [EARLIER, BOOT], next_image_bytes=size)

    unmoved = placement(forecast, 0)
    node = unmoved.memory[0]
    assert (node.lowest_bytes - node.now_bytes) // MIB == change[0]
    assert (node.highest_bytes - node.now_bytes) // MIB == change[1]
    assert unmoved.outcome is outcome


def test_nokaslr_gives_a_single_placement() -> None:
    forecast = forecast_reboot(make_inputs(), [BOOT._replace(image_moves=False)])

    assert [item.numa_node for item in forecast.placements] == [0]


def test_node_smaller_than_the_kernel_is_not_a_placement() -> None:
    sizes = {0: 4 * GIB, 1: 32 * MIB, 2: 0}
    boot = BOOT._replace(memory_bytes=sizes)

    forecast = forecast_reboot(make_inputs(boot, checkpoint=None).with_new_checkpoint(), [boot])

    assert [item.numa_node for item in forecast.placements] == [0]


def test_policy_none_is_unaffected_by_a_reboot() -> None:
    config = parse_kubelet_config({"memoryManagerPolicy": "None"})

    forecast = forecast_reboot(make_inputs(checkpoint=None, config=config), [])

    assert (forecast.outcome, forecast.placements) == (RebootOutcome.STARTS, ())


@pytest.mark.parametrize(
    "boots", [[], [BOOT._replace(image_node=None)], [EARLIER]], ids=["none", "hidden", "stale"]
)
def test_unknown_kernel_node_is_uncertain_without_a_tolerance(boots: list[Boot]) -> None:
    exact = forecast_reboot(make_inputs(), boots)
    tolerant = forecast_reboot(make_inputs(drift_tolerance="auto"), boots)

    assert [item.outcome for item in exact.placements] == [RebootOutcome.UNCERTAIN] * 2
    assert "current NUMA node is unknown" in exact.message
    assert astuple(placement(exact, 1).memory[1])[2:] == (4 * GIB - 40 * MIB, 4 * GIB + 10 * MIB)
    assert tolerant.outcome is RebootOutcome.STARTS


def test_unknown_kernel_size_raises() -> None:
    with pytest.raises(InputError, match="size of the kernel image is not known: run memqos"):
        forecast_reboot(make_inputs(kernel_image=None), [])


def test_boot_history_supplies_a_hidden_kernel_size() -> None:
    hidden = parse_iomem("0-0 : Kernel code\n")

    forecast = forecast_reboot(make_inputs(kernel_image=hidden, drift_tolerance="auto"), [BOOT])

    assert forecast.outcome is RebootOutcome.STARTS


def test_single_numa_node_needs_no_boot_history() -> None:
    boot = BOOT._replace(memory_bytes={0: 4 * GIB})

    assert forecast_reboot(make_inputs(boot), []).image_node == 0


@pytest.mark.parametrize("tolerance", [None, "auto"])
def test_unmoved_kernel_never_reverses_the_verdict(tolerance: str | None) -> None:
    seen = set()
    for case in of.vectors("validate"):
        text = of.file_text(case)
        if text is None:
            continue
        now = ValidationInput(
            machine=of.machine(case),
            checkpoint=text.encode(),
            config=None,
            kernel_image=IMAGE,
            drift_tolerance=tolerance,
        )
        memory = {node.id: node.memory_bytes for node in now.machine.nodes}
        boot = BOOT._replace(image_node=min(memory, default=0), memory_bytes=memory)
        forecast = forecast_reboot(now, [boot])
        for item in forecast.placements:
            if item.numa_node == boot.image_node:
                seen.add((forecast.decision.starts, str(item.outcome)))

    assert {(True, "stays-down"), (False, "starts")}.isdisjoint(seen)
    assert {(True, "starts" if tolerance else "uncertain"), (False, "stays-down")} <= seen
