"""Tests for the kustomization in examples/kubernetes, with all components enabled."""

import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.cluster.control_plane import ControlPlane
from tests.support.commands.program import memqos
from tests.support.docs.examples import KUBERNETES, check_command
from tests.support.docs.snippets import run_shell, snippet
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.paths import ROOT


@pytest.fixture(scope="module")
def objects(control_plane: ControlPlane, tmp_path_factory: pytest.TempPathFactory) -> list[Any]:
    """Render the kustomization with a different image and all components enabled."""
    directory = shutil.copytree(KUBERNETES, tmp_path_factory.mktemp("kustomize") / "memqos")
    file = directory / "kustomization.yaml"
    file.write_text(file.read_text().replace("# - ", "- ").replace("registry.", "mirror."))
    return list(yaml.safe_load_all(control_plane.kubectl("kustomize", directory).stdout))


def test_one_setting_changes_every_image(objects: list[Any]) -> None:
    pods = [item["spec"]["template"]["spec"] for item in objects if item["kind"] == "DaemonSet"]
    containers = [
        each for pod in pods for each in pod["containers"] + pod.get("initContainers", [])
    ]

    assert [each["image"] for each in containers] == ["mirror.example.com/memqos:0.25.0"] * 3


def test_api_server_accepts_the_built_in_kinds_without_warnings(
    control_plane: ControlPlane, objects: list[Any]
) -> None:
    built_in = [item for item in objects if item["kind"] not in ("PodMonitor", "PrometheusRule")]

    result = control_plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(built_in))

    assert result.stderr == ""


def test_documented_patches_mount_a_custom_root_directory_and_a_unit_together(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    directory = shutil.copytree(KUBERNETES, tmp_path / "memqos")
    with (directory / "kustomization.yaml").open("a") as file:
        file.write(snippet("docs/deployment.md", "name: unit"))
        file.write(snippet("docs/deployment.md", "name: root-dir"))

    control_plane.kubectl("apply", "-k", directory)

    daemonset = control_plane.call("GET", "/apis/apps/v1/namespaces/memqos/daemonsets/memqos")
    pod = daemonset["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    check_command(container["args"])
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    mounts = {Path(each["mountPath"]): volumes[each["name"]] for each in container["volumeMounts"]}
    root_dir = Path(container["args"][-1]).parent
    assert mounts[root_dir]["hostPath"]["path"] == "/data/kubelet"
    assert all("emptyDir" in mounts[root_dir / name] for name in ("pods", "plugins", "pki"))
    assert Path("/host/etc/kubernetes/kubelet.env") in mounts


def test_pod_monitor_selects_both_daemonsets(objects: list[Any]) -> None:
    (monitor,) = [item["spec"] for item in objects if item["kind"] == "PodMonitor"]
    (selector,) = monitor["selector"]["matchExpressions"]
    pods = [item["spec"]["template"] for item in objects if item["kind"] == "DaemonSet"]

    assert [pod["metadata"]["labels"][selector["key"]] for pod in pods] == selector["values"]
    ports = {pod["spec"]["containers"][0]["ports"][0]["name"] for pod in pods}
    assert ports == {monitor["podMetricsEndpoints"][0]["port"]}


@pytest.mark.parametrize(
    ("version", "settings"),
    [
        ("1.34", "featureGates: {MemoryQoS: true}"),
        ("1.37", "memoryReservationPolicy: TieredReservation\nmemoryThrottlingFactor: 0.9"),
    ],
)
def test_daemonsets_have_no_findings_with_memory_qos_on(
    objects: list[Any], tmp_path: Path, version: str, settings: str
) -> None:
    (tmp_path / "kubelet.yaml").write_text(f"{KUBELET_HEADER}{settings}")

    result = memqos(
        *("plan-cgroups", "-f", "-", "--kubelet-config", tmp_path / "kubelet.yaml"),
        *("--kubelet-version", version, "--capacity", "memory=8Gi", "-o", "json"),
        stdin=yaml.safe_dump_all(objects).encode(),
    )

    assert result.code == 0, result.err
    assert [finding for finding in result.json["findings"] if finding["pod"]] == []


def test_documented_commands_install_the_alert_for_stalls(control_plane: ControlPlane) -> None:
    # This stands in for the definition of the Prometheus Operator, whose schema is not checked.
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": schema},
    }
    names = {"plural": "prometheusrules", "singular": "prometheusrule", "kind": "PrometheusRule"}
    spec = {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": names}
    definition = {
        "metadata": {"name": "prometheusrules.monitoring.coreos.com"},
        "spec": spec | {"versions": [version]},
    }
    control_plane.call(
        "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition
    )
    control_plane.kubectl("wait", "--for=condition=Established", "crd", "--all")
    control_plane.request("POST", "/api/v1/namespaces", {"metadata": {"name": "monitoring"}})

    run_shell(snippet("docs/memory-qos.md", "kubectl label"), ROOT, control_plane.environment)

    path = "/apis/monitoring.coreos.com/v1/prometheusrules?labelSelector=release"
    (stored,) = control_plane.call("GET", path)["items"]
    assert stored["spec"] == yaml.safe_load((KUBERNETES / "stall-alert/rules.yaml").read_bytes())
