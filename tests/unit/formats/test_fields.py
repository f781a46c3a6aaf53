"""Tests for the type-checking getters."""

from collections.abc import Callable
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.formats import fields


def bounded(value: object, path: str) -> int:
    """Return an integer from 0 to 9."""
    return fields.integer(value, path, low=0, high=9)


@pytest.mark.parametrize(
    ("get", "value"),
    [
        (fields.mapping, []),
        (fields.mapping, "x"),
        (fields.mapping, {1: "x"}),
        (fields.mapping, {True: "x"}),
        (fields.items, {}),
        (fields.items, "x"),
        (fields.string, None),
        (fields.string, True),
        (fields.string, 1),
        (fields.boolean, 1),
        (fields.boolean, "true"),
        (bounded, True),
        (bounded, 1.0),
        (bounded, "1"),
        (bounded, 10),
        (bounded, -1),
        (fields.string_map, {"a": False}),
        (fields.quantity, True),
        (fields.quantity, None),
        (fields.quantity, "1Zi"),
        (fields.quantity, float("nan")),
        (fields.quantity, float("inf")),
    ],
)
def test_wrong_type_raises_with_the_json_path(
    get: Callable[[object, str], Any], value: object
) -> None:
    with pytest.raises(InputError) as caught:
        get(value, "$.x")
    assert str(caught.value.path).startswith("$.x")


def test_null_object_or_array_is_empty() -> None:
    assert fields.mapping(None, "$") == {}
    assert list(fields.items(None, "$")) == []


@pytest.mark.parametrize(
    ("value", "expected"), [("1Ki", 1024), (5, 5), (1.5, 2), (1e9, 10**9), (1e20, 2**63 - 1)]
)
def test_quantity_accepts_strings_and_numbers(value: object, expected: int) -> None:
    assert fields.quantity(value, "$").value == expected


def test_member_quotes_keys_with_punctuation() -> None:
    assert fields.member("$", "a_b") == "$.a_b"
    assert fields.member("$", "memory.available") == "$['memory.available']"
