"""The files of a release that run alone, beside an installed memqos: size, and time to an answer.

Prints a table in Markdown. A ratio is one of CPU time for ``validate-checkpoint``, the median of
several rounds, and the range of their middle half. `make zipapp binary` builds the files.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage
from statistics import median, quantiles


ROOT = Path(__file__).parents[2]
NODE = ROOT / "examples" / "kep-6232"
INSTALLED = (sys.executable, "-m", "memqos_cli")
FILES = {
    ROOT / "dist" / "memqos.pyz": (sys.executable, ROOT / "dist" / "memqos.pyz"),
    ROOT / "dist" / "memqos": (ROOT / "dist" / "memqos",),
}
ROUNDS = 15


def seconds(program: tuple[str | Path, ...]) -> float:
    """Return the CPU time of one answer, in the kernel, too."""
    command = [*program, "validate-checkpoint", "--root", NODE]
    before = getrusage(RUSAGE_CHILDREN)
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    after = getrusage(RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Measure both files."""
    if missing := [str(path.relative_to(ROOT)) for path in FILES if not path.exists()]:
        sys.exit(f"no {' and no '.join(missing)}: make zipapp binary")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # what is installed was compiled
    rounds = [
        (seconds(INSTALLED), *(seconds(program) for program in FILES.values()))
        for _ in range(ROUNDS)
    ]
    print("| file | size | CPU time beside an installed memqos (spread) |")
    print("| --- | --- | --- |")
    for number, path in enumerate(FILES, start=1):
        ratios = [found[number] / found[0] for found in rounds]
        low, _, high = quantiles(ratios, n=4)
        size = path.stat().st_size / 1e6
        print(f"| {path.name} | {size:.1f} MB | {median(ratios):.1f} ({low:.1f} - {high:.1f}) |")


if __name__ == "__main__":
    main()
