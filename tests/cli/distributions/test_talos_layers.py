"""Check that a machine configuration of Talos gives one answer, however it is split into files."""

import json
from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos


VERSION = "version: v1alpha1\ncluster: {clusterName: home}\n"
SHARED = """version: v1alpha1
machine:
  kubelet:
    extraConfig:
      memoryManagerPolicy: Static
      reservedMemory: [{numaNode: 0, limits: {memory: 612Mi}}]
"""
SETTINGS = SHARED.removeprefix("version: v1alpha1\n")
CONTROL_PLANE = "machine: {type: controlplane}\n"
WORKER = "machine: {type: worker}\n"
CONFIGZ = json.dumps(
    {
        "kubeletconfig": {
            "enableServer": True,
            "systemReserved": {"memory": "512Mi"},
            "reservedMemory": [{"numaNode": 0, "limits": {"memory": "612Mi"}}],
        }
    }
)


def run(directory: Path, layers: list[str], *arguments: str | Path) -> CommandResult:
    """Run a command with one --kubelet-config for each layer."""
    files = [directory / f"layer-{index}.yaml" for index in range(len(layers))]
    for file, text in zip(files, layers, strict=True):
        file.write_text(text)
    return memqos(*arguments, *(f"--kubelet-config={file}" for file in files), "-o", "json")


@pytest.mark.parametrize(
    ("layers", "status"),
    [
        ([SHARED, CONTROL_PLANE], "OK"),
        ([SHARED, WORKER], "FAIL"),
        ([SHARED, WORKER, CONTROL_PLANE], "OK"),
        ([VERSION, CONTROL_PLANE, SETTINGS], "OK"),
        ([VERSION, SETTINGS, WORKER], "FAIL"),
        ([CONFIGZ, SHARED, CONTROL_PLANE], "OK"),
        ([SHARED], "UNKNOWN"),
        ([VERSION, SETTINGS], "UNKNOWN"),
    ],
)
def test_role_in_any_layer_decides_the_default_reservation(
    tmp_path: Path, layers: list[str], status: str
) -> None:
    assert run(tmp_path, layers, "validate-checkpoint").json["status"] == status


def test_patch_is_previewed_on_the_merged_layers(tmp_path: Path) -> None:
    (tmp_path / "new.yaml").write_text(WORKER)

    result = run(
        tmp_path, [SHARED, CONTROL_PLANE], "plan-cgroups", "--diff", tmp_path / "new.yaml"
    )

    assert [item["code"] for item in result.json["findings"]] == ["reserved-memory-invalid"]


def test_new_revision_of_the_first_layer_is_not_previewed_as_a_patch(tmp_path: Path) -> None:
    # As a patch, it would keep the reservedMemory that it removes, and pass.
    (tmp_path / "new.yaml").write_text(SHARED.partition("      reservedMemory")[0])

    result = run(
        tmp_path, [SHARED, CONTROL_PLANE], "plan-cgroups", "--diff", tmp_path / "new.yaml"
    )

    assert [item["code"] for item in result.json["findings"]] == ["reserved-memory-invalid"]


@pytest.mark.parametrize(("role", "code"), [(WORKER, 1), (CONTROL_PLANE, 0)])
def test_patches_apply_to_a_new_revision_of_the_first_layer(
    tmp_path: Path, role: str, code: int
) -> None:
    (tmp_path / "new.yaml").write_text(SHARED + "      maxPods: 50\n")

    result = run(tmp_path, [SHARED, role], "plan-cgroups", "--diff", tmp_path / "new.yaml")

    assert result.code == code


def test_revision_is_refused_if_several_layers_have_the_version(tmp_path: Path) -> None:
    (tmp_path / "new.yaml").write_text(SHARED)

    result = run(
        tmp_path, [VERSION, SHARED, WORKER], "plan-cgroups", "--diff", tmp_path / "new.yaml"
    )

    assert result.code == 3
