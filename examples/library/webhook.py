"""A validating admission webhook that warns about a pod's memory settings.

Usage: python webhook.py KUBELET_CONFIG CERTIFICATE KEY PORT

Register it with failurePolicy: Ignore, so that pods can be created while it is down.
"""

from __future__ import annotations

import json
import ssl
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from memqos import Severity, parse_kubelet, plan_cgroups
from memqos.errors import InputError


MAX_REVIEW_BYTES = 16 << 20  # a review has two objects, which the API server limits to 3 MiB each


def find_warnings(pod: dict[str, Any]) -> list[str]:
    """Check a pod, and return the warnings that kubectl prints."""
    try:
        report = plan_cgroups(CONFIG, pods=pod, allow_empty=True).report
    except InputError as error:
        return [f"memqos cannot check this pod: {error}"]
    problems = [item for item in report.findings if item.severity >= Severity.WARNING]
    warnings = [f"{item.code}: {item.message}" for item in problems]
    return warnings + [note.message for note in report.unchecked]


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            uid, pod = self.read_review()
        except KeyError, TypeError, ValueError, RecursionError:
            self.send_error(HTTPStatus.BAD_REQUEST, "The body is not an AdmissionReview")
            return
        warnings = [] if pod is None else find_warnings(pod)
        response = {"uid": uid, "allowed": True, "warnings": warnings}
        review = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(review | {"response": response}).encode())

    def read_review(self) -> tuple[str, dict[str, Any] | None]:
        """Return the request's UID and its object, which is None for a DELETE."""
        length = int(self.headers["Content-Length"])
        if not 0 <= length <= MAX_REVIEW_BYTES:
            raise ValueError("invalid Content-Length")
        request = json.loads(self.rfile.read(length))["request"]
        uid, pod = request["uid"], request.get("object")
        if not isinstance(uid, str) or not (pod is None or isinstance(pod, dict)):
            raise TypeError("invalid uid or object")
        return uid, pod


CONFIG = parse_kubelet(Path(sys.argv[1]).read_text())
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[2], sys.argv[3])
server = ThreadingHTTPServer(("", int(sys.argv[4])), Webhook)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
