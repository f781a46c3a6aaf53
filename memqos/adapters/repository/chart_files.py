"""Read the files that show which values a chart takes, including those of its dependencies."""

from __future__ import annotations

import os
import re
import tarfile
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from io import BytesIO

from memqos.adapters.fs.files import host_io_error, read_file
from memqos.adapters.repository.boundary import is_file_inside, require_inside
from memqos.adapters.repository.chart_dependencies import find_dependencies
from memqos.adapters.repository.chart_store import ChartStore
from memqos.adapters.repository.workspace import MAX_BYTES, MAX_FILES
from memqos.errors import InputError, MemqosError
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import ChartContents
from memqos.repository.files.facts import FileContent
from memqos.repository.releases.declarations import names_release_api


_IN_SUBCHART = r"(?:charts/[^/]+/)*"
_PART = re.compile(
    _IN_SUBCHART + r"(?:(?:Chart|requirements|values)\.yaml|values\.schema\.json|templates/.+)"
)
_ARCHIVE = re.compile(_IN_SUBCHART + r"charts/[^/]+\.tgz")
_DIRECTORY = re.compile(_IN_SUBCHART + r"(?:charts(?:/[^/]+)?|templates(?:/.+)?)")


def load_chart(
    chart: Chart, store: ChartStore | None, read: Callable[[str], FileContent]
) -> ChartContents:
    """Read as much of a chart as possible. An archive counts as a directory of the same name."""
    reader, error = _Reader(read), None
    try:
        reader.add_chart(chart, store)
    except MemqosError as problem:
        error = problem
    except OSError as problem:
        error = host_io_error(chart.directory, problem)
    return ChartContents(reader.files, error, reader.places)


def may_generate_releases(chart: Chart, store: ChartStore | None) -> bool:
    """Return whether a file of a chart or of a dependency has the API version of a deployer."""
    try:
        directories = [(chart.directory, chart.root)]
        for needed in find_dependencies(chart).needed:
            if needed.directory:
                directories.append((needed.directory, chart.root))
            elif downloaded := needed.find_in(store):
                directories.append((downloaded, downloaded))
        # Only Helm looks into a packaged subchart.
        return any(
            file.endswith(".tgz") or names_release_api(read_file(file).decode("utf-8", "replace"))
            for directory, root in directories
            for file in _files_in(directory, root)
        )
    except MemqosError:  # Rendering it records the problem.
        return True


def _files_in(top: str, root: str) -> Iterator[str]:
    for directory, subdirectories, names in os.walk(top):
        subdirectories[:] = [name for name in subdirectories if name != ".git"]
        if any(os.path.islink(os.path.join(directory, name)) for name in subdirectories):
            raise InputError("it has a link to a directory")  # Only rendering follows it safely.
        files = (os.path.join(directory, name) for name in names)
        yield from (file for file in files if is_file_inside(file, root))


class _Reader:
    def __init__(self, read: Callable[[str], FileContent]) -> None:
        self._read = read
        self._leftovers: Container[str] = ()
        self.files: dict[str, bytes] = {}
        self.places: dict[str, str] = {}
        self._entries = 0
        self._bytes = 0

    def add_chart(self, chart: Chart, store: ChartStore | None) -> None:
        try:
            dependencies = find_dependencies(chart)
            self._leftovers = dependencies.leftovers
        finally:  # The chart's own files are of use without its dependencies.
            self.add_directory(require_inside(chart.directory, chart.root), chart.root, "")
        for needed in dependencies.needed:
            if needed.directory:
                self.add_directory(needed.directory, chart.root, f"{needed.place}/")
            elif downloaded := needed.find_in(store):
                self.add_directory(downloaded, downloaded, f"{needed.place}/")

    def add_directory(self, directory: str, root: str, prefix: str) -> None:
        for name in sorted(os.listdir(directory)):
            self._count(0)
            path, place = os.path.join(directory, name), prefix + name
            if place in self._leftovers:
                continue
            if os.path.isdir(path):
                if _DIRECTORY.fullmatch(place):
                    self.add_directory(require_inside(path, root), root, f"{place}/")
            elif _is_wanted(place) and is_file_inside(path, root):
                content = self._read(path).require_data()
                self._count(len(content))
                self._add(place, content)
                if re.fullmatch(_IN_SUBCHART + r"values\.yaml", place):
                    self.places.setdefault(os.path.realpath(path), prefix)

    def _add(self, place: str, content: bytes) -> None:
        if not _ARCHIVE.fullmatch(place):
            self.files[place] = content
            return
        with suppress(tarfile.TarError, EOFError):  # Helm has reported this, if it needs the file.
            for inner_place, inner_content in self._unpack(place, content):
                self._add(inner_place, inner_content)

    def _unpack(self, place: str, content: bytes) -> Iterator[tuple[str, bytes]]:
        with tarfile.open(fileobj=BytesIO(content), mode="r|gz") as archive:
            for member in archive:
                self._count(member.size)
                # Each name starts with that of the chart.
                inner_place = f"{place}/{member.name.partition('/')[2]}"
                if member.isfile() and _is_wanted(inner_place):
                    yield inner_place, (archive.extractfile(member) or BytesIO()).read()

    def _count(self, size: int) -> None:
        self._entries += 1
        self._bytes += size
        if self._entries > MAX_FILES or self._bytes > MAX_BYTES:
            raise InputError(f"it has more than {MAX_FILES} files or {MAX_BYTES} bytes")


def _is_wanted(place: str) -> bool:
    return bool(_PART.fullmatch(place) or _ARCHIVE.fullmatch(place))
