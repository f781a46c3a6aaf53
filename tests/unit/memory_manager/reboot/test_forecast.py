"""Tests for the reboot forecast."""

import json
from typing import Any

import pytest
from attrs import evolve

from memqos.errors import InputError
from memqos.kubelet.config import parse_kubelet_config
from memqos.memory_manager import (
    Action,
    Boot,
    Forecast,
    Machine,
    NUMANode,
    Placement,
    RebootOutcome,
    ValidationInput,
    forecast_reboot,
    parse_iomem,
)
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
EARLIER = evolve(
    BOOT, boot_id="then", image_node=1, memory_bytes={0: 4 * GIB, 1: 4 * GIB - 35 * MIB}
)


def table(total: int, used: int) -> dict[str, int]:
    """Return kubelet's table of `memory` on a node of which 1 GiB is reserved."""
    available = total - GIB
    return {
        "total": total,
        "systemReserved": GIB,
        "allocatable": available,
        "reserved": used,
        "free": available - used,
    }


def start(boot: Boot = BOOT, *, pinned: int = 0, **changes: Any) -> ValidationInput:
    """Return the start of a kubelet that wrote its checkpoint on a boot.

    Args:
        boot: that boot.
        pinned: bytes of a pod on NUMA node 1.
        changes: attributes of the start.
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
    made = ValidationInput(
        machine=Machine(nodes, sum(boot.memory_bytes.values())),
        checkpoint=json.dumps(document).encode(),
        kernel_image=IMAGE,
        config=None,
    )
    return evolve(made, **changes)


def landing(forecast: Forecast, node: int) -> Placement:
    """Return the landing on a node."""
    return next(item for item in forecast.placements if item.numa_node == node)


def test_a_moved_image_is_bounded_by_its_parts_and_its_span() -> None:
    """Node 0 gains 30 to 40 MiB, node 1 loses as much, and kubelet 1.37 stays down."""
    forecast = forecast_reboot(start(), [BOOT])

    moved = landing(forecast, 1)
    change = [
        (node.lowest_bytes - node.now_bytes, node.highest_bytes - node.now_bytes)
        for node in moved.memory
    ]
    assert change == [(30 * MIB, 40 * MIB), (-40 * MIB, -30 * MIB)]
    assert (moved.outcome, moved.advice.action) == (RebootOutcome.STAYS_DOWN, Action.REBASELINE)
    assert forecast.outcome is RebootOutcome.STAYS_DOWN


def test_the_chance_of_a_landing_is_the_share_of_the_memory() -> None:
    """Of 12 GiB, 4 are on node 0, with the 40 MiB of the image, and 8 on node 1."""
    boot = evolve(BOOT, memory_bytes={0: 4 * GIB - 40 * MIB, 1: 8 * GIB})

    forecast = forecast_reboot(start(boot), [boot])

    assert [round(item.probability, 3) for item in forecast.placements] == [0.333, 0.667]
    assert round(forecast.failure_probability, 3) == 0.667


def test_an_earlier_boot_tells_to_the_byte_what_moves() -> None:
    """The image lay elsewhere then, and node 0 had 35 MiB more."""
    forecast = forecast_reboot(start(), [EARLIER, BOOT])

    after = {node.numa_node: node.lowest_bytes for node in landing(forecast, 1).memory}
    assert after == EARLIER.memory_bytes
    assert (forecast.image_source, forecast.image_bytes) == ("measured", (35 * MIB, 35 * MIB))


@pytest.mark.parametrize(
    "other",
    [
        evolve(EARLIER, kernel="6.11"),
        evolve(EARLIER, image_node=0),
        evolve(EARLIER, memory_bytes={0: 4 * GIB}),
        evolve(EARLIER, memory_bytes={0: 8 * GIB, 1: 4 * GIB}),  # a module was taken out
    ],
    ids=["kernel", "place", "nodes", "memory"],
)
def test_an_earlier_boot_that_shows_no_move_is_not_used(other: Boot) -> None:
    """Another kernel, the same place or other memory says nothing about this image."""
    assert forecast_reboot(start(), [other, BOOT]).image_source == "iomem"


def test_an_image_that_stays_leaves_an_exact_comparison_uncertain() -> None:
    """One page is enough for kubelet 1.37 to refuse."""
    stays = landing(forecast_reboot(start(), [BOOT]), 0)

    assert stays.outcome is RebootOutcome.UNCERTAIN
    assert all(node.lowest_bytes == node.highest_bytes == node.now_bytes for node in stays.memory)


@pytest.mark.parametrize(
    "settings",
    [{"rebaselined": True}, {"drift_tolerance": "auto"}],
    ids=["re-baselined", "tolerated"],
)
def test_a_tolerance_or_a_rebaseline_makes_it_certain(settings: dict[str, Any]) -> None:
    """Either lets kubelet start wherever the image lies."""
    changes = {name: value for name, value in settings.items() if name != "rebaselined"}

    forecast = forecast_reboot(
        start(**changes), [BOOT], rebaselined=settings.get("rebaselined", False)
    )

    assert [item.outcome for item in forecast.placements] == [RebootOutcome.STARTS] * 2


def test_a_pod_that_fills_its_node_no_longer_fits() -> None:
    """The pod takes all but 10 MiB of node 1; the image needs 35 MiB there."""
    full = start(pinned=3 * GIB - 10 * MIB)

    forecast = forecast_reboot(full, [EARLIER, BOOT], rebaselined=True)

    moved = landing(forecast, 1)
    assert moved.outcome is RebootOutcome.STAYS_DOWN
    assert [(misfit.pod, misfit.container) for misfit in moved.unsatisfiable] == [
        ("uid-1", "main")
    ]
    missing = moved.unsatisfiable[0].missing_bytes or 0
    assert 25 * MIB <= missing <= 25 * MIB + 64 * 1024
    assert "drain" in moved.advice.explanation
    assert landing(forecast, 0).outcome is RebootOutcome.STARTS


def test_forecast_from_assumed_configuration_advises_no_drain() -> None:
    full = start(pinned=3 * GIB - 10 * MIB, missing_inputs=(MissingInput.KUBELET_CONFIG,))

    forecast = forecast_reboot(full, [EARLIER, BOOT], rebaselined=True)

    assert landing(forecast, 1).advice.action == "look"


def test_a_reboot_can_bring_a_kubelet_back() -> None:
    """The checkpoint is from a boot with the image on node 1, to which it may return."""
    now = evolve(start(EARLIER), machine=start().machine)

    forecast = forecast_reboot(now, [EARLIER, BOOT])

    assert not forecast.decision.starts
    assert landing(forecast, 0).outcome is RebootOutcome.STAYS_DOWN
    assert landing(forecast, 1).outcome is RebootOutcome.UNCERTAIN


@pytest.mark.parametrize(
    ("size", "change", "outcome"),
    [
        (60 * MIB, (-27, -8), RebootOutcome.STAYS_DOWN),
        (40 * MIB, (-7, 7), RebootOutcome.UNCERTAIN),
    ],
)
def test_another_kernel_moves_memory_even_where_it_stays(
    size: int, change: tuple[int, int], outcome: RebootOutcome
) -> None:
    """The old one gives back 35 MiB, the new one takes 45 to 60, or 30 to 40; and 2 for others."""
    forecast = forecast_reboot(start(), [EARLIER, BOOT], next_image_bytes=size)

    stays = landing(forecast, 0)
    node = stays.memory[0]
    assert (node.lowest_bytes - node.now_bytes) // MIB == change[0]
    assert (node.highest_bytes - node.now_bytes) // MIB == change[1]
    assert stays.outcome is outcome


def test_nokaslr_keeps_the_image_in_its_place() -> None:
    """There is one landing: where the image lies."""
    forecast = forecast_reboot(start(), [evolve(BOOT, image_moves=False)])

    assert [item.numa_node for item in forecast.placements] == [0]


def test_a_node_too_small_for_the_image_is_no_landing() -> None:
    """The memory of a device, or none at all, takes no kernel."""
    sizes = {0: 4 * GIB, 1: 32 * MIB, 2: 0}
    boot = evolve(BOOT, memory_bytes=sizes)

    forecast = forecast_reboot(start(boot, checkpoint=None), [boot])

    assert [item.numa_node for item in forecast.placements] == [0]


def test_without_a_memory_policy_a_reboot_changes_nothing() -> None:
    """Policy None compares nothing, and no record is needed."""
    config = parse_kubelet_config({"memoryManagerPolicy": "None"})

    forecast = forecast_reboot(start(checkpoint=None, config=config), [])

    assert (forecast.outcome, forecast.placements) == (RebootOutcome.STARTS, ())


@pytest.mark.parametrize(
    "boots", [[], [evolve(BOOT, image_node=None)], [EARLIER]], ids=["none", "hidden", "stale"]
)
def test_an_unknown_place_of_the_image_leaves_it_open(boots: list[Boot]) -> None:
    """It may lie on either node, or across both: an exact comparison may fail anywhere."""
    exact = forecast_reboot(start(), boots)
    tolerant = forecast_reboot(start(drift_tolerance="auto"), boots)

    assert [item.outcome for item in exact.placements] == [RebootOutcome.UNCERTAIN] * 2
    assert "current NUMA node is unknown" in exact.message
    assert landing(exact, 1).memory[1][2:] == (4 * GIB - 40 * MIB, 4 * GIB + 10 * MIB)
    assert tolerant.outcome is RebootOutcome.STARTS


def test_an_image_of_unknown_size_is_no_answer() -> None:
    """What was not seen is not guessed; the error says how to see it."""
    with pytest.raises(InputError, match="size of the kernel image is not known: run memqos"):
        forecast_reboot(start(kernel_image=None), [])


def test_the_record_stands_in_for_a_hidden_image() -> None:
    """Without CAP_SYS_ADMIN /proc/iomem has zeros; the bound of "auto" comes from the record."""
    hidden = parse_iomem("0-0 : Kernel code\n")

    forecast = forecast_reboot(start(kernel_image=hidden, drift_tolerance="auto"), [BOOT])

    assert forecast.outcome is RebootOutcome.STARTS


def test_one_numa_node_needs_no_record() -> None:
    """The image can only lie there."""
    boot = evolve(BOOT, memory_bytes={0: 4 * GIB})

    assert forecast_reboot(start(boot), []).image_node == 0


@pytest.mark.parametrize("tolerance", [None, "auto"])
def test_an_image_that_stays_changes_no_verdict(tolerance: str | None) -> None:
    """For each start of the vectors: what starts now may start again, and nothing else may."""
    seen = set()
    for case in of.vectors("validate"):
        text = of.file_text(case)
        now = ValidationInput(
            machine=of.machine(case),
            checkpoint=None if text is None else text.encode(),
            config=None,
            kernel_image=IMAGE,
            drift_tolerance=tolerance,
        )
        memory = {node.id: node.memory_bytes for node in now.machine.nodes}
        boot = evolve(BOOT, image_node=min(memory, default=0), memory_bytes=memory)
        forecast = forecast_reboot(now, [boot])
        for item in forecast.placements:
            if item.numa_node == boot.image_node:
                seen.add((forecast.decision.starts, str(item.outcome)))

    assert {(True, "stays-down"), (False, "starts")}.isdisjoint(seen)
    assert {(True, "starts" if tolerance else "uncertain"), (False, "stays-down")} <= seen
