"""Tests for the API client's handling of malformed responses."""

import io
from http.client import HTTPConnection
from unittest.mock import Mock

import pytest

from memqos.adapters.cluster.api import APIClient
from memqos.errors import NodeRequestError


def fetch(*responses: bytes, node: str = "a") -> object:
    """Fetch configz from a fake server that returns these raw responses in order."""
    remaining = iter(responses)

    def connect(_timeout: float) -> HTTPConnection:
        connection = HTTPConnection("localhost")
        connection.sock = Mock(makefile=lambda _mode: io.BytesIO(b"HTTP/1.1 " + next(remaining)))
        return connection

    return dict(APIClient(connect).fetch_configz([node], concurrency=1, timeout=300))[node]


def test_throttled_request_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.sleep", lambda _seconds: None)

    assert fetch(b"429\r\n\r\n", b"200\r\n\r\n{}") == {}
    assert str(fetch(*[b"429\r\n\r\n"] * 6)) == "configz: HTTP 429"


@pytest.mark.parametrize(
    ("response", "message"),
    [
        (b"200\r\n\r\n<html>", "the response is not valid JSON"),
        (b"200\r\n\r\n" + b"[" * 100_000, "the response is not valid JSON"),
        (b"200\r\n\r\n" + bytes(5 << 20), "the API server's response is too large"),
        (b"405\r\n\r\nDebug endpoints are disabled.", "HTTP 405 Debug endpoints are disabled."),
    ],
    ids=["html", "nested", "large", "disabled"],
)
def test_bad_response_is_returned_as_an_error(response: bytes, message: str) -> None:
    assert str(fetch(response)) == f"configz: {message}"


def test_errors_that_differ_only_in_the_node_have_the_same_cause() -> None:
    def cause(node: str, message: str) -> str:
        error = fetch(f"503\r\n\r\n{message}".encode(), node=node)
        assert isinstance(error, NodeRequestError)
        assert error.message.endswith(message)
        return error.cause

    refused = cause("a", "dial tcp 10.0.0.1:10250: connection refused")

    assert cause("b", "dial tcp 10.0.0.2:10250: connection refused") == refused
    assert cause("b", "dial tcp 10.0.0.2:10250: no route to host") != refused
    assert cause("a", 'nodes "a" is forbidden') == cause("b", 'nodes "b" is forbidden')
