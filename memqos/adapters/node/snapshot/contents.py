"""The contents of a snapshot."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from attrs import define, field, frozen

from memqos.reporting.findings import Note, Report
from memqos.reporting.serialize import document


@define
class Snapshot:
    """The files collected from a node.

    Attributes:
        files: The content of each file, by its path relative to the root.
        directories: The directories that were listed. An unreadable file is also saved as a
            directory, so that readers fail instead of treating it as absent.
        missing: A message for each optional input that is absent.
        needed: A message for each absent input that some command requires.
    """

    files: dict[str, bytes] = field(factory=dict)
    directories: set[str] = field(factory=set)
    missing: list[str] = field(factory=list)
    needed: list[str] = field(factory=list)

    @property
    def notes(self) -> tuple[Note, ...]:
        """The inputs that are not in the snapshot, required ones first."""
        return tuple(Note(f"not saved: {text}") for text in (*self.needed, *self.missing))


@frozen
class SavedSnapshot:
    """A snapshot and the path that it was saved to."""

    snapshot: Snapshot
    path: str

    @property
    def report(self) -> Report:
        """A note for each input that was not saved."""
        return Report(notes=self.snapshot.notes)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``Snapshot`` document. See `Report.failures` for `fail_on`."""
        fields = {
            "path": self.path,
            "files": sorted(self.snapshot.files),
            "missing": [*self.snapshot.needed, *self.snapshot.missing],
        }
        return document("Snapshot", self.report.to_dict(fail_on), fields)
