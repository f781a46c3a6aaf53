"""Build the output of ``talosctl get oomactions -o json``."""

import json
from typing import Any


def timestamp(seconds: float) -> str:
    """Format a time within one hour, in whole seconds as Talos and kubelet do."""
    return f"2026-09-29T02:{int(seconds) // 60:02}:{int(seconds) % 60:02}Z"


def action(
    number: int,
    seconds: float,
    *,
    node: str = "192.0.2.21",
    program: str = "agent",
    score: float = 24e6,
    **variables: Any,
) -> str:
    """Return one record. By default, Podruntime stalls and Burstable pods hold the memory."""
    context = {
        "d_qos_memory_full_total": {"3": 90000},
        "qos_memory_full_avg10": {"3": 9.4},
        "qos_memory_current": {"0": 40 << 20, "1": 12 << 30, "3": 300 << 20},
        "time_since_trigger": 5_500_000_000,
        **variables,
    }
    metadata = {"type": "OOMActions.talos.dev", "id": number, "created": timestamp(seconds)}
    spec = {"triggerContext": json.dumps(context), "score": score, "processes": [program]}
    return json.dumps({"node": node, "metadata": metadata, "spec": spec}) + "\n"
