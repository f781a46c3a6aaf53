"""Compare ``watch-oom`` with nohang, earlyoom and systemd-oomd on one workload in a QEMU guest.

Prints a Markdown table. memqos uses Talos' default expressions, and the others use their Debian
defaults. The node is short of memory while MemAvailable is below 10%. Times are emulated, so
compare them only within one run.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any


sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.support.guest import prepare_guest
from tests.support.watchers import run_watchers


NAMES = ("memqos watch-oom", "nohang", "earlyoom", "systemd-oomd")
REST_SECONDS, TIMEOUT_SECONDS, ATTEMPTS = 20, 60, 2
SECONDS_EACH = 240


def row(name: str, result: Mapping[str, Any]) -> str:
    """Format one table row."""
    if result["relief_s"] is None:
        recovery = f"over {TIMEOUT_SECONDS} s, {ATTEMPTS} times"
        killed = "nothing in that time"
    else:
        recovery = f"{result['relief_s']:.1f} s"
        killed = "one process of the pod" if result["hog_left"] else "the whole pod"
    cells = (
        f"{result['rest_ms_per_s']:.1f} ms/s",
        f"{result['storm_ms_per_s']:.1f} ms/s",
        f"{result['rss_kib'] / 1024:.0f} MiB",
    )
    return "| " + " | ".join((name, killed, recovery, *cells)) + " |"


def main() -> None:
    guest = prepare_guest()
    arguments = (str(REST_SECONDS), str(TIMEOUT_SECONDS), str(ATTEMPTS), *NAMES)
    results = run_watchers(guest, "compare.py", *arguments, timeout=SECONDS_EACH * len(NAMES))
    print("| | kills | short of memory for | CPU at rest | CPU in the storm | memory |")
    print("| --- | --- | --- | --- | --- | --- |")
    for name in NAMES:
        print(row(name, results[name]))


if __name__ == "__main__":
    main()
