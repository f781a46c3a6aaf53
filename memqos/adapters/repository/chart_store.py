"""The directory in which ``download-charts`` leaves the remote charts for a scan.

Jobs share this directory, and a cache can restore only a part of it. A chart is therefore named
after the digest of its files, which shows whether it is whole, and it never changes. A download
takes effect when it replaces the small file that points to it::

    v2/NAME.REQUEST    has the digest for a URL, a name, and a version or a range
    v2/DIGEST/         the unpacked chart
    NAME.REQUEST/      a chart in version 1 of the layout, which has no digest
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from tempfile import mkdtemp

from attrs import field, frozen

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import enclosing_repository
from memqos.errors import InputError, MemqosError
from memqos.formats.fields import text_at
from memqos.formats.helm_values import parse_values
from memqos.repository.downloads.ranges import is_chart_version
from memqos.repository.downloads.remote_chart import RemoteChart


_LAYOUT = "v2"
_DIGEST = rb"[0-9a-f]{64}"


@frozen
class ChartStore:
    """The downloaded charts.

    Attributes:
        directory: The real path of their directory, which need not exist.
    """

    directory: str
    # A scan renders a chart several times, and must get the same one if another job replaces it.
    _found: dict[RemoteChart, str] = field(factory=dict, init=False, eq=False)

    def find(self, chart: RemoteChart) -> str | None:
        """Return the directory of a chart if it has been downloaded, and is whole."""
        if chart not in self._found and (directory := self._look_up(chart)):
            self._found[chart] = str(directory)
        return self._found.get(chart)

    def add(self, chart: RemoteChart, unpacked: Path, scratch: str) -> str:
        """Move a chart into the store, and return its new directory.

        `unpacked` and the temporary directory `scratch` must be on the store's file system.
        """
        digest = _digest_of(unpacked)
        directory = Path(self.directory, _LAYOUT, digest)
        directory.parent.mkdir(exist_ok=True)
        if directory.exists() and not _is_whole(directory):
            _move_away(directory, scratch)
        try:
            unpacked.rename(directory)
        except OSError:
            if not _is_whole(directory):  # Otherwise, the store already has these very files.
                raise
        pointer = Path(mkdtemp(dir=scratch), "pointer")
        pointer.write_text(f"{digest}\n")
        pointer.replace(self._pointer(chart))
        _move_away(self._first_layout(chart), scratch)
        return str(directory)

    def discard(self, chart: RemoteChart, scratch: str) -> None:
        """Forget what was downloaded for a chart. See `add` for `scratch`."""
        _move_away(self._first_layout(chart), scratch)
        self._pointer(chart).unlink(missing_ok=True)

    def _look_up(self, chart: RemoteChart) -> Path | None:
        try:
            digest = self._pointer(chart).read_bytes().strip()
        except FileNotFoundError:
            directory = self._first_layout(chart)
            return directory if os.path.isfile(directory / "Chart.yaml") else None
        except OSError:
            return None
        if not re.fullmatch(_DIGEST, digest):
            return None
        directory = Path(self.directory, _LAYOUT, digest.decode())
        return directory if _is_whole(directory) else None

    def _pointer(self, chart: RemoteChart) -> Path:
        return Path(self.directory, _LAYOUT, _name_of(chart))

    def _first_layout(self, chart: RemoteChart) -> Path:
        return Path(self.directory, _name_of(chart))


def open_chart_store(directory: str, scanned_paths: Iterable[str], start: str = ".") -> ChartStore:
    """Return the store in a directory.

    Raises:
        InputError: It is in a scanned repository, where a pull request could add a false chart.
    """
    if root := enclosing_repository(directory, scanned_paths, start):
        raise InputError(
            f"the directory for downloaded charts, {directory}, is inside {root}, so a "
            "committed file could pass for a download; choose one outside of it"
        )
    return ChartStore(os.path.realpath(directory))


def chart_version(directory: str) -> str | None:
    """Return the version that a downloaded chart states, if that is safe to print."""
    with suppress(MemqosError):  # Helm reports the problem when it renders the chart.
        file = os.path.join(directory, "Chart.yaml")
        version = text_at(parse_values(read_file(file), file), "version")
        if is_chart_version(version):
            return version
    return None


def _name_of(chart: RemoteChart) -> str:
    """Return a file name that no other URL, name or version has."""
    request = sha256(json.dumps(chart).encode()).hexdigest()[:32]
    label = re.sub(r"[^a-z0-9]+", "-", chart.name.lower())[:60]
    return f"{label}.{request}"


def _is_whole(directory: Path) -> bool:
    with suppress(OSError):
        return _digest_of(directory) == directory.name
    return False


def _digest_of(directory: Path) -> str:
    """Hash the names and the content of all files. A cache may not keep their times or modes."""
    files = {}
    for parent, _, names in os.walk(directory):
        for name in names:
            path = Path(parent, name)
            files[os.fsencode(path.relative_to(directory))] = sha256(path.read_bytes()).digest()
    return sha256(b"".join(name + b"\0" + files[name] for name in sorted(files))).hexdigest()


def _move_away(directory: Path, scratch: str) -> None:
    """Remove a directory in one step, so that no other job finds a part of it."""
    if directory.exists():
        with suppress(FileNotFoundError):  # Another job was faster.
            directory.rename(Path(mkdtemp(dir=scratch), "old"))
