"""Download remote charts into the `ChartStore`, so that each is either complete or absent.

Helm keeps its settings and caches outside the store, because they can have a login, and people
cache the store. It only unpacks the chart there, so that one rename can publish it.
"""

from __future__ import annotations

import json
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from threading import Event, Lock
from typing import Any, NamedTuple

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.repository import online_helm
from memqos.adapters.repository.chart_store import ChartStore, chart_version
from memqos.adapters.repository.hung_servers import HungServers
from memqos.adapters.repository.online_helm import (
    INDEX_DIRECTORY,
    REPOSITORIES_FILE,
    OnlineHelm,
    Trust,
    too_large,
)
from memqos.adapters.repository.workspace import MAX_BYTES, MAX_FILES
from memqos.repository.charts.helmignore import HELMIGNORE
from memqos.repository.downloads.addresses import Server, server_of, server_of_link
from memqos.repository.downloads.index import ONLY_CHART, index_with, read_links
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.downloads.results import (
    Download,
    DownloadError,
    DownloadProblem,
    explain_storage_error,
)
from memqos.repository.downloads.versions import (
    find_version,
    is_pinned,
    oci_arguments,
    oci_link_arguments,
    require_pinned_version,
    version_option,
)


# The name of the only repository that a run of Helm knows, and the file for its index.
_SOURCE = "source"
_INDEX_FILE = f"{INDEX_DIRECTORY}/{_SOURCE}-index.yaml"


class _Repository(NamedTuple):
    """A chart repository whose index has been downloaded."""

    settings: Mapping[str, Any]  # its item in Helm's list of repositories
    index_file: Path


class Downloader:
    """Downloads charts, from several threads at once. It gets each index only once."""

    def __init__(self, store: ChartStore, trust: Trust, *, private: str, staging: str) -> None:
        """Take two temporary directories: `private` outside the store, and `staging` inside it."""
        self._store = store
        self._trust = trust
        self._private = private
        self._staging = staging
        self._hung_servers = HungServers()
        self._repositories: dict[str, _Repository | DownloadError] = {}
        self._locks: dict[str, Lock] = {}

    def download(self, chart: RemoteChart, stop: Event) -> Download:
        """Download a chart, unless it is pinned and the store has it.

        Raises:
            MemqosError: Helm is missing, `stop` was set, or the store cannot be changed.
        """
        if is_pinned(chart) and (directory := self._store.find(chart)):
            return Download(chart, chart_version(directory), was_cached=True)
        try:
            return Download(chart, chart_version(self._fetch(chart, stop)))
        except DownloadError as error:
            if not is_pinned(chart):
                self._discard(chart)
            return Download(chart, error=error)

    def _discard(self, chart: RemoteChart) -> None:
        """Forget the earlier result for a range, which a newer version may have replaced."""
        try:
            self._store.discard(chart, self._staging)
        except OSError as error:
            raise host_io_error(self._store.directory, error) from error

    def _fetch(self, chart: RemoteChart, stop: Event) -> str:
        """Add a chart to the store, and return its directory."""
        try:
            with (
                TemporaryDirectory(dir=self._private) as private,
                TemporaryDirectory(dir=self._staging) as staging,
            ):
                destination = Path(staging, "unpacked")
                self._pull(chart, destination, self._helm(private, stop))
                unpacked = _checked_chart(destination)
                require_pinned_version(chart, chart_version(str(unpacked)))
                return self._store.add(chart, unpacked, staging)
        except OSError as error:
            raise explain_storage_error(error.strerror or str(error)) from None

    def _helm(self, scratch: str, stop: Event) -> OnlineHelm:
        return OnlineHelm(scratch, self._trust, self._hung_servers, stop)

    def _pull(self, chart: RemoteChart, destination: Path, helm: OnlineHelm) -> None:
        pull = ["pull", "--untar", f"--untardir={destination}"]
        server = server_of(chart.url)
        if server.scheme == "oci":
            _pull_from_registry([*pull, *oci_arguments(chart)], server, helm)
            return
        repository = self._repository_at(chart.url, helm.stop)
        _list_repository(repository.settings, helm)
        links = read_links(repository.index_file.read_bytes(), chart.name)
        version = _choose_version(chart, links, helm)
        link = links[version]
        server = server_of_link(link, server)
        if server.scheme == "oci":
            _pull_from_registry([*pull, *oci_link_arguments(link)], server, helm)
        else:
            _write_index({version: link}, helm)
            helm.run([*pull, version_option(version), f"{_SOURCE}/{ONLY_CHART}"], server)

    def _repository_at(self, url: str, stop: Event) -> _Repository:
        with self._locks.setdefault(url, Lock()):
            if url not in self._repositories:
                helm = self._helm(mkdtemp(dir=self._private), stop)
                try:
                    self._repositories[url] = _add_repository(url, helm)
                except DownloadError as error:
                    self._repositories[url] = error
        result = self._repositories[url]
        if isinstance(result, DownloadError):
            raise result
        return result


def _add_repository(url: str, helm: OnlineHelm) -> _Repository:
    login = helm.login_for(url)
    settings = {**login, "name": _SOURCE, "url": url}
    if login:  # Other users of the machine could read a password in the arguments of "add".
        _list_repository(settings, helm)
        helm.run(["repo", "update"], server_of(url))
    else:
        helm.run(["repo", "add", _SOURCE, url], server_of(url))
    index = Path(helm.scratch, _INDEX_FILE)
    if not index.is_file():  # Helm 3 does not always report that an update has failed.
        raise DownloadError(DownloadProblem.OTHER, "Helm could not get the repository's index")
    if index.stat().st_size > online_helm.MAX_DOWNLOAD_BYTES:
        raise too_large(online_helm.MAX_DOWNLOAD_BYTES)
    return _Repository(settings, index)


def _list_repository(settings: Mapping[str, Any], helm: OnlineHelm) -> None:
    Path(helm.scratch, REPOSITORIES_FILE).write_text(json.dumps({"repositories": [settings]}))


def _write_index(links: Mapping[str, str], helm: OnlineHelm) -> None:
    Path(helm.scratch, INDEX_DIRECTORY).mkdir(exist_ok=True)
    Path(helm.scratch, _INDEX_FILE).write_text(index_with(links))


def _choose_version(chart: RemoteChart, links: Mapping[str, str], helm: OnlineHelm) -> str:
    """Return one of the versions in `links`. Helm resolves a range, without a network."""
    version: str | None = None
    if is_pinned(chart):
        version = find_version(chart.version, links)
    elif links:
        _write_index(dict.fromkeys(links, ONLY_CHART), helm)
        found = helm.run(["search", "repo", "--output=json", version_option(chart.version)])
        version = next((item["version"] for item in json.loads(found)), None)
    if version is None or version not in links:
        lacking = "no such version" if links else "no chart of that name"
        raise DownloadError(DownloadProblem.NOT_FOUND, f"the repository has {lacking}")
    return version


def _pull_from_registry(arguments: list[str], server: Server, helm: OnlineHelm) -> None:
    try:
        helm.run(arguments, server)
    except DownloadError as error:
        # A URL with oci:// does not say whether the registry has TLS.
        lacks_tls = "HTTP response to HTTPS client" in error.tool_message
        if not (lacks_tls and server.is_among(helm.trust.hosts)):
            raise
        helm.run([*arguments, "--plain-http"], server)


def _checked_chart(unpacked: Path) -> Path:
    """Return the directory of the chart that Helm has unpacked, if a scan can trust it."""
    charts = [file.parent for file in unpacked.glob("*/Chart.yaml") if file.is_file()]
    size = 0
    for count, path in enumerate(unpacked.rglob("*"), start=1):
        status = path.lstat()
        size += status.st_size
        if not (stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)):
            raise DownloadError(DownloadProblem.OTHER, "the chart has a link or a special file")
        if count > MAX_FILES or size > MAX_BYTES:
            message = f"the chart has more than {MAX_FILES} files or {MAX_BYTES >> 20} MiB"
            raise DownloadError(DownloadProblem.TOO_LARGE, message)
    if len(charts) != 1:
        raise DownloadError(DownloadProblem.OTHER, "the download is not a chart")
    # Helm applies this file to a directory, but not to the archive that a cluster installs.
    with suppress(FileNotFoundError, IsADirectoryError):
        (charts[0] / HELMIGNORE).unlink()
    return charts[0]
