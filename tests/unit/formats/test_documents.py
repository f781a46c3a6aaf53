"""Tests for parsing YAML and JSON streams."""

from io import BytesIO
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.formats import goyaml, json_stream
from memqos.formats.documents import iterate_documents, parse_documents


def data(text: str | bytes) -> list[Any]:
    """Return the content of each document in a stream."""
    raw = text.encode() if isinstance(text, str) else text
    return [document.data for document in parse_documents(raw, "f.yaml")]


def parse_error(text: str | bytes) -> InputError:
    """Return the error that an invalid stream raises."""
    with pytest.raises(InputError) as caught:
        data(text)
    assert caught.value.source == "f.yaml"
    assert "\n" not in str(caught.value)
    return caught.value


@pytest.mark.parametrize(
    ("scalar", "expected"),
    [
        *(
            (word, True)
            for word in ("on", "On", "ON", "yes", "Yes", "YES", "y", "Y", "true", "True")
        ),
        *(
            (word, False)
            for word in ("off", "Off", "OFF", "no", "No", "NO", "n", "N", "false", "FALSE")
        ),
        *((word, None) for word in ("", "~", "null", "Null", "NULL")),
        *(
            (word, word)
            for word in ("oN", "yEs", "nULL", "tRUE", "128Mi", "auto", "1:30", "190:20:30")
        ),
        ("1e9", 1e9),
        ("1E3", 1000.0),
        ("1.5", 1.5),
        (".5", 0.5),
        (".2_5", 0.25),
        *((word, word) for word in ("._1", ".1_", ".1__0", "+0xFFFFFFFFFFFFFFFF")),
        ("0b-11", -3),
        ("0644", 420),
        ("0o644", 420),
        ("0x1F", 31),
        ("0b101", 5),
        ("1_000", 1000),
        ("-12", -12),
        ("+12", 12),
        ("0", 0),
        ("089", 89.0),
        ("18446744073709551615", 2**64 - 1),
        ("2026-09-14", "2026-09-14"),
        ("2026-09-14T10:00:00Z", "2026-09-14T10:00:00Z"),
        ("!!binary UG9k", "Pod"),
        ('!!float "0.5"', 0.5),
        ('!!bool "false"', False),
        ("!Ref 5", "5"),
        ("! 5", "5"),
        ("'off'", "off"),
        ('"1e3"', "1e3"),
        ("'~'", "~"),
        ("|\n  off\n", "off\n"),
        (">\n  off\n", "off\n"),
    ],
)
def test_scalar_resolves_as_in_go_yaml(scalar: str, expected: object) -> None:
    (document,) = data(f"a: {scalar}")

    assert document == {"a": expected}
    assert type(document["a"]) is type(expected)


def test_empty_documents_are_skipped_but_numbered() -> None:
    documents = parse_documents(b"---\n# nothing\n---\na: 1\n---\n\n---\nb: 2\n...\n", "f")

    assert [(d.data, d.number) for d in documents] == [({"a": 1}, 2), ({"b": 2}, 4)]
    assert [d.line for d in documents] == [4, 8]
    assert data("") == data("# only\n") == []


@pytest.mark.parametrize(
    "text", ['{"a": [1, 2.5, "x", null, true]}', '\n {"a": [1, 2.5, "x", null, true]}']
)
def test_json_and_flow_style_yaml_are_accepted(text: str) -> None:
    assert data(text) == [{"a": [1, 2.5, "x", None, True]}]
    assert data(b"\xef\xbb\xbf" + text.encode()) == data(text)
    assert data("{a: [1, off]}") == [{"a": [1, False]}]


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("a: 1\nb: 2\na: 3\n", 3),
        ("x:\n  a: 1\n  a: 1\n", 3),
        ('{"a": 1,\n "a": 2}', 2),
        ("a: 1\n'a': 2\n", 2),
    ],
)
def test_duplicate_key_raises_with_its_line(text: str, line: int) -> None:
    error = parse_error(text)

    assert "duplicate key" in error.message
    assert error.line == line


def test_merge_key_overrides_only_the_keys_before_it() -> None:
    """Source: ``kubectl label --local`` 1.34.3, which differs from the YAML specification."""
    base = "x: &x {a: 1, b: 1}\ny: &y {b: 2, c: 2}\n"

    assert data(f"{base}z: {{<<: [*x, *y], c: 3}}")[0]["z"] == {"a": 1, "b": 1, "c": 3}
    assert data(f"{base}z: {{c: 3, <<: *y}}")[0]["z"] == {"b": 2, "c": 2}
    assert data("z: {'<<': 1}")[0]["z"] == {"<<": 1}
    assert "mapping" in parse_error("z: {<<: 1}").message


def test_exponential_alias_expansion_raises() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]" for n in range(1, 9)]

    assert parse_error("\n".join(lines)).document == 1


def test_merge_keys_and_base_60_integers_have_a_bounded_cost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A loader that kept each merged entry would collect 2**60 entries for `doubling`."""
    monkeypatch.setattr(goyaml, "_MAX_ALIAS_BYTES", 100_000)
    doubling = "".join(f"- &a{n + 1} {{<<: [*a{n}, *a{n}]}}\n" for n in range(60))
    growing = "".join(f"- &a{n + 1} {{<<: *a{n}, k{n}: 1}}\n" for n in range(100))
    empty = f"- &a [{'{}, ' * 100}]\n" + "- <<: *a\n" * 100
    number = "1" + ":59" * 2000

    assert data(f"- &a0 {{k: 1}}\n{doubling}") == [[{"k": 1}] * 61]
    assert "aliases expand" in parse_error(f"- &a0 {{k: 1}}\n{growing}").message
    assert "aliases expand" in parse_error(empty).message
    assert data(f"[{number}, !!int {number}]") == [[number, number]]


def test_alias_has_the_value_of_its_anchor() -> None:
    assert data("a: &x [1]\nb: *x") == [{"a": [1], "b": [1]}]


def test_recursive_alias_raises() -> None:
    for text in ("&a [*a]", "a: &a {b: *a}", "a: &a {<<: *a}"):
        parse_error(text)


@pytest.mark.parametrize("depth", [500, 5_000, 100_000])
def test_deep_nesting_raises(depth: int) -> None:
    parse_error("[" * depth)
    parse_error("[" * depth + "]" * depth)
    parse_error('{"a":' * depth + "1" + "}" * depth)


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (b"a: 1\nb: \xff\n", 2),
        (b"a: 1\n\tb: 2\n", 2),
        (b"a: [1\n", None),
        (b"a: b: c\n", 1),
        (b"a: \0\n", None),
        (b"? [a]\n: 1\n", 1),
        ("a: 1".encode("utf-16"), None),
    ],
)
def test_invalid_yaml_or_utf8_raises_with_its_line(text: bytes, line: int | None) -> None:
    error = parse_error(text)

    if line is not None:
        assert error.line == line


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("a: {b: 1}[c]\n", "quote text that begins with {"),
        ("a:\n\tb: 1\n", "indent with spaces, not tabs"),
        ("[OOM]\nSwapUsedLimit=90%\n", "each line must be 'key: value'"),
    ],
)
def test_common_syntax_error_suggests_a_fix(text: str, hint: str) -> None:
    assert hint in str(parse_error(text))


def test_python_tag_is_not_executed() -> None:
    assert data("a: !!python/object/apply:os.system ['true']") == [{"a": ["true"]}]


def test_locate_returns_the_line_of_the_nearest_existing_path() -> None:
    text = b"# top\na:\n  b:\n  - x: 1\n  - y: 2\n'c d':\n  e: 3\n---\na: 1\n"
    first, second = parse_documents(text, "f")

    assert {
        path: first.locate(path)
        for path in (
            "$",
            "$.a",
            "$.a.b",
            "$.a.b[1]",
            "$.a.b[1].y",
            "$.a.b[7]",
            "$['c d'].e",
            "$.no",
        )
    } == {
        "$": 2,
        "$.a": 2,
        "$.a.b": 3,
        "$.a.b[1]": 5,
        "$.a.b[1].y": 5,
        "$.a.b[7]": 3,
        "$['c d'].e": 7,
        "$.no": 2,
    }
    assert second.locate("$.a") == 9


def test_concatenated_json_documents_have_their_own_positions() -> None:
    parsed = parse_documents(b'{"a":\n1} {"b": 2}\n\n[3]\n', "f")

    assert [(d.data, d.number, d.line) for d in parsed] == [
        ({"a": 1}, 1, 1),
        ({"b": 2}, 2, 2),
        ([3], 3, 4),
    ]
    assert parsed[0].locate("$.a") == 1
    assert parsed[2].locate("$[0]") == 4


def test_locate_finds_a_line_in_json_that_is_not_yaml() -> None:
    (document,) = parse_documents(b'{\n"a": "\x7f"}', "f")

    assert document.locate("$.a") == 2


class OneByteStream:
    """A stream that returns one byte per read."""

    def __init__(self, data: bytes) -> None:
        self.data = BytesIO(data)

    def read(self, _size: int, /) -> bytes:
        """Return the next byte."""
        return self.data.read(1)


@pytest.mark.parametrize(
    "text", ["a: \u00e9\u20ac\U0001f600\n---\nb: 1\n", ' \n{"a": "\u20ac"}', "\ufeffa: 1\n", ""]
)
def test_chunk_boundaries_do_not_change_the_documents(text: str) -> None:
    expected = [document.data for document in parse_documents(text.encode(), "f")]

    assert [d.data for d in iterate_documents(OneByteStream(text.encode()), "f")] == expected


def test_byte_order_mark_is_accepted_in_every_document() -> None:
    assert data("\ufeffa: 1\n---\n\ufeffb: 1\nc: 2\n") == [{"a": 1}, {"b": 1, "c": 2}]
    assert data("a: 1\n---\n\ufeffb: 1\n---\n\ufeffc: 1\n") == [{"a": 1}, {"b": 1}, {"c": 1}]


def test_text_above_the_first_key_raises() -> None:
    assert "line 2" in str(parse_error("apiVersion v1\nkind: Pod\n"))


@pytest.mark.parametrize(
    "text", ["metadata:\r\n  a: 1\r\nkind: Pod\r\n", "'a b': 1\nkind: Pod\n", "a : 1\nb: 2\n"]
)
def test_unusual_first_key_is_kept(text: str) -> None:
    assert len(data(text)[0]) == 2


def test_invalid_utf8_in_a_later_chunk_has_its_absolute_line() -> None:
    lines = [b"- " + b"x" * 100] * 5000

    error = parse_error(b"\n".join([*lines, b"- \xe9"]))

    assert error.line == 5001


def test_element_limit_applies_per_document(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(goyaml, "_MAX_EVENTS", 10)

    assert data("\n---\n".join(["[1, 2, 3, 4, 5]"] * 5))
    assert "more than 10 elements" in parse_error("a: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]").message


@pytest.mark.parametrize("text", ["a: {{ .Values.a }}\n", "{{- if .a }}\na: 1\n", "a: {{b}}: c\n"])
def test_unrendered_template_is_named_in_the_error(text: str) -> None:
    assert "template" in parse_error(text).message


def test_excessive_whitespace_or_json_values_raise(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "whitespace" in parse_error(b"\n" * (17 << 20)).message
    monkeypatch.setattr(json_stream, "_MAX_VALUES", 5)
    assert data("[[], [], 1]") == [[[], [], 1]]
    assert parse_error("[[], [], 1, 2]").message.startswith("the input has more than 5 values")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[&a 1, *a, &a 2, *a]", [1, 1, 2, 2]),
        ("[&a {b: 1}, &a {b: 2}, {<<: *a}]", [{"b": 1}, {"b": 2}, {"b": 2}]),
        ("[&a [&a 1], *a]", [[1], 1]),
    ],
)
def test_alias_of_a_redefined_anchor_is_the_latest_definition(text: str, expected: object) -> None:
    """Source: YAML 1.2, section 3.2.2.2."""
    assert data(text) == [expected]


@pytest.mark.parametrize(("levels", "copies"), [(3, 1), (1, 30)])
def test_alias_expansion_is_bounded_in_bytes_per_stream(levels: int, copies: int) -> None:
    """A 20 kB scalar is aliased 70 times on each level."""
    text = f"---\na0: &a0 {'x' * 20_000}\n"
    for level in range(levels):
        text += f"a{level + 1}: &a{level + 1} [{f'*a{level}, ' * 70}]\n"
    assert "aliases expand" in parse_error(f"{text}apiVersion: *a{levels}\n" * copies).message


def test_nesting_through_aliases_counts_toward_the_depth_limit() -> None:
    opening, closing = "[" * 150, "]" * 150

    assert "nested" in parse_error(f"a: &a {opening}{closing}\nb: {opening}*a{closing}").message


def test_anchors_on_every_level_do_not_exhaust_the_stack() -> None:
    assert "nested" in parse_error("&a [" * 300).message
