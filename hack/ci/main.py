"""Choose the steps of .ci/run and .ci/full. Both start this in the project's root."""

import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import click

from hack.ci.steps import Result, Step, read_steps, run_steps


#: With this, a skipped test fails, and pytest lists the slowest tests.
_IN_CI = {"CI": "true"}

_list_option = click.option(
    "--list", "only_list", is_flag=True, help="Print the steps instead of running them."
)


@click.command()
@_list_option
def run(only_list: bool) -> None:
    """Run the steps that every change must pass, with a fixed sample of each sweep."""
    steps = [step for step in read_steps(Path.cwd()) if not step.only_full]
    if only_list:
        _print_steps(steps)
    else:
        _finish(run_steps(steps, _IN_CI | {"SAMPLE_SWEEPS": "true"}))


@click.command()
@click.argument("names", metavar="[STEP]...", nargs=-1)
@click.option(
    "--continue", "skip_passed", is_flag=True, help="Skip the steps that passed at this commit."
)
@_list_option
def full(names: tuple[str, ...], skip_passed: bool, only_list: bool) -> None:
    """Run the named steps, or all of them, with every case of each sweep."""
    root = Path.cwd()
    steps = read_steps(root)
    if unknown := set(names) - {step.name for step in steps}:
        raise click.UsageError(f"No step is named {min(unknown)}. To see the steps, pass --list.")
    if names:
        steps = [step for step in steps if step.name in names]

    commit = _clean_commit()
    passed = root / ".cache" / "passed-steps" / commit if commit else None
    if skip_passed:
        if passed is None:
            raise click.UsageError("--continue needs a commit, without uncommitted changes.")
        steps = [step for step in steps if not (passed / step.name).exists()]

    if only_list:
        _print_steps(steps)
    else:
        results = run_steps(steps, _IN_CI | {"SAMPLE_SWEEPS": ""})
        _finish(_record(results, passed) if passed else results)


def _clean_commit() -> str | None:
    """Return HEAD, or None if the files differ from it or Git cannot show it."""
    script = 'test -z "$(git status --porcelain)" && git rev-parse HEAD'
    result = subprocess.run(["/bin/sh", "-c", script], capture_output=True, text=True, check=False)
    return result.stdout.strip() if result.returncode == 0 else None


def _record(results: Iterable[Result], directory: Path) -> Iterator[Result]:
    """Keep an empty file for each step whose last run passed, as soon as that run ends."""
    directory.mkdir(parents=True, exist_ok=True)
    for result in results:
        if result.has_passed:
            (directory / result.step.name).touch()
        else:
            (directory / result.step.name).unlink(missing_ok=True)
        yield result


def _print_steps(steps: Sequence[Step]) -> None:
    for step in steps:
        click.echo(f"{step.name:16} {step.run}")


def _finish(pending: Iterable[Result]) -> None:
    """Wait for the steps, print their durations, and exit with code 1 if one has failed."""
    start = time.monotonic()
    results = list(pending)
    click.echo()
    for step, has_passed, seconds in results:
        _print_duration(seconds, step.name if has_passed else f"{step.name} (failed)")
    _print_duration(time.monotonic() - start, "in total")
    sys.exit(0 if all(result.has_passed for result in results) else 1)


def _print_duration(seconds: float, description: str) -> None:
    minutes, rest = divmod(round(seconds), 60)
    click.echo(f"{minutes:3} min {rest:02} s  {description}")


if __name__ == "__main__":
    script, *arguments = sys.argv[1:]
    {"run": run, "full": full}[script](arguments, prog_name=f".ci/{script}")
