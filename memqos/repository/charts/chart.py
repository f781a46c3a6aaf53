"""Say which chart Helm is to render, and with which values."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from attrs import evolve, field, frozen

from memqos.errors import InputError
from memqos.formats.documents import iterate_output
from memqos.formats.fields import lookup
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.files.paths import Paths


CHART_FILE = "Chart.yaml"
#: What belongs to a chart in its directory. Other files may be plain manifests or other charts.
CHART_PARTS = (CHART_FILE, "crds", "templates", "values.yaml")


class Installation(NamedTuple):
    """The name and the namespace of a release. `Release` explains the other fields."""

    name: str
    namespace: str
    replaces_defaults: bool = False
    lacks_values: bool = False


@frozen
class Chart:
    """A chart to render.

    Attributes:
        directory: Its directory.
        root: The real path of its repository, or `directory` if it was downloaded.
        values: The files that override its default values, in order.
        merged_values: What Helm gets in place of those files, if anything.
        installation: Replaces Helm's default name and namespace.
        remote: What it was downloaded for. A report must then name none of its files.
        follows_lock: Whether even an outgrown lock file decides its dependencies.
        api_versions: The APIs that its templates find, besides those of Kubernetes.
        kube_version: The version of Kubernetes that its release states, if any.
    """

    directory: str
    root: str
    values: tuple[str, ...] = ()
    merged_values: Mapping[str, Any] | None = field(default=None, hash=False)
    installation: Installation | None = None
    remote: RemoteChart | None = None
    follows_lock: bool = False
    api_versions: tuple[str, ...] = ()
    kube_version: str = ""

    @property
    def file(self) -> str:
        """The file that makes the directory a chart."""
        return self.path_of(CHART_FILE)

    @property
    def parent(self) -> Chart | None:
        """The chart that would have it as a subchart, or None if it is not in ``charts``."""
        directory, name = posixpath.split(posixpath.dirname(self.directory))
        return Chart(directory or ".", self.root) if name == "charts" else None

    def bare(self) -> Chart:
        """Return the chart with only its defaults."""
        return evolve(self, values=(), merged_values=None, installation=None)

    def path_of(self, name: str) -> str:
        """Return the path of one of its files."""
        return posixpath.normpath(posixpath.join(self.directory, name))

    def entry_for(self, file: str, paths: Paths) -> str:
        """Return the start of the path from the chart to a file. It is ".." for one outside."""
        return paths.relative(file, self.directory).partition("/")[0]


def is_library(metadata: bytes) -> bool:
    """Return whether a ``Chart.yaml`` makes it certain that Helm cannot install the chart."""
    # memqos can drop a byte order mark that Helm keeps as part of a key. A chart could then pass
    # for a library here, and hide the workloads that Helm installs from it.
    if "\ufeff".encode() in metadata[1:]:
        return False
    with suppress(InputError):  # Helm reports the problem. It reads only the first document.
        first = next(iterate_output(metadata, CHART_FILE, allow_repeated_keys=False), None)
        return first is not None and lookup(first.data, "type") == "library"
    return False
