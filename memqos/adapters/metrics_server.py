"""Serving metrics over HTTP."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer
from threading import Thread
from time import monotonic
from typing import Any

from memqos.adapters.fs.files import host_io_error


_TYPE = "text/plain; version=0.0.4; charset=utf-8"
# At a time. Each takes a thread and a descriptor, which the watch needs for itself.
_MOST_CLIENTS = 16
# For a whole request and its answer.
_SECONDS = 5


class _Server(ThreadingHTTPServer):
    """Answers each client in a thread; of too many, the one that waits longest has to go."""

    request_queue_size = 128

    def __init__(self, address: str, port: int, handler: type[BaseHTTPRequestHandler]) -> None:
        if ":" in address:
            self.address_family = socket.AF_INET6
        self._deadlines: dict[Any, float] = {}  # by socket, the oldest first
        super().__init__((address, port), handler)

    def server_bind(self) -> None:
        """Bind, without asking DNS for the name of this host as HTTPServer does."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = str(self.server_address[0]), self.server_address[1]

    def process_request(self, request: Any, client_address: Any) -> None:
        """Answer in a thread."""
        for oldest in list(self._deadlines)[: 1 - _MOST_CLIENTS]:
            self._hang_up(oldest)
        self._deadlines[request] = monotonic() + _SECONDS
        super().process_request(request, client_address)

    def service_actions(self) -> None:
        """Hang up on clients that are out of time; called twice a second."""
        now = monotonic()
        for request, deadline in list(self._deadlines.items()):
            if deadline <= now:
                self._hang_up(request)

    def close_request(self, request: Any) -> None:
        """Forget a client that has its answer."""
        self._deadlines.pop(request, None)
        super().close_request(request)

    def _hang_up(self, request: Any) -> None:
        """End a client's thread: it reads or writes no more."""
        self._deadlines.pop(request, None)
        with suppress(OSError):  # it has hung up itself
            request.shutdown(socket.SHUT_RDWR)

    def handle_error(self, *_arguments: Any) -> None:
        """Keep quiet about clients that hang up: tracebacks would drown the kills."""


class MetricsServer:
    """Serves ``/metrics`` from a thread.

    Args:
        address: where to listen.
        port: 0 to have one chosen.
        render: gives the text; called from another thread.

    Attributes:
        port: as it was chosen by the kernel, if 0 was asked for.
        endpoint: address and port, as in a URL.

    Raises:
        HostIOError: the address cannot be bound.
    """

    def __init__(self, address: str, port: int, render: Callable[[], str]) -> None:
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                found = self.path.partition("?")[0] == "/metrics"
                body = render().encode() if found else b"not found: try /metrics\n"
                self.send_response(200 if found else 404)
                self.send_header("Content-Type", _TYPE)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_arguments: Any) -> None:
                pass  # a line for each scrape would drown the kills

        host = f"[{address}]" if ":" in address else address
        try:
            self._server = _Server(address, port, Handler)
        except OSError as error:
            raise host_io_error(f"{host}:{port}", error) from error
        self.port = self._server.server_port
        self.endpoint = f"{host}:{self.port}"
        Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        """Stop serving."""
        self._server.shutdown()
        self._server.server_close()
