"""Forecast each captured reboot from the earlier boots, and print an accuracy table.

tests/data/boot-records has one boot record per virtual machine.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from attrs import define, evolve, field

from memqos.memory_manager import (
    KernelImage,
    Machine,
    NUMANode,
    ValidationInput,
)
from memqos.memory_manager.checkpoint.encoder import machine_state_document
from memqos.memory_manager.iomem import ImageStatus
from memqos.memory_manager.reboot.forecast import Forecast, forecast_reboot
from memqos.memory_manager.reboot.history import Boot, parse_boots
from memqos.memory_manager.validate import predict_startup


RECORDS = Path(__file__).parents[2] / "tests" / "data" / "boot-records"


@define
class Score:
    """Forecast accuracy for one machine.

    Attributes:
        reboots: Number of reboots.
        moved: Reboots that moved the kernel image to a different NUMA node.
        expected: Expected number of moves, from the forecast probabilities.
        bounded: First moves that stayed within the bounds derived from /proc/iomem.
        first: First moves, for which no earlier boot shows the size of the image.
        off_bytes: Largest error of the remaining forecasts.
        outcomes: Count by forecast outcome and whether kubelet 1.37 would have started.
    """

    reboots: int = 0
    moved: int = 0
    expected: float = 0
    bounded: int = 0
    first: int = 0
    off_bytes: int = 0
    outcomes: Counter[tuple[str, bool]] = field(factory=Counter)


def machines() -> Iterator[tuple[str, tuple[Boot, ...]]]:
    """Yield each captured machine with its boots."""
    for path in sorted(RECORDS.iterdir()):
        yield path.stem, parse_boots(path.read_text(encoding="utf-8")).boots


def validation_input(boot: Boot, *, drift_tolerance: str | None = None) -> ValidationInput:
    """Return the validation input for a checkpoint written during this boot."""
    nodes = tuple(NUMANode(node, size, ()) for node, size in boot.memory_bytes.items())
    start = ValidationInput(
        machine=Machine(nodes, sum(boot.memory_bytes.values())),
        checkpoint=None,
        kernel_image=KernelImage(
            status=ImageStatus.OK,
            size_bytes=boot.image_bytes,
            segments=(),
            parts_bytes=boot.image_parts_bytes,
        ),
        config=None,
        drift_tolerance=drift_tolerance,
    )
    state = machine_state_document(predict_startup(start, first_start=True).state_after)
    checkpoint = {"policyName": "Static", "machineState": state, "checksum": 0}
    return evolve(start, checkpoint=json.dumps(checkpoint).encode())


def compare(score: Score, forecast: Forecast, before: Boot, after: Boot) -> None:
    """Score one reboot against the forecast for the kernel's actual NUMA node."""
    placement = next(item for item in forecast.placements if item.numa_node == after.image_node)
    off = 0
    for node in placement.memory:
        size = after.memory_bytes[node.numa_node]
        off = max(off, node.lowest_bytes - size, size - node.highest_bytes)
    moved = before.image_node != after.image_node
    score.reboots += 1
    score.moved += moved
    score.expected += sum(
        item.probability for item in forecast.placements if item.numa_node != before.image_node
    )
    if moved and forecast.image_source != "measured":
        score.first += 1
        score.bounded += off <= 0
    else:
        score.off_bytes = max(score.off_bytes, off)
    score.outcomes[placement.outcome, before.memory_bytes == after.memory_bytes] += 1


def row(name: str, score: Score) -> str:
    """Format one table row."""
    count = score.outcomes
    down = count["stays-down", False]
    started = count["uncertain", True]
    cells = (
        name,
        score.reboots,
        score.moved,
        f"{score.bounded} of {score.first}" if score.first else "-",
        f"{score.off_bytes // 1024} KiB",
        f"{down} of {down + count['stays-down', True]}",
        f"{started} of {started + count['uncertain', False]}",
    )
    return f"| {' | '.join(map(str, cells))} |"


def main() -> None:
    print(
        "| Machine | Reboots | Kernel moved | First move in range | Largest other error "
        "| Failed as predicted | Uncertain, and started |"
    )
    print("| --- | --- | --- | --- | --- | --- | --- |")
    total = Score()
    for name, boots in machines():
        score = Score()
        for number in range(1, len(boots)):
            before, after = boots[number - 1 : number + 1]
            forecast = forecast_reboot(validation_input(before), boots[:number])
            for kept in (score, total):
                compare(kept, forecast, before, after)
        print(row(f"`{name}`", score))
    print(row("**all**", total))
    print(f"\nThe forecast probabilities add up to {total.expected:.0f} expected moves.")


if __name__ == "__main__":
    main()
