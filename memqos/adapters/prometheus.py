"""Query a server that implements the Prometheus HTTP API."""

from __future__ import annotations

import http.client
import json
import math
import re
import time
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from attrs import frozen

from memqos.adapters.fs.inputs import read_input
from memqos.errors import HostIOError


_DEADLINE_SECONDS = 300  # for the entire response
_IDLE_SECONDS = 60  # between two reads
_MAX_BYTES = 256 * 1024 * 1024
_READ_BYTES = 1024 * 1024
_RANGE_POINTS = 600
_MIN_STEP_SECONDS = 0.1
_TOKEN = re.compile("[!-~]+")  # printable ASCII without spaces
# A URL without credentials or a query, such as http://localhost:9090 or https://[::1]/prometheus.
_URL = re.compile(r"https?://([\w.-]+|\[[\da-f:]+\])(:\d+)?(/[^?#\s]*)?", re.IGNORECASE)


@frozen(kw_only=True)
class Prometheus:
    """A Prometheus API client.

    Attributes:
        url: The base URL, including any proxy path.
        token_file: A file that contains a bearer token.
    """

    url: str
    token_file: str | None = None

    def mean(self, expression: str, start: float, end: float) -> float | None:
        """Evaluate an expression from `start` to `end`, and average the samples of all series.

        NaN and infinite values are ignored. For example, a latency quantile is NaN while there are
        no requests. Returns None if no value remains. `start` and `end` are seconds since the
        epoch.

        Raises:
            HostIOError: The server is unreachable or rejects the expression.
        """
        step = max((end - start) / _RANGE_POINTS, _MIN_STEP_SECONDS)
        # A value at the start describes the time before the window.
        times = {"start": min(start + step, end), "end": end, "step": step}
        parameters = {name: f"{seconds:.3f}" for name, seconds in times.items()}
        try:
            series = self._query_range({"query": expression, **parameters})
            values = [float(value) for item in series for _, value in item["values"]]
        except KeyError, TypeError, ValueError, IndexError, AttributeError:
            raise HostIOError(
                self.url, "the reply is not a Prometheus API response; check the URL"
            ) from None
        finite = list(filter(math.isfinite, values))
        return sum(finite) / len(finite) if finite else None

    def _query_range(self, parameters: dict[str, str]) -> Any:
        response = self._post(urlencode(parameters).encode())
        if response["status"] != "success":
            raise HostIOError(self.url, f"{response['errorType']}: {response['error']}")
        # Thanos warns when some of its stores are unavailable. Prometheus 2.48 to 2.53 also put
        # hints about the query there, although the data is complete.
        for warning in response.get("warnings") or ():
            if not warning.startswith("PromQL info:"):
                raise HostIOError(self.url, f"Prometheus sent an incomplete response: {warning}")
        return response["data"]["result"]

    def _post(self, form: bytes) -> Any:
        if not _URL.fullmatch(self.url):
            text = "invalid Prometheus URL; expected a URL such as http://HOST:9090"
            if "@" in self.url:  # a malformed URL can have a password anywhere
                raise HostIOError(
                    "Prometheus URL", "credentials are not supported in the URL; use a token file"
                )
            # A query string can hold a token, and `redact_urls` finds only well-formed URLs.
            # "localhost:9090?token=a" becomes "localhost:9090?***".
            raise HostIOError(re.sub(r"(?s)([?#]).*", r"\1***", self.url), text)
        request = Request(f"{self.url.rstrip('/')}/api/v1/query_range", data=form)  # noqa: S310  # see above
        if self.token_file is not None:
            token = read_input(self.token_file).decode("utf-8", "replace").strip()
            if not _TOKEN.fullmatch(token):  # http.client would quote it in its error
                raise HostIOError(
                    self.token_file, "invalid token; expected ASCII text without spaces"
                )
            # Never send the token to the target of a redirect.
            request.add_unredirected_header("Authorization", f"Bearer {token}")
        try:
            try:
                with urlopen(request, timeout=_IDLE_SECONDS) as response:  # noqa: S310  # see above
                    data = self._read(response)
            except HTTPError as error:  # only Prometheus itself sends a JSON error body
                with error:
                    data = self._read(error)
                if not data.startswith(b'{"status"'):
                    text = f"HTTP status {error.code} {error.reason}"
                    raise HostIOError(self.url, text) from None
        except (OSError, http.client.HTTPException, ValueError) as error:
            reason = getattr(error, "reason", None) or error
            raise HostIOError(self.url, getattr(reason, "strerror", None) or str(reason)) from None
        try:
            return json.loads(data)
        except ValueError, RecursionError:
            raise HostIOError(
                self.url, "the reply is not a Prometheus API response; check the URL"
            ) from None

    def _read(self, response: Any) -> bytes:
        deadline = time.monotonic() + _DEADLINE_SECONDS
        data = bytearray()
        while part := response.read1(_READ_BYTES):
            data += part
            if len(data) > _MAX_BYTES:
                text = f"the response is larger than {_MAX_BYTES} bytes; select fewer series"
                raise HostIOError(self.url, text)
            if time.monotonic() > deadline:
                raise HostIOError(
                    self.url, f"the response timed out after {_DEADLINE_SECONDS} seconds"
                )
        return bytes(data)
