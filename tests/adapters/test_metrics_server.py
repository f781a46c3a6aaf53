"""Tests for the HTTP server behind /metrics."""

import errno
import os
import re
import select
import socket
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path

import pytest

from memqos.adapters import metrics_server
from memqos.adapters.metrics_server import MetricsServer
from memqos.errors import HostIOError
from tests.support.commands.program import PROGRAM
from tests.support.memory_qos.cgroups import make_cgroup_host
from tests.support.tools.network import needs_loopback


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


@pytest.mark.parametrize(("size", "status"), [(8192, b"200"), (8193, b"431")])
def test_request_is_limited_to_8_kib(server: MetricsServer, size: int, status: bytes) -> None:
    request = b"GET /metrics HTTP/1.1\r\nX: ".ljust(size - 4, b"a") + b"\r\n\r\n"
    with socket.create_connection(("127.0.0.1", server.port), 60) as client:
        client.sendall(request[:8192])
        assert client.recv(12) == b"HTTP/1.0 " + status


def peak_kib(pid: int) -> int:
    """Return the peak resident memory of a process."""
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0])


@pytest.mark.sweep
@pytest.mark.parametrize("command", ["serve-metrics", "watch-oom"])
def test_large_headers_do_not_grow_the_server(command: str, tmp_path: Path) -> None:
    headers = b"".join(b"X%d: %s\r\n" % (number, b"a" * 65000) for number in range(98))
    root = make_cgroup_host(tmp_path / "host")
    arguments = [str(PROGRAM), command, f"--root={root}", "--listen=127.0.0.1:0"]
    with ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(arguments, stderr=subprocess.PIPE))
        stack.callback(process.kill)
        assert process.stderr is not None
        line = next(line for line in process.stderr if b"127.0.0.1:" in line)
        port = int(line.rpartition(b":")[2])
        before = peak_kib(process.pid)
        address = ("127.0.0.1", port)
        clients = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(16)]
        for part in (b"GET /metrics HTTP/1.1\r\n", headers, b"\r\n"):
            for client in clients:
                with suppress(ConnectionError):
                    client.sendall(part)
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
            assert b"memqos_" in response.read()
        assert peak_kib(process.pid) - before < 8 * 1024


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
