"""Run Helm with a network, but only for a server that was checked, and normally without logins."""

from __future__ import annotations

import os
import socket
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from threading import Event
from typing import Any

from attrs import frozen

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.hung_servers import HungServers
from memqos.adapters.repository.tools import ToolSizeError, ToolTimeoutError, find_tool, run_tool
from memqos.errors import MemqosError
from memqos.formats.fields import list_at, text_at
from memqos.formats.helm_values import parse_values
from memqos.repository.downloads.addresses import (
    Server,
    require_public_addresses,
    require_public_name,
)
from memqos.repository.downloads.results import DownloadError, DownloadProblem, explain_helm_error
from memqos.repository.files.errors import RenderError, ToolError


#: For an index or an archive. Flux accepts 50 MiB for an index, and 10 MiB for a chart.
MAX_DOWNLOAD_BYTES = 64 * 1024 * 1024
#: The files of Helm in its temporary directory.
REPOSITORIES_FILE = "repositories.yaml"
INDEX_DIRECTORY = "indexes"


@frozen(kw_only=True)
class Trust:
    """What the user allows. No file in the repository may set it.

    Attributes:
        hosts: The patterns of hosts that may have any address, and may get plain HTTP.
        uses_logins: Whether Helm gets the user's logins to registries and chart repositories.
    """

    hosts: Collection[str] = ()
    uses_logins: bool = False

    def require(self, server: Server) -> None:
        """Raise `DownloadError` unless Helm may contact a server."""
        if server.is_among(self.hosts):
            return
        require_public_name(server)
        try:
            found = socket.getaddrinfo(server.host, None, type=socket.SOCK_STREAM)
        except OSError, UnicodeError:
            message = f"the name {server.host} cannot be resolved; check the URL and the network"
            raise DownloadError(DownloadProblem.UNREACHABLE, message) from None
        require_public_addresses(server, (str(address[0]) for *_, address in found))


@frozen
class OnlineHelm:
    """Runs Helm for one download.

    Attributes:
        scratch: A temporary directory, which has all of Helm's settings and caches.
        trust: What the user allows.
        hung_servers: Shared by all downloads of a command.
        stop: Set to kill Helm.
    """

    scratch: str
    trust: Trust
    hung_servers: HungServers
    stop: Event

    def run(self, arguments: Sequence[str], server: Server | None = None) -> bytes:
        """Return the output of a command, which gets a network only if it has a `server`.

        Raises:
            DownloadError: The server is refused, or Helm failed or exceeded a limit.
            MemqosError: Helm is missing, or `stop` was set.
        """
        if server is None:
            return self._run(arguments, {}, self.stop)
        with self.hung_servers.watch(server, self.stop) as stop:
            self.trust.require(server)
            return self._run(arguments, self._online_environment(server), stop)

    def _run(self, arguments: Sequence[str], environment: dict[str, str], stop: Event) -> bytes:
        environment.update(
            TMPDIR=self.scratch,
            HELM_REPOSITORY_CONFIG=os.path.join(self.scratch, REPOSITORIES_FILE),
            HELM_REPOSITORY_CACHE=os.path.join(self.scratch, INDEX_DIRECTORY),
            HELM_CONTENT_CACHE=os.path.join(self.scratch, "content"),
            HELM_PLUGINS=os.path.join(self.scratch, "plugins"),
        )
        try:
            return run_tool(
                [find_tool("helm"), *arguments],
                self.scratch,
                stop,
                environment=environment,
                max_read_bytes=MAX_DOWNLOAD_BYTES,
            )
        except ToolTimeoutError as error:
            raise DownloadError(DownloadProblem.TIMEOUT, f"{error}; try again") from None
        except ToolSizeError:
            raise too_large(MAX_DOWNLOAD_BYTES) from None
        except (RenderError, ToolError) as error:
            raise explain_helm_error(error.tool_message) from None

    def login_for(self, url: str) -> Mapping[str, Any]:
        """Return what ``helm repo add`` has saved for a repository, if logins are allowed."""
        if not self.trust.uses_logins:
            return {}
        argv = [find_tool("helm"), "env", "HELM_REPOSITORY_CONFIG"]
        file = os.fsdecode(run_tool(argv, self.scratch, self.stop, environment=os.environ)).strip()
        with suppress(MemqosError):  # The user has added no repository.
            for entry in list_at(parse_values(read_file(file), file), "repositories"):
                if text_at(entry, "url").rstrip("/") == url.rstrip("/"):
                    return dict(entry)
        return {}

    def _online_environment(self, server: Server) -> dict[str, str]:
        # Credential helpers read variables of their own, such as AWS_PROFILE.
        environment = dict(os.environ) if self.trust.uses_logins else {}
        for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
            environment[name] = os.environ.get(name, "")
        for name in ("HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"):
            environment[name] = os.environ.get(name) or os.environ.get(name.lower(), "")
        if not server.is_among(self.trust.hosts):
            # The unreachable proxy of `run_tool` then stops a redirect to plain HTTP.
            del environment["HTTP_PROXY"]
        return environment


def too_large(limit: int) -> DownloadError:
    """Return the error for a download that exceeds a limit in bytes."""
    return DownloadError(
        DownloadProblem.TOO_LARGE, f"the download is larger than {limit >> 20} MiB"
    )
