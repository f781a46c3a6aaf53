"""Measure and compare CPU times."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple


type Command = Sequence[str | Path]
# A child starts with the peak memory of its parent, so a small process must start the command.
_RUNNER = """
import resource, subprocess, sys
result = subprocess.run(sys.argv[1:], capture_output=True)
has_verdict = result.returncode == 1 and result.stdout
if result.returncode != 0 and not has_verdict:
    sys.exit(result.stderr.decode())
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(usage.ru_utime + usage.ru_stime, usage.ru_utime, usage.ru_maxrss / 1024)
"""


class Usage(NamedTuple):
    """The CPU time of a command, the part in user mode, and its peak resident memory."""

    cpu_seconds: float
    user_seconds: float
    peak_mebibytes: float


def measure(command: Command) -> Usage:
    """Run a command and return what it used, child processes included."""
    environment = dict(os.environ)
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed package has bytecode
    environment["CI"] = "true"  # Otherwise, memqos would use the developer's cache.
    runner = (sys.executable, "-S", "-c", _RUNNER)
    output = subprocess.check_output([*runner, *command], env=environment)
    return Usage(*map(float, output.split()))


class Comparison(NamedTuple):
    """The median CPU time of a command, and its ratio to the baseline in each round."""

    cpu_seconds: float
    ratios: list[float]


def compare(command: Command, baseline: Command, rounds: int) -> Comparison:
    """Run two commands alternately, after a warm-up."""
    _warm_up, *times = [
        (measure(command).cpu_seconds, measure(baseline).cpu_seconds) for _ in range(rounds + 1)
    ]
    return Comparison(median(own for own, _ in times), [own / other for own, other in times])


def format_ratios(ratios: Sequence[float]) -> str:
    """Format the median and the range."""
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
