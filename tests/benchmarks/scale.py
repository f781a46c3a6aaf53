"""Measure user time and peak memory on the largest supported cluster, and on long journals.

Prints the table of "Large inputs" in docs/benchmarks.md. Needs jq, 2 GB in the temporary
directory, and 7 GiB of memory for the baselines.
"""

import argparse
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.benchmarks._large_inputs import (
    NODE,
    make_kernel_journal,
    make_kubelet_journal,
    make_pod_list,
)
from tests.benchmarks.commands import MEMQOS, kubectl_read, write_config
from tests.benchmarks.timing import Command, measure


JSON_LOAD = (sys.executable, "-c", "import json, sys; json.load(sys.stdin)")
SPLIT_LINES = (sys.executable, "-c", "import sys\nfor line in sys.stdin: line.split()")
#: kubectl holds the whole list in memory, several times over.
MAX_KUBECTL_PODS = 20_000


def pod_commands(directory: Path, pods: int) -> dict[str, Command]:
    plan = (*MEMQOS, "plan-cgroups", "-")
    kubectl = {"`kubectl label --local`": kubectl_read("-")} if pods <= MAX_KUBECTL_PODS else {}
    return {
        "Python's `json.load`": JSON_LOAD,
        "`jq`": ("jq", "-c", ".items[].spec.containers[].resources"),
        **kubectl,
        "`plan-cgroups` with a throttling factor": (*plan, "--memory-throttling-factor", "0.8"),
        "`plan-cgroups --diff`": (*plan, "--diff", write_config(directory)),
        "`list-killable`": (*MEMQOS, "list-killable", "-"),
        "`doctor -f`": (*MEMQOS, "doctor", NODE / "before.tar.gz", "-f", "-"),
    }


def log_commands(name: str) -> dict[str, Command]:
    return {"Python splitting each line": SPLIT_LINES, f"`{name}`": (*MEMQOS, name, "-")}


def print_rows(
    label: str, text: Iterable[str], commands: Mapping[str, Command], path: Path, rounds: int
) -> None:
    """Pipe the text to each command in turn. The first command is the baseline."""
    with path.open("w") as file:
        file.writelines(text)
    label += f", {path.stat().st_size / 1e6:,.0f} MB"
    pipe = ("sh", "-c", 'cat "$0" | "$@"', path)
    runs = [[measure((*pipe, *command)) for command in commands.values()] for _ in range(rounds)]
    for index, name in enumerate(commands):
        seconds = median(run[index].user_seconds for run in runs)
        ratio = median(run[index].user_seconds / run[0].user_seconds for run in runs)
        peak = max(run[index].peak_mebibytes for run in runs)
        cells = ("" if index else label, name, f"{seconds:.1f}", f"{ratio:.1f}", f"{peak:,.0f}")
        print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, nargs="*", default=[10_000, 150_000])
    parser.add_argument("--megabytes", type=int, nargs="*", default=[200], help="of each journal")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    print("| Input | Command | User seconds | Ratio | Peak MiB |")
    print("| --- | --- | --- | --- | --- |")
    with TemporaryDirectory() as directory:
        cases = [
            (f"{pods:,} pods", make_pod_list(pods), pod_commands(Path(directory), pods))
            for pods in options.pods
        ]
        explain, validate = map(log_commands, ("explain-oom", "validate-checkpoint"))
        for size in (megabytes * 10**6 for megabytes in options.megabytes):
            cases += [
                ("Kernel journal, 1 kill", make_kernel_journal(size, 1), explain),
                ("Kernel journal, 300 scattered kills", make_kernel_journal(size, 300), explain),
                ("kubelet journal", make_kubelet_journal(size), validate),
            ]
        for case in cases:
            print_rows(*case, Path(directory, "input"), options.rounds)


if __name__ == "__main__":
    main()
