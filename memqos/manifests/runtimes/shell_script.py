"""Split the script of ``sh -c`` into its simple commands, without running or expanding anything.

A pod's author writes the script, so any text must give a result in linear time. What is inside of
parentheses or a here-document is left out.
"""

from __future__ import annotations

import re
from collections.abc import Iterator


_TOKEN = re.compile(
    r"""
    (?P<ignored>
        \#.* | \\\n                                # a comment, or a continued line
        | <<-?[ ]*['"\\]?(?P<end>\w+).*            # <<EOF
          (?:\n(?!\t*(?P=end)$).*)* (?:\n.*)?      # and the lines up to EOF
    )
    | (?P<word>(?:
        '[^']*' | "(?:[^"\\]|\\[\s\S])*" | \\.     # quoted or escaped text
        | \$\(\w+\) | `[^`]*`                      # $(JAVA_OPTS) or `nproc`
        | [<>]& | &> | <<<                         # the & in 2>&1 does not end a command
        | (?!<<)[^\s;&|()'"\\]
    )+)
    | [\n;&|()'"]
    """,
    re.VERBOSE | re.MULTILINE,
)
# Matches a word's '-Xmx1g' or "-Xmx1g", with its quotes.
_QUOTED = re.compile(r"""'([^']*)'|"([^"]*)["]""")


def split_commands(script: str) -> Iterator[list[str]]:
    """Yield the words of each command. A keyword such as ``then`` counts as a word.

    Of a substitution such as ``-Xmx$((SIZE / 2))``, only ``-Xmx$`` remains.
    """
    words: list[str] = []
    open_parentheses = 0
    for token in _TOKEN.finditer(f"{script}\n"):
        if token[0] in ("'", '"'):
            return  # The quote is never closed, so the shell stops here too.
        if token[0] == "(":
            open_parentheses += 1
        elif open_parentheses:
            if token[0] == ")":
                open_parentheses -= 1
        elif token["word"]:
            words.append(unquote(token["word"]))
        elif words and not token["ignored"]:
            yield words
            words = []


def unquote(word: str) -> str:
    """Remove each pair of quotes from a word."""
    return _QUOTED.sub(r"\1\2", word) if '"' in word or "'" in word else word
