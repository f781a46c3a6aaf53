"""Split the text of a systemd unit into lines and words, as systemd does.

The syntax looks like a shell's, but is not. Only ASCII white space separates words, a backslash
also escapes inside single quotes, and ``$(hostname -i)`` is two ordinary words.

Source: systemd.syntax(7), and the functions ``config_parse`` and ``extract_first_word``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from memqos.base._util import parse_int
from memqos.kubelet.sources.flags.shell_words import require_command_length


WHITE_SPACE: Final = " \t\r\n"
BYTE_ORDER_MARK: Final = "\ufeff"
#: What systemd cannot decode: a NUL, or an invalid byte as ``surrogateescape`` has decoded it.
NOT_UTF_8: Final = "[\0\udc80-\udcff]"
#: A word with its quotes, such as a"b c"\ d. A quote that is never closed takes the rest.
_WORD: Final = r"""(?sx)
    (?: " (?:[^"\\]|\\.)* "? | ' (?:[^'\\]|\\.)* '? | \\.? | [^ \t\r\n"'\\] )+
"""
#: A C escape, such as \s, \x20, \u00e9 or \101, or a single character. \q and \x00 are unknown.
_PIECE_OF_SETTING: Final = r"""(?sx)
    \\ (?:
        (?P<letter>[abfnrstv\\"'])
      | (?P<hex> x(?!00)[0-9a-fA-F]{2} | u(?!0000)[0-9a-fA-F]{4}
               | U(?!0{8})00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4} )
      | (?P<octal>(?!000)[0-3][0-7]{2})
      | (?P<unknown>.?)
    ) | .
"""
_ESCAPED_LETTERS: Final = dict(zip("abfnrstv", "\a\b\f\n\r \t\v", strict=True))


class Line(NamedTuple):
    """A line of a unit, joined with the lines that continue it."""

    number: int  # of its first line, from 1
    text: str
    section: str  # the last header before it, such as "[Service]"


class Word(NamedTuple):
    """A word in the value of a setting."""

    text: str  # without its quotes. An unknown escape stays as it is written.
    written: str
    has_open_quote: bool
    has_unknown_escape: bool


def unit_lines(text: str, *, section: str = "") -> Iterator[Line]:
    """Yield the lines that are neither empty nor comments. `section` applies until a header."""
    for number, line in _joined_lines(text):
        yield Line(number, line, section)
        if line.startswith("["):
            section = line


def physical_lines(text: str) -> list[str]:
    """Split a unit at its line ends, which for systemd include a CR by itself."""
    return re.split(r"\r\n|\n\r?|\r", text)


def _joined_lines(text: str) -> Iterator[tuple[int, str]]:
    """Join continued lines. A comment is skipped even in the middle of a continuation."""
    pieces: dict[int, str] = {}
    for number, written in enumerate([*physical_lines(text), ""], start=1):
        line = written.removeprefix(BYTE_ORDER_MARK)
        if line.lstrip(WHITE_SPACE).startswith(("#", ";")):
            continue
        final_backslashes = len(line) - len(line.rstrip("\\"))
        is_continued = final_backslashes % 2 == 1
        pieces[number] = line[:-1] if is_continued else line
        if not is_continued:
            if joined := " ".join(pieces.values()).strip(WHITE_SPACE):
                yield min(pieces), joined
            pieces = {}


def split_setting(value: str) -> Iterator[Word]:
    """Split the value of a setting such as ``ExecStart``, and replace its C escapes.

    Raises:
        InputError: The value is too long for a command line.
    """
    for written in _written_words(value):
        pieces, has_open_quote = _without_quotes(written, _PIECE_OF_SETTING)
        has_unknown_escape = any(piece["unknown"] is not None for piece in pieces)
        yield Word("".join(map(_unescape, pieces)), written, has_open_quote, has_unknown_escape)


def split_variable(value: str) -> list[str]:
    """Split the value of a variable into the arguments that ``$NAME`` stands for.

    A backslash makes the next character literal, even a line break, and a quote can stay open.

    Raises:
        InputError: The value is too long for a command line.
    """
    words = []
    for written in _written_words(value):
        pieces, _ = _without_quotes(written, r"(?s)\\.?|.")
        words.append("".join(piece[0].removeprefix("\\") for piece in pieces))
    return words


def _written_words(text: str) -> list[str]:
    require_command_length(len(text))
    return re.findall(_WORD, text)


def _without_quotes(word: str, piece_pattern: str) -> tuple[list[re.Match[str]], bool]:
    """Return the escapes and characters of a word, and whether it has an open quote."""
    pieces = []
    quote = ""
    for piece in re.finditer(piece_pattern, word):
        if piece[0] == quote:
            quote = ""
        elif piece[0] in ("'", '"') and not quote:
            quote = piece[0]
        else:
            pieces.append(piece)
    return pieces, bool(quote)


def _unescape(piece: re.Match[str]) -> str:
    if piece["letter"]:
        return _ESCAPED_LETTERS.get(piece["letter"], piece["letter"])
    if piece["hex"]:
        return chr(parse_int(piece["hex"][1:], 16))
    return chr(parse_int(piece["octal"], 8)) if piece["octal"] else piece[0]
