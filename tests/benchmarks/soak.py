"""``watch-oom`` and nohang beside 250 pods that come and go, in an emulated machine.

Prints the memory of both, and how many instructions they and the kernel for them execute at the
same interval: while nobody waits for memory, and while one pod meets its memory.high again and
again. The machine counts them, so a busy host changes nothing.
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
    """Return how many thousand were executed a second between the first and the last sample."""
    first, last = samples[0], samples[-1]
    nanoseconds = (last["cpu_ms"] - first["cpu_ms"]) * 1e6 / (last["t"] - first["t"])
    return f"{nanoseconds / NS_PER_INSTRUCTION / 1000:.0f}"


def main() -> None:
    """Soak, and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=2)
    parser.add_argument("--pods", type=int, default=250)
    options = parser.parse_args()
    guest = prepare_guest()
    seconds = round(options.minutes * 60)
    answer: dict[str, Any] = run_watchers(
        guest, "soak.py", str(seconds), str(options.pods), counted=True, timeout=seconds * 2 + 300
    )
    print(f"{options.pods} pods at a time, {answer['pods']} in all, {options.minutes:g} minutes")
    print("| | memory, first to largest | thousand instructions/s at rest | under pressure |")
    print("| --- | --- | --- | --- |")
    for name, samples in answer["samples"].items():
        rss = [sample["rss_kib"] / 1024 for sample in samples]
        rest = [sample for sample in samples if sample["t"] <= answer["half"]]
        pressed = [sample for sample in samples if sample["t"] > answer["half"]]
        memory = f"{rss[0]:.1f} - {max(rss):.1f} MiB"
        print(f"| {name} | {memory} | {instructions(rest)} | {instructions(pressed)} |")


if __name__ == "__main__":
    main()
