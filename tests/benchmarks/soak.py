"""Compare the memory and CPU use of ``watch-oom`` and nohang under pod churn in a QEMU guest.

CPU use is measured when idle and while one pod is throttled. QEMU counts instructions, so the
load on the host does not affect the result.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any


sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.support.guest import NS_PER_INSTRUCTION, prepare_guest
from tests.support.watchers import run_watchers


def instructions(samples: Sequence[dict[str, float]]) -> str:
    """Format the instruction rate over the samples, in thousands per second."""
    first, last = samples[0], samples[-1]
    nanoseconds = (last["cpu_ms"] - first["cpu_ms"]) * 1e6 / (last["t"] - first["t"])
    return f"{nanoseconds / NS_PER_INSTRUCTION / 1000:.0f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=2)
    parser.add_argument("--pods", type=int, default=250)
    options = parser.parse_args()
    guest = prepare_guest()
    seconds = round(options.minutes * 60)
    result: dict[str, Any] = run_watchers(
        guest, "soak.py", str(seconds), str(options.pods), counted=True, timeout=seconds * 2 + 300
    )
    print(f"{options.pods} pods at a time, {result['pods']} in all, {options.minutes:g} minutes")
    print("| | memory, first to largest | thousand instructions/s at rest | under pressure |")
    print("| --- | --- | --- | --- |")
    for name, samples in result["samples"].items():
        rss = [sample["rss_kib"] / 1024 for sample in samples]
        idle = [sample for sample in samples if sample["t"] <= result["half"]]
        throttled = [sample for sample in samples if sample["t"] > result["half"]]
        memory = f"{rss[0]:.1f} - {max(rss):.1f} MiB"
        print(f"| {name} | {memory} | {instructions(idle)} | {instructions(throttled)} |")


if __name__ == "__main__":
    main()
