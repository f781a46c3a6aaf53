"""Find where a patch or a variable is written, given only its text in a rendered object."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial


#: Takes the text of a file, and returns the number of a line in it, or None.
type LineSearch = Callable[[str], int | None]


def patch_search(patch: str) -> LineSearch:
    """Search for the first line of a patch, however deeply it is indented."""
    return partial(_first_line_of, [line.strip() for line in patch.strip().split("\n")])


def _first_line_of(wanted: list[str], text: str) -> int | None:
    lines = text.split("\n") if wanted[0] in text else []
    for start in range(len(lines) - len(wanted) + 1):
        pairs = ((part, lines[start + index]) for index, part in enumerate(wanted))
        # A variable or a parameter has been replaced since.
        matches = (part in line or "${" in line or "{{" in line for part, line in pairs)
        if wanted[0] in lines[start] and all(matches):
            return start + 1
    return None


def use_search(variable: str) -> LineSearch:
    """Search for a line such as ``memory: ${SIZE}``."""
    return partial(_line_of, rf"\$\{{{re.escape(variable)}\b")


def name_search(name: str) -> LineSearch:
    """Search for the line that names an object."""
    return partial(_line_of, rf"""\bname["']?: *["']?{re.escape(name)}(?![\w.-])""")


def definition_search(variable: str, value: str) -> LineSearch:
    """Search for a line such as ``SIZE: "1Gi"`` or ``- SIZE=1Gi``."""
    pattern = rf"""\b{re.escape(variable)}["']? *[:=] *["']?(?:{re.escape(value)}|\$\{{)"""
    return partial(_line_of, rf"(?<!\$\{{){pattern}")


def _line_of(pattern: str, text: str) -> int | None:
    match = re.search(pattern, text)
    return text.count("\n", 0, match.start()) + 1 if match else None
