"""Tests for `parse_iomem`, with the vectors of KEP-6232."""

import pytest

from memqos import parse_iomem
from memqos.core.iomem import ImageStatus, KernelImage
from memqos.errors import InputError
from tests.support.vectors import Case, named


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
