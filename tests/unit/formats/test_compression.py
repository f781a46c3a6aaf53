"""What gzip packed, and damaged copies of it."""

from gzip import compress

import pytest

from memqos.errors import InputError
from memqos.formats.compression import unpack


TEXT = bytes(range(256)) * 50


@pytest.mark.parametrize(
    "data",
    [
        compress(TEXT),
        compress(TEXT[:5000]) + compress(b"") * 500 + compress(TEXT[5000:]),
        compress(TEXT) + bytes(10_000),
    ],
    ids=["one", "several", "padded"],
)
def test_all_of_it(data: bytes) -> None:
    """Several files in a row are one, as gunzip has it; zeros may follow."""
    assert unpack(data, len(TEXT)) == TEXT
    with pytest.raises(InputError, match="larger than 12799 bytes after decompression"):
        unpack(data, len(TEXT) - 1)


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (compress(TEXT)[:-1], "truncated"),
        (compress(TEXT)[:5], "truncated"),
        (compress(TEXT) * 2 + b"\x1f", "truncated"),
        (compress(TEXT) + b"more", "corrupt"),
        (b"\x1f\x8bno", "corrupt"),
    ],
    ids=["cut", "cut early", "cut twice", "more", "none"],  # the data has the time in it
)
def test_damaged(data: bytes, problem: str) -> None:
    """A part is never taken for the whole."""
    with pytest.raises(InputError, match=problem):
        unpack(data, 10**6)
