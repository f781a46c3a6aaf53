"""Split a command line into words, as a shell does."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from memqos.errors import InputError


#: The Linux limit for one argument. Real kubelet command lines have a few kilobytes.
MAX_COMMAND_LENGTH: Final = 128 * 1024
#: A piece of a word. Substitutions stay in one piece, even if they contain spaces.
_PIECE: Final = r"""(?x:
    '(?P<single>[^']*)' | "(?P<double>(?:[^"\\]|\\[\s\S])*)" | \\(?P<escaped>[\s\S])
    | \{\{[^{}\n]*\}\} | \$\([^()\n]*\) | [^\s'"\\]
)"""


def split_words(text: str) -> list[str]:
    """Split text at unquoted whitespace and remove the quotes. Nothing is expanded.

    Raises:
        InputError: The text is too long for a command line, or a quote is not closed.
    """
    return [_unquote(token) for token in _tokens(text) if token not in ("\n", "\\\n")]


def split_command(text: str) -> list[str]:
    """Split one shell command into words.

    The lines after the command may contain only comments or additional flags.

    Raises:
        InputError: There are several commands, or `split_words` would fail.
    """
    words: list[str] = []
    previous = ""
    for token in _tokens(text, comments=True):
        if token.startswith("#"):
            if previous == "\\\n":
                raise InputError("a comment interrupts the command line")
        elif token not in ("\n", "\\\n"):
            word = _unquote(token)
            starts_command = bool(words) and previous == "\n" and not word.startswith("-")
            if starts_command or _has_shell_operator(token):
                raise InputError(
                    "the file has several commands, but shell scripts are not supported"
                )
            words.append(word)
        previous = token
    return words


def _has_shell_operator(token: str) -> bool:
    """Return whether a word contains an unquoted ``|``, ``&`` or ``;``.

    The ``;`` that separates NUMA nodes in --reserved-memory does not count.
    """
    operator = re.compile(r"[|&]|;(?![0-9]+:)")
    return any(operator.match(token, piece.start()) for piece in re.finditer(_PIECE, token))


def _tokens(text: str, *, comments: bool = False) -> Iterator[str]:
    """Split shell text into words, line breaks, continuations and comments. Keep quotes."""
    text = text.strip()
    if len(text) > MAX_COMMAND_LENGTH:
        raise InputError(f"the command line exceeds {MAX_COMMAND_LENGTH} characters")
    comment = "#.*|" if comments else ""
    for match in re.finditer(rf"{comment}\\?\n|{_PIECE}+|['\"]", text):
        if match[0] in ("'", '"'):
            raise InputError("a quoted value has no closing quotation mark")
        yield match[0]


def _unquote(word: str) -> str:
    def content(piece: re.Match[str]) -> str:
        if piece["single"] is not None:
            return piece["single"]
        if piece["double"] is not None:
            return re.sub(r'\\(?:\n|(["\\$`]))', r"\1", piece["double"])
        return piece["escaped"].strip("\n") if piece["escaped"] else piece[0]

    return re.sub(_PIECE, content, word)
