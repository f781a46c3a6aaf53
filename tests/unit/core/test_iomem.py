"""Tests for `parse_iomem`, with the vectors of KEP-6232."""

from typing import Any

import pytest
from attrs import evolve

from memqos import parse_iomem
from memqos.core.iomem import ImageStatus, KernelImage, Segment, strip_line_prefixes
from memqos.errors import InputError
from tests.support.inputs.vectors import Case, named


RAM = "00100000-7fffffff : System RAM\n"
CODE = "01000000-01ffffff : Kernel code\n"
RODATA = "02000000-02ffffff : Kernel rodata\n"
DATA = "03000000-03ffffff : Kernel data\n"
BSS = "04000000-04ffffff : Kernel bss\n"
HIDDEN = "00000000-00000000 : Kernel code\n"


@pytest.mark.parametrize("case", named("iomem"))
def test_vector_has_the_expected_status_size_and_tolerance(case: Case) -> None:
    image = parse_iomem(case["iomem"])

    assert image.status == case["status"]
    assert image.size_bytes == case["image_bytes"]
    assert image.tolerance_bytes == case["bound_bytes"]


@pytest.mark.parametrize("names", [("code", "data", "bss"), ("code",)])
def test_filtered_lines_of_two_boots_are_refused(names: tuple[str, ...]) -> None:
    first, second = (
        "".join(
            f"  {base + n:02x}000000-{base + n:02x}ffffff : Kernel {name}\n"
            for n, name in enumerate(names)
        )
        for base in (0x10, 0x12)
    )

    assert parse_iomem(second).size_bytes == len(names) * 16 << 20
    with pytest.raises(InputError, match="2 machines or boots"):
        parse_iomem(first + second)


def test_unknown_label_is_not_taken_as_proof_of_truncation() -> None:
    image = parse_iomem(
        "40000000-47ffffff : System RAM\n"
        "  40008000-403fffff : Kernel text\n"
        "  40400000-404fffff : Kernel data\n"
    )

    assert image.size_bytes is None
    assert "lacks some of the kernel's entries" in str(image.warning)


@pytest.mark.parametrize("sign", [1, -1])
def test_automatic_tolerance_covers_the_image_and_the_margin_inclusively(sign: int) -> None:
    image = KernelImage(status=ImageStatus.OK, size_bytes=40 << 20, segments=())
    hidden = KernelImage(status=ImageStatus.HIDDEN, size_bytes=None, segments=())

    assert image.covers(sign * (104 << 20))
    assert not image.covers(sign * ((104 << 20) + 1))
    assert not hidden.covers(sign)


@pytest.mark.parametrize(
    ("text", "status", "is_incomplete", "is_inconclusive", "warning"),
    [
        (RAM + CODE + RODATA + DATA + BSS, "ok", False, False, None),
        (RAM + CODE + DATA, "ok", False, False, None),  # arm64 lists neither rodata nor bss.
        (RAM + CODE + RODATA + DATA, "absent", True, True, "lacks some"),
        (RAM + CODE, "absent", True, True, "lacks some"),
        (RAM, "absent", False, False, "no entry"),
        ("$ cat /proc/iomem\n  AB-CD : Reserved", "absent", False, False, "no entry"),
        ("", "absent", True, True, "empty"),
        (HIDDEN, "hidden", False, True, "CAP_SYS_ADMIN"),
        (HIDDEN + DATA, "hidden", False, False, "CAP_SYS_ADMIN"),
        ("00000000-3fffffff : Kernel code", "ok", False, False, None),
        ("00000000-40000000 : Kernel code", "ok", False, False, "plausible"),
    ],
)
def test_image_says_why_its_size_is_unknown_or_uncertain(
    text: str, status: str, is_incomplete: bool, is_inconclusive: bool, warning: str | None
) -> None:
    image = parse_iomem(text)

    assert image.status == status
    assert (image.is_incomplete, image.is_inconclusive) == (is_incomplete, is_inconclusive)
    assert warning in str(image.warning) if warning else image.warning is None
    assert image.crash_kernel_bytes == 0


@pytest.mark.parametrize(
    ("addresses", "size"),
    [
        ("10-10", 1),
        ("11-10", None),
        ("A0-AF", 16),
        ("0-00ffffffffffffffff", 2**64),
        ("0-10000000000000000", None),
        ("10-", None),
        ("-10", None),
        ("10-20-30", None),
    ],
)
def test_range_is_two_ordered_addresses_of_64_bits(addresses: str, size: int | None) -> None:
    assert parse_iomem(f"{addresses} : Kernel code").size_bytes == size


def test_adjacent_ranges_of_code_are_one_kernel() -> None:
    image = parse_iomem("10-1f : Kernel code\n20-2f : Kernel code\n")

    assert image.segments == (Segment("Kernel code", 16, 31), Segment("Kernel code", 32, 47))
    assert image.size_bytes == 32


def test_crash_kernel_is_added_up_apart_from_the_image() -> None:
    image = parse_iomem(f"10-1f : Crash kernel (low)\n{CODE}40000000-400000ff : Crash kernel\n")

    assert (image.size_bytes, image.crash_kernel_bytes) == (16 << 20, 16 + 256)


@pytest.mark.parametrize("prefix", ["", "> ", "node-1: ", "/proc/iomem:12:  "])
def test_prefix_is_removed_from_every_line(prefix: str) -> None:
    assert strip_line_prefixes(prefix + CODE + prefix + DATA) == CODE + DATA


@pytest.mark.parametrize(
    ("name", "value", "error"),
    [
        ("status", "ok", TypeError),
        ("segments", ("Kernel code",), TypeError),
        ("size_bytes", 1.5, TypeError),
        ("size_bytes", -1, InputError),
        ("crash_kernel_bytes", -1, InputError),
    ],
)
def test_image_names_an_invalid_field(name: str, value: Any, error: type[Exception]) -> None:
    with pytest.raises(error, match=name):
        evolve(parse_iomem(CODE), **{name: value})
