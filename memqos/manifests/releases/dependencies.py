"""Read which other charts a chart needs, and at which versions."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from memqos.errors import InputError
from memqos.formats.fields import lookup
from memqos.manifests.releases.model import RemoteChart, list_at, text_at
from memqos.manifests.releases.values import parse_values


#: The files that can list dependencies, each with its lock file. A later one overrides the other.
LOCK_FILES = {"Chart.yaml": "Chart.lock", "requirements.yaml": "requirements.lock"}
_LOCAL = "file://"


class Dependency(NamedTuple):
    """An item of ``dependencies``.

    Attributes:
        name: The name of the chart.
        key: The key of its values in those of its parent, which is its alias if it has one.
        repository: Where it comes from. If that is empty, it must be in the directory ``charts``.
        version: The version in the lock file, or else the version or range that is asked for.
        switches: The dotted paths of the values that can turn it off: its conditions, then tags.
    """

    name: str
    key: str
    repository: str
    version: str
    switches: tuple[str, ...]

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

    def is_archive(self, file: str) -> bool:
        """Return whether a file has the name that Helm gives it, such as ``redis-1.2.3.tgz``."""
        return re.fullmatch(rf"{re.escape(self.name)}(-v?[0-9].*)?\.tgz", file) is not None


def read_dependencies(files: Mapping[str, bytes]) -> list[Dependency]:
    """Return the dependencies of a chart, given those of its `LOCK_FILES` that exist."""
    entries: list[Any] = []
    locked: list[Any] = []
    for name, lock_name in LOCK_FILES.items():
        if listed := list_at(read_metadata(files, name), "dependencies"):
            entries, locked = listed, list_at(read_metadata(files, lock_name), "dependencies")
    # Helm writes one item for each dependency, in the same order. Otherwise, the lock is outdated.
    if list(map(_origin, locked)) != list(map(_origin, entries)):
        locked = entries
    return [_dependency(entry, text_at(lock, "version")) for entry, lock in zip(entries, locked)]


def read_metadata(files: Mapping[str, bytes], name: str) -> Mapping[str, Any]:
    """Parse one of a chart's files, or return nothing if it is absent or invalid."""
    with suppress(InputError):  # Helm reports the problem.
        return parse_values(files.get(name, b""), name)
    return {}


def _origin(entry: object) -> tuple[str, str]:
    return text_at(entry, "name"), text_at(entry, "repository").rstrip("/")


def _dependency(entry: object, version: str) -> Dependency:
    name, repository = _origin(entry)
    conditions = [path.strip() for path in text_at(entry, "condition").split(",") if path.strip()]
    tags = [f"tags.{tag}" for tag in list_at(entry, "tags")]
    key = str(lookup(entry, "alias") or name)
    return Dependency(name, key, repository, version or "*", (*conditions, *tags))
