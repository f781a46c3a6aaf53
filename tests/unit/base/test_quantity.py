"""Tests for Kubernetes quantities."""

import pytest

from memqos.base.quantity import bytes_quantity, parse_exact_quantity
from memqos.errors import QuantityError
from tests.support.inputs.vectors import Case, vectors


@pytest.mark.parametrize("case", vectors("quantity"), ids=lambda case: repr(case["text"]))
def test_parse_quantity_matches_the_vectors(case: Case) -> None:
    if not case["ok"]:
        with pytest.raises(QuantityError):
            parse_exact_quantity(case["text"])
        return
    quantity = parse_exact_quantity(case["text"])

    assert abs(quantity.value) == case["bytes"]
    assert (quantity.nanos > 0) - (quantity.nanos < 0) == case["sign"]


@pytest.mark.parametrize(
    ("text", "canonical"),
    [
        *(("0", "0"), ("0Mi", "0"), ("-0", "0"), ("00128Mi", "128Mi"), ("1024Mi", "1Gi")),
        *(("1.5Gi", "1536Mi"), ("1536Mi", "1536Mi"), ("1Ki", "1Ki"), ("0.5Ki", "512")),
        ("1025Ki", "1025Ki"),
        ("1.5", "1500m"),
        ("1500m", "1500m"),
        ("1000m", "1"),
        ("1000k", "1M"),
        *(("100", "100"), ("1024", "1024"), ("0.001", "1m"), ("1e3", "1e3"), ("1e4", "10e3")),
        ("1E", "1E"),
        ("1n", "1n"),
        ("-1.5Gi", "-1536Mi"),
        ("1.1Gi", "1181116006400m"),
        ("-1.1Ki", "-1126400m"),
        ("-1500m", "-1500m"),
        ("1e-3", "1e-3"),
    ],
)
def test_canonical_form_is_an_integer_with_the_largest_suffix(text: str, canonical: str) -> None:
    assert str(parse_exact_quantity(text)) == canonical


def test_bytes_quantity_uses_the_largest_exact_binary_unit() -> None:
    assert [str(bytes_quantity(2**n)) for n in (0, 9, 10, 31, 40)] == [
        "1",
        "512",
        "1Ki",
        "2Gi",
        "1Ti",
    ]
    assert str(bytes_quantity(10240 * 2**20 + 1)) == "10737418241"


@pytest.mark.parametrize(
    ("text", "value"),
    [("1n", 1), ("0.1", 1), ("-0.1", -1), ("1.0000000001", 2), ("1.1Mi", 1153434), ("-1500m", -2)],
)
def test_value_is_rounded_away_from_zero(text: str, value: int) -> None:
    assert parse_exact_quantity(text).value == value


@pytest.mark.parametrize("text", ["10E", "1e30", "9" * 20, "1e" + "9" * 5000, "9" * 100_000])
def test_decimal_above_int64_is_clamped_and_marked(text: str) -> None:
    assert parse_exact_quantity(text).value == 2**63 - 1
    assert parse_exact_quantity(text).saturated


def test_tiny_nonzero_value_is_rounded_to_one_nano() -> None:
    assert parse_exact_quantity("1e-" + "9" * 5000).nanos == 1
    assert parse_exact_quantity("0." + "0" * 100_000 + "1").nanos == 1
    assert parse_exact_quantity("-1e-99").nanos == -1
    assert parse_exact_quantity("0e-99").nanos == 0


def test_is_integer_depends_on_the_value_and_not_the_suffix() -> None:
    assert parse_exact_quantity("1000m").is_integer
    assert not parse_exact_quantity("1001m").is_integer


@pytest.mark.parametrize(
    ("text", "is_shown"),
    [('768Mi"', True), ("'768Mi'", True), ('"correct-horse"', False), ("1Gi" + '"' * 99, False)],
)
def test_error_shows_quotes_only_around_text_that_resembles_a_quantity(
    text: str, is_shown: bool
) -> None:
    with pytest.raises(QuantityError, match="quotes") as caught:
        parse_exact_quantity(text)

    assert (text in caught.value.message) == is_shown
