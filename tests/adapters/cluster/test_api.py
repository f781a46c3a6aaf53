"""Tests for the API client's handling of refusals, malformed responses and certificates."""

import io
import ssl
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import Mock

import pytest

from memqos.adapters.cluster.api import APIClient, in_cluster_client
from memqos.errors import NodeRequestError


def client(*responses: bytes) -> APIClient:
    """Return a client of a fake server that returns these raw responses in order."""
    remaining = iter(responses)

    def connect(_timeout: float) -> HTTPConnection:
        connection = HTTPConnection("localhost")
        connection.sock = Mock(makefile=lambda _mode: io.BytesIO(b"HTTP/1.1 " + next(remaining)))
        return connection

    return APIClient(connect)


def fetch(*responses: bytes, node: str = "a") -> object:
    """Fetch configz from such a server."""
    return dict(client(*responses).fetch_configz([node], concurrency=1, timeout=300))[node]


@pytest.mark.parametrize(
    ("refusal", "waits"),
    [
        (b"429", [1]),
        (b"429\r\nRetry-After: 8", [8]),
        (b"429\r\nRetry-After: Fri, 31 Dec 1999 23:59:59 GMT", [1]),
        (b"503\r\nRetry-After: 8", [8]),
        (b"503", []),
        (b"403\r\nRetry-After: 8", []),
        (b"429\r\nRetry-After: 301", []),  # That is after the deadline.
    ],
)
def test_request_is_retried_when_the_server_asks(
    monkeypatch: pytest.MonkeyPatch, refusal: bytes, waits: list[int]
) -> None:
    slept: list[int] = []
    monkeypatch.setattr("time.sleep", slept.append)

    response = fetch(refusal + b"\r\n\r\n", b"200\r\n\r\n{}")

    assert (slept, response == {}) == (waits, bool(waits))


def test_retries_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.sleep", lambda _seconds: None)

    assert str(fetch(*[b"429\r\n\r\n"] * 11)) == "configz: HTTP 429"


def test_list_with_null_items_is_empty() -> None:
    api = client(b'200\r\n\r\n{"metadata": {}, "items": null}')

    assert list(api.list("pods")) == []


def test_certificates_are_verified_but_not_strictly(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    tls = ssl.create_default_context()
    tls.verify_flags |= ssl.VERIFY_X509_STRICT  # This is the default since Python 3.13.
    (tmp_path / "token").write_text("token")
    monkeypatch.setattr("memqos.adapters.cluster.api._SERVICE_ACCOUNT", str(tmp_path))
    monkeypatch.setattr("ssl.create_default_context", lambda **_: tls)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")

    in_cluster_client()

    assert not tls.verify_flags & ssl.VERIFY_X509_STRICT
    assert (tls.verify_mode, tls.check_hostname) == (ssl.CERT_REQUIRED, True)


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
