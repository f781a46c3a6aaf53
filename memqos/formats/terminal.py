"""Remove terminal escape sequences from logs."""

from __future__ import annotations

import re


def strip_colors(text: str) -> str:
    """Return the text without ANSI color sequences."""
    # For example, "\x1b[0m".
    return re.sub(r"\x1b\[[\d;]*[A-Za-z]", "", text) if "\x1b" in text else text
