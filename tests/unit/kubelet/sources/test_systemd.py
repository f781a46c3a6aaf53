"""Tests for systemd's escapes. The expected values are from systemd-analyze verify, v252."""

import pytest

from memqos.errors import InputError
from memqos.kubelet.sources.systemd import parse_environment, parse_node_unit, parse_unit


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
        parse_environment('A="1\n', strict=True)


@pytest.mark.parametrize(
    ("command", "last", "line_end"),
    [
        ("kubelet a \\\r\n b", "b", ""),
        ("kubelet a \\\t\n b", "b", "\\\t"),
        ("kubelet a\n# \\ ", "a", ""),
        ("k3s a \\ \n b", "\\", ""),
    ],
)
def test_white_space_after_a_backslash_ends_the_line(
    command: str, last: str, line_end: str
) -> None:
    unit = parse_node_unit(f"ExecStart=/bin/{command}", [])
    assert unit is not None
    assert (unit.arguments[-1], unit.broken_line_end) == (last, line_end)
