"""Download remote charts into the `ChartStore`, so that each is either complete or absent.

Helm downloads and unpacks a chart in a temporary directory inside the store. One rename then moves
it to the place where a scan looks for it.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from threading import Event, Lock
from typing import Any, NamedTuple

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository import online_helm
from memqos.adapters.repository.chart_store import ChartStore
from memqos.adapters.repository.online_helm import (
    INDEX_DIRECTORY,
    REPOSITORIES_FILE,
    OnlineHelm,
    Trust,
    too_large,
)
from memqos.adapters.repository.workspace import MAX_BYTES, MAX_FILES
from memqos.errors import MemqosError
from memqos.manifests.chart import HELMIGNORE
from memqos.manifests.downloads.addresses import Server, server_of, server_of_link
from memqos.manifests.downloads.index import ONLY_CHART, index_with, read_links
from memqos.manifests.downloads.results import Download, DownloadError, Problem
from memqos.manifests.downloads.versions import (
    find_version,
    is_pinned,
    is_version,
    oci_arguments,
    oci_link_arguments,
    version_option,
)
from memqos.manifests.releases.model import RemoteChart, text_at
from memqos.manifests.releases.values import parse_values


# The name of the only repository that a run of Helm knows, and the file for its index.
_SOURCE = "source"
_INDEX_FILE = f"{INDEX_DIRECTORY}/{_SOURCE}-index.yaml"
_UNPACKED = "unpacked"


class _Repository(NamedTuple):
    """A chart repository whose index has been downloaded."""

    settings: Mapping[str, Any]  # its item in Helm's list of repositories
    index_file: Path


class Downloader:
    """Downloads charts, from several threads at once. It gets each index only once."""

    def __init__(self, store: ChartStore, scratch: str, trust: Trust) -> None:
        """Take a temporary directory that is on the same file system as the store."""
        self._store = store
        self._scratch = scratch
        self._trust = trust
        self._repositories: dict[str, _Repository | DownloadError] = {}
        self._locks: dict[str, Lock] = {}

    def discard_if_outdated(self, chart: RemoteChart) -> None:
        """Remove the earlier result for a range, which must not outlive a failed download."""
        if not (is_pinned(chart) and self._store.find(chart)):
            with suppress(FileNotFoundError):
                os.rename(self._store.path_of(chart), f"{mkdtemp(dir=self._scratch)}/old")

    def download(self, chart: RemoteChart, stop: Event) -> Download:
        """Download a chart unless the store has it.

        Raises:
            MemqosError: Helm is missing, or `stop` was set.
        """
        if directory := self._store.find(chart):
            return Download(chart, _version_in(directory), was_cached=True)
        directory = self._store.path_of(chart)
        with TemporaryDirectory(dir=self._scratch) as scratch:
            try:
                self._pull(chart, OnlineHelm(scratch, self._trust, stop))
                unpacked = _checked_chart(Path(scratch, _UNPACKED))
            except DownloadError as error:
                return Download(chart, error=error)
            try:
                unpacked.rename(directory)
            except OSError:
                if not self._store.find(chart):  # Otherwise, another process was faster.
                    raise
        return Download(chart, _version_in(directory))

    def _pull(self, chart: RemoteChart, helm: OnlineHelm) -> None:
        server = server_of(chart.url)
        if server.scheme == "oci":
            _pull_from_registry(oci_arguments(chart), server, helm)
            return
        repository = self._repository_at(chart.url, helm.stop)
        _list_repository(repository.settings, helm)
        links = read_links(repository.index_file.read_bytes(), chart.name)
        version = _choose_version(chart, links, helm)
        link = links[version]
        server = server_of_link(link, server)
        if server.scheme == "oci":
            _pull_from_registry(oci_link_arguments(link), server, helm)
        else:
            _write_index({version: link}, helm)
            _pull([version_option(version), f"{_SOURCE}/{ONLY_CHART}"], server, helm)

    def _repository_at(self, url: str, stop: Event) -> _Repository:
        with self._locks.setdefault(url, Lock()):
            if url not in self._repositories:
                helm = OnlineHelm(mkdtemp(dir=self._scratch), self._trust, stop)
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
        raise DownloadError(Problem.OTHER, "Helm could not get the repository's index")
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
        raise DownloadError(Problem.NOT_FOUND, f"the repository has {lacking}")
    return version


def _pull_from_registry(arguments: list[str], server: Server, helm: OnlineHelm) -> None:
    try:
        _pull(arguments, server, helm)
    except DownloadError as error:
        # A URL with oci:// does not say whether the registry has TLS.
        lacks_tls = "HTTP response to HTTPS client" in error.tool_message
        if not (lacks_tls and server.is_among(helm.trust.hosts)):
            raise
        _pull(["--plain-http", *arguments], server, helm)


def _pull(arguments: list[str], server: Server, helm: OnlineHelm) -> None:
    helm.run(["pull", "--untar", f"--untardir={_UNPACKED}", *arguments], server)


def _checked_chart(unpacked: Path) -> Path:
    """Return the directory of the chart that Helm has unpacked, if a scan can trust it."""
    charts = [file.parent for file in unpacked.glob("*/Chart.yaml") if file.is_file()]
    size = 0
    for count, path in enumerate(unpacked.rglob("*"), start=1):
        status = path.lstat()
        size += status.st_size
        if not (stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)):
            raise DownloadError(Problem.OTHER, "the chart has a link or a special file")
        if count > MAX_FILES or size > MAX_BYTES:
            message = f"the chart has more than {MAX_FILES} files or {MAX_BYTES >> 20} MiB"
            raise DownloadError(Problem.TOO_LARGE, message)
    if len(charts) != 1:
        raise DownloadError(Problem.OTHER, "the download is not a chart")
    # Helm applies this file to a directory, but not to the archive that a cluster installs.
    with suppress(FileNotFoundError, IsADirectoryError):
        (charts[0] / HELMIGNORE).unlink()
    return charts[0]


def _version_in(directory: str) -> str | None:
    with suppress(MemqosError):  # Helm reports the problem when it renders the chart.
        file = os.path.join(directory, "Chart.yaml")
        version = text_at(parse_values(read_file(file), file), "version")
        if is_version(version):
            return version
    return None
