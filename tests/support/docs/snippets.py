"""Take code blocks from the documentation, and run them as a reader would."""

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.support.commands.program import PROGRAM
from tests.support.docs.screens import code_blocks
from tests.support.paths import ROOT


def snippet(page: str, text: str) -> str:
    """Return the only code block of a page that contains `text`.

    Pass string literals: tests/examples/test_docs.py searches for these calls to find the blocks
    that no test uses.
    """
    blocks = [block for block in code_blocks(ROOT / page) if text in block]
    assert len(blocks) == 1, f"{len(blocks)} code blocks in {page} contain {text!r}"
    return blocks[0]


def run_shell(
    script: str, directory: Path, environment: Mapping[str, str] | None = None, exit_code: int = 0
) -> str:
    """Run a bash script up to its first failure, check the exit code, and return its output."""
    result = subprocess.run(
        ["bash", "-eo", "pipefail", "-c", script],
        cwd=directory,
        env=environment or os.environ | {"PATH": f"{PROGRAM.parent}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=False,
        timeout=900,
    )
    assert result.returncode == exit_code, f"{script}\n{result.stdout}{result.stderr}"
    return result.stdout


def copy_kubelet_files(directory: Path) -> None:
    """Unpack node.tar, and add kubelet's files as the guide does. The node is in remote/."""
    ssh = "ssh() { sed 's|^cd / |cd remote |' | sh; }\n"
    run_shell(ssh + snippet("docs/any-node.md", "mkdir -m 700 node"), directory)


def verdicts(output: str) -> list[str]:
    """Return the verdict of each command in a script's output."""
    return re.findall(r"^(OK|WARNING|FAIL|UNKNOWN):", output, re.MULTILINE)
