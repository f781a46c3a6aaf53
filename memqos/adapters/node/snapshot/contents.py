"""A snapshot in memory, and the result of saving one.

A snapshot is a partial copy of a node's root directory, which every command accepts in place of
the node. It also keeps track of the inputs that could not be copied.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from attrs import define, field, frozen

from memqos.errors import MemqosError
from memqos.reporting.findings import Note
from memqos.reporting.report import Report
from memqos.reporting.serialize import document


@define
class Snapshot:
    """The files collected from a node.

    Attributes:
        files: The content of each file, by its path relative to the root.
        directories: The directories, including the placeholders of `mark_unreadable`.
        errors: Why each input that some command requires was not copied. The ``snapshot`` command
            then saves nothing, unless the user accepts an incomplete snapshot.
        warnings: The same for the inputs whose absence does not stop the command.
    """

    files: dict[str, bytes] = field(factory=dict)
    directories: set[str] = field(factory=set)
    errors: list[MemqosError] = field(factory=list)
    warnings: list[str] = field(factory=list)

    def add_line(self, path: str, value: object) -> None:
        """Add a file that consists of one line."""
        self.files[path] = f"{value}\n".encode()

    def mark_unreadable(self, path: str) -> None:
        """Put a directory in the place of a file that could not be copied.

        Reading it then fails. If it were left out, a command would conclude that the node has no
        such file.
        """
        self.directories.add(path)

    def update(self, other: Snapshot) -> None:
        """Add everything in another snapshot of the same node."""
        self.files |= other.files
        self.directories |= other.directories
        self.errors += other.errors
        self.warnings += other.warnings

    @property
    def notes(self) -> tuple[Note, ...]:
        """The inputs that are not in the snapshot, required ones first."""
        return tuple(Note(f"not saved: {reason}") for reason in (*self.errors, *self.warnings))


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
            "missing": [*map(str, self.snapshot.errors), *self.snapshot.warnings],
        }
        return document("Snapshot", self.report.to_dict(fail_on), fields)
