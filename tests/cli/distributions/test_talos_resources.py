"""Check the WorkloadResourceConfig and the CPUPartitionConfig of Talos 1.15.

The expected values are from Talos' code, which tests/conformance/compare_talos_config.py runs.
"""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from memqos import parse_kubelet
from memqos.base.versions import NEWEST_TALOS
from memqos.placement.site import site_of
from memqos.placement.steps import place_advice
from memqos.reporting.advice import ReservationChange, fix
from tests.support.commands.program import memqos
from tests.support.paths import ROOT


GIB = 2**30
WORKER = "version: v1alpha1\nmachine: {type: worker}\n"
REJECTED = ["config-undecodable"]
TOO_LARGE = ["reservation-exceeds-capacity"]


def document(kind: str, body: str) -> str:
    """Return a document of Talos."""
    return f"---\napiVersion: v1alpha1\nkind: {kind}\n{body}\n"


def resources(body: str) -> str:
    """Return a WorkloadResourceConfig."""
    return document("WorkloadResourceConfig", body)


def limit(value: str, root: str = "kubepods") -> str:
    """Return a WorkloadResourceConfig with one limit."""
    return resources(f"{root}: {{memory: {{limit: {value}}}}}")


def partition(cpus: str, root: str = "kubepods") -> str:
    """Return a CPUPartitionConfig with one bound."""
    return document("CPUPartitionConfig", f"{root}: {{cpus: '{cpus}'}}")


def fields(text: str) -> str:
    """Return a KubeletConfig with kubelet's fields."""
    return document("KubeletConfig", f"config: {{{text}}}")


def flags(text: str) -> str:
    """Return a KubeletConfig with kubelet's flags."""
    return document("KubeletConfig", f"extraArgs: {{{text}}}")


def installer(minor: int) -> str:
    """Return a patch that names a release of Talos."""
    return f"machine: {{install: {{image: 'example.com/installer:v1.{minor}.0'}}}}"


def report(directory: Path, layers: list[str], *arguments: str | Path) -> Any:
    """Return the JSON report of a command with one --kubelet-config for each layer."""
    files = [directory / f"layer-{index}.yaml" for index in range(len(layers))]
    for file, text in zip(files, layers, strict=True):
        file.write_text(text)
    return memqos(*arguments, *(f"--kubelet-config={file}" for file in files), "-o", "json").json


def errors(result: Any) -> list[str]:
    """Return the codes of the errors."""
    return [item["code"] for item in result["findings"] if item["severity"] == "error"]


DELETE = resources("$patch: delete")
ENFORCE = "enforceNodeAllocatable: [pods, system-reserved], systemReservedCgroup: "
ONLY_CPU = fields("systemReserved: {cpu: 100m}")


@pytest.mark.parametrize(
    "patches",
    [
        [limit("100%")],
        [limit("62.5%"), limit("1 gb")],
        [limit("50%"), fields("memoryManagerPolicy: None, cgroupDriver: cgroupfs")],
        [limit("50%"), ONLY_CPU],
        [limit("50%"), resources("kubepods: {$patch: delete}"), flags("cgroup-driver: cgroupfs")],
        [limit("50%"), DELETE, fields("kubeReserved: {memory: 1Gi}")],
        [limit("50%", "virtualMachines"), fields("kubeReserved: {memory: 1Gi}")],
        [limit("50MiB"), fields("evictionHard: {memory.available: 10Mi}")],
        [installer(14), fields(ENFORCE + "/taloscontainers")],
        [partition("0-1", "system"), fields("cpuManagerPolicy: none, reservedSystemCPUs: '0'")],
        [partition("2-7"), fields("systemReserved: {memory: 1Gi}")],
        [partition("2-7"), fields("enforceNodeAllocatable: [pods, kube-reserved]")],
    ],
)
def test_configuration_that_talos_and_kubelet_accept_is_ok(
    tmp_path: Path, patches: list[str]
) -> None:
    assert report(tmp_path, [WORKER, *patches], "validate-checkpoint")["status"] == "OK"


@pytest.mark.parametrize(
    "patches",
    [
        *([limit(value)] for value in ("0%", "50.0%", "-5%", "75", "1e9", "2 gigs", "[1]", "''")),
        *([resources(f"reserved: {{memory: {value}}}")] for value in ("0", "-1GiB", "10%")),
        [resources("kubepods: {memory: 50%}")],
        [resources("kubePods: {}")],
        [limit("150%"), limit("50%")],
        [limit("80%"), limit("30%", "taloscontainers")],
        [limit("50%"), limit("{$patch: delete}")],
        [limit("50%"), fields("cgroupDriver: systemd")],
        [limit("50%"), fields("enforceNodeAllocatable: [none]")],
        [limit("50%"), flags("cgroups_per_qos: 'true'")],
        [limit("50%", "virtualMachines"), flags("config-dir: /var/kubelet.d")],
        [resources(""), fields(ENFORCE + "/system/extensions")],
        [installer(15), fields(ENFORCE + "/taloscontainers")],
        [partition("2 - 7")],
        [partition("2-7"), fields("cpuManagerPolicy: none")],
        [partition("2-7"), flags("reserved-cpus: '0'")],
    ],
)
def test_configuration_that_talos_rejects_fails(tmp_path: Path, patches: list[str]) -> None:
    assert errors(report(tmp_path, [WORKER, *patches], "validate-checkpoint")) == REJECTED


@pytest.mark.parametrize("appended", [limit("50%") + limit("60%"), DELETE])
def test_patch_that_is_appended_to_the_machine_configuration_fails(
    tmp_path: Path, appended: str
) -> None:
    assert errors(report(tmp_path, [WORKER + appended], "validate-checkpoint")) == REJECTED


@pytest.mark.parametrize(
    "patches", [[limit("'${LIMIT}'")], [installer(NEWEST_TALOS + 1), resources("swap: {}")]]
)
def test_variable_or_field_of_a_newer_release_is_unknown(
    tmp_path: Path, patches: list[str]
) -> None:
    assert report(tmp_path, [WORKER, *patches], "validate-checkpoint")["status"] == "UNKNOWN"


@pytest.mark.parametrize(
    ("layers", "capacity", "expected"),
    [
        ([WORKER, limit("50%")], "16Gi", 8000 * 2**20),
        ([WORKER, limit("33%")], "16Gi", 5_536_481_280),
        ([WORKER, limit("1gb")], "16Gi", 999_997_440),  # It is rounded down to whole pages.
        ([WORKER, limit("12GiB")], None, 12 * GIB),
        ([WORKER, limit("50%")], None, None),
        ([limit("50%")], "16Gi", None),  # The default reservation depends on the role.
        ([WORKER, ONLY_CPU], "16Gi", 16 * GIB),  # Nothing shows that the release is 1.15.
        ([WORKER, ONLY_CPU, DELETE], "16Gi", 16 * GIB),
        ([WORKER, ONLY_CPU, partition("0", "system")], "16Gi", 16000 * 2**20),
    ],
)
def test_plan_has_the_memory_that_talos_leaves_for_pods(
    tmp_path: Path, layers: list[str], capacity: str | None, expected: int | None
) -> None:
    options = ["--capacity", capacity] if capacity else []

    plan = report(tmp_path, layers, "plan-cgroups", *options)

    assert (plan["status"], plan["nodeAllocatableBytes"]) == ("OK", expected)


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Return a Talos node with 2Gi and four CPUs, of which kubelet has reserved the first two."""
    root = shutil.copytree(ROOT / "examples" / "before-reboot", tmp_path / "node")
    shutil.rmtree(root / "var/lib/kubelet")
    state = {"policyName": "static", "defaultCpuSet": "0-2", "entries": {"db": {"main": "3"}}}
    for name, text in {
        "etc/os-release": 'ID=talos\nPRETTY_NAME="Talos (v1.15.0)"\n',
        "proc/sys/kernel/osrelease": "6.18.1-talos\n",
        "sys/devices/system/cpu/online": "0-3\n",
        "var/lib/kubelet/cpu_manager_state": json.dumps(state),
    }.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        (limit("75%"), []),
        (limit("3GiB"), TOO_LARGE),
        (limit("1%"), TOO_LARGE),
        (limit("50MiB"), TOO_LARGE),
        (resources("reserved: {memory: 3GiB}"), TOO_LARGE),
        (partition("0-3"), ["reservation-invalid"]),
        (partition("2-7"), ["reservation-invalid"]),
    ],
)
def test_documents_must_fit_the_node(node: Path, patch: str, expected: list[str]) -> None:
    layers = [WORKER + partition("2-3"), patch]

    result = report(node.parent, layers, "validate-checkpoint", "--root", node)

    assert errors(result) == expected
    assert all(item["location"]["file"].endswith("layer-1.yaml") for item in result["findings"])


@pytest.mark.parametrize(
    ("patches", "expected"),
    [
        ([limit("75%")], REJECTED),
        ([installer(15), limit("75%")], REJECTED),
        ([partition("0-1", "system")], REJECTED),
        ([limit("75%"), DELETE], []),
    ],
)
def test_older_node_rejects_the_documents(
    node: Path, patches: list[str], expected: list[str]
) -> None:
    (node / "etc/os-release").write_text('ID=talos\nPRETTY_NAME="Talos (v1.14.9)"\n')
    (node / "var/lib/kubelet/cpu_manager_state").unlink()

    result = report(node.parent, [WORKER, *patches], "validate-checkpoint", "--root", node)

    assert errors(result) == expected


def test_checkpoint_must_not_assign_a_cpu_that_talos_reserves(node: Path) -> None:
    result = report(node.parent, [WORKER, partition("1-2")], "validate-checkpoint", "--root", node)

    assert errors(result) == ["cpu-manager-state"]
    assert "reservedSystemCPUs" not in json.dumps(result["findings"][0]["advice"]["steps"])


def test_limit_below_the_eviction_threshold_fails_without_a_node(tmp_path: Path) -> None:
    assert errors(report(tmp_path, [WORKER, limit("50MiB")], "validate-checkpoint")) == TOO_LARGE


@pytest.mark.parametrize(("is_lower", "direction"), [(False, "lower"), (True, "raise")])
def test_advice_about_a_reservation_changes_the_limit_instead(
    is_lower: bool, direction: str
) -> None:
    site = site_of(parse_kubelet(WORKER + limit("50%")))
    change = ReservationChange("kubeReserved", is_lower=is_lower)

    advice = place_advice(fix("Change kubeReserved.", setting=change), site)

    assert f"{direction} kubepods.memory.limit" in advice.explanation
    assert "extraConfig" not in advice.explanation


@pytest.mark.parametrize(
    ("patch", "is_in_effect"), [("", True), (fields("systemReserved: {memory: 1Gi}"), False)]
)
def test_advice_names_reserved_memory_if_it_is_in_effect(patch: str, is_in_effect: bool) -> None:
    site = site_of(parse_kubelet(WORKER + resources("reserved: {memory: 16MiB}") + patch))

    advice = place_advice(fix("Raise it.", setting=ReservationChange("systemReserved")), site)

    assert ("reserved.memory" in advice.explanation) == is_in_effect


@pytest.mark.parametrize(
    ("value", "remedy"), [("1GiB", "raise kubepods.memory.limit"), ("25%", "use a larger node")]
)
def test_advice_for_a_large_pod_follows_the_limit(tmp_path: Path, value: str, remedy: str) -> None:
    container = {"name": "main", "resources": {"requests": {"memory": "2Gi"}}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}}
    file = tmp_path / "pod.json"
    file.write_text(json.dumps(pod | {"spec": {"containers": [container]}}))

    plan = report(tmp_path, [WORKER, limit(value)], "plan-cgroups", file, "--capacity=4Gi")

    assert remedy in plan["findings"][0]["advice"]["explanation"]


def test_advice_for_a_bare_number_mentions_a_percentage(tmp_path: Path) -> None:
    result = report(tmp_path, [WORKER, limit("75")], "validate-checkpoint")

    assert "percentage" in result["findings"][0]["advice"]["explanation"]


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
@pytest.mark.parametrize(("minor", "has_note"), [(14, True), (15, False)])
def test_older_installer_image_gets_a_note_even_in_quiet_output(
    tmp_path: Path, command: str, minor: int, has_note: bool
) -> None:
    base, patch = tmp_path / "base.yaml", tmp_path / "patch.yaml"
    base.write_text(WORKER + limit("8GiB"))
    patch.write_text(installer(minor))

    result = memqos(command, "-q", f"--kubelet-config={base}", f"--kubelet-config={patch}")

    assert result.code == 0
    assert ("assumes Talos 1.15" in result.out + result.err) == has_note
