"""YAML and JSON as Kubernetes reads them."""

from io import BytesIO
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.formats import documents, goyaml
from memqos.formats.documents import iterate_documents, read_documents


def data(text: str | bytes) -> list[Any]:
    """Read a stream."""
    raw = text.encode() if isinstance(text, str) else text
    return [document.data for document in read_documents(raw, "f.yaml")]


def refused(text: str | bytes) -> InputError:
    """Read a stream that is expected to be refused."""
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
def test_scalars(scalar: str, expected: object) -> None:
    """A bare scalar is what Go's YAML makes of it; a quoted one is a string."""
    (found,) = data(f"a: {scalar}")

    assert found == {"a": expected}
    assert type(found["a"]) is type(expected)


def test_streams() -> None:
    """All documents of a stream are read; empty ones are left out, but counted."""
    documents = read_documents(b"---\n# nothing\n---\na: 1\n---\n\n---\nb: 2\n...\n", "f")

    assert [(d.data, d.number) for d in documents] == [({"a": 1}, 2), ({"b": 2}, 4)]
    assert [d.line for d in documents] == [4, 8]
    assert data("") == data("# only\n") == []


@pytest.mark.parametrize(
    "text", ['{"a": [1, 2.5, "x", null, true]}', '\n {"a": [1, 2.5, "x", null, true]}']
)
def test_json(text: str) -> None:
    """JSON is read as such, and so is YAML's flow style; a byte order mark is left out."""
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
def test_duplicate_keys(text: str, line: int) -> None:
    """A repeated key is an error with its line, in YAML and in JSON."""
    error = refused(text)

    assert "duplicate key" in error.message
    assert error.line == line


def test_merge_key_overrides_only_the_keys_before_it() -> None:
    """Source: ``kubectl label --local`` 1.34.3, which differs from the YAML specification."""
    base = "x: &x {a: 1, b: 1}\ny: &y {b: 2, c: 2}\n"

    assert data(f"{base}z: {{<<: [*x, *y], c: 3}}")[0]["z"] == {"a": 1, "b": 1, "c": 3}
    assert data(f"{base}z: {{c: 3, <<: *y}}")[0]["z"] == {"b": 2, "c": 2}
    assert data("z: {'<<': 1}")[0]["z"] == {"<<": 1}
    assert "mapping" in refused("z: {<<: 1}").message


def test_alias_bomb() -> None:
    """Aliases that expand to a billion nodes are refused."""
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]" for n in range(1, 9)]

    assert refused("\n".join(lines)).document == 1


def test_aliases() -> None:
    """An honest alias is its anchor's value."""
    assert data("a: &x [1]\nb: *x") == [{"a": [1], "b": [1]}]


def test_recursion() -> None:
    """A node within itself is refused."""
    for text in ("&a [*a]", "a: &a {b: *a}", "a: &a {<<: *a}"):
        refused(text)


@pytest.mark.parametrize("depth", [5_000, 100_000])
def test_depth(depth: int) -> None:
    """Deep nesting is refused, in JSON too."""
    refused("[" * depth)
    refused("[" * depth + "]" * depth)
    refused('{"a":' * depth + "1" + "}" * depth)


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
def test_not_yaml(text: bytes, line: int | None) -> None:
    """What is no YAML or no UTF-8 is an error with its line."""
    error = refused(text)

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
def test_hints(text: str, hint: str) -> None:
    """What to do about it."""
    assert hint in str(refused(text))


def test_tags() -> None:
    """A tag makes no Python object."""
    assert data("a: !!python/object/apply:os.system ['true']") == [{"a": ["true"]}]


def test_locate() -> None:
    """A JSON path is mapped to its line, or to that of the nearest parent."""
    text = b"# top\na:\n  b:\n  - x: 1\n  - y: 2\n'c d':\n  e: 3\n---\na: 1\n"
    first, second = read_documents(text, "f")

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


def test_json_stream() -> None:
    """JSON documents may follow one another; each has its number and line."""
    found = read_documents(b'{"a":\n1} {"b": 2}\n\n[3]\n', "f")

    assert [(d.data, d.number, d.line) for d in found] == [
        ({"a": 1}, 1, 1),
        ({"b": 2}, 2, 2),
        ([3], 3, 4),
    ]
    assert found[0].locate("$.a") == 1
    assert found[2].locate("$[0]") == 4


def test_json_that_yaml_cannot_locate() -> None:
    """A line is not guessed where the text cannot be read as YAML."""
    text = '{"a": "\\ud800\\uZ"}'.replace("\\uZ", "\\/")

    (found,) = read_documents(text.encode(), "f")

    assert found.locate("$.a") in (None, 1)


class Drops:
    """A stream that gives a byte at a time."""

    def __init__(self, data: bytes) -> None:
        self.data = BytesIO(data)

    def read(self, _size: int, /) -> bytes:
        """Give the next byte."""
        return self.data.read(1)


@pytest.mark.parametrize(
    "text", ["a: \u00e9\u20ac\U0001f600\n---\nb: 1\n", ' \n{"a": "\u20ac"}', "\ufeffa: 1\n", ""]
)
def test_drops(text: str) -> None:
    """However a stream is cut, even within a character, the documents are the same."""
    whole = [document.data for document in read_documents(text.encode(), "f")]

    assert [d.data for d in iterate_documents(Drops(text.encode()), "f")] == whole


def test_byte_order_marks() -> None:
    """Each of some files that were put together can begin with one."""
    assert data("\ufeffa: 1\n---\n\ufeffb: 1\nc: 2\n") == [{"a": 1}, {"b": 1, "c": 2}]


def test_a_line_that_is_no_field() -> None:
    """It is refused: nothing says that it does not belong to the document."""
    assert "line 2" in str(refused("apiVersion v1\nkind: Pod\n"))


@pytest.mark.parametrize(
    "text", ["metadata:\r\n  a: 1\r\nkind: Pod\r\n", "'a b': 1\nkind: Pod\n", "a : 1\nb: 2\n"]
)
def test_nothing_above(text: str) -> None:
    """The first field is no text above the others."""
    assert len(data(text)[0]) == 2


def test_not_utf8_far_into_a_stream() -> None:
    """The line of a broken character is counted from the start, across reads."""
    lines = [b"- " + b"x" * 100] * 5000

    error = refused(b"\n".join([*lines, b"- \xe9"]))

    assert error.line == 5001


def test_too_many_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """A document that would need too much memory is refused while it is read."""
    monkeypatch.setattr(goyaml, "_MAX_EVENTS", 10)

    assert data("\n---\n".join(["[1, 2, 3, 4, 5]"] * 5))
    assert "more than 10 elements" in refused("a: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]").message


@pytest.mark.parametrize("text", ["a: {{ .Values.a }}\n", "{{- if .a }}\na: 1\n", "a: {{b}}: c\n"])
def test_templates(text: str) -> None:
    """A template is called one."""
    assert "template" in refused(text).message


def test_what_packs_well(monkeypatch: pytest.MonkeyPatch) -> None:
    """A small file can unpack to millions of lines or values; they are not held one by one."""
    assert "whitespace" in refused(b"\n" * (17 << 20)).message
    monkeypatch.setattr(documents, "_MAX_VALUES", 5)
    assert data("[[], [], 1]") == [[[], [], 1]]
    assert refused("[[], [], 1, 2]").message == "more than 5 values"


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
    assert "aliases expand" in refused(f"{text}apiVersion: *a{levels}\n" * copies).message
