"""Tests for compatibility with Go's encoding/json."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from memqos.errors import InputError, JSONSyntaxError
from memqos.formats.gojson import Number, Object, TypeErrors, fold, parse, quote


def nested(depth: int) -> bytes:
    """Return JSON with `depth` levels of objects and arrays."""
    return (
        b'{"a":[' * (depth // 2) + b"[" * (depth % 2) + b"]" * (depth % 2) + b"]}" * (depth // 2)
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b" \t\r\n1 ", Number("1")),
        (b"-0", Number("-0")),
        (b"1.5e+3", Number("1.5e+3")),
        (b"true", True),
        (b"null", None),
        (b"[]", []),
        (b'{"a":1,"a":2}', Object([("a", Number("1")), ("a", Number("2"))])),
        (b'"\\u0041\\n\\/"', "A\n/"),
        (b'"\\ud83d\\ude00"', "\U0001f600"),
        (b'"\\ud83d"', "\ufffd"),
        (b'"\\ude00\\ud83d"', "\ufffd\ufffd"),
        (b'"\\ud83d\\ud83d\\ude00"', "\ufffd\U0001f600"),
        (b'"\\ud83dx"', "\ufffdx"),
        (b'"\xff\xfe"', "\ufffd\ufffd"),
        (b'"\xe2\x82"', "\ufffd\ufffd"),
        (b'"\\ud83d\xb8"', "\ufffd\ufffd"),
        (b'"\xef\xbb\xbf"', "\ufeff"),
        (b'"\x7f"', "\x7f"),
        (b'"\\u0000"', "\0"),
    ],
)
def test_valid_json_decodes_as_in_go(text: bytes, expected: object) -> None:
    decoded = parse(text)

    assert decoded == expected
    assert type(decoded) is type(expected)


@pytest.mark.parametrize(
    "text",
    [
        *(b"", b" ", b"{", b"[", b'"', b'"a', b"{]", b"[}", b"[1,]", b'{"a":1,}', b"{,}", b"[,1]"),
        b"{a:1}",
        b"{1:1}",
        b'{"a" 1}',
        b'{"a":}',
        b"[1 2]",
        b"1 2",
        b"{}x",
        b"{}\0",
        b"]",
        b":",
        b"01",
        b"+1",
        b".5",
        b"1.",
        b"1e",
        b"-",
        b"0x1",
        b"1_0",
        b"NaN",
        b"Infinity",
        b"-Infinity",
        b"True",
        b"nul",
        b"nulll",
        b"truefalse",
        b"'a'",
        b'"\n"',
        b'"\x00"',
        b'"\x1f"',
        b'"\\x41"',
        *(b'"\\u12"', b'"\\', b"// x\n1", b"/* */1", b"\xef\xbb\xbf{}", b"\xff", b'{"a":\xff}'),
        *(b"\xc2\xa01", b"\x0b1", b"\x0c1", b"\xe2\x80\xa81", b'{"a":"b"\xff}', b"\xd9\xa1"),
    ],
)
def test_invalid_json_raises_a_one_line_error(text: bytes) -> None:
    with pytest.raises(JSONSyntaxError) as caught:
        parse(text)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (b'{"a" 1}', "invalid character '1' at column 6: Expecting ':' delimiter"),
        (b'{"a":1 "b":2}', "invalid character '\"' at column 8: Expecting ',' delimiter"),
        (b'{"a":1}"b":2', "invalid character '\"' at column 8: Extra data"),
        (b'{"a" ', "unexpected end of JSON input"),
        (b'{"policyNa', "unexpected end of JSON input"),
        (b"[1, NaN]", "NaN is not a JSON value"),
    ],
)
def test_syntax_error_has_a_column(text: bytes, message: str) -> None:
    """A line number alone would not help, because a checkpoint is a single line."""
    with pytest.raises(JSONSyntaxError) as caught:
        parse(text)
    assert caught.value.message == message


def test_deep_nesting_is_not_a_syntax_error() -> None:
    """Go accepts JSON that exceeds Python's recursion limit."""
    parse(nested(100))
    for text in (nested(1_000_000), b"[" * 1_000_000):
        with pytest.raises(InputError, match="nested too deeply") as caught:
            parse(text)
        assert not isinstance(caught.value, JSONSyntaxError)


def test_syntax_error_has_a_line() -> None:
    with pytest.raises(JSONSyntaxError) as caught:
        parse(b'{\n"a":\n  x}')
    assert caught.value.line == 3


@pytest.mark.parametrize(
    ("name", "folded"),
    [("policyName", "policyname"), ("CHEC\u212aSUM", "checksum"), ("check\u017fum", "checksum")],
)
def test_fold_maps_long_s_and_kelvin_sign_to_ascii(name: str, folded: str) -> None:
    assert fold(name) == folded


@pytest.mark.parametrize(
    ("text", "signed", "unsigned"),
    [
        *(("0", 0, 0), ("-0", 0, None), ("9223372036854775807", 2**63 - 1, 2**63 - 1)),
        *(("9223372036854775808", None, 2**63), ("-9223372036854775808", -(2**63), None)),
        *(("-9223372036854775809", None, None), ("18446744073709551615", None, 2**64 - 1)),
        *(("18446744073709551616", None, None), ("1.0", None, None), ("1e3", None, None)),
        ("9" * 5000, None, None),
    ],
)
def test_invalid_integer_records_an_error_and_keeps_the_current_value(
    text: str, signed: int | None, unsigned: int | None
) -> None:
    for is_signed, expected in ((True, signed), (False, unsigned)):
        errors = TypeErrors()
        decoded = errors.integer(Number(text), 77, "$", signed=is_signed)
        assert decoded == (77 if expected is None else expected)
        assert (errors.first is not None) == (expected is None)


@pytest.mark.slow
@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(),
        lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
        max_leaves=20,
    )
)
def test_json_written_by_python_round_trips(document: object) -> None:

    def plain(value: object) -> object:
        if isinstance(value, Object):
            return {key: plain(item) for key, item in value}
        if isinstance(value, list):
            return [plain(item) for item in value]
        if isinstance(value, Number):
            return int(value)
        return value

    assert plain(parse(json.dumps(document).encode())) == document


@given(st.text(st.characters(exclude_categories=["Cs"])))
def test_quoted_string_round_trips(text: str) -> None:
    assert parse(quote(text).encode()) == text


def test_quote_escapes_control_characters_except_del() -> None:
    assert quote('"\\/\b\f\n\r\t\a\x7f') == r'"\"\\/\b\f\n\r\t\u0007' + '\x7f"'


def test_quote_replaces_surrogates() -> None:
    assert quote("a\ud800") == '"a\\ufffd"'
