"""A marker for tests that need the loopback interface."""

import socket

import pytest


def _has_loopback() -> bool:
    with socket.create_server(("127.0.0.1", 0)) as server:
        try:
            socket.create_connection(server.getsockname()).close()
        except OSError:
            return False
    return True


needs_loopback = pytest.mark.skipif(not _has_loopback(), reason="the loopback interface is down")
