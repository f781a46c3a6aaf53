"""Tests for `parse_iomem`, with the vectors of KEP-6232."""

import pytest

from memqos import parse_iomem
from tests.support.vectors import Case, named


@pytest.mark.parametrize("case", named("iomem"))
def test_vector_has_the_expected_status_size_and_tolerance(case: Case) -> None:
    image = parse_iomem(case["iomem"])

    assert image.status == case["status"]
    assert image.size_bytes == case["image_bytes"]
    assert image.tolerance_bytes == case["bound_bytes"]
