"""Save peaks from a real Prometheus through a real API server, as the guide does."""

import json
import time
from pathlib import Path
from urllib.parse import urlsplit

from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.objects import create_pod, pod_object
from tests.support.commands.program import memqos
from tests.support.docs.snippets import run_shell, snippet
from tests.support.tools.prometheus import fill, prometheus


POD_ADDRESS = "10.88.0.2"


def publish(plane: ControlPlane, url: str) -> None:
    """Give a Prometheus on loopback the Service that the Prometheus Operator creates."""
    namespace = "/api/v1/namespaces/monitoring"
    create_pod(plane, pod_object("monitoring/prometheus-0", "node-1", "1Gi", "2Gi"))
    plane.call(
        "PATCH", f"{namespace}/pods/prometheus-0/status", {"status": {"podIP": POD_ADDRESS}}
    )
    metadata, ports = {"name": "prometheus-operated"}, [{"name": "web", "port": 9090}]
    service = {"metadata": metadata, "spec": {"clusterIP": "None", "ports": ports}}
    plane.call("POST", f"{namespace}/services", service)
    target = {"kind": "Pod", "namespace": "monitoring", "name": "prometheus-0"}
    subset = {"addresses": [{"ip": POD_ADDRESS, "targetRef": target}], "ports": ports}
    plane.call("POST", f"{namespace}/endpoints", {"metadata": metadata, "subsets": [subset]})
    plane.kubelets.forwards[f"{POD_ADDRESS}:9090"] = urlsplit(url).port or 0


def test_kubectl_saves_the_peaks(control_plane: ControlPlane, tmp_path: Path) -> None:
    labels = '{namespace="shop",pod="web",container="app"}'
    metrics = ("container_memory_rss", "container_memory_working_set_bytes")
    an_hour_ago = int(time.time()) - 3600
    fill(tmp_path / "data", (f"{metric}{labels} {100 << 20} {an_hour_ago}" for metric in metrics))
    variables, _, _ = snippet("docs/memory-qos.md", "--data-urlencode").partition("curl ")
    script = variables + snippet("docs/memory-qos.md", "kubectl get --raw")
    pod = {"apiVersion": "v1", "kind": "Pod"} | pod_object("shop/web", "node-1", "64Mi", "1Gi")

    with prometheus(tmp_path / "data") as url:
        publish(control_plane, url)
        run_shell(script, tmp_path, control_plane.environment)

    options = ("--peaks", tmp_path / "peaks.json", "-o", "json")
    plan = memqos("plan-cgroups", "-", *options, stdin=json.dumps(pod).encode())
    assert [row["anonBytes"] for row in plan.json["workloadUsage"]] == [100 << 20]
