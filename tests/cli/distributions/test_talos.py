"""Check how the Talos release and the state of the node decide results and steps."""

import os
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.base.versions import NEWEST_KUBELET
from tests.support.commands.program import CommandResult, memqos
from tests.support.paths import ROOT


NODE = Path(__file__).parents[3] / "examples" / "worker-1" / "rebooted"
HEALTHY = NODE.parents[1] / "before-reboot"
POD_STEPS = "Drain Open Move Leave Apply Uncordon"
STATIC = {
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "484Mi"}}],
}
NEW_FIELD = {"memoryReservationPolicy": "None"}  # kubelet 1.36 added it.


def machine(directory: Path, release: str, minor: int = 35, **kubelet: object) -> Path:
    """Write a machine configuration."""
    body = {
        "type": "worker",
        "install": {"image": f"example.com/installer:{release}"},
        "kubelet": {"image": f"example.com/kubelet:v1.{minor}.0", **kubelet},
    }
    file = directory / "machine.yaml"
    file.write_text(yaml.safe_dump({"version": "v1alpha1", "machine": body}))
    return file


def talos_node(directory: Path, release: str, policy: str, base: Path) -> Path:
    """Copy an example node, whose checkpoint has the Static policy."""
    node = shutil.copytree(base, directory / "node")
    config = node / "etc/kubernetes/kubelet.yaml"
    os.renames(node / "var/lib/kubelet/config.yaml", config)
    config.write_text(config.read_text().replace("Static", policy))
    (node / "proc/sys/kernel").mkdir(parents=True, exist_ok=True)
    (node / "proc/sys/kernel/osrelease").write_text("6.18.1-talos\n")
    (node / "etc/os-release").write_text(f'ID=talos\nPRETTY_NAME="Talos ({release})"\n')
    return node


def report(*arguments: str | Path) -> Any:
    """Return the JSON report of a command."""
    return memqos(*arguments, "-o", "json").json


def verbs(advice: Any) -> str:
    """Return the first word of each step, or "Set" for an edit, which can start with a warning."""
    steps = advice["steps"]
    return " ".join("Set" if step["fields"] else step["description"].split()[0] for step in steps)


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
@pytest.mark.parametrize(
    ("versions", "fields", "expected"),
    [
        (("v1.13.0", 35), NEW_FIELD, "FAIL config-undecodable"),
        (("v1.13.1", 35), NEW_FIELD, "OK"),
        (("v1.12.6", 36), NEW_FIELD, "OK unknown-kubelet-field"),
        (("latest", 36), NEW_FIELD, "OK"),
        (("latest", 35), NEW_FIELD, "UNKNOWN"),
        (("latest", 35), {"swapLimit": 1}, "FAIL config-undecodable"),
        (("v1.12.6", 35), {"memoryManagerPolcy": "None"}, "FAIL config-undecodable"),
        (("v1.12.6", 35), {"logging": {"level": 1}}, "FAIL config-undecodable"),
        (("v1.12.6", 35), {"seccompDefault": True}, "FAIL config-undecodable"),
        (("v1.9.0", 32), {"maxPods": 200}, "OK"),
        (("v1.99.0", NEWEST_KUBELET + 1), {"swapLimit": 1}, "OK"),
    ],
)
def test_field_is_judged_by_both_versions(
    tmp_path: Path, command: str, versions: tuple[str, int], fields: object, expected: str
) -> None:
    result = report(command, "--kubelet-config", machine(tmp_path, *versions, extraConfig=fields))

    codes = [item["code"] for item in result["findings"] if item["severity"] != "info"]
    assert [result["status"], *codes] == expected.split()


@pytest.mark.parametrize(
    ("release", "flags", "steps", "tool"),
    [
        ("v1.12.6", {}, "Drain Open Move Leave Set Apply Uncordon", "--profile=sysadmin"),
        ("latest", {}, "Drain Open Move Leave Set Apply Uncordon", "--profile=sysadmin"),
        ("v1.14.1", {}, "Drain Set Apply Open Move Restart Uncordon", "talosctl debug"),
        ("v1.14.2", {}, "Confirm Drain Set Apply Uncordon", "talosctl version"),
        (
            "v1.14.2",
            {"reserved-memory": "0:memory=484Mi"},
            "Drain Set Set Apply Open Move Restart Uncordon",
            "talosctl debug",
        ),
    ],
)
def test_steps_for_a_new_reservation_depend_on_the_release(
    tmp_path: Path, release: str, flags: object, steps: str, tool: str
) -> None:
    file = machine(tmp_path, release, extraConfig=STATIC, extraArgs=flags)

    result = report("reserve-memory", "--kubelet-config", file, "--kube-reserved", "memory=1Gi")

    assert verbs(result["advice"]) == steps
    assert tool in str(result["advice"])


def test_edit_of_a_flag_can_be_pasted_into_extra_args(tmp_path: Path) -> None:
    config = {**STATIC, "systemReserved": {"memory": "1Gi"}}
    flags = {"reserved-memory": "0:memory=484Mi"}
    file = machine(tmp_path, "v1.13.2", extraConfig=config, extraArgs=flags)

    screen = memqos("reserve-memory", "--kubelet-config", file).out

    (line,) = (line for line in screen.splitlines() if "0:memory=1124Mi" in line)
    assert yaml.safe_load(line) == {"reserved-memory": "0:memory=1124Mi"}


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
def test_patch_for_a_node_needs_its_machine_configuration(tmp_path: Path, command: str) -> None:
    node = talos_node(tmp_path, "v1.13.2", "Static", HEALTHY)
    (node / "var/lib/kubelet/memory_manager_state").unlink()
    patch = tmp_path / "patch.yaml"
    settings = {**STATIC, "systemReserved": {"memory": "384Mi"}}
    patch.write_text(yaml.safe_dump({"machine": {"kubelet": {"extraConfig": settings}}}))
    arguments = (command, "--root", node, "--kubelet-config")

    assert memqos(*arguments, patch).code == 3
    assert memqos(*arguments, machine(tmp_path, "v1.13.2"), "--kubelet-config", patch).code == 0


@pytest.mark.parametrize(
    ("release", "policy", "steps"),
    [
        ("v1.12.6", "Static", "If Update Open Transfer Restart"),
        ("v1.14.2", "Static", "Update Open Transfer Restart"),
        ("v1.12.6", "None", ""),
        ("v1.13.0", "None", "Drain Apply Open Move Restart Uncordon"),
        ("v1.14.2", "None", "Confirm Drain Apply Uncordon"),
    ],
)
def test_drifted_node_whose_kubelet_is_down_gets_no_pod(
    tmp_path: Path, release: str, policy: str, steps: str
) -> None:
    node = talos_node(tmp_path, release, policy, NODE)

    (finding,) = report("validate-checkpoint", "--root", node)["findings"]

    assert verbs(finding["advice"]).removeprefix("Check ") == steps
    for word in ("privileged", "systemd", "crictl"):
        assert word not in str(finding["advice"])


@pytest.mark.parametrize("command", ["reserve-memory", "validate-checkpoint"])
@pytest.mark.parametrize(
    ("base", "policy", "steps"),
    [
        (HEALTHY, "Static", POD_STEPS),
        (HEALTHY, "[unreadable", POD_STEPS),
        (HEALTHY, "None", ""),
        (NODE, "Static", "Drain If Apply Open Move Restart Uncordon"),
    ],
)
def test_only_the_nodes_own_settings_show_that_kubelet_is_down(
    tmp_path: Path, command: str, base: Path, policy: str, steps: str
) -> None:
    node = talos_node(tmp_path, "v1.12.6", policy, base)
    draft = machine(tmp_path, "v1.12.6", 37, extraConfig=STATIC)
    arguments = (command, f"--root={node}", f"--kubelet-config={draft}")

    result = report(*arguments)

    assert verbs(result.get("advice") or result["findings"][0]["advice"]) == steps
    assert ("restore the policies" in " ".join(memqos(*arguments).out.lower().split())) == (
        not steps
    )


@pytest.mark.parametrize("command", ["reserve-memory", "validate-checkpoint"])
@pytest.mark.parametrize(
    ("release", "policy", "is_warned"),
    [("v1.12.6", "Static", True), ("v1.12.6", "None", False), ("v1.13.0", "Static", False)],
)
def test_steps_for_static_warn_if_the_release_cannot_repair_drift(
    tmp_path: Path, command: str, release: str, policy: str, is_warned: bool
) -> None:
    node = talos_node(tmp_path, release, "Static", HEALTHY)
    draft = machine(tmp_path, release, 37, extraConfig={"memoryManagerPolicy": policy})
    numa_nodes = ["--numa-node=0"] if command == "reserve-memory" else []

    for source in ([f"--root={node}"], numa_nodes):
        result = report(command, f"--kubelet-config={draft}", *source)
        assert ("Upgrade to Talos 1.13" in str(result)) is is_warned


@pytest.mark.parametrize("reserved", [{}, {"memory": "1Gi"}])
def test_default_reservation_is_mentioned_only_if_used(tmp_path: Path, reserved: object) -> None:
    file = machine(tmp_path, "v1.12.6", extraConfig={"systemReserved": reserved})

    result = report("validate-checkpoint", "--kubelet-config", file)

    assert ("384Mi" in str(result["notes"])) == (not reserved)


def test_patch_deletes_a_field_that_an_earlier_file_sets(tmp_path: Path) -> None:
    base = machine(tmp_path, "v1.12.6", extraConfig={"memoryThrottlingFactor": 2})
    patch = tmp_path / "patch.yaml"
    fields = {"memoryThrottlingFactor": {"$patch": "delete"}}
    patch.write_text(yaml.safe_dump({"machine": {"kubelet": {"extraConfig": fields}}}))

    before = report("plan-cgroups", "--kubelet-config", base)
    after = report("plan-cgroups", "--kubelet-config", base, "--kubelet-config", patch)

    assert "factor-range" in [item["code"] for item in before["findings"]]
    assert (after["status"], after["findings"]) == ("OK", [])


def test_diff_appends_a_patch_to_the_machine_configuration(tmp_path: Path) -> None:
    base = machine(tmp_path, "v1.12.6", extraConfig=STATIC)
    patch = tmp_path / "patch.yaml"
    fields = {**STATIC, "systemReserved": {"memory": "384Mi"}}
    patch.write_text(yaml.safe_dump({"machine": {"kubelet": {"extraConfig": fields}}}))

    result = report("plan-cgroups", "--kubelet-config", base, "--diff", patch)

    assert [item["code"] for item in result["findings"]] == ["reserved-memory-invalid"]
    assert result["findings"][0]["location"]["file"] == str(patch)
    for file in (base, patch):
        replaced = report("plan-cgroups", "--kubelet-config", file, "--diff", file)
        assert replaced["status"] == "OK"
        assert "--diff replaces" in str(replaced)
    assert "--diff replaces" not in str(result)


@pytest.mark.parametrize(
    "current",
    [
        f"--root={NODE.parent}/before.tar.gz",
        f"--kubelet-config={NODE}/var/lib/kubelet/config.yaml",
    ],
)
def test_diff_refuses_a_patch_of_generated_files(current: str) -> None:
    patch = b"machine: {kubelet: {extraConfig: {maxPods: 200}}}"

    result = memqos("plan-cgroups", current, "--diff", "-", stdin=patch)

    assert result.code == 3
    assert "without its machine configuration" in result.err


@pytest.mark.parametrize("minor", [34, 35])
def test_cgroup_v1_is_fixed_without_systemd(tmp_path: Path, minor: int) -> None:
    file = machine(tmp_path, "v1.9.0", minor, extraConfig={"featureGates": {"MemoryQoS": True}})

    result = report("plan-cgroups", "--kubelet-config", file, "--cgroup-version=1")

    assert verbs(result["findings"][0]["advice"]) == "Drain Upgrade Uncordon"
    assert "systemd" not in str(result["findings"])


def test_unknown_reservation_of_a_patch_is_explained_below_the_headline() -> None:
    patch = yaml.safe_dump({"machine": {"kubelet": {"extraConfig": STATIC}}})

    result = memqos("plan-cgroups", "--kubelet-config", "-", stdin=patch.encode())

    assert result.code == 3
    assert "reservedMemory" in result.out.splitlines()[1]


def configz_with(directory: Path, later: Path) -> CommandResult:
    """Check a file after the configz of a healthy worker that has Talos' default reservation."""
    defaults = {
        "systemReserved": {"cpu": "50m", "memory": "384Mi"},
        "evictionHard": {"memory.available": "100Mi"},
    }
    configz = directory / "configz"
    configz.write_text(yaml.safe_dump({"kubeletconfig": STATIC | defaults}))
    return memqos("validate-checkpoint", "--kubelet-config", configz, "--kubelet-config", later)


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"systemReserved": {"cpu": "500m"}}, 3),  # Talos would drop its default for memory.
        ({"evictionHard": {"nodefs.available": "5%"}}, 3),  # So would kubelet.
        (STATIC, 3),  # The node may already have this patch.
        ({"maxPods": 200}, 0),
    ],
)
def test_patch_after_configz_is_refused_if_the_machine_configuration_decides(
    tmp_path: Path, fields: object, code: int
) -> None:
    patch = tmp_path / "patch.yaml"
    patch.write_text(yaml.safe_dump({"machine": {"kubelet": {"extraConfig": fields}}}))

    result = configz_with(tmp_path, patch)

    assert result.code == code
    assert ("without its machine configuration" in result.err) is (code == 3)


@pytest.mark.parametrize(("fields", "code"), [({}, 0), ({"systemReserved": {"cpu": "1"}}, 1)])
def test_machine_configuration_after_configz_replaces_its_reservations(
    tmp_path: Path, fields: dict[str, object], code: int
) -> None:
    file = machine(tmp_path, "v1.12.6", extraConfig=STATIC | fields)

    assert configz_with(tmp_path, file).code == code


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
@pytest.mark.parametrize(
    ("release", "field", "flag", "warnings"),
    [
        ("v1.14.2", "reservedMemory", {"memory-manager-policy": "Static"}, 1),
        ("v1.14.2", "memoryManagerPolicy", {"reserved-memory": "0:memory=484Mi"}, 1),
        ("v1.14.1", "reservedMemory", {"memory-manager-policy": "Static"}, 0),
        ("latest", "reservedMemory", {"memory-manager-policy": "Static"}, 1),
        ("v1.14.2", "reservedMemory", {"memory-manager-policy": "None"}, 0),
    ],
)
def test_setting_that_only_extra_args_has_is_a_warning(
    tmp_path: Path, command: str, *, release: str, field: str, flag: object, warnings: int
) -> None:
    file = machine(tmp_path, release, extraConfig={field: STATIC[field]}, extraArgs=flag)

    findings = report(command, "--kubelet-config", file)["findings"]

    assert [item["code"] for item in findings] == ["talos-deletes-checkpoint"] * warnings


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
@pytest.mark.parametrize(
    ("running", "installer", "warnings"), [("v1.14.2", "v1.13.2", 1), ("v1.13.2", "latest", 0)]
)
def test_release_of_the_node_decides_the_warning_about_extra_args(
    tmp_path: Path, command: str, running: str, installer: str, warnings: int
) -> None:
    node = talos_node(tmp_path, running, "Static", HEALTHY)
    file = machine(tmp_path, installer, extraArgs={"memory-manager-policy": "Static"})

    findings = report(command, "--root", node, "--kubelet-config", file)["findings"]

    assert [item["code"] for item in findings].count("talos-deletes-checkpoint") == warnings


def test_repeated_setting_or_option_of_memqos_is_no_warning(tmp_path: Path) -> None:
    flags = {"memory-manager-policy": "Static"}
    file = machine(tmp_path, "v1.14.2", extraConfig=STATIC, extraArgs=flags)

    result = report(
        "validate-checkpoint", "--kubelet-config", file, "--reserved-memory=1:memory=484Mi"
    )

    assert (result["status"], result["findings"]) == ("OK", [])


@pytest.mark.parametrize(("release", "is_rejected"), [("v1.14.2", False), ("v1.15.0", True)])
def test_release_of_the_node_decides_whether_talos_adds_reserved_memory(
    tmp_path: Path, release: str, is_rejected: bool
) -> None:
    node = talos_node(tmp_path, release, "Static", HEALTHY)
    config = ROOT / "tests/data/reports/validate-checkpoint/talos-adds-reserved-memory/before.yaml"

    result = report("validate-checkpoint", "--root", node, "--kubelet-config", config)

    codes = {finding["code"] for finding in result["findings"]}
    assert ("reserved-memory-invalid" in codes) == is_rejected


@pytest.mark.parametrize("minor", [35, 38])
def test_leftovers_are_listed_with_the_kubectl_plugin(tmp_path: Path, minor: int) -> None:
    policy = {"memoryReservationPolicy": "TieredReservation"} if minor > 35 else {}
    config = {"featureGates": {"MemoryQoS": True}, **policy}
    file = machine(tmp_path, "v1.14.2", minor, extraConfig=config)

    text = memqos("plan-cgroups", ROOT / "examples/ci/pods.yaml", "--kubelet-config", file).out

    assert "kubectl memqos audit-cgroups" in text
    assert "this on the node" not in " ".join(text.split())
