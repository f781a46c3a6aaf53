"""Split a command line into words as a shell does, but expand nothing.

Unlike `shlex`, this keeps a substitution such as ``$(hostname -f)`` in one word, so that a caller
can see which flag has an unknown value. A *token* is a word that still has its quotes, a line
break, a line continuation or a comment.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from memqos.errors import InputError


#: The Linux limit for one argument. Real kubelet command lines have a few kilobytes.
MAX_COMMAND_LENGTH: Final = 128 * 1024
_LINE_BREAK: Final = "\n"
_CONTINUATION: Final = "\\\n"
#: A word consists of one or more of these pieces.
_PIECE: Final = r"""(?x:
    '(?P<single>[^']*)'                      # 'a: b'
    | "(?P<double>(?:[^"\\]|\\[\s\S])*)"     # "--v=2 --max-pods=9"
    | \\(?P<escaped>[\s\S])                  # a backslash and the next character
    | \{\{[^{}\n]*\}\}                       # {{ more }}
    | \$\([^()\n]*\)                         # $(hostname -f)
    | [^ \t\r\n'"\\]                         # an ordinary character
)"""
#: Inside double quotes, a backslash only continues the line or escapes one of four characters.
_ESCAPE_IN_DOUBLE_QUOTES: Final = r'\\(?:\n|(["\\$`]))'


def split_words(text: str) -> list[str]:
    """Split text at unquoted whitespace and remove the quotes. Nothing is expanded.

    Raises:
        InputError: The text is too long for a command line, or a quote is not closed.
    """
    return [
        _unquote(token) for token in _tokens(text) if token not in (_LINE_BREAK, _CONTINUATION)
    ]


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
            if previous == _CONTINUATION:
                raise InputError("a comment interrupts the command line")
        elif token not in (_LINE_BREAK, _CONTINUATION):
            word = _unquote(token)
            starts_next_command = (
                bool(words) and previous == _LINE_BREAK and not word.startswith("-")
            )
            if starts_next_command or _has_shell_operator(token):
                raise InputError(
                    "the file has several commands, but shell scripts are not supported"
                )
            words.append(word)
        previous = token
    return words


def require_command_length(length: int) -> None:
    """Raise InputError if a command line with this many characters is too long."""
    if length > MAX_COMMAND_LENGTH:
        raise InputError(f"the command line exceeds {MAX_COMMAND_LENGTH} characters")


def _has_shell_operator(token: str) -> bool:
    """Return whether a word contains an unquoted ``|``, ``&`` or ``;``.

    ``--v=2;kubelet`` does. The ``;`` between NUMA nodes, as in ``0:memory=1Gi;1:memory=1Gi``,
    does not count.
    """
    operator = re.compile(r"[|&]|;(?![0-9]+:)")
    # A quoted or escaped character is never the first of its piece.
    return any(operator.match(token, piece.start()) for piece in re.finditer(_PIECE, token))


def _tokens(text: str, *, comments: bool = False) -> Iterator[str]:
    """Yield the tokens of a text. Without `comments`, ``#`` is an ordinary character."""
    text = text.strip(" \t\r\n")
    require_command_length(len(text))
    comment = "#.*|" if comments else ""
    # A token, or else a quote that starts no piece because it is never closed.
    for match in re.finditer(rf"{comment}\\?\n|{_PIECE}+|['\"]", text):
        if match[0] in ("'", '"'):
            raise InputError("a quoted value has no closing quotation mark")
        yield match[0]


def _unquote(token: str) -> str:
    return re.sub(_PIECE, _unquote_piece, token)


def _unquote_piece(piece: re.Match[str]) -> str:
    if piece["single"] is not None:
        return piece["single"]
    if piece["double"] is not None:
        return re.sub(_ESCAPE_IN_DOUBLE_QUOTES, r"\1", piece["double"])
    if piece[0] == _CONTINUATION:
        return ""
    return piece["escaped"] or piece[0]
