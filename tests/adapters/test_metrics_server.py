"""Tests for the HTTP server behind /metrics."""

import errno
import os
import select
import socket
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from itertools import count

import pytest

from memqos.adapters import metrics_server
from memqos.adapters.metrics_server import MetricsServer
from memqos.errors import HostIOError
from tests.support.network import needs_loopback


pytestmark = needs_loopback


@pytest.fixture
def server() -> Iterator[MetricsServer]:
    """Start a metrics server that returns one line."""
    with closing(MetricsServer("127.0.0.1", 0, lambda: "memqos_x 1\n")) as server:
        yield server


def test_server_serves_only_the_metrics_path(server: MetricsServer) -> None:
    with urllib.request.urlopen(f"http://{server.endpoint}/metrics") as response:
        assert response.read() == b"memqos_x 1\n"
        assert response.headers["Content-Type"].startswith("text/plain; version=0.0.4")
    with pytest.raises(urllib.error.HTTPError) as failed:
        urllib.request.urlopen(f"http://{server.endpoint}/")
    failed.value.close()
    assert failed.value.code == 404
    with pytest.raises(HostIOError, match="in use"):
        MetricsServer("127.0.0.1", server.port, str)


@pytest.mark.parametrize("address", ["::1", "::"])
def test_ipv6_endpoint_is_bracketed(address: str) -> None:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError as error:
        pytest.skip(f"no IPv6 here: {error}")
    with closing(MetricsServer(address, 0, lambda: "memqos_x 1\n")) as server:
        assert server.endpoint == f"[{address}]:{server.port}"
        with urllib.request.urlopen(f"http://[::1]:{server.port}/metrics") as response:
            assert response.read() == b"memqos_x 1\n"
        with pytest.raises(HostIOError, match=rf"^\[{address}\]:{server.port}: .*in use"):
            MetricsServer(address, server.port, str)


def test_ipv6_address_without_kernel_support_raises(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(family: int, *_: object) -> None:
        assert family == socket.AF_INET6
        raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))

    monkeypatch.setattr(socket, "socket", fail)
    with pytest.raises(HostIOError) as failed:
        MetricsServer("::1", 9810, str)
    assert str(failed.value) == "[::1]:9810: Address family not supported by protocol"


def test_failed_request_prints_no_traceback(capfd: pytest.CaptureFixture[str]) -> None:
    requested = threading.Event()

    def render() -> str:
        requested.set()
        raise ValueError

    with (
        closing(MetricsServer("127.0.0.1", 0, render)) as server,
        socket.create_connection(("127.0.0.1", server.port), 20) as client,
    ):
        client.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        assert client.recv(1) == b""
    assert requested.is_set()
    assert capfd.readouterr().err == ""


def test_idle_connections_do_not_block_a_scrape(server: MetricsServer) -> None:
    address = ("127.0.0.1", server.port)
    with ExitStack() as stack:
        slow = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(100)]
        with urllib.request.urlopen(f"http://{server.endpoint}/metrics") as response:
            assert response.read() == b"memqos_x 1\n"
        for client in slow[:85]:
            assert client.recv(1) == b""
        slow[-1].sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        assert slow[-1].recv(12) == b"HTTP/1.0 200"


def test_trickling_client_is_disconnected_at_the_deadline(
    server: MetricsServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    seconds = count(step=2.0)  # each clock read advances 2 seconds
    monkeypatch.setattr(metrics_server, "monotonic", lambda: next(seconds))
    with (
        suppress(ConnectionError),
        socket.create_connection(("127.0.0.1", server.port), 60) as slow,
    ):
        while not select.select([slow], [], [], 0.1)[0]:
            slow.sendall(b"X")
        assert slow.recv(1) == b""


def test_server_recovers_from_thread_exhaustion(
    server: MetricsServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = threading.Thread.start

    def fail(_thread: threading.Thread) -> None:
        raise RuntimeError

    monkeypatch.setattr(threading.Thread, "start", fail)
    for _ in range(20):
        with socket.create_connection(("127.0.0.1", server.port), 20) as client:
            assert client.recv(1) == b""
    monkeypatch.setattr(threading.Thread, "start", start)
    with urllib.request.urlopen(f"http://{server.endpoint}/metrics") as response:
        assert response.read() == b"memqos_x 1\n"


def test_startup_makes_no_dns_query(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "getfqdn", lambda *_: pytest.fail("asks for its name"))
    MetricsServer("127.0.0.1", 0, str).close()
