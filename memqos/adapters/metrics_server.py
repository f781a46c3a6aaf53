"""Serve Prometheus metrics over HTTP."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BytesIO
from socketserver import TCPServer
from threading import Thread
from time import monotonic
from typing import Any

from memqos.adapters.fs.files import host_io_error


_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
# Each connection uses a thread and a file descriptor, which the OOM watcher also needs.
_MAX_CLIENTS = 16
# The deadline covers both the request and the response.
_TIMEOUT_SECONDS = 5
# http.server alone accepts 6 MiB of headers, and copies them several times.
_MAX_REQUEST_BYTES = 8 * 1024
_END_OF_HEADERS = re.compile(rb"\n\r?\n")  # an empty line


class _Server(ThreadingHTTPServer):
    """A threaded HTTP server that drops the oldest connection when there are too many."""

    request_queue_size = 128

    def __init__(self, address: str, port: int, handler: type[BaseHTTPRequestHandler]) -> None:
        if ":" in address:
            self.address_family = socket.AF_INET6
        self._deadlines: dict[Any, float] = {}  # by socket, the oldest first
        super().__init__((address, port), handler)

    def server_bind(self) -> None:
        """Bind the socket, skipping HTTPServer's DNS lookup of the host name."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = str(self.server_address[0]), self.server_address[1]

    def process_request(self, request: Any, client_address: Any) -> None:
        """Enforce the connection limit, then handle the request in a new thread."""
        for oldest in list(self._deadlines)[: 1 - _MAX_CLIENTS]:
            self._disconnect(oldest)
        self._deadlines[request] = monotonic() + _TIMEOUT_SECONDS
        super().process_request(request, client_address)

    def service_actions(self) -> None:
        """Disconnect clients that missed their deadline. Called twice per second."""
        now = monotonic()
        for request, deadline in list(self._deadlines.items()):
            if deadline <= now:
                self._disconnect(request)

    def close_request(self, request: Any) -> None:
        """Close a finished connection and cancel its deadline."""
        self._deadlines.pop(request, None)
        super().close_request(request)

    def _disconnect(self, request: Any) -> None:
        """Shut down a client's socket, which unblocks its thread."""
        self._deadlines.pop(request, None)
        with suppress(OSError):  # already disconnected
            request.shutdown(socket.SHUT_RDWR)

    def handle_error(self, *_arguments: Any) -> None:
        """Suppress tracebacks from failed requests, which would flood the log."""


class _BoundedHandler(BaseHTTPRequestHandler):
    """A handler that reads one request of limited size."""

    def handle(self) -> None:
        """Read the request line and the headers, and pass them on if they are complete."""
        request = b""
        while not _END_OF_HEADERS.search(request):
            if len(request) == _MAX_REQUEST_BYTES:
                self.wfile.write(b"HTTP/1.0 431 Request Header Fields Too Large\r\n\r\n")
                return
            chunk = self.connection.recv(_MAX_REQUEST_BYTES - len(request))
            if not chunk:
                return
            request += chunk
        self.rfile.close()
        self.rfile = BytesIO(request)
        super().handle()


class MetricsServer:
    """An HTTP server that serves ``/metrics`` from a background thread.

    Args:
        address: The address to listen on.
        port: The TCP port, or 0 for any free port.
        render: Returns the metrics text. It is called from other threads.

    Attributes:
        port: The bound port.
        endpoint: ``host:port``, as in a URL.

    Raises:
        HostIOError: The address cannot be bound.
    """

    def __init__(self, address: str, port: int, render: Callable[[], str]) -> None:
        class Handler(_BoundedHandler):
            def do_GET(self) -> None:
                is_metrics = self.path.partition("?")[0] == "/metrics"
                body = render().encode() if is_metrics else b"not found: try /metrics\n"
                self.send_response(200 if is_metrics else 404)
                self.send_header("Content-Type", _CONTENT_TYPE)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_arguments: Any) -> None:
                pass  # no access log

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
