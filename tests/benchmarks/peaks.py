"""Compare the CPU time of a plan with and without peaks, and for ten times as many containers.

Each container is a workload of its own. The plugin needs micromamba, and uses the cluster of
`cluster_status`.
"""

import argparse
import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.benchmarks._inputs import make_peaks, make_workloads
from tests.benchmarks.cluster_status import make_workload, populate
from tests.benchmarks.commands import KUBELET_CONFIG, plan_cgroups, write_deployments
from tests.benchmarks.timing import Command, compare, format_ratios
from tests.support.cluster.control_plane import run_control_plane


PODS_PER_NODE = 100
# Takes the same arguments as the command, and likewise reads both files.
PROGRAM = f"""
import sys
from pathlib import Path
from memqos import plan_cgroups

peaks = Path(sys.argv[3]).read_text() if "--peaks" in sys.argv else None
plan_cgroups({json.dumps(KUBELET_CONFIG)}, pods=Path(sys.argv[1]).read_text(), peaks=peaks)
"""


@contextmanager
def cli(directory: Path, containers: int) -> Iterator[tuple[Command, str]]:
    yield plan_cgroups(directory, containers), make_peaks(make_workloads(containers))


@contextmanager
def library(directory: Path, containers: int) -> Iterator[tuple[Command, str]]:
    command = (sys.executable, "-c", PROGRAM, write_deployments(directory, containers))
    yield command, make_peaks(make_workloads(containers))


@contextmanager
def plugin(_directory: Path, containers: int) -> Iterator[tuple[Command, str]]:
    with run_control_plane() as plane:
        populate(plane, max(containers // PODS_PER_NODE, 1), containers, replicas=1)
        names = ("PATH", "KUBECONFIG", "KUBECACHEDIR")
        variables = [f"{name}={plane.environment[name]}" for name in names]
        status = ("kubectl", "memqos", "status", "--memory-throttling-factor=0.8")
        yield ("env", *variables, *status), make_peaks(map(make_workload, range(containers)))


#: Each yields the command without peaks, and the text of a file of peaks for it.
ROUTES = {"cli": cli, "library": library, "plugin": plugin}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--routes", nargs="+", choices=ROUTES, default=ROUTES)
    parser.add_argument("--containers", type=int, nargs="+", default=[5000, 50_000])
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    print("| Route | Containers | CPU seconds | Ratio to no peaks | Ratio to the previous row |")
    print("| --- | --- | --- | --- | --- |")
    for route in options.routes:
        previous_seconds = None
        for containers in options.containers:
            with (
                TemporaryDirectory() as directory,
                ROUTES[route](Path(directory), containers) as (command, peaks),
            ):
                path = Path(directory, "peaks.json")
                path.write_text(peaks)
                seconds, ratios = compare((*command, "--peaks", path), command, options.rounds)
            growth = f"{seconds / previous_seconds:.1f}" if previous_seconds else ""
            cells = (route, f"{containers:,}", f"{seconds:.1f}", format_ratios(ratios), growth)
            print(f"| {' | '.join(cells)} |", flush=True)
            previous_seconds = seconds


if __name__ == "__main__":
    main()
