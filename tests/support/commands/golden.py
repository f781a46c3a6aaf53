"""Compare the output of a regression case with its golden file, or update that file.

The files are outside the cases' directories, because some cases scan their own directory.
"""

import os
import re
import shlex
from collections.abc import Iterable
from difflib import unified_diff
from pathlib import Path

import pytest

from memqos import __version__
from tests.support.commands.cases import CASES, Step
from tests.support.commands.program import CommandResult


SCREENS = CASES.with_name("screens")

#: The replacement for each pattern that varies between runs.
_MASKS = {
    rf"(memqos |memqos, version ){re.escape(__version__)}": r"\1[VERSION]",
    r' (time|timestamp|hostname)="[^"]*"': r' \1="[MASKED]"',  # JUnit
}


def golden_file(directory: Path) -> Path:
    """Return the path of the golden file for the case in a directory."""
    return SCREENS / f"{directory.relative_to(CASES)}.txt"


def transcript(results: Iterable[tuple[Step, CommandResult]]) -> str | None:
    """Return the text of a golden file, or None if every step printed JSON."""
    text = "\n".join(_format_step(step, result) for step, result in results if not result.is_json)
    for pattern, mask in _MASKS.items():
        text = re.sub(pattern, mask, text)
    return text or None


def _format_step(step: Step, result: CommandResult) -> str:
    command = shlex.join(["memqos", *step.run])
    stdin = f" < {shlex.quote(step.stdin)}" if step.stdin else ""
    stderr = f"--- standard error\n{result.err}" if result.err else ""
    return f"$ {command}{stdin}\n{result.out}{stderr}--- exit code {result.code}\n"


def check_golden_file(file: Path, text: str | None) -> None:
    """Fail unless the file has this text. For None, the file must not exist.

    With UPDATE_SCREENS=1, write or delete the file instead.
    """
    recorded = file.read_bytes().decode() if file.exists() else None
    if recorded == text:
        return
    if not os.environ.get("UPDATE_SCREENS"):
        before, after = ((side or "").splitlines(keepends=True) for side in (recorded, text))
        diff = "".join(unified_diff(before, after, "recorded", "actual"))
        pytest.fail(f"{file} is out of date. If this is intended, run `make screens`.\n{diff}")
    if text is None:
        file.unlink()
    else:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")
