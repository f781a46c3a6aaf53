"""README and docs: each command there prints what stands there, and each link leads somewhere."""

import os
import re
import shlex
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.examples import check_command
from tests.support.program import memqos


ROOT = Path(__file__).parents[2]
PAGES = [
    ROOT / "README.md",
    ROOT / "CONTRIBUTING.md",
    *ROOT.glob("docs/*.md"),
    *ROOT.glob("examples/*.md"),
]
#: Where a page's files lie; else in the repository.
FOLDERS = {
    "kubelet-does-not-start.md": "tests/data/reports/stories",
    "oom-answers.md": "tests/data/reports/oom",
}
BLOCK = re.compile(r"^```console\n(.*?)^```", re.DOTALL | re.MULTILINE)
COMMAND = re.compile(r"^([$#]) (.+)\n((?:(?![$#] ).*\n)*)", re.MULTILINE)


class Shown(NamedTuple):
    """A command in a console block; the prompt is # for root."""

    page: str
    prompt: str
    command: str
    output: str


FOUND = [
    Shown(page.name, *found)
    for page in PAGES
    for block in BLOCK.findall(page.read_text(encoding="utf-8"))
    for found in COMMAND.findall(block)
]
ANSWERED = [item for item in FOUND if item.output and item.command.startswith("memqos ")]


@pytest.mark.parametrize(("page", "prompt", "command", "output"), ANSWERED)
def test_output(
    page: str, prompt: str, command: str, output: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A command prints what its page shows; a line … stands for any lines."""
    monkeypatch.chdir(ROOT / FOLDERS.get(page, "."))
    monkeypatch.setattr(os, "geteuid", lambda: 0 if prompt == "#" else 1000)

    answer = memqos(*shlex.split(command)[1:])

    pattern = re.escape(output).replace("…\\\n", r"(?:.*\n)*")
    texts = (answer.out, answer.out + answer.err)
    is_shown = any(re.fullmatch(pattern, text) for text in texts)
    assert is_shown, f"{page}: {command}\n{texts[-1]}"


def runs_memqos(command: str) -> bool:
    """Return whether a command line runs memqos itself, rather than the kubectl plugin."""
    prefix, program, _ = command.partition("memqos ")
    return bool(program) and "kubectl" not in prefix.split("|")[-1]


@pytest.mark.parametrize(
    "command",
    {item.command: None for item in FOUND if not item.output and runs_memqos(item.command)},
)
def test_command_parses(command: str) -> None:
    """A command without output has options that memqos knows."""
    words = shlex.split(command, comments=True)
    words = words[words.index("memqos") + 1 :]
    ends = [words.index(word) for word in ("|", ">") if word in words]
    check_command(words[: min(ends, default=None)])


def test_other_commands() -> None:
    """No other command has output on a page, as no test would compare it."""
    # tests/cluster compares the output of the plugin.
    local = [item for item in FOUND if not item.command.startswith("kubectl memqos ")]
    assert [item for item in local if item.output] == ANSWERED


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links(page: Path) -> None:
    """Each relative link leads to a file or folder."""
    links = re.findall(r"\]\((?!https?:|#)([^)#]+)", page.read_text(encoding="utf-8"))

    assert [link for link in links if not (page.parent / link).exists()] == []
