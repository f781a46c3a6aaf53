"""A validating admission webhook that warns about a pod's memory settings.

Usage: python webhook.py KUBELET_CONFIG CERTIFICATE KEY PORT
"""

import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from memqos import Severity, parse_kubelet, plan_cgroups
from memqos.errors import InputError


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["request"]
        try:
            report = plan_cgroups(CONFIG, pods=request["object"], allow_empty=True).report
            problems = [item for item in report.findings if item.severity >= Severity.WARNING]
            warnings = [f"{item.code}: {item.message}" for item in problems]
            warnings += [note.message for note in report.unchecked]
        except InputError as error:
            warnings = [f"memqos cannot check this pod: {error}"]
        response = {"uid": request["uid"], "allowed": True, "warnings": warnings}
        review = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(review | {"response": response}).encode())


CONFIG = parse_kubelet(Path(sys.argv[1]).read_text())
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[2], sys.argv[3])
server = ThreadingHTTPServer(("", int(sys.argv[4])), Webhook)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
