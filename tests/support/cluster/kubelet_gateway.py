"""The API server's egress proxy. It simulates kubelets or forwards to a real node."""

import json
import select
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from threading import Event, Thread
from typing import Any


class KubeletGateway(ThreadingUnixStreamServer):
    """An HTTP CONNECT proxy. Addresses that are not registered are unreachable.

    Attributes:
        configs: The configuration that each simulated kubelet serves, by IP address.
        summaries: Its Summary API response, by IP address. The default has no pods.
        forwards: The loopback port to forward to, by "address:port".
        hanging: Kubelets that never respond, by IP address. A request sets the event.
    """

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, directory: Path) -> None:
        self.configs: dict[str, Any] = {}
        self.summaries: dict[str, Any] = {}
        self.forwards: dict[str, int] = {}
        self.hanging: dict[str, Event] = {}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(directory / "server.crt", directory / "server.key")
        super().__init__(str(directory / "egress.sock"), _Handler)


class _Handler(BaseHTTPRequestHandler):
    server: KubeletGateway

    def do_CONNECT(self) -> None:
        address = self.path.partition(":")[0]
        with suppress(OSError):  # the peer hung up
            if self.path in self.server.forwards:
                self._forward(self.server.forwards[self.path])
            elif address in self.server.configs or address in self.server.hanging:
                self._serve_kubelet(address)
            else:
                self.wfile.write(b"HTTP/1.1 503 No route to host\r\n\r\n")

    def _forward(self, port: int) -> None:
        with socket.create_connection(("127.0.0.1", port)) as node:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {node: self.connection, self.connection: node}
            while True:
                for source in select.select(list(peers), [], [])[0]:
                    data = source.recv(1 << 16)
                    if not data:
                        return
                    peers[source].sendall(data)

    def _serve_kubelet(self, address: str) -> None:
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        with self.server.tls.wrap_socket(self.connection.dup(), server_side=True) as stream:
            request = stream.recv(1 << 16)
            if address in self.server.hanging:
                self.server.hanging[address].set()
                stream.recv(1)
                return
            if request.startswith(b"GET /stats/summary"):
                body = json.dumps(self.server.summaries.get(address, {"pods": []}))
            else:
                body = json.dumps({"kubeletconfig": self.server.configs[address]})
            headers = f"Content-Type: application/json\r\nContent-Length: {len(body)}"
            response = f"HTTP/1.1 200 OK\r\nConnection: close\r\n{headers}\r\n\r\n{body}"
            stream.sendall(response.encode())


@contextmanager
def serve_kubelets(directory: Path) -> Iterator[KubeletGateway]:
    """Run a gateway with the certificate in `directory`."""
    with KubeletGateway(directory) as gateway:
        Thread(target=gateway.serve_forever, daemon=True).start()
        try:
            yield gateway
        finally:
            gateway.shutdown()
