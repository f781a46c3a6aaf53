"""What people wait for, beside the least that any program has to do with the same input.

Prints a Markdown table. A ratio is one of CPU time: the median of several rounds, and the range of
their middle half, as other programs on the machine still change it. Growth is from a tenth of the
size to ten times the size: CPU time grows a hundredfold where it is linear.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import os
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median, quantiles
from typing import NamedTuple, TypeVar

import yaml

from memqos.adapters.node.cgroups import AUDIT_FILES
from memqos.kubelet.loader import parse_kubelet
from memqos.memory_manager import Start, derive_tolerance, rebaseline, validate_start
from memqos_cli.run import run
from tests.benchmarks._inputs import (
    make_checkpoint,
    make_machine,
    make_manifests,
    make_node,
    make_recording,
    make_snapshots,
)


Task = Callable[[], None]
Result = TypeVar("Result")

CGROUPS = 250  # of a recording
OOM_REPORT = Path(__file__).parents[1] / "data/oom-logs/own-limit.log"
NUMA_NODE_MIB = 8 << 20
MOVED_MIB = 37
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "memoryReservationPolicy": "TieredReservation",
    "memoryThrottlingFactor": 0.9,
}


class Tasks(NamedTuple):
    """What is compared."""

    ours: Task
    least: Task


class Row(NamedTuple):
    """A line of the table; `prepare` writes the input of a size into a directory."""

    name: str
    beside: str
    size: int
    unit: str
    prepare: Callable[[Path, int], Tasks]


class Cost(NamedTuple):
    """CPU time of a task and its workers, and the peak memory of the largest of them."""

    seconds: float
    peak_mib: float


def command(*arguments: object) -> None:
    """Run a command of memqos, which may say no."""
    status = run([str(argument) for argument in arguments])
    if status not in (0, 1):
        raise RuntimeError(f"{arguments[0]} ended with {status}")


# --- rows ----------------------------------------------------------------------------------------


def start(folder: Path, pods: int) -> Tasks:
    """Start Python, and validate a node's checkpoint."""
    make_snapshots(folder, 1)
    (node,) = folder.iterdir()
    state = make_checkpoint(make_machine(1030716 // 1024, 988272 // 1024), pods)
    (node / "var/lib/kubelet/memory_manager_state").write_bytes(state)
    (node / "var/lib/kubelet/config.yaml").unlink()  # or PyYAML is loaded, too
    ours = ("-m", "memqos_cli", "validate-checkpoint", "--root", str(node), "-o", "json")
    return Tasks(partial(python, *ours), partial(python, "-c", "import click, attrs, json"))


def python(*arguments: str) -> None:
    """Run Python, which may keep what it compiled, as where memqos is installed."""
    env = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    status = subprocess.run([sys.executable, *arguments], check=False, env=env).returncode
    if status not in (0, 1):
        raise RuntimeError(f"{arguments} failed")


def replay(folder: Path, samples: int) -> Tasks:
    """Replay a recording."""
    path = folder / "recording.jsonl"
    with path.open("w") as file:
        file.writelines(make_recording(samples, CGROUPS))
    return Tasks(partial(command, "replay-oom", path), partial(parse_lines, path))


def rank(_folder: Path, cgroups: int) -> Tasks:
    """Rank cgroups with Talos' default expression."""
    return Tasks(
        partial(run_ranking, cgroups, plain=False), partial(run_ranking, cgroups, plain=True)
    )


def run_ranking(cgroups: int, *, plain: bool) -> None:
    """Rank with plain celpy or with memqos."""
    from tests.benchmarks import _ranking  # keeps celpy out of the other rows' memory

    (_ranking.rank_with_celpy if plain else _ranking.rank_with_memqos)(cgroups)


def parse_lines(path: Path) -> None:
    """Parse JSON Lines."""
    with path.open("rb") as file:
        for line in file:
            json.loads(line)


def explain(folder: Path, kills: int) -> Tasks:
    """Explain a kernel log with one complete report per kill."""
    path = folder / "dmesg.txt"
    path.write_text(OOM_REPORT.read_text() * kills)
    return Tasks(partial(command, "explain-oom", path), partial(split_words, path))


def split_words(path: Path) -> None:
    """Split each line of a file into words."""
    with path.open() as file:
        for line in file:
            line.split()


def checkpoint(folder: Path, pods: int) -> Tasks:
    """Load, verify, validate and re-baseline a checkpoint."""
    path = folder / "memory_manager_state"
    path.write_bytes(make_checkpoint(make_machine(NUMA_NODE_MIB, NUMA_NODE_MIB), pods))
    return Tasks(partial(judge, path), partial(copy_json, path))


def judge(path: Path) -> None:
    """Do what ``validate-checkpoint`` and ``rebaseline-checkpoint`` do with a drifted node."""
    start = Start(
        machine=make_machine(NUMA_NODE_MIB - MOVED_MIB, NUMA_NODE_MIB + MOVED_MIB),
        checkpoint=path.read_bytes(),
        kernel_image=derive_tolerance("1000000-3bfffff : Kernel code"),
        config=parse_kubelet("--memory-manager-policy=Static --reserved-memory=0:memory=100Mi"),
    )
    if validate_start(start).starts or rebaseline(start).checkpoint is None:
        raise RuntimeError("the checkpoint is not one to re-baseline")


def copy_json(path: Path) -> None:
    """Parse JSON and write it again."""
    json.dumps(json.loads(path.read_bytes()))


def audit(folder: Path, pods: int, *, planned: bool) -> Tasks:
    """Audit a node's cgroups, alone or with what kubelet would write for its pods."""
    root, items = make_node(folder, pods)
    config = folder / "kubelet.json"
    config.write_text(json.dumps(KUBELET))
    options = ("--pods", items, "--kubelet-config", config) if planned else ()
    return Tasks(
        partial(command, "audit-cgroups", "--cgroup-root", root, *options),
        partial(read_files, str(root)),
    )


def read_files(root: str) -> None:
    """Read the same files, and do nothing with them."""
    todo = [root]
    while todo:
        with os.scandir(todo.pop()) as entries:
            for entry in entries:
                if entry.name in AUDIT_FILES:
                    descriptor = os.open(entry.path, os.O_RDONLY)
                    os.read(descriptor, 65536)
                    os.close(descriptor)
                elif entry.is_dir(follow_symlinks=False):
                    todo.append(entry.path)


def plan(folder: Path, pods: int, *, output: str) -> Tasks:
    """Plan a node's cgroups."""
    path, config = folder / "manifests.yaml", folder / "kubelet.json"
    config.write_text(json.dumps(KUBELET))
    with path.open("w") as file:
        file.writelines(make_manifests(pods))
    options = ("--kubelet-config", config, "--capacity", "memory=64Ti", "-o", output)
    return Tasks(partial(command, "plan-cgroups", "-f", path, *options), partial(load_yaml, path))


def load_yaml(path: Path) -> None:
    """Parse a stream with libyaml."""
    with path.open("rb") as file:
        for _ in yaml.load_all(file, Loader=yaml.CSafeLoader):
            pass


def report(folder: Path, snapshots: int) -> Tasks:
    """Report on a fleet. Two idle cores are at most 2 / ratio as fast as one."""
    make_snapshots(folder, snapshots)
    one, two = (partial(command, "report-drift", folder, "--jobs", jobs) for jobs in (1, 2))
    return Tasks(two, one)


ROWS = (
    Row("validate-checkpoint, started", "importing click, attrs, json", 10, "pods", start),
    Row("replay-oom", "`json.loads` of the lines", 100, f"samples x {CGROUPS} cgroups", replay),
    Row("select_victim", "a plain celpy program", CGROUPS, "cgroups", rank),
    Row("explain-oom", "`str.split` of the lines", 400, "kills", explain),
    Row("validate and re-baseline", "`json.loads`, `json.dumps`", 1000, "pods", checkpoint),
    Row("audit-cgroups", "reading the files", 200, "pods x 3", partial(audit, planned=False)),
    Row(
        "audit-cgroups --pods", "reading the files", 200, "pods x 3", partial(audit, planned=True)
    ),
    Row("plan-cgroups", "libyaml", 1000, "pods", partial(plan, output="text")),
    Row("plan-cgroups -o json", "libyaml", 1000, "pods", partial(plan, output="json")),
    Row("report-drift --jobs 2", "`--jobs 1`", 1000, "snapshots", report),
)


# --- measuring -----------------------------------------------------------------------------------


def apart(task: Callable[[], Result]) -> Result:
    """Call something in a process of its own, so that it leaves no memory behind."""
    with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("fork")) as pool:
        return pool.submit(task).result()


def spent() -> Cost:
    """Return what this process and its workers have taken, in the kernel, too."""
    usages = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    seconds = sum(usage.ru_utime + usage.ru_stime for usage in usages)
    return Cost(seconds, max(usage.ru_maxrss for usage in usages) / 1024)


def cost(task: Task, first: Task) -> Cost:
    """Measure a task after a smaller one, which imports what both need."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    os.dup2(1, 2)
    first()
    before = spent()
    task()
    after = spent()
    return Cost(after.seconds - before.seconds, after.peak_mib)


def measure(row: Row, folder: Path, rounds: int) -> str:
    """Measure a row, and return its line."""
    small, middle, large = (row.size // 10, row.size, row.size * 10)
    tasks = {}
    for size in (small, middle, large):
        (folder / str(size)).mkdir()
        tasks[size] = apart(partial(row.prepare, folder / str(size), size))
    first = tasks[small]
    ratios, peaks = [], []
    for _ in range(rounds):
        least = apart(partial(cost, tasks[middle].least, first.least))
        ours = apart(partial(cost, tasks[middle].ours, first.ours))
        ratios.append(ours.seconds / least.seconds)
        peaks.append(ours.peak_mib)
    smallest = min(apart(partial(cost, first.ours, first.ours)) for _ in range(rounds))
    largest = apart(partial(cost, tasks[large].ours, first.ours))
    low, _, high = quantiles(ratios, n=4)
    cells = (
        row.name,
        row.beside,
        f"{row.size:,} {row.unit}",
        f"{median(ratios):.2f} ({low:.2f} - {high:.2f})",
        f"{median(peaks):.0f} MiB",
        f"{smallest.seconds:.2g} to {largest.seconds:.2g} s",
        f"{smallest.peak_mib:.0f} to {largest.peak_mib:.0f} MiB",
    )
    return f"| {' | '.join(cells)} |"


def main() -> None:
    """Measure all rows, or those whose names have a word in them."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("word", nargs="?", default="")
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    print(
        "| what | beside | size | ratio (spread) | peak memory | CPU time grows | memory grows |"
    )
    print("| --- | --- | --- | --- | --- | --- | --- |", flush=True)
    # Cgroups are no files on a disk either.
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None  # noqa: S108
    for row in ROWS:
        if options.word in row.name:
            with tempfile.TemporaryDirectory(dir=memory) as folder:
                print(measure(row, Path(folder), options.rounds), flush=True)


if __name__ == "__main__":
    main()
