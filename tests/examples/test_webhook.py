"""Send reviews to the example webhook, without TLS. tests/cluster uses a real API server."""

import json
import runpy
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from socketserver import BaseServer
from unittest.mock import patch

import pytest

from tests.support.cluster.objects import pod_object
from tests.support.docs.examples import EXAMPLES
from tests.support.tools.network import needs_loopback


pytestmark = needs_loopback

POD = {"apiVersion": "v1", "kind": "Pod", **pod_object("shop/db", "", "1Gi", "1Gi")}


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    """Run the webhook in a thread, and yield its port."""
    path = str(EXAMPLES / "library/webhook.py")
    with (
        patch("sys.argv", [path, str(EXAMPLES / "ci/kubelet-next.yaml"), "crt", "key", "0"]),
        patch("ssl.SSLContext") as tls,
        patch.object(BaseServer, "serve_forever"),
    ):
        tls.return_value.wrap_socket = lambda socket, **_options: socket
        server = runpy.run_path(path)["server"]
    with server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server.server_port
        server.shutdown()


def post(port: int, body: str, headers: dict[str, str] | None = None) -> tuple[int, bytes]:
    """Send a request, and return the status and the body of the response."""
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request("POST", "/", body, headers or {})
    with connection.getresponse() as response:
        return response.status, response.read()


@pytest.mark.parametrize(
    ("operation", "pod", "warnings"),
    [
        ("CREATE", POD, ["min-equals-max"]),
        ("CREATE", POD | {"metadata": 7}, ["memqos cannot check this pod"]),
        ("DELETE", None, []),
    ],
)
def test_review_is_allowed_with_its_warnings(
    operation: str, pod: object, warnings: list[str], port: int
) -> None:
    request = {"uid": "7", "operation": operation, "object": pod}

    status, body = post(port, json.dumps({"request": request}))

    response = json.loads(body)["response"]
    assert (status, response["uid"], response["allowed"]) == (200, "7", True)
    assert [warning.partition(":")[0] for warning in response["warnings"]] == warnings


@pytest.mark.parametrize(
    "body",
    [
        "",
        "{",
        "[]",
        "{}",
        '{"request": null}',
        '{"request": {"object": null}}',
        '{"request": {"uid": "7", "object": 7}}',
    ],
)
def test_malformed_review_gets_status_400(body: str, port: int) -> None:
    assert post(port, body)[0] == 400


@pytest.mark.parametrize("length", ["-1", "many", str(1 << 40)])
def test_invalid_length_gets_status_400(length: str, port: int) -> None:
    assert post(port, "", {"Content-Length": length})[0] == 400
