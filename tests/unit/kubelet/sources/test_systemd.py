"""Tests for systemd's escapes. The expected values are from systemd-analyze verify, v252."""

import pytest

from memqos.kubelet.sources.systemd import parse_unit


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
