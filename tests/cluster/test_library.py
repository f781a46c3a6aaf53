"""Run the programs in examples/library against a real API server."""

import base64
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from memqos import plan_cgroups
from tests.support.cluster.control_plane import ControlPlane, free_port, wait_for
from tests.support.cluster.objects import TIERED, create_pod, node_object, plugin, pod_object
from tests.support.commands.program import CommandResult
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.paths import ROOT


EXAMPLES = ROOT / "examples/library"
HOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"


@pytest.fixture
def webhook(control_plane: ControlPlane, tmp_path: Path) -> Iterator[None]:
    """Start the example webhook, and register it for the pods in the default namespace."""
    config, port = tmp_path / "kubelet.json", free_port()
    config.write_text(json.dumps({**KUBELET_TYPE, **TIERED}))
    certificate, key = (control_plane.directory / name for name in ("server.crt", "server.key"))
    rule = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"]}
    hook = {
        "name": "memqos.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "timeoutSeconds": 30,
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "rules": [rule | {"resources": ["pods"]}],
        "clientConfig": {
            "url": f"https://127.0.0.1:{port}",
            "caBundle": base64.b64encode(certificate.read_bytes()).decode(),
        },
    }
    command = [sys.executable, EXAMPLES / "webhook.py", config, certificate, key, str(port)]
    with subprocess.Popen(list(map(str, command))) as server:
        try:
            control_plane.call("POST", HOOKS, {"metadata": {"name": "memqos"}, "webhooks": [hook]})
            yield
        finally:
            server.kill()


@pytest.mark.usefixtures("webhook")
def test_webhook_warns_about_a_bad_pod_and_not_about_a_good_one(
    control_plane: ControlPlane,
) -> None:
    pod = {"apiVersion": "v1", "kind": "Pod"}
    bad = pod | pod_object("default/bad", "", "1Gi", "1Gi")
    good = pod | pod_object("default/good", "", "1Gi", "2Gi")

    def apply(manifest: object, *options: str) -> str:
        arguments = ("apply", "-f", "-", *options)
        return control_plane.kubectl(*arguments, stdin=json.dumps(manifest), check=False).stderr

    wait_for("the webhook", lambda: apply(bad, "--dry-run=server").startswith("Warning"), 120)

    (finding,) = plan_cgroups(TIERED, pods=bad).report.failures(["warning"])
    assert apply(bad) == f"Warning: min-equals-max: {finding.message}\n"
    assert apply(good) == ""
    assert control_plane.request("GET", "/api/v1/namespaces/default/pods/good")[0] == 200

    gated = {"schedulingGates": [{"name": "example.com/quota"}]}
    for placement in ({}, {"nodeName": "node-2"}, gated):
        tiny: dict[str, Any] = pod | pod_object("default/tiny", "", "256Ki", "512Ki")
        sound: dict[str, Any] = pod | pod_object("default/sound", "", "256Mi", "512Mi")
        tiny["spec"] |= placement
        sound["spec"] |= placement

        limit, request = apply(tiny, "--dry-run=server").splitlines()
        assert limit.startswith("Warning: limit-too-small: A memory limit of 512Ki")
        assert request.startswith("Warning: request-below-page: A memory request of 256Ki")
        assert apply(sound, "--dry-run=server") == ""


def test_capacity_script_agrees_with_the_plugin_about_a_sidecar(
    control_plane: ControlPlane,
) -> None:
    control_plane.call("POST", "/api/v1/nodes", node_object("node-1"))
    control_plane.kubelets.configs["10.1.0.1"] = TIERED | {"memoryThrottlingFactor": 0.9}
    pod = pod_object("shop/web", "node-1", "256Mi", "512Mi")
    (sidecar,) = pod_object("shop/web", "node-1", "128Mi", "256Mi")["spec"]["containers"]
    pod["spec"]["initContainers"] = [sidecar | {"name": "proxy", "restartPolicy": "Always"}]
    create_pod(control_plane, pod)

    def capacity(*options: str) -> str:
        command = [sys.executable, str(EXAMPLES / "capacity.py"), "node-1", *options]
        return subprocess.check_output(command, env=control_plane.environment, text=True)

    expected = plugin(control_plane, "plan-cgroups --node node-1 -o json", user="admin").json
    rows = (line.split() for line in capacity().splitlines())
    values = {role: dict(pair.split("=") for pair in pairs) for role, *pairs in rows}

    assert values["pod:Pod/shop/web"]["memory.low"] == str(384 << 20)
    assert values == {cgroup["role"]: cgroup["files"] for cgroup in expected["cgroups"]}
    assert CommandResult(0, capacity("--json"), "").json == expected


def test_capacity_script_passes_strict_mypy_outside_the_repository(tmp_path: Path) -> None:
    shutil.copy(EXAMPLES / "capacity.py", tmp_path)
    command = [sys.executable, "-m", "mypy", "--strict", "--cache-dir", os.devnull, "capacity.py"]

    subprocess.run(command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(ROOT)}, check=True)
