"""Tests for systemd's syntax. Expected values are from its manual and systemd-analyze v252."""

import pytest

from memqos.errors import InputError
from memqos.kubelet.sources.flags.environment_files import (
    parse_environment,
    parse_passed_environment,
    split_flag_file,
)
from memqos.kubelet.sources.flags.shell_words import MAX_COMMAND_LENGTH
from memqos.kubelet.sources.flags.systemd import parse_node_unit, parse_unit


@pytest.mark.parametrize(
    ("written", "argument"),
    [
        (r"a\x20b", "a b"),
        (r"'c\sd'", "c d"),
        (r'"e\"f"', 'e"f'),
        (r"i\\j", r"i\j"),
        (r"\101\u00e9", "A\u00e9"),
        (r"g\qh", r"g\qh"),
        (r"k\ l", r"k\ l"),
        (r"\x00", r"\x00"),
        (r"\777", r"\777"),
    ],
)
def test_escape_in_a_command_stays_inside_its_argument(written: str, argument: str) -> None:
    unit = parse_unit(f"ExecStart=/bin/true {written} last")
    assert unit is not None
    assert unit.arguments == ("/bin/true", argument, "last")


def test_unknown_escape_ends_an_environment_line() -> None:
    unit = parse_unit(r"Environment=A=1\x202 'B=x\sy' C=\q D=4")
    assert unit is not None
    assert unit.variables == {"A": "1 2", "B": "x y"}


@pytest.mark.parametrize("rest", ['"B=2 C=3', "B=a'b C=3", "\\ \nB=2"])
def test_invalid_assignment_ends_an_environment_line(rest: str) -> None:
    unit = parse_unit(f"Environment=A=1 {rest}", [])
    assert unit is not None
    assert unit.variables == {"A": "1"}


def test_open_quote_ends_with_its_file_or_variable() -> None:
    unit = parse_unit("ExecStart=/bin/true $A $B", ['A="a\nb\n', "B=c 'd e\n"])
    assert unit is not None
    assert unit.arguments == ("/bin/true", "a", "b", "c", "d e")


def test_open_quote_in_a_file_from_the_user_is_refused() -> None:
    with pytest.raises(InputError, match="closing quotation"):
        parse_unit('Environment="A=1')
    with pytest.raises(InputError, match="closing quotation"):
        parse_passed_environment('A="1\n')


@pytest.mark.parametrize(
    ("command", "last", "line_end"),
    [
        ("kubelet a \\\r\n b", "b", ""),
        ("kubelet a \\\t\n b", "b", "\\\t"),
        ("kubelet a\n# \\ ", "a", ""),
        ("kubelet a\\\n", "a", ""),
        ("k3s a \\ \n b", "\\", ""),
    ],
)
def test_white_space_after_a_backslash_ends_the_line(
    command: str, last: str, line_end: str
) -> None:
    unit = parse_node_unit(f"ExecStart=/bin/{command}", [])
    assert unit is not None
    assert (unit.arguments[-1], unit.broken_line_end) == (last, line_end)


@pytest.mark.parametrize(
    ("text", "command"),
    [
        ("Environment=A=1 B=2 'C=3\nExecStart=k $A $B $C", "k 1 2"),
        ("Environment=A=1 B=2 C=3\nUnsetEnvironment=A B=2 C=4\nExecStart=k $A $B $C", "k 3"),
        ("ExecStartPre=docker run a\nExecStart=k", "k"),
        ("ExecStartPre=rm a\nExecStartPre=docker run a\nExecStart=docker logs a", "docker run a"),
        ("ExecStartPre=docker run a\n" * 2 + "ExecStart=docker logs a", "docker logs a"),
        ("ExecStart=/bin/sh -c 'k a'", "k a"),
        ("ExecStart=k -c a", "k -c a"),
        ("ExecStart=k a${A}", "k a"),
        ("EnvironmentFile=/a\nExecStart=k a${A}", "k a${A}"),
        ("ExecStart=\nExecStart=k a${A}", "k a${A}"),
        ("# a\nExecStart=k\n[Unit]\nExecStart=other", "k"),
    ],
)
def test_settings_decide_the_command(text: str, command: str) -> None:
    unit = parse_unit(f"[Service]\n{text}", [] if "Environment=" in text else None)
    assert unit is not None
    assert (unit.arguments, unit.repeats_command) == (tuple(command.split()), False)


def test_export_counts_only_in_a_file_that_could_be_a_script() -> None:
    text = "export A=1\nB='2'\n"

    assert parse_environment(text) == {"B": "2"}
    assert parse_passed_environment(text) == {"A": "1", "B": "2"}


@pytest.mark.parametrize("line", ["A='1' b", 'A="1" b', "source a"])
def test_shell_command_is_refused(line: str) -> None:
    with pytest.raises(InputError, match="line 2"):
        parse_passed_environment(f"\n{line}")


@pytest.mark.parametrize(
    ("text", "arguments"),
    [
        ("ExecStart=k \\\n# a \\\n b", ("k", "b")),
        ("EnvironmentFile=-/a\nExecStart=k a${A}", ("k", "a")),
        ("Environment=A=1", ()),
    ],
)
def test_comments_and_unset_variables_are_no_arguments(
    text: str, arguments: tuple[str, ...]
) -> None:
    unit = parse_node_unit(text, [""])
    assert unit is not None
    assert (unit.arguments, unit.program_name) == (arguments, "k" if arguments else "")


def test_broken_line_without_a_command_is_no_unit() -> None:
    assert parse_node_unit("Description=a \\ \nb", []) is None


def test_only_a_shell_substitutes_a_command() -> None:
    unit = parse_unit("ExecStart=/bin/kubelet --node-ip=$(ip)")
    assert unit is not None
    assert not unit.substitutes_command


@pytest.mark.parametrize(
    ("lines", "is_active"),
    [("kubelet -v", False), ("start -v", True), ("kubelet -v\nExecStartPre=a $A", True)],
)
def test_variable_counts_if_a_wrapper_or_another_line_can_use_it(
    lines: str, is_active: bool
) -> None:
    unit = parse_unit(f"Environment=A=1\nExecStart=/bin/{lines}")
    assert unit is not None
    assert ("A=1" in unit.active_text) == is_active


def test_variables_cannot_expand_without_limit() -> None:
    with pytest.raises(InputError, match="exceeds"):
        parse_unit("ExecStart=k $A $A $A", [f"A={'a' * (MAX_COMMAND_LENGTH // 2)}"])


@pytest.mark.parametrize("text", ['ARGS="--root-dir=/a"', "--root-dir=/a"])
def test_flag_file_has_variables_or_plain_flags(text: str) -> None:
    assert split_flag_file(text) == {"root-dir": ["/a"]}
