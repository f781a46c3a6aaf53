"""Show the settings that accept the files and targets that could not be checked."""

from __future__ import annotations

import json
from collections.abc import Sequence

from attrs import evolve

from memqos.findings import Note
from memqos_cli.output.report import Screen


_ACTION = "accept what was not checked, add to .memqos.yaml"


def exclusion_notes(patterns: Sequence[str]) -> list[Note]:
    """Return the setting as a note, for the formats that have no screen."""
    message = f"to {_ACTION}: exclude: {json.dumps(patterns, ensure_ascii=False)}"
    return [Note(message, is_essential=True)] if patterns else []


def with_exclusions(screen: Screen | str, patterns: Sequence[str]) -> Screen | str:
    """Add the setting to a screen, as lines that can be copied."""
    if isinstance(screen, str) or not patterns:
        return screen
    lines = "".join(f"- {json.dumps(pattern, ensure_ascii=False)}\n" for pattern in patterns)
    return evolve(
        screen,
        footer=f"{screen.footer}To {_ACTION}:\n\nexclude:\n{lines}\n",
        shown_notes=(*screen.shown_notes, *exclusion_notes(patterns)),
    )
