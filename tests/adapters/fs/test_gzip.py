"""Tests for gzip decompression."""

from gzip import compress

import pytest

from memqos.adapters.fs.inputs import decode_input
from memqos.errors import HostIOError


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
    assert decode_input(data, "log.gz", limit=len(TEXT)) == TEXT
    with pytest.raises(HostIOError, match="larger than 12799 bytes after decompression"):
        decode_input(data, "log.gz", limit=len(TEXT) - 1)


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (compress(TEXT)[:-1], "truncated"),
        (compress(TEXT)[:5], "truncated"),
        (compress(TEXT) * 2 + b"\x1f", "corrupt"),
        (compress(TEXT) + b"more", "corrupt"),
        (b"\x1f\x8bno gzip header", "corrupt"),
    ],
    # The default IDs would contain gzip's timestamp.
    ids=["short trailer", "short header", "short member", "trailing text", "bad header"],
)
def test_truncated_or_corrupt_data_raises(data: bytes, problem: str) -> None:
    with pytest.raises(HostIOError, match=problem):
        decode_input(data, "log.gz", limit=10**6)
