"""Tests for integer parsing."""

import pytest

from memqos.base._util import parse_int
from memqos.errors import InputError


LONG = "9" * 5000


def test_parse_int_honors_the_base_and_rejects_long_text() -> None:
    assert (parse_int("-12"), parse_int("ff", 16), parse_int(b"7")) == (-12, 255, 7)
    with pytest.raises(InputError, match=r"too long \(5000 characters\)"):
        parse_int(LONG)
