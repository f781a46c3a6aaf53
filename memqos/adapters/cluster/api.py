"""A minimal read-only client for the Kubernetes API."""

from __future__ import annotations

import json
import os
import re
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from attrs import field, frozen

from memqos.adapters.fs.files import host_io_error
from memqos.base._util import parse_int
from memqos.errors import HostIOError, NodeRequestError
from memqos.reporting.missing_inputs import MissingFileError, MissingInput


_PAGE_SIZE: Final = 500
_PAGE_TIMEOUT_SECONDS: Final = 90  # longer than the API server's own limit
_MAX_PAGE_BYTES: Final = 1 << 30
_MAX_OBJECT_BYTES: Final = 4 << 20
_MAX_RETRIES: Final = 10  # as in kubectl
_IPV4_ADDRESS: Final = re.compile(r"([0-9]{1,3}\.){3}[0-9]{1,3}")  # such as 192.0.2.7
_PROXY_DENIED: Final = re.compile(r'User "[^"]*" cannot get resource "nodes/proxy"')
_SERVICE_ACCOUNT: Final = "/var/run/secrets/kubernetes.io/serviceaccount"


class _Response(NamedTuple):
    status: int
    body: bytearray
    retry_after: str  # the Retry-After header, or "" if there is none


@frozen
class APIClient:
    """A client for GET requests to the API server. Failed requests raise `HostIOError`.

    Attributes:
        connect: Returns a new connection, given a timeout in seconds.
        headers: The HTTP headers to send with every request.
    """

    connect: Callable[[float], HTTPConnection]
    headers: dict[str, str] = field(factory=dict, repr=False)

    def list(self, resource: str, *, labels: str = "", fields: str = "") -> Iterator[Any]:
        """Yield the matching objects in all namespaces, fetching one page at a time."""
        query = {"limit": _PAGE_SIZE, "labelSelector": labels, "fieldSelector": fields}
        while True:
            path = f"/api/v1/{resource}?{urlencode(query)}"
            page = self._get(f"list {resource}", path, _PAGE_TIMEOUT_SECONDS, _MAX_PAGE_BYTES)
            yield from page["items"] or ()
            query["continue"] = page["metadata"].get("continue")
            if not query["continue"]:
                return

    def get_node(self, name: str, timeout: float) -> Any:
        """Return a v1 Node."""
        return self._get("get node", f"/api/v1/nodes/{quote(name)}", timeout, _MAX_OBJECT_BYTES)

    def fetch_configz(
        self, nodes: Iterable[str], *, concurrency: int, timeout: float
    ) -> Iterator[tuple[str, object]]:
        """Fetch /configz from the nodes in parallel.

        As each request completes, yield the node's name with either the response or the error.
        """
        return self._fetch_all(nodes, "configz", concurrency, timeout)

    def fetch_summaries(
        self, nodes: Iterable[str], *, concurrency: int, timeout: float
    ) -> Iterator[tuple[str, object]]:
        """Fetch the CPU and memory statistics of kubelet's Summary API, as in `fetch_configz`."""
        return self._fetch_all(
            nodes, "stats/summary?only_cpu_and_memory=true", concurrency, timeout
        )

    def _fetch_all(
        self, nodes: Iterable[str], endpoint: str, concurrency: int, timeout: float
    ) -> Iterator[tuple[str, object]]:
        action = endpoint.partition("?")[0]

        def fetch(node: str) -> tuple[str, object]:
            path = f"/api/v1/nodes/{quote(node)}/proxy/{endpoint}"
            try:
                return node, self._get(action, path, timeout, _MAX_OBJECT_BYTES)
            except HostIOError as error:
                if denial := _PROXY_DENIED.search(error.message):
                    return node, MissingFileError(MissingInput.NODE_PROXY, action, denial[0])
                # The API server's errors quote the node's name or address.
                cause = _IPV4_ADDRESS.sub("", error.message.replace(f'"{node}"', ""))
                return node, NodeRequestError(action, error.message, f"{action}: {cause}")

        pool = ThreadPoolExecutor(concurrency)
        try:
            for future in as_completed([pool.submit(fetch, node) for node in nodes]):
                yield future.result()
        finally:
            pool.shutdown(wait=False, cancel_futures=True)

    def _get(self, action: str, path: str, timeout: float, max_bytes: int) -> Any:
        deadline = time.monotonic() + timeout
        try:
            response = self._request(path, deadline, max_bytes)
            for _ in range(_MAX_RETRIES):
                seconds = _retry_delay(response)
                if seconds is None or seconds >= deadline - time.monotonic():
                    break
                time.sleep(seconds)
                response = self._request(path, deadline, max_bytes)
        except (OSError, HTTPException) as error:
            reason = (
                f"the request timed out after {timeout:g}s"
                if time.monotonic() >= deadline
                else error
            )
            raise HostIOError(action, str(reason)) from None
        if response.status != HTTPStatus.OK:
            raise HostIOError(action, _error_message(response.status, response.body))
        try:
            return json.loads(response.body)
        except ValueError, RecursionError:
            raise HostIOError(action, "the response is not valid JSON") from None

    def _request(self, path: str, deadline: float, max_bytes: int) -> _Response:
        with closing(self.connect(_seconds_until(deadline))) as connection:
            connection.request("GET", path, headers=self.headers)
            response = connection.getresponse()
            body = bytearray()
            while chunk := response.read1(1 << 18):
                _seconds_until(deadline)  # the socket's timeout does not stop a slow sender
                body += chunk
                if len(body) > max_bytes:
                    raise HTTPException("the API server's response is too large")
            return _Response(response.status, body, response.getheader("Retry-After", ""))


def in_cluster_client() -> APIClient:
    """Return a client that authenticates with this pod's service account.

    The token expires, so create a new client for each use.

    Raises:
        HostIOError: This process is not in a pod that has a token.
    """
    host = os.environ.get("KUBERNETES_SERVICE_HOST")
    if not host:
        raise HostIOError(
            "KUBERNETES_SERVICE_HOST", "the variable is not set, so memqos is not running in a pod"
        )
    port = parse_int(os.environ.get("KUBERNETES_SERVICE_PORT", "443"))
    try:
        token = Path(_SERVICE_ACCOUNT, "token").read_text(encoding="ascii").strip()
        tls = ssl.create_default_context(cafile=f"{_SERVICE_ACCOUNT}/ca.crt")
    except OSError as error:
        raise host_io_error(_SERVICE_ACCOUNT, error) from error
    # Since Python 3.13, the default rejects certificates that kubectl accepts, such as MicroK8s'
    # CA without a key usage. The chain and the host name are still verified.
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return APIClient(
        lambda timeout: HTTPSConnection(host, port, timeout=timeout, context=tls),
        {"Authorization": f"Bearer {token}"},
    )


def _retry_delay(response: _Response) -> int | None:
    """Return the seconds to wait before another attempt, or None if the response is final.

    Source: ``checkWait`` in client-go's rest/with_retry.go.
    """
    is_throttled = response.status == HTTPStatus.TOO_MANY_REQUESTS
    if not is_throttled and response.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        return None
    if re.fullmatch("[0-9]{1,9}", response.retry_after):
        return parse_int(response.retry_after)
    return 1 if is_throttled else None


def _seconds_until(deadline: float) -> float:
    """Return the remaining time, or raise TimeoutError if there is none."""
    seconds = deadline - time.monotonic()
    if seconds <= 0:
        raise TimeoutError
    return seconds


def _error_message(status: int, body: bytearray) -> str:
    with suppress(ValueError, RecursionError, KeyError, TypeError):
        return str(json.loads(body)["message"])
    return f"HTTP {status} {body[:200].decode('utf-8', 'replace')}".strip()
