"""What to reserve on each NUMA node: as fields, and as lines for kubelet's configuration."""

from __future__ import annotations

from typing import Any

from memqos.memory_manager import Reservation
from memqos.quantity import mebibytes
from memqos_cli.output import document
from memqos_cli.output.terminal import printable, table, wrap


def reservation_fields(made: Reservation) -> dict[str, Any]:
    """Lay out a reservation as the schema has it."""
    return {
        "kubeletConfiguration": dict(made.fields),
        "explanation": made.explanation,
        "refusal": made.refusal,
        "kernelImageBytes": made.image_bytes,
        "numaNodes": [
            document.pick(node, "numa_node memory_bytes reserved_bytes pods_bytes")
            for node in made.nodes
        ],
    }


def reservation_text(made: Reservation, step: str) -> str:
    """Write the step, which has the lines to set, why they are so, and what is left for pods."""
    if made.refusal is not None:
        return wrap(f"refused: {made.refusal}. {made.explanation}") + "\n"
    rows = [
        (str(node.numa_node), *map(mebibytes, node[1:]))  # all but the number are sizes
        for node in made.nodes
    ]
    text = "".join(f"{printable(line)}\n" for line in step.splitlines())
    text += f"\n{wrap(made.explanation)}\n\n"
    text += table(("NUMA NODE", "MEMORY", "RESERVED", "FOR PODS, AT LEAST"), rows)
    return text
