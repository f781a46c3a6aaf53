"""Recognize the arguments that result if a command line is not split as its author expected.

Flags that were pasted from a web page can have no-break spaces between them. A line continuation
can be in a place where it has no effect. And systemd runs no shell, so it splits a substitution.
"""

from __future__ import annotations

import re
from typing import Final

from memqos.kubelet.faults import FlagProblem


#: White space at which neither systemd nor a shell splits, and the spaces that have no width.
INVISIBLE_SPACE: Final = r"[^\S \t\r\n]|[\u200b\u2060\ufeff]"
#: What is wrong with an argument, as a clause, and how to correct it.
WORD_MISTAKES: Final = {
    FlagProblem.INVISIBLE_SPACE: (
        "an argument contains a no-break space (U+00A0) or another invisible character",
        "Type the spaces in the line again, because only ordinary ones separate the flags.",
    ),
    FlagProblem.LINE_BREAK: (
        "a line break becomes an argument, or a part of one",
        "Join the lines. A backslash does not do that inside single quotes, or before CR LF.",
    ),
    FlagProblem.SUBSTITUTION: (
        "a command substitution is split into several arguments",
        "Replace the command with its output, because systemd runs no shell.",
    ),
}


def word_mistake(word: str) -> FlagProblem | None:
    """Return one of `WORD_MISTAKES`, or None for an ordinary argument.

    >>> word_mistake("--node-ip=$(hostname").value, word_mistake("--node-ip=$(hostname -i)")
    ('substitution', None)
    """
    if re.search(INVISIBLE_SPACE, word):
        return FlagProblem.INVISIBLE_SPACE
    if word != word.strip("\r\n"):
        return FlagProblem.LINE_BREAK
    if word.count("$(") > word.count(")") or word.count("`") % 2:
        return FlagProblem.SUBSTITUTION
    return None
