"""Tests for converting quantities to bytes."""

import pytest

from memqos import parse_quantity
from memqos.errors import InputError


@pytest.mark.parametrize(
    ("text", "size"),
    [("256Mi", 256 << 20), ("129M", 129_000_000), ("129e6", 129_000_000), ("400m", 1)],
)
def test_quantity_is_parsed_to_whole_bytes(text: str, size: int) -> None:
    assert parse_quantity(text) == size


def test_invalid_quantity_raises_input_error() -> None:
    with pytest.raises(InputError, match="did you mean 256Mi or 256M"):
        parse_quantity("256MB")
