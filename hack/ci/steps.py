"""Read the table of steps in .ci/steps.toml, and run steps on two cores."""

import os
import subprocess
import threading
import time
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, as_completed
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

import click
from attrs import frozen


@frozen
class Step:
    """One entry of the table, which explains the fields."""

    name: str
    run: str
    only_full: bool = False
    shared: bool = False


class Result(NamedTuple):
    """How a step ended."""

    step: Step
    has_passed: bool
    seconds: float


def read_steps(root: Path) -> list[Step]:
    """Return the steps of a checkout, in their order."""
    table = tomllib.loads((root / ".ci" / "steps.toml").read_text(encoding="utf-8"))
    return [Step(name, **fields) for name, fields in table.items()]


def run_steps(steps: Iterable[Step], variables: Mapping[str, str]) -> Iterator[Result]:
    """Run steps in the current directory. After a failure, start no other step."""
    has_failed = threading.Event()

    def run_unless_failed(step: Step) -> Result | None:
        if has_failed.is_set():
            return None
        result = _run_step(step, variables)
        if not result.has_passed:
            has_failed.set()
        return result

    for are_shared, group in groupby(steps, key=lambda step: step.shared):
        with ThreadPoolExecutor(2 if are_shared else 1, thread_name_prefix="ci") as pool:
            for job in as_completed([pool.submit(run_unless_failed, step) for step in group]):
                if result := job.result():
                    yield result


def _run_step(step: Step, variables: Mapping[str, str]) -> Result:
    click.echo(f"==> {step.name}: {step.run}")
    # Two guests run at once only if their slots differ.
    slot = threading.current_thread().name
    label = f"[{step.name}] " if step.shared else ""
    start = time.monotonic()
    with subprocess.Popen(
        ["/bin/sh", "-c", step.run],
        env={**os.environ, **variables, "GUEST_SLOT": slot},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        assert process.stdout
        for line in process.stdout:
            click.echo(label + line, nl=False)
    return Result(step, process.returncode == 0, time.monotonic() - start)
