"""Tests for gzip decompression."""

from gzip import compress

import pytest

from memqos.errors import InputError
from memqos.formats.compression import decompress_gzip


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
def test_all_members_are_decompressed_up_to_the_limit(data: bytes) -> None:
    assert decompress_gzip(data, len(TEXT)) == TEXT
    with pytest.raises(InputError, match="larger than 12799 bytes after decompression"):
        decompress_gzip(data, len(TEXT) - 1)


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (compress(TEXT)[:-1], "truncated"),
        (compress(TEXT)[:5], "truncated"),
        (compress(TEXT) * 2 + b"\x1f", "truncated"),
        (compress(TEXT) + b"more", "corrupt"),
        (b"\x1f\x8bno", "corrupt"),
    ],
    # The default IDs would contain gzip's timestamp.
    ids=["short trailer", "short header", "short member", "trailing text", "bad header"],
)
def test_truncated_or_corrupt_data_raises(data: bytes, problem: str) -> None:
    with pytest.raises(InputError, match=problem):
        decompress_gzip(data, 10**6)
