"""Compare the archive with an installed memqos: size and start-up CPU time."""

import platform
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hack.release import archive
from tests.benchmarks.timing import compare, format_ratios


ARGUMENTS = ("validate-checkpoint", "--root", archive.ROOT / "examples/nodes/drifted")


def main() -> None:
    data = archive.build(platform.machine())
    installed = (sys.executable, "-m", "memqos_cli", *ARGUMENTS)
    with TemporaryDirectory() as work:
        archive.unpack(data, Path(work))
        ratios = compare(
            (Path(work, "memqos/bin/memqos"), *ARGUMENTS), installed, rounds=15
        ).ratios
    print("| Size | CPU time relative to an installed memqos (range) |")
    print("| --- | --- |")
    print(f"| {len(data) / 1e6:.1f} MB | {format_ratios(ratios)} |")


if __name__ == "__main__":
    main()
