"""Access the API server through ``kubectl proxy``, to avoid starting kubectl per request."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection
from tempfile import TemporaryDirectory, TemporaryFile, gettempdir
from typing import Final

from memqos.adapters.cluster.api import APIClient
from memqos.adapters.cluster.kubectl import Kubectl, last_line
from memqos.errors import HostIOError


# The path of a Unix socket is limited to about 100 bytes.
_MAX_TMPDIR_LENGTH: Final = 70
# Runs a command, and kills it when standard input closes, which happens even if we are killed.
_SUPERVISOR: Final = 'exec 3<&0; (read -r _ <&3; kill -KILL 0) >&- & exec "$@" </dev/null'
_PROXY_OPTIONS: Final = (
    "--accept-paths=^/api/v1/(pods|nodes|nodes/[^/]+/proxy/(configz|stats/summary))$",
    "--reject-methods=^(POST|PUT|PATCH|DELETE)$",
    "--append-server-path",  # for gateways such as Rancher, whose server URL has a path
)


class _UnixConnection(HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


@contextmanager
def open_proxy(kubectl: Kubectl) -> Iterator[APIClient]:
    """Start a read-only ``kubectl proxy`` on a private Unix socket, and yield a client.

    The proxy allows access only to nodes, pods, /configz and /stats/summary.

    Raises:
        HostIOError: The cluster is unreachable, or the proxy does not start.
    """
    kubectl.connect()
    parent = gettempdir() if len(gettempdir()) <= _MAX_TMPDIR_LENGTH else "/tmp"  # noqa: S108  # only as the parent of a private directory
    with TemporaryDirectory(prefix="memqos-", dir=parent) as directory, TemporaryFile() as log:
        path = os.path.join(directory, "api")
        command = kubectl.command("proxy", f"--unix-socket={path}", *_PROXY_OPTIONS)
        with subprocess.Popen(  # noqa: S603  # the user's own program
            ["/bin/sh", "-c", _SUPERVISOR, "sh", *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            env=kubectl.environment(),
            start_new_session=True,
        ) as proxy:
            try:
                # kubectl prints one line as soon as it listens.
                if not (proxy.stdout and proxy.stdout.readline()):
                    log.seek(0)
                    raise HostIOError("kubectl proxy", last_line(log.read()))
                yield APIClient(partial(_UnixConnection, path))
            finally:
                # Kill the whole group, because kubectl may be a wrapper script.
                os.killpg(proxy.pid, signal.SIGKILL)
