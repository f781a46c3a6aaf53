"""The layout that all commands share: a headline, a table, findings and a summary."""

from __future__ import annotations

from typing import Final

from memqos_cli.output.terminal import color, fill, printable


_COLORS: Final = {
    "OK": "green",
    "WARNING": "yellow",
    "FAIL": "red",
    "UNKNOWN": "yellow",
    "error": "red",
    "warning": "yellow",
    "info": "cyan",
}


def sections(*parts: str) -> str:
    """Join the non-empty parts of a screen with blank lines."""
    return "\n".join(part.rstrip("\n") + "\n" for part in parts if part)


def paragraph(text: str, indent: int = 0, hanging: int = 0) -> str:
    """Wrap and indent text.

    `hanging` is the number of extra spaces before every line except the first.
    """
    return fill(text, indent, indent + hanging) + "\n"


def status_line(status: str, text: str) -> str:
    """Format a headline, such as ``OK: text``. It is never wrapped, so scripts can read it."""
    line = f"{status}: {printable(text)}\n"
    return line.replace(status, color(status, _COLORS[status], bold=True), 1)


def labeled(label: str, text: str, width: int = 10) -> str:
    """Format ``Label:   text``, with the text wrapped in a column that starts at `width`."""
    prefix = f"{label}: ".ljust(width)
    return color(prefix, bold=True) + paragraph(text, len(prefix)).lstrip(" ")


def file_location(file: str, line: int | None) -> str:
    """Format ``file:line``, or only the file if the line is unknown."""
    name = "stdin" if file == "-" else file
    return name if line is None else f"{name}:{line}"


def finding_block(
    severity: str, code: str, subject: str, message: str, *, location: str | None = None
) -> str:
    """Format ``location: severity[code] subject``, followed by the indented message.

    Args:
        severity: ``error``, ``warning`` or ``info``.
        code: The code that ``memqos explain`` accepts.
        subject: The affected pod, container or node. May be empty.
        message: The problem.
        location: ``file:line``, if the finding comes from a file.
    """
    tag = f"{severity}[{code}]"
    prefix = f"{location}: " if location else ""
    heading = paragraph(f"{prefix}{tag} {subject}", hanging=4)
    first_line, *rest = heading.splitlines()
    if location and rest and tag in first_line:  # move the whole subject instead of splitting it
        heading = paragraph(f"{prefix}{tag}", hanging=4) + paragraph(subject, indent=4)
    return _color_tag(heading, tag, severity) + paragraph(message, indent=2)


def _color_tag(text: str, tag: str, severity: str) -> str:
    return text.replace(tag, color(tag, _COLORS[severity], bold=True), 1)
