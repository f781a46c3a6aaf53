"""Measure and compare CPU times."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage
from statistics import median


Command = Sequence[str | Path]


def cpu_seconds(command: Command) -> float:
    """Run a command and return its user and system time, child processes included."""
    environment = dict(os.environ)
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed package has bytecode
    before = getrusage(RUSAGE_CHILDREN)
    result = subprocess.run(command, check=False, capture_output=True, env=environment)
    after = getrusage(RUSAGE_CHILDREN)
    has_verdict = result.returncode == 1 and result.stdout
    if result.returncode != 0 and not has_verdict:
        raise RuntimeError(f"{command} failed: {result.stderr.decode()}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def peak_mebibytes(command: Command) -> float:
    """Run a command and return its peak resident memory."""
    # A child starts with the peak of its parent, so a small process must start it.
    script = (
        "import resource, subprocess, sys; subprocess.run(sys.argv[1:], capture_output=True); "
        "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
    )
    return int(subprocess.check_output([sys.executable, "-S", "-c", script, *command])) / 1024


def compare(command: Command, baseline: Command, rounds: int) -> list[float]:
    """Run two commands alternately, after a warm-up, and return each round's CPU time ratio."""
    ratios = [cpu_seconds(command) / cpu_seconds(baseline) for _ in range(rounds + 1)]
    return ratios[1:]


def format_ratios(ratios: Sequence[float]) -> str:
    """Format the median and the range."""
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
