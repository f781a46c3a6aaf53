"""Name the characters that look like a space, but that YAML reads as text.

Text that was pasted from a web page or a chat often has them. A line then looks correct, but its
key belongs to another mapping, or is no key at all.
"""

from __future__ import annotations

import re
import unicodedata


_ODD_SPACE = "[\xa0\u2000-\u200b\u202f\u205f\u3000]"
# Such a character where YAML needs a space: in the indentation, after the dash of a list's item,
# or after the colon of a key, as in "  - name:<here>web".
_MISPLACED = rf"[ -]*(?:[\w./-]+:)?({_ODD_SPACE})"
_MAX_LINE_START = 1024


class OddSpaces:
    """The lines on which such a character may take the place of YAML's own space.

    Such a line is correct inside a quoted or block scalar, so only the parser can reject it.
    """

    def __init__(self) -> None:
        self._characters: dict[int, str] = {}  # by line
        self._line = 1
        self._line_start = ""  # of the line that the previous chunk left unfinished

    def feed(self, chunk: str) -> None:
        """Scan the next chunk of text."""
        text = self._line_start + chunk
        if not text.isascii():
            for number, line in enumerate(text.split("\n"), start=self._line):
                if match := re.match(_MISPLACED, line):
                    self._characters[number] = match[1]
        self._line += text.count("\n")
        self._line_start = text.rpartition("\n")[2][:_MAX_LINE_START]

    def describe(self, line: int) -> str | None:
        """Describe the character that is out of place on a line, if there is one."""
        character = self._characters.get(line)
        if character is None:
            return None
        name = f"{unicodedata.name(character).lower()} (U+{ord(character):04X})"
        return f"YAML reads an invisible {name} as text; replace each with an ordinary space"
