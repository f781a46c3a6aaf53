"""Let a pure rule use files whose names it learns only as it goes.

A release names a values file, and an override file can name another. A rule cannot read those, so
it looks them up in `Facts`, which has what was read so far. For anything else, it raises
`MissingFactsError`. The adapter then reads what is missing, and calls the rule again.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import cached_property
from typing import Any, cast

from attrs import frozen

from memqos.errors import MemqosError
from memqos.manifests.tracing.templates import referenced_values
from memqos.manifests.tracing.written_text import LineSearch
from memqos.reporting.findings import Location


class Question[Answer]:
    """Something that only an adapter can find out."""


class MissingFactsError(Exception):
    """A rule needs the answers to some questions."""

    def __init__(self, questions: Iterable[Question[Any]]) -> None:
        super().__init__()
        self.questions = list(questions)


@frozen
class Facts:
    """The answers so far."""

    answers: Mapping[Question[Any], object]

    def __getitem__[Answer](self, question: Question[Answer]) -> Answer:
        """Return one answer, or raise `MissingFactsError`."""
        self.require([question])
        return cast("Answer", self.answers[question])

    def require(self, questions: Iterable[Question[Any]]) -> None:
        """Ask several questions at once, so that a long rule is called again only once."""
        if missing := [question for question in questions if question not in self.answers]:
            raise MissingFactsError(missing)


def for_each[Answer, Item](rule: Callable[[Item], Answer], items: Iterable[Item]) -> list[Answer]:
    """Apply a rule to each item, and ask at once for all the facts that they lack."""
    results, questions = [], []
    for item in items:
        try:
            results.append(rule(item))
        except MissingFactsError as missing:
            questions += missing.questions
    if questions:
        raise MissingFactsError(questions)
    return results


@frozen(slots=False, eq=False)
class FileContent:
    """A regular file. All links to it share this record.

    Attributes:
        data: Its bytes, or none if it cannot be read.
        error: Why it cannot be read.
    """

    data: bytes = b""
    error: MemqosError | None = None

    @cached_property
    def text(self) -> str:
        """Its text."""
        return self.data.decode("utf-8", "replace")

    @cached_property
    def referenced_values(self) -> list[str]:
        """The sorted paths of the values that it names, if it is a template of a chart."""
        return sorted(referenced_values(self.text))

    def require_data(self) -> bytes:
        """Return its bytes, or raise its error."""
        if self.error:
            raise self.error
        return self.data


@frozen
class File(Question["FileContent | None"]):
    """Asks for a file in the repository at `root`. The answer is None if that has no such file."""

    path: str
    root: str


@frozen
class Ignored(Question[bool]):
    """Asks whether Git ignores a file in the work tree at `root`, so that no cluster gets it."""

    path: str
    root: str


@frozen
class Subdirectories(Question["Sequence[str]"]):
    """Asks for the names of the directories in one of the repository at `root`, without links."""

    path: str
    root: str


def text_of(file: File, facts: Facts) -> str:
    """Return the text of a file, or an empty string if it is missing or unreadable."""
    content = facts[file]
    return content.text if content else ""


def find_line(
    search: LineSearch, groups: Iterable[Collection[str]], root: str, facts: Facts
) -> Location | None:
    """Return the first line that a search finds. A group of files is read only if it is needed."""
    for group in groups:
        files = [File(name, root) for name in sorted(group)]
        facts.require(files)
        for file in files:
            if line := search(text_of(file, facts)):
                return Location(file.path, line)
    return None


@frozen
class RepositoryFiles:
    """The files of the repository at `root`. A path is from the first of `starts` with it."""

    root: str
    starts: Sequence[str]
    facts: Facts

    def find(self, path: str) -> str | None:
        """Return the absolute path of a file, if it is in the repository."""
        files = (posixpath.normpath(posixpath.join(start, path)) for start in self.starts)
        return next((file for file in files if self.facts[File(file, self.root)]), None)

    def directories(self, pattern: str) -> list[str]:
        """Return the paths that match a glob such as ``apps/*``, except for hidden directories."""
        for start in self.starts:
            found = [""]
            for glob in posixpath.normpath(pattern).split("/"):
                questions = [
                    Subdirectories(posixpath.join(start, item), self.root) for item in found
                ]
                self.facts.require(questions)
                found = [
                    posixpath.join(parent, name)
                    for parent, question in zip(found, questions, strict=True)
                    for name in self.facts[question]
                    if fnmatchcase(name, glob) and not name.startswith(".")
                ]
            if found:
                return found
        return []

    def exists(self, path: str) -> bool:
        """Return whether a path leads to a file in the repository."""
        return self.find(path) is not None

    def read(self, path: str) -> bytes:
        """Return the content of a file that `exists`, or raise MemqosError."""
        content = self.facts[File(self.find(path) or path, self.root)]
        return content.require_data() if content else b""
