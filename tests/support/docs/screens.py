"""Compare the terminal sessions in the documentation with real output, or update them.

A screen is the output below a `$ command` line in a `console` block. A final `…` line limits the
screen to its first paragraphs. If that line is indented, the screen ends after its first caution.
If an earlier paragraph ends with `…` too, each such paragraph is also limited to its first lines.
With UPDATE_SCREENS=1, outdated screens are rewritten.
"""

import os
import re
from collections.abc import Callable
from pathlib import Path

from tests.support.paths import ROOT


PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/*.md"), *ROOT.glob("examples/*.md")])

_BLOCK = re.compile(r"^ *```([^\n]*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
_SESSION = re.compile(r"(?<=^```console\n).*?(?=^```)", re.DOTALL | re.MULTILINE)
_SCREEN = re.compile(r"^\$ ((?:.*\\\n)*.+)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
_CAUTION = re.compile(r"^  Caution: .*\n(?:    .*\n)*", re.MULTILINE)
_ELLIPSIS = "…\n"
_INDENTED_ELLIPSIS = "  …\n"


def code_blocks(page: Path, language: str | None = None) -> list[str]:
    """Return the contents of a page's fenced code blocks, in one language or in all."""
    blocks = _BLOCK.findall(page.read_text(encoding="utf-8"))
    return [
        content
        for label, content in blocks
        if language in (label, None) and not label.startswith("{")  # A Sphinx directive.
    ]


def check_screens(page: Path, run: Callable[[str], str | None]) -> None:
    """Run the commands of a page in order, and compare their output with the screens.

    Args:
        page: A Markdown file.
        run: Returns the output of a command line, or None to skip the command.
    """

    def refresh(screen: re.Match[str]) -> str:
        command, shown = screen.groups()
        output = run(command.replace("\\\n", ""))
        if output is None:
            return screen[0]
        if shown.endswith(_INDENTED_ELLIPSIS):
            caution = _CAUTION.search(output)
            assert caution, f"In {page.name}, this command prints no caution:\n$ {command}"
            output = output[: caution.end()] + _INDENTED_ELLIPSIS
        elif f"\n{_ELLIPSIS}\n" in shown:
            output = _first_lines(output, shown)
        elif shown.endswith(_ELLIPSIS):
            paragraphs = output.split("\n\n")[: shown.count("\n\n") + 1]
            output = "\n\n".join(paragraphs).rstrip("\n") + "\n" + _ELLIPSIS
        if not os.environ.get("UPDATE_SCREENS"):
            assert shown == output, f"Run `make screens`. In {page.name}:\n$ {command}\n{output}"
        return f"$ {command}\n{output}"

    text = page.read_text(encoding="utf-8")
    updated = _SESSION.sub(lambda session: _SCREEN.sub(refresh, session[0]), text)
    if updated != text:
        page.write_text(updated, encoding="utf-8")


def _first_lines(output: str, shown: str) -> str:
    """Cut each paragraph of the output that the page ends with an ellipsis to the same length."""
    paragraphs = []
    for real, on_page in zip(output.split("\n\n"), shown.split("\n\n"), strict=False):
        lines = real.splitlines()
        if on_page.splitlines()[-1] == _ELLIPSIS.strip():
            lines[len(on_page.splitlines()) - 1 :] = [_ELLIPSIS.strip()]
        paragraphs.append("\n".join(lines))
    is_whole = shown.endswith(_ELLIPSIS) or len(paragraphs) == output.count("\n\n") + 1
    return "\n\n".join(paragraphs) + "\n" + ("" if is_whole else _ELLIPSIS)
