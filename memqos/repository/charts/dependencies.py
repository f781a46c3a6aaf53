"""Read which other charts a chart needs, and at which versions."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import starmap
from typing import Any, NamedTuple

from memqos.errors import InputError
from memqos.formats.fields import list_at, lookup, text_at
from memqos.formats.helm_values import parse_values
from memqos.repository.downloads.ranges import is_in_range
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.files.errors import (
    MISSING_DEPENDENCY,
    Cause,
    RenderError,
    classify_rejection,
)


#: The files that can list dependencies, each with its lock file. A later one overrides the other.
LOCK_FILES = {"Chart.yaml": "Chart.lock", "requirements.yaml": "requirements.lock"}
_LOCAL = "file://"


class Dependency(NamedTuple):
    """An item of ``dependencies``.

    Attributes:
        name: The name of the chart.
        key: The key of its values in those of its parent, which is its alias if it has one.
        repository: Where it comes from. If that is empty, it must be in the directory ``charts``.
        wanted: The version or range that the parent asks for.
        locked: The version in the parent's lock file, if that has one.
        switches: The dotted paths of the values that can turn it off: its conditions, then tags.
    """

    name: str
    key: str
    repository: str
    wanted: str
    locked: str | None
    switches: tuple[str, ...]

    @property
    def version(self) -> str:
        """The version or range to get."""
        return self.locked or self.wanted

    @property
    def path(self) -> str | None:
        """Its directory, from that of its parent, if it is in the same repository."""
        return self.repository.removeprefix(_LOCAL) if self.repository.startswith(_LOCAL) else None

    @property
    def remote_chart(self) -> RemoteChart | None:
        """What to download for it. A name such as ``@stable`` has a meaning only to its author."""
        if "://" not in self.repository or self.path is not None:
            return None
        return RemoteChart(self.repository, self.name, self.version)

    def accepts(self, version: str) -> bool:
        """Return whether a copy with this version is the one to get."""
        return is_in_range(version, self.version)


def read_dependencies(files: Mapping[str, bytes]) -> list[Dependency]:
    """Return the dependencies of a chart, given those of its `LOCK_FILES` that exist."""
    entries, locks = _entries_and_locks(files, _listing_file(files))
    return [_dependency(entry, lock) for entry, lock in _with_locks(entries, locks)]


def outgrown_lock(files: Mapping[str, bytes]) -> str | None:
    """Return the name of the chart's lock file if it no longer fits the dependencies.

    ``helm dependency build``, which Argo CD runs, refuses such a lock. Flux follows it.
    """
    listing = _listing_file(files)
    entries, locks = _entries_and_locks(files, listing)
    if not (entries and locks):
        return None
    if len(entries) == len(locks) and all(starmap(_fits, _with_locks(entries, locks))):
        return None
    return LOCK_FILES[listing]


def source_version_error(
    dependency: Dependency, files: Mapping[str, bytes], listing: str
) -> RenderError | None:
    """Return the error for a ``file://`` dependency whose `files` have an unwanted version."""
    version = text_at(read_metadata(files, "Chart.yaml"), "version")
    if not version or is_in_range(version, dependency.wanted) or dependency.wanted == "*":
        return None
    message = (
        f"{listing} asks for {dependency.name} {dependency.wanted}, but that chart has version "
        f"{version}, so Helm refuses it"
    )
    error = RenderError(message, Cause.DEPENDENCY_VERSION)
    error.field = dependency.name
    return error


def missing_errors(missing: Sequence[Dependency], *, has_downloads: bool) -> Iterator[RenderError]:
    """Yield the errors for the dependencies that a chart lacks. Helm misses those of a subchart.

    Before any download, they have one cause. Afterward, each has its own.
    """
    if has_downloads:
        for item in missing:
            error = RenderError(f"the chart dependency {item.name} is missing", Cause.DEPENDENCY)
            error.field, error.can_download = item.name, item.remote_chart is not None
            yield error
    elif missing:
        names = ", ".join(item.name for item in missing)
        error = classify_rejection("helm", f"{MISSING_DEPENDENCY}: {names}")
        error.can_download = any(item.remote_chart for item in missing)
        yield error


def versions_supplied(
    entry: str, files: Mapping[str, bytes], declared: Iterable[Dependency]
) -> dict[Dependency, str]:
    """Return the dependencies that Helm takes an entry of ``charts`` for, each with its version.

    The entry is a chart with `files`, or else can be an archive such as ``redis-1.2.3.tgz``.
    """
    metadata = read_metadata(files, "Chart.yaml")
    versions = {}
    for item in declared:
        if item.name == metadata.get("name"):
            versions[item] = text_at(metadata, "version")
        elif match := re.fullmatch(rf"{re.escape(item.name)}(?:-(v?[0-9].*))?\.tgz", entry):
            versions[item] = match[1] or ""
    return versions


def read_metadata(files: Mapping[str, bytes], name: str) -> Mapping[str, Any]:
    """Parse one of a chart's files, or return nothing if it is absent or invalid."""
    with suppress(InputError):  # Helm reports the problem.
        return parse_values(files.get(name, b""), name)
    return {}


def _listing_file(files: Mapping[str, bytes]) -> str:
    has_requirements = list_at(read_metadata(files, "requirements.yaml"), "dependencies")
    return "requirements.yaml" if has_requirements else "Chart.yaml"


def _entries_and_locks(files: Mapping[str, bytes], listing: str) -> tuple[list[Any], list[Any]]:
    return (
        list_at(read_metadata(files, listing), "dependencies"),
        list_at(read_metadata(files, LOCK_FILES[listing]), "dependencies"),
    )


def _with_locks(entries: list[Any], locks: list[Any]) -> Iterator[tuple[object, object]]:
    """Yield each entry with its item in the lock, or with None."""
    unused = list(locks)
    for entry in entries:
        # A chart can depend on several versions of another. The lock has them in the same order.
        namesakes = [lock for lock in unused if text_at(lock, "name") == text_at(entry, "name")]
        if namesakes:
            unused.remove(namesakes[0])
        yield entry, namesakes[0] if namesakes else None


def _fits(entry: object, lock: object) -> bool:
    dependency = _dependency(entry, lock)
    if dependency.locked is None or dependency.repository != _origin(entry)[1]:
        return False
    # For a dependency without a repository, Helm copies the range to the lock.
    locked, wanted = dependency.locked, dependency.wanted
    return locked == wanted or is_in_range(locked, wanted)


def _origin(entry: object) -> tuple[str, str]:
    return text_at(entry, "name"), text_at(entry, "repository").rstrip("/")


def _dependency(entry: object, lock: object) -> Dependency:
    name, repository = _origin(entry)
    locked = text_at(lock, "version") or None
    if locked and "://" in repository:  # For a name such as "@stable", the lock has another URL.
        repository = _origin(lock)[1]
    conditions = [path.strip() for path in text_at(entry, "condition").split(",") if path.strip()]
    tags = [f"tags.{tag}" for tag in list_at(entry, "tags")]
    key = str(lookup(entry, "alias") or name)
    wanted = text_at(entry, "version") or "*"
    return Dependency(name, key, repository, wanted, locked, (*conditions, *tags))
