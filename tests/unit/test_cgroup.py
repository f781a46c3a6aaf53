"""Tests for parsing cgroup interface files."""

import pytest

from memqos.cgroup.paths import find_pod
from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.values import MAX, parse_flat, parse_size
from memqos.errors import InputError


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0\n", 0),
        ("4096\n", 4096),
        ("max\n", MAX),
        # The kernel prints values this large as "max".
        ("18446744073709551615\n", MAX),
    ],
)
def test_parse_size_accepts_bytes_and_max(text: str, expected: int) -> None:
    assert parse_size(text) == expected


@pytest.mark.parametrize(
    "text", ["", "-1\n", "1.5\n", "Max\n", "1 2\n", "0x10\n", "\u0661\n", "9" * 21, "a\x1b[31m"]
)
def test_parse_size_rejects_other_text(text: str) -> None:
    with pytest.raises(InputError, match="expected bytes or max"):
        parse_size(text)


def test_parse_flat_keeps_unknown_keys() -> None:
    assert parse_flat("low 0\nhigh 12\nsock_throttled 3\n") == {
        "low": 0,
        "high": 12,
        "sock_throttled": 3,
    }


@pytest.mark.parametrize("space", ["\x1f", "\t", " "])
def test_parse_flat_ignores_whitespace_before_a_value(space: str) -> None:
    assert parse_flat(f"w {space}0\n") == {"w": 0}


@pytest.mark.parametrize("text", ["low\n", "low x\n", " 3\n", "low -3\n", "low 0\x000\n"])
def test_parse_flat_rejects_malformed_lines(text: str) -> None:
    with pytest.raises(InputError, match="expected a key and a number"):
        parse_flat(text)


def test_parse_pressure_accepts_any_field_order_and_new_fields() -> None:
    pressure = parse_pressure(
        "some avg10=12.50 avg60=8.00 avg300=3.00 total=1234567 new=1\n"
        "full total=9 avg300=1.00 avg60=4.00 avg10=5.01\n"
    )

    assert (pressure.some.avg10, pressure.some.total_us) == (12.5, 1234567)
    assert (pressure.full.avg10, pressure.full.avg300, pressure.full.total_us) == (5.01, 1.0, 9)


@pytest.mark.parametrize("kind", ["some", "full"])
def test_pressure_with_only_one_line_is_damaged(kind: str) -> None:
    with pytest.raises(InputError, match="damaged"):
        parse_pressure(f"{kind} avg10=0.00 avg60=0.00 avg300=0.00 total=0\n")


@pytest.mark.parametrize(
    "text",
    [
        "some avg10=1\n",
        "full avg10=x avg60=1 avg300=1 total=1\n",
        "\n",
        "full avg10=nan avg60=1 avg300=1 total=1\n",
        "a\n",
        "full avg10=1.1.1 avg60=1 avg300=1 total=1\n",
    ],
)
def test_parse_pressure_rejects_malformed_lines(text: str) -> None:
    with pytest.raises(InputError, match="expected a line of PSI data"):
        parse_pressure(text)


UID = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"
SLICE = f"kubelet-kubepods-burstable-pod{UID.replace('-', '_')}.slice"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (f"/kubepods/pod{UID}", (UID, "", "Guaranteed")),
        (f"/kubepods/besteffort/pod{UID}", (UID, "", "BestEffort")),
        (f"/containerd.service/{SLICE}:cri-containerd:{'a' * 64}", (UID, "a" * 64, "Burstable")),
        (f"/kubelet.slice/{SLICE}/a.scope/container", (UID, "a.scope/container", "Burstable")),
        (f"/kubepods/pod{UID}/a/pod{'0' * 32}", (UID, f"a/pod{'0' * 32}", "Guaranteed")),
        ("/podruntime/kubelet", None),
    ],
)
def test_find_pod_returns_the_outermost_pod(path: str, expected: tuple[str, ...] | None) -> None:
    assert find_pod(path) == expected
