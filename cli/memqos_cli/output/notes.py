"""Print a report's notes to standard error."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from attrs import evolve

from memqos.base.wording import counted, join_words
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos_cli.output.advice import note_texts
from memqos_cli.output.terminal import QUIET, note


def print_notes(
    notes: Iterable[Note], hints: Mapping[MissingInput, str], printed: str, *, verbose: bool
) -> None:
    """Print the notes that follow the screen `printed`.

    Without `verbose`, general facts are left out, and the notes of one kind share a line.
    """
    shown = [item for item in notes if item.is_essential or not QUIET.get()]
    if not verbose:
        kinds: dict[object, list[Note]] = {}
        for item in shown:
            if not item.is_detail:
                kinds.setdefault("skipped" if item.skipped else item.cause or item, []).append(
                    item
                )
        shown = [_merge(group) for group in kinds.values()]
    for text in note_texts(shown, hints, "" if verbose else printed):
        note(text, always=True)


def _merge(notes: Sequence[Note]) -> Note:
    first, *others = notes
    if not others:
        return first
    counts: Counter[str] = Counter()
    essential_first = sorted(notes, key=lambda item: not item.is_essential)
    for count, noun in (item.skipped for item in essential_first if item.skipped):
        counts[noun] += count
    if not counts:
        similar = counted(len(others), "similar note")
        return evolve(first, message=f"{first.message} (pass -v for {similar})")
    skipped = join_words([counted(count, noun) for noun, count in counts.items()])
    return Note(f"skipped {skipped} (pass -v to see which and why)")
