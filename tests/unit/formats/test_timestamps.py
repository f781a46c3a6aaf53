"""Tests for parsing the times in logs."""

import pytest

from memqos.formats.timestamps import parse_timestamp


NEW_YEAR = 1767225600  # date -u -d 2026-01-01 +%s


@pytest.mark.parametrize(
    "text",
    [
        "2026-01-01T00:00:00Z",
        "2026-01-01T00:00:00+0000",
        "2026-01-01T05:30:00+0530",
        "2025-12-31T20:30:00.000000-0330",
        "2026-01-01T01:00:00,000000+01:00",
        "2026-01-01 03:00:00+03",
        "Thu 2026-01-01 00:00:00 UTC",
        "Thu 2026-01-01 03:00:00 +03",
    ],
)
def test_each_form_of_a_zone_gives_the_same_time(text: str) -> None:
    assert parse_timestamp(text) == NEW_YEAR


@pytest.mark.parametrize("text", ["2026-01-01T00:00:00", "Thu 2026-01-01 00:00:00 CST"])
def test_time_with_an_unknown_offset_is_read_only_on_request(text: str) -> None:
    assert parse_timestamp(text) is None
    assert parse_timestamp(text, assume_utc=True) == NEW_YEAR


@pytest.mark.parametrize("text", ["", "2026-13-01T00:00:00Z", "2026-01-01T00:00:00+9900"])
def test_invalid_time_is_none(text: str) -> None:
    assert parse_timestamp(text, assume_utc=True) is None
