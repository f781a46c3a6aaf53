"""Tests of the plugin with a real kubectl, against a stand-in API server behind a gateway."""

import json
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from memqos.adapters.cluster.kubectl import Kubectl
from memqos.adapters.cluster.reader_pod import reader_pod
from memqos_cli.plugin.main import run_plugin
from tests.support.cluster.objects import TIERED, node_object
from tests.support.tools.network import needs_loopback
from tests.support.tools.programs import conda_program


pytestmark = [pytest.mark.tools, needs_loopback]

#: Rancher serves each cluster below such a path.
PREFIX = "/k8s/clusters/c-1"
RESOURCES = [
    {"name": "nodes", "singularName": "node", "kind": "Node", "namespaced": False},
    {"name": "pods", "singularName": "pod", "kind": "Pod", "namespaced": True},
]
POD = {"kind": "Pod", "metadata": {"name": "reader", "uid": "1"}}
#: The response for each last segment of a path. Any other is the name of the reader pod.
RESPONSES: dict[str, Any] = {
    "version": {"gitVersion": "v1.34.3"},
    "api": {"kind": "APIVersions", "versions": ["v1"]},
    "apis": {"kind": "APIGroupList", "groups": []},
    "v1": {"kind": "APIResourceList", "groupVersion": "v1", "resources": RESOURCES},
    "node-1": {"kind": "Node"} | node_object("node-1"),
    "configz": {"kubeletconfig": TIERED},
    "pods": {"kind": "PodList", "items": []},
    "selfsubjectaccessreviews": {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "status": {"allowed": True},
    },
}
# The page "Kubectl user preferences (kuberc)" recommends this.
KUBERC = """\
apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
- command: delete
  options: [{name: interactive, default: "true"}]
"""


@contextmanager
def cluster(version: str, home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Point that version of kubectl at a stand-in. Yield its requests, such as ``GET /api``."""
    requests: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:  # name required by http.server
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            path = urlsplit(self.path).path
            requests.append(f"{self.command} {path}")
            name = path.rpartition("/")[2]
            body = POD if (self.command, name) == ("POST", "pods") else RESPONSES.get(name, POD)
            self.send_response(200 if path.startswith(PREFIX) else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"apiVersion": "v1"} | body).encode())

        do_POST = do_DELETE = do_GET  # noqa: N815  # the library's names

        def log_message(self, *_arguments: object) -> None:
            """Suppress the access log."""

    kubectl = conda_program("kubectl", f"kubernetes-client={version}")
    monkeypatch.setenv("PATH", f"{kubectl.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("KUBECONFIG", str(home / "config"))
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}{PREFIX}"
        config = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "clusters": [{"name": "c", "cluster": {"server": url}}],
        }
        (home / "config").write_text(json.dumps(config))
        threading.Thread(target=server.serve_forever).start()
        try:
            yield requests
        finally:
            server.shutdown()


def test_kubectl_before_1_34_keeps_the_path_of_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cluster("1.33.4", tmp_path, monkeypatch) as requests:
        code = run_plugin(["plan-cgroups", "--node", "node-1"])

    assert code == 0
    assert f"GET {PREFIX}/api/v1/nodes/node-1/proxy/configz" in requests


def test_reader_pod_is_deleted_although_kuberc_asks_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/kuberc").write_text(KUBERC)

    with (
        cluster("1.34.3", tmp_path, monkeypatch) as requests,
        reader_pod(Kubectl(), "node-1", "memqos", [], pytest.fail) as reader,
    ):
        deletion = f"DELETE {PREFIX}/api/v1/namespaces/default/pods/{reader.name}"

    assert deletion in requests
