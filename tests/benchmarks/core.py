"""Compare the CPU time of the five core functions with a baseline, in a warm process.

The functions that evaluate CEL have peers: cel-python, on which memqos builds, and Google's C++
runtime. The baseline of the others is the bare calculation, which validates and explains nothing.
Each baseline must give the same answer as memqos.
"""

import re
import site
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from importlib import import_module
from statistics import median
from tempfile import TemporaryDirectory
from timeit import Timer
from typing import Any, NamedTuple

import celpy

from memqos import compare_drift, container_memory, evaluate_trigger, parse_iomem, select_victim
from memqos.core import Candidate, OOMPolicy
from memqos.core.expression import CLASSES
from tests.benchmarks._inputs import MIB, NODES
from tests.benchmarks.timing import format_ratios
from tests.support.tools.programs import PIP_INSTALL


ROUNDS = 5
#: The default ranking of Talos without optional values, which the peers cannot take from Python.
RANKING = """
has_limit ? 0.0 :
{Besteffort: 1.0, Burstable: 0.5, Guaranteed: 0.0, Podruntime: 0.0, System: 0.0}[class] *
double(memory_current)
"""

type Call = Callable[[], object]
type Program = Callable[[Mapping[str, Any]], Any]


class Case(NamedTuple):
    """A call of memqos, and the baselines that give its answer, by name."""

    label: str
    call: Call
    baselines: dict[str, Call]


def compile_with_celpy(expression: str) -> Program:
    environment = celpy.Environment()
    program = environment.program(environment.compile(expression))
    return lambda variables: program.evaluate(
        {name: celpy.json_to_cel(value) for name, value in variables.items()}
    )


def compile_with_cpp(expression: str) -> Program:
    cel = import_module("cel_expr_python.cel")  # `main` installs it.
    names = (*CLASSES, "qos_memory_full_avg10", "has_limit", "class", "memory_current")
    program = cel.NewEnv(variables=dict.fromkeys(names, cel.Type.DYN)).compile(expression)
    return lambda variables: program.eval(data=variables).value()


CEL_PEERS = {"cel-python": compile_with_celpy, "cel-expr-python": compile_with_cpp}


def iomem_case(devices: int) -> Case:
    text = (NODES / "drifted/proc/iomem").read_text()
    for number in range(devices):
        start = (1 << 40) + number * MIB
        text += f"  {start:x}-{start + MIB - 1:x} : 0000:3b:{number % 256:02x}.0\n"

    def search() -> int:
        ranges = re.findall(r"(?m)^ *(\w+)-(\w+) : Kernel (?:code|data|bss)$", text)
        return int(ranges[-1][1], 16) - int(ranges[0][0], 16) + 1

    label = f"`parse_iomem`, {len(text.splitlines()):,} lines"
    return Case(label, lambda: parse_iomem(text).size_bytes, {"A regular expression": search})


def drift_case(numa_nodes: int) -> Case:
    recorded = dict.fromkeys(range(numa_nodes), 65536 * MIB)
    current = {node: size - node * MIB for node, size in recorded.items()}

    def compare() -> tuple[int, ...]:
        return compare_drift(recorded, current, tolerance_bytes=MIB).exceeded_nodes

    def subtract() -> tuple[int, ...]:
        return tuple(node for node, size in recorded.items() if abs(current[node] - size) > MIB)

    label = f"`compare_drift`, {numa_nodes:,} NUMA nodes"
    return Case(label, compare, {"The bare subtraction": subtract})


def container_case(containers: int) -> Case:
    sizes = [((64 + number) * MIB, (256 + number) * MIB) for number in range(containers)]

    def calculate() -> list[int | None]:
        return [
            container_memory(
                qos_class="Burstable",
                request_bytes=request,
                limit_bytes=limit,
                throttling_factor=0.9,
            ).high
            for request, limit in sizes
        ]

    def apply_formula() -> list[int]:
        return [int(request + (limit - request) * 0.9) // 4096 * 4096 for request, limit in sizes]

    label = f"`container_memory`, {containers:,} containers"
    return Case(label, calculate, {"The bare formula of `memory.high`": apply_formula})


def trigger_case(clauses: int) -> Case:
    """Return a trigger whose clauses are all false, so that none can be skipped."""
    trigger = " || ".join(f"qos_memory_full_avg10[System] > {10 + n}.0" for n in range(clauses))
    policy = OOMPolicy(trigger=trigger)
    by_name = {"qos_memory_full_avg10": dict.fromkeys(CLASSES, 5.0)}
    by_number = {
        "System": CLASSES["System"],
        "qos_memory_full_avg10": dict.fromkeys(CLASSES.values(), 5.0),
    }

    def evaluate_with(program: Program) -> Call:
        return lambda: bool(program(by_number))

    return Case(
        f"`evaluate_trigger`, {clauses} clauses",
        lambda: evaluate_trigger(by_name, policy).fires,
        {name: evaluate_with(compiler(trigger)) for name, compiler in CEL_PEERS.items()},
    )


def victim_case(cgroups: int) -> Case:
    candidates = [Candidate(f"pod{n}", "Burstable", (n + 1) * MIB) for n in range(cgroups)]

    def rank_with(program: Program) -> Call:
        def score(candidate: Candidate) -> float:
            sizes = {"has_limit": False, "memory_current": candidate.memory_current}
            return program({**CLASSES, **sizes, "class": int(candidate.oom_class)})

        return lambda: max(candidates, key=score).path

    return Case(
        f"`select_victim`, {cgroups:,} cgroups",
        lambda: select_victim(candidates).victim.path,
        {name: rank_with(compiler(RANKING)) for name, compiler in CEL_PEERS.items()},
    )


def make_cases() -> Iterator[Case]:
    """Yield a small and a large input for each function."""
    yield from map(iomem_case, (0, 5000))
    yield from map(drift_case, (2, 1024))
    yield from map(container_case, (3, 10_000))
    yield from map(trigger_case, (3, 30))
    yield from map(victim_case, (10, 250))


def cpu_seconds(call: Call) -> float:
    """Return the CPU time of one call."""
    calls, seconds = Timer(call, timer=time.process_time).autorange()
    return seconds / calls


def print_rows(case: Case) -> None:
    for name, baseline in case.baselines.items():
        assert baseline() == case.call(), f"{name} disagrees with {case.label}"
    calls = (case.call, *case.baselines.values())
    rounds = [[cpu_seconds(call) for call in calls] for _ in range(ROUNDS)]
    microseconds = median(times[0] for times in rounds) * 1e6
    first_cells = f"{case.label} | {microseconds:,.0f}"
    for index, name in enumerate(case.baselines, start=1):
        ratios = format_ratios([times[0] / times[index] for times in rounds])
        print(f"| {first_cells} | {name} | {ratios} |", flush=True)
        first_cells = "|"


def main() -> None:
    with TemporaryDirectory() as directory:
        install = f"'{sys.executable}' {PIP_INSTALL} --target '{directory}' cel-expr-python"
        subprocess.run(["sh", "-c", install], check=True)
        site.addsitedir(directory)
        print("| Function | CPU microseconds | Baseline | CPU time ratio (range) |")
        print("| --- | --- | --- | --- |")
        for case in make_cases():
            print_rows(case)


if __name__ == "__main__":
    main()
