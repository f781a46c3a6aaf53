"""Apply the fix for GOMEMLIMIT in each way, and send the workload to a real API server."""

import json
import re
from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos import Edit, plan_cgroups
from tests.support.cluster.control_plane import ControlPlane
from tests.support.commands.program import memqos
from tests.support.docs.snippets import snippet
from tests.support.memory_qos.go_limit import CODE, go_controller, literal
from tests.support.memory_qos.plans import FACTOR, set_field


type Object = dict[str, Any]

CONFIG_MAP = {"kind": "ConfigMap", "metadata": {"name": "go"}, "data": {"GOMEMLIMIT": "1GiB"}}
FROM_KEY = {"valueFrom": {"configMapKeyRef": {"name": "go", "key": "GOMEMLIMIT"}}}
#: The fields of a container, for each source of GOMEMLIMIT.
SOURCES: dict[str, Object] = {
    "limit": {},
    "literal": {"env": [literal("1GiB")]},
    "key": {"env": [{"name": "GOMEMLIMIT", **FROM_KEY}]},
    "config-map": {"env": None, "envFrom": [{"configMapRef": {"name": "go"}}]},
}


def advised_edits(workload: Object) -> list[Edit]:
    report = plan_cgroups(FACTOR, pods=[workload, CONFIG_MAP]).report
    return [edit for item in report.findings if item.code == CODE for edit in item.advice.edits]


def printed_fields(workload: Object) -> Object:
    """Return the lines to paste on the screen."""
    manifests = yaml.safe_dump_all([workload, {"apiVersion": "v1", **CONFIG_MAP}]).encode()
    screen = memqos("plan-cgroups", "-", "--memory-throttling-factor=0.9", stdin=manifests).out
    fields: Object = yaml.safe_load("\n".join(re.findall(r"containers\[manager\]\..*", screen)))
    return fields


def merge_patch(workload: Object) -> Object:
    """Write the printed lines as a strategic merge patch."""
    spec = {"containers": [{"name": "manager", "env": [{"name": "GOMEMLIMIT"}]}]}
    for path, value in printed_fields(workload).items():
        set_field(spec, path, value)
    identity = {key: workload[key] for key in ("apiVersion", "kind", "metadata")}
    return identity | {"spec": {"template": {"spec": spec}}}


def patch(plane: ControlPlane, workload: Object, kind: str, body: object) -> None:
    name = workload["metadata"]["name"]
    plane.kubectl("patch", "deployment", name, "--type", kind, "--patch", json.dumps(body))


def edit_manifest(plane: ControlPlane, workload: Object, _directory: Path) -> None:
    edited = deepcopy(workload)
    spec = edited["spec"]["template"]["spec"]
    spec["containers"][0]["env"] = spec["containers"][0]["env"] or [{"name": "GOMEMLIMIT"}]
    for path, value in printed_fields(workload).items():
        set_field(spec, path, value)
    plane.kubectl("apply", "-f", "-", stdin=json.dumps(edited))


def use_json_patch(plane: ControlPlane, workload: Object, _directory: Path) -> None:
    patch(plane, workload, "json", advised_edits(workload)[0].json_patch(workload))


def use_merge_patch(plane: ControlPlane, workload: Object, _directory: Path) -> None:
    patch(plane, workload, "strategic", merge_patch(workload))


def use_kustomize(plane: ControlPlane, workload: Object, directory: Path) -> None:
    patches = [{"patch": yaml.safe_dump(merge_patch(workload))}]
    (directory / "app.yaml").write_text(yaml.safe_dump(workload))
    (directory / "kustomization.yaml").write_text(
        yaml.safe_dump({"resources": ["app.yaml"], "patches": patches})
    )
    plane.kubectl("apply", "-k", directory)


def stored(plane: ControlPlane, name: str) -> Any:
    return plane.call("GET", f"/apis/apps/v1/namespaces/default/deployments/{name}")


def go_variables(workload: Object) -> list[Object]:
    (container,) = workload["spec"]["template"]["spec"]["containers"]
    return [item for item in container["env"] if item["name"] == "GOMEMLIMIT"]


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("apply", [edit_manifest, use_json_patch, use_merge_patch, use_kustomize])
def test_api_server_accepts_the_fix_and_the_warning_ends(
    control_plane: ControlPlane,
    tmp_path: Path,
    apply: Callable[[ControlPlane, Object, Path], None],
    source: str,
) -> None:
    name = f"{apply.__name__}-{source}".replace("_", "-")
    workload = go_controller(name, **SOURCES[source])
    control_plane.kubectl("apply", "-f", "-", stdin=json.dumps(workload))

    apply(control_plane, workload, tmp_path)

    assert go_variables(stored(control_plane, name)) == [literal("881MiB")]
    assert advised_edits(stored(control_plane, name)) == []


def test_api_server_rejects_a_value_beside_value_from(control_plane: ControlPlane) -> None:
    workload = go_controller("both")
    go_variables(workload)[0]["value"] = "881MiB"

    result = control_plane.kubectl("create", "-f", "-", stdin=json.dumps(workload), check=False)

    assert "valueFrom: Invalid value" in result.stderr
    assert advised_edits(workload)


def test_documented_patch_ends_the_warning_for_all_controllers(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    names = ("helm", "source")
    (tmp_path / "gotk.yaml").write_text(yaml.safe_dump_all(map(go_controller, names)))
    kustomization = tmp_path / "kustomization.yaml"
    kustomization.write_text("resources: [gotk.yaml]\n")
    control_plane.kubectl("apply", "--server-side", "-k", tmp_path)  # as Flux does
    assert all(advised_edits(stored(control_plane, name)) for name in names)

    with kustomization.open("a") as file:
        file.write(snippet("docs/ci-reference.md", "part-of=flux"))
    control_plane.kubectl("apply", "--server-side", "-k", tmp_path)

    for name in names:
        assert go_variables(stored(control_plane, name)) == [literal("881MiB")]
        assert advised_edits(stored(control_plane, name)) == []
