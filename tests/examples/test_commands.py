"""Test that the command lines in examples/ are valid."""

import click
import pytest

from tests.support.docs.examples import EXAMPLES, check_command, commands


NODES = EXAMPLES / "nodes"
FILE_CONTENTS = {
    path.relative_to(EXAMPLES).as_posix(): path.read_text(encoding="utf-8")
    for path in sorted(EXAMPLES.rglob("*"))
    if path.is_file()
    and path.suffix != ".gz"
    and NODES not in path.parents
    and path.suffix != ".pyc"
}
LINES = [(name, words) for name, text in FILE_CONTENTS.items() for words in commands(text)]


@pytest.mark.parametrize(("name", "arguments"), LINES)
def test_command_line_parses(name: str, arguments: list[str]) -> None:
    assert arguments != [], name
    check_command(arguments)


@pytest.mark.parametrize("words", [["validate-checkpoint", "--wrong"], ["no-such-command"]])
def test_unknown_option_or_command_fails_the_check(words: list[str]) -> None:
    with pytest.raises(click.UsageError):
        check_command(words)


def test_check_covers_the_demo_and_the_units() -> None:
    assert {name for name, _ in LINES} >= {
        "demo.sh",
        "systemd/kubelet.service.d/10-memqos.conf",
        "systemd/memqos-rebaseline.service",
        "systemd/memqos-validate.service",
        "systemd/memqos-watch-oom.service",
        "systemd/memqos-watch-oom.service.d/10-kill.conf",
    }
