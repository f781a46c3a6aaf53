"""Helpers for tests that need the loopback interface."""

import socket
from contextlib import closing
from http.client import HTTPConnection

import pytest


def _has_loopback() -> bool:
    with socket.create_server(("127.0.0.1", 0)) as server:
        try:
            socket.create_connection(server.getsockname()).close()
        except OSError:
            return False
    return True


needs_loopback = pytest.mark.skipif(not _has_loopback(), reason="the loopback interface is down")


def scrape(address: str) -> str:
    """Return the metrics that a server has at HOST:PORT."""
    with closing(HTTPConnection(address)) as connection:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()
