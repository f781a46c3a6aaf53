"""Tests for the Prometheus query client."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qs

import pytest

from memqos.adapters import prometheus
from memqos.adapters.prometheus import Prometheus
from memqos.errors import HostIOError
from tests.support.tools.network import needs_loopback


pytestmark = needs_loopback

type Reply = tuple[int, dict[str, str], bytes]


@contextmanager
def serving(reply: Reply) -> Iterator[tuple[str, list[tuple[str, dict[str, str], bytes]]]]:
    """Serve a fixed reply; yield the URL and the received (path, headers, body) requests."""
    requests: list[tuple[str, dict[str, str], bytes]] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:  # name required by http.server
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            requests.append((self.path, dict(self.headers), body))
            status, headers, text = reply
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_POST  # noqa: N815  # the library's name

        def log_message(self, *_arguments: object) -> None:
            """Suppress the access log."""

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()
            thread.join()


def matrix_response(**extra: object) -> bytes:
    """Encode a query response with one series."""
    result = [{"metric": {"instance": "n1"}, "values": [[1, "1"], [2, "NaN"], [3, "2"]]}]
    data = {"status": "success", "data": {"resultType": "matrix", "result": result}}
    return json.dumps(data | extra).encode()


def test_query_sends_expression_time_and_token(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("hunter2\n")
    with serving((200, {}, matrix_response())) as (url, requests):
        server = Prometheus(url=f"{url}/prefix/", token_file=str(tmp_path / "token"))

        assert server.mean('up{a="b"}', 0, 600) == 1.5

    ((path, headers, body),) = requests
    assert (path, headers["Authorization"]) == ("/prefix/api/v1/query_range", "Bearer hunter2")
    assert parse_qs(body.decode()) == {
        "query": ['up{a="b"}'],
        "start": ["1.000"],
        "end": ["600.000"],
        "step": ["1.000"],
    }


def test_hint_about_the_query_is_not_an_incomplete_response() -> None:
    hint = 'PromQL info: metric might not be a counter, name does not end in _total: "requests"'
    with serving((200, {}, matrix_response(warnings=[hint]))) as (url, _):
        assert Prometheus(url=url).mean("rate(requests[1m])", 0, 600) == 1.5


def test_redirect_does_not_forward_the_token(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("hunter2")
    with (
        serving((200, {}, matrix_response())) as (other, requests),
        serving((302, {"Location": f"{other}/x"}, b"")) as (url, _),
    ):
        Prometheus(url=url, token_file=str(tmp_path / "token")).mean("up", 0, 600)

    assert "Authorization" not in requests[0][1]


@pytest.mark.parametrize("text", ["", "hunter2\nhunter3", "Bearer hunter2", "hunter\u00e9"])
def test_invalid_token_raises_without_echoing_it(text: str, tmp_path: Path) -> None:
    (tmp_path / "token").write_text(text)
    server = Prometheus(url="http://127.0.0.1:1", token_file=str(tmp_path / "token"))

    with pytest.raises(HostIOError) as caught:
        server.mean("up", 0, 600)

    assert (
        str(caught.value) == f"{tmp_path}/token: invalid token; expected ASCII text without spaces"
    )


FAILURE = b'{"status":"error","errorType":"bad_data","error":"1:3: parse error"}'


@pytest.mark.parametrize(
    ("reply", "words"),
    [
        ((400, {}, FAILURE), "bad_data: 1:3: parse error"),
        ((502, {}, b"<html>"), "HTTP status 502 Bad Gateway"),
        ((401, {}, b""), "HTTP status 401 Unauthorized"),
        ((200, {}, b"<html>"), "not a Prometheus API response; check the URL"),
        ((200, {}, matrix_response()[:40]), "not a Prometheus API response; check the URL"),
        ((200, {}, b"[]"), "not a Prometheus API response; check the URL"),
        (
            (200, {}, matrix_response(data={"result": 7})),
            "not a Prometheus API response; check the URL",
        ),
        (
            (200, {}, matrix_response(warnings=["PromQL info: a hint", "store 2 is down"])),
            "incomplete response: store 2 is down",
        ),
        ((200, {}, matrix_response() + b" " * 5000), "larger than 4000 bytes"),
    ],
)
def test_invalid_or_partial_response_raises_with_the_url(
    reply: Reply, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prometheus, "_MAX_BYTES", 4000)
    with serving(reply) as (url, _), pytest.raises(HostIOError) as caught:
        Prometheus(url=url).mean("up", 0, 600)

    assert str(caught.value).startswith(f"{url}: ")
    assert words in str(caught.value)


@pytest.mark.parametrize(
    ("url", "words"),
    [
        ("http://127.0.0.1:1", "Connection refused"),
        ("file:///etc/passwd", "invalid Prometheus URL"),
        ("localhost:9090", "invalid Prometheus URL"),
        ("http://", "invalid Prometheus URL"),
        ("http://[", "invalid Prometheus URL"),
        ("http://name:password@localhost", "credentials are not supported"),
        ("http://localhost/graph?g0.expr=up", "invalid Prometheus URL"),
    ],
)
def test_invalid_or_unreachable_url_raises(url: str, words: str) -> None:
    with pytest.raises(HostIOError) as caught:
        Prometheus(url=url).mean("up", 0, 600)

    assert words in str(caught.value)
