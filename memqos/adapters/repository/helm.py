"""Check and render Helm charts."""

from __future__ import annotations

import os
from collections.abc import Iterator
from io import BytesIO
from tempfile import TemporaryDirectory

from attrs import evolve, frozen

from memqos.adapters.fs.files import host_io_error, read_file
from memqos.adapters.repository.boundary import require_inside
from memqos.adapters.repository.tools import find_tool, run_tool
from memqos.errors import InputError
from memqos.formats.documents import Document, iterate_documents, parse_documents
from memqos.formats.fields import lookup


CHART_FILE = "Chart.yaml"
#: What Helm gives a meaning to in a chart's directory. Other files may be plain manifests.
CHART_PARTS = (CHART_FILE, "charts", "crds", "templates", "values.yaml")
_MAX_ENTRIES = 200_000


@frozen
class Chart:
    """A chart to render.

    Attributes:
        directory: Its directory.
        root: The real path of its repository.
        values: The files that override its default values, in order.
    """

    directory: str
    root: str
    values: tuple[str, ...] = ()

    @property
    def file(self) -> str:
        """The file that makes the directory a chart."""
        return os.path.normpath(os.path.join(self.directory, CHART_FILE))

    @property
    def name(self) -> str:
        """The name of the target."""
        return "+".join((self.directory, *self.values))

    def render(self) -> bytes:
        """Return the output of ``helm template``. A library chart renders nothing.

        Raises:
            MemqosError: The chart is unsafe or invalid, or Helm is missing.
        """
        _check_links(self.directory, self.root)
        metadata = parse_documents(read_file(self.file), self.file)
        if any(lookup(document.data, "type") == "library" for document in metadata):
            return b""
        values = [require_inside(file, self.root) for file in self.values]
        for file in values:
            # Helm would split the name, and fetch a part that is a URL.
            if "," in file or '"' in file:
                raise InputError(f"Helm cannot read {file}; remove the commas and quotes")
        with TemporaryDirectory(prefix="memqos-") as scratch:
            # A values schema can refer to a URL, which Helm would fetch.
            argv = [find_tool("helm"), "template", "--skip-schema-validation"]
            argv += [self._without_git(scratch), *(f"--values={file}" for file in values)]
            return run_tool(argv, scratch)

    def documents(self, output: bytes) -> Iterator[Document]:
        """Parse the rendered output. `Document.template` is the path of the source file."""
        template = self.file
        for document in iterate_documents(BytesIO(output), "the output of helm"):
            if document.template:
                # The first part is the chart's name, which need not be that of its directory.
                relative = document.template.partition("/")[2]
                path = os.path.normpath(os.path.join(self.directory, relative))
                is_source = ".." not in relative.split("/") and not os.path.isabs(relative)
                template = path if is_source and os.path.isfile(path) else self.file
            yield evolve(document, template=template)

    def _without_git(self, scratch: str) -> str:
        """Return a path of the chart at which its templates cannot read ``.git/config``."""
        directory = os.path.realpath(self.directory)
        names = os.listdir(directory)
        if ".git" not in names:
            return directory
        view = os.path.join(scratch, "chart")
        os.mkdir(view)
        for name in set(names) - {".git"}:
            os.symlink(os.path.join(directory, name), os.path.join(view, name))
        return view


def _check_links(chart: str, root: str) -> None:
    """Visit every file that Helm would load, and reject links that leave the repository."""
    pending: list[tuple[str, tuple[str, ...]]] = [(chart, (require_inside(chart, root),))]
    count = 0
    while pending:
        directory, ancestors = pending.pop()
        try:
            entries = list(os.scandir(directory))
        except OSError as error:
            raise host_io_error(directory, error) from error
        count += len(entries)
        if count > _MAX_ENTRIES:
            raise InputError(f"the chart has more than {_MAX_ENTRIES} files")
        for entry in entries:
            if entry.name == ".git" and directory == chart:
                continue
            if entry.is_symlink() or entry.is_dir():
                real = require_inside(entry.path, root)
                if real in ancestors:
                    raise InputError(f"{entry.path} is a link to a directory that contains it")
                if os.path.isdir(real):
                    pending.append((entry.path, (*ancestors, real)))
