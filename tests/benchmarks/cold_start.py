"""Compare the zipapp and the binary with an installed memqos: size and start-up CPU time.

Prints a Markdown table. Run `make zipapp binary` first.
"""

import sys
from pathlib import Path

from tests.benchmarks.timing import compare, format_ratios


ROOT = Path(__file__).parents[2]
ZIPAPP = ROOT / "dist/memqos.pyz"
BINARY = ROOT / "dist/memqos"
ARGUMENTS = ("validate-checkpoint", "--root", ROOT / "examples/nodes/drifted")


def main() -> None:
    if not (ZIPAPP.exists() and BINARY.exists()):
        sys.exit("the release files are missing; run make zipapp binary")
    installed = (sys.executable, "-m", "memqos_cli", *ARGUMENTS)
    print("| File | Size | CPU time relative to an installed memqos (range) |")
    print("| --- | --- | --- |")
    for path, interpreter in ((ZIPAPP, [sys.executable]), (BINARY, [])):
        ratios = compare((*interpreter, path, *ARGUMENTS), installed, rounds=15).ratios
        print(f"| {path.name} | {path.stat().st_size / 1e6:.1f} MB | {format_ratios(ratios)} |")


if __name__ == "__main__":
    main()
