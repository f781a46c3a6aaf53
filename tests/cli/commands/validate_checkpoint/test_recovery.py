"""Follow the advice on a copy of a node, until kubelet starts and a reboot is safe."""

import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos import validate_checkpoint
from memqos.adapters import validate_node
from memqos.adapters.node.checkpoint.reader import read_validation_input
from memqos.adapters.node.kubelet.service.state import REBASELINED
from memqos.memory_manager.startup.validate import with_new_checkpoint
from tests.support.commands.cases import CASES
from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive
from tests.support.kubelet.version_1_38 import DRIFT_GATE, configure, run


pytestmark = pytest.mark.usefixtures("as_root", "workstation")

CONFIG = "var/lib/kubelet/config.yaml"
NO_KERNEL = "00100000-7ffd6fff : System RAM\n"
KERNEL = "01000000-03bfffff : Kernel code\n03c00000-03dfffff : Kernel bss\n"
HIDDEN = "00000000-00000000 : Kernel code\n"
UNKNOWN_KERNEL = "unknown-kernel-size-leads-to-a-repair"


def unpack(case: str, root: Path, iomem: str | None = None) -> None:
    extract_archive(CASES / "validate-checkpoint" / case / "node.tar.gz", root)
    if iomem is not None:
        (root / "proc/iomem").write_text(iomem)


def validate(root: Path, *options: str) -> Any:
    return memqos("validate-checkpoint", "--root", root, "-o", "json", *options).json


def options(tolerance: str | None) -> dict[str, Any]:
    return {"memoryManagerPolicyOptions": tolerance and {"memory-drift-tolerance": tolerance}}


def enable_kep(root: Path, tolerance: str | None) -> None:
    (root / "memqos/kubelet-release").write_text("Kubernetes v1.99.0\n")
    configure(root / CONFIG, featureGates={DRIFT_GATE: True}, **options(tolerance))


def enable_service(root: Path) -> None:
    (root / REBASELINED).parent.mkdir(parents=True)
    (root / REBASELINED).touch()


def lose_memory(root: Path, kib: int) -> None:
    file = root / "sys/devices/system/node/node1/meminfo"
    total = re.compile(r"(MemTotal: +)(\d+)")
    file.write_text(total.sub(lambda old: f"{old[1]}{int(old[2]) - kib}", file.read_text()))


def repair(root: Path) -> None:
    (argv,) = (step["argv"] for step in first_fix(validate(root))["steps"] if step["argv"])
    assert memqos(*argv[1:]).code == 0


@pytest.mark.parametrize("lost_kib", [0, 64 << 10])
def test_repair_without_a_kernel_size_starts_kubelet(lost_kib: int, tmp_path: Path) -> None:
    unpack(UNKNOWN_KERNEL, tmp_path)
    lose_memory(tmp_path, lost_kib)

    repair(tmp_path)

    assert validate(tmp_path)["kubeletStarts"] is True


@pytest.mark.parametrize(
    ("iomem", "tolerance", "lost_kib"),
    [(NO_KERNEL, None, (64 << 10) + 4), (NO_KERNEL, "off", 0), (HIDDEN, None, 0), ("", None, 0)],
)
def test_other_unexplained_drift_gets_no_repair(
    iomem: str, tolerance: str | None, lost_kib: int, tmp_path: Path
) -> None:
    unpack(UNKNOWN_KERNEL, tmp_path, iomem)
    enable_kep(tmp_path, tolerance)
    lose_memory(tmp_path, lost_kib)

    assert first_fix(validate(tmp_path))["action"] == "look"


@pytest.mark.parametrize(("iomem", "is_advised"), [(NO_KERNEL, True), (KERNEL, False)])
def test_enabled_service_is_advised_only_for_a_tolerance(
    iomem: str, is_advised: bool, tmp_path: Path
) -> None:
    unpack(UNKNOWN_KERNEL, tmp_path, iomem)
    enable_service(tmp_path)

    steps = str(first_fix(validate(tmp_path))["steps"])

    assert "--write" in steps
    assert ("--print-unit" in steps) is is_advised


def test_boot_service_gets_a_tolerance_without_a_kernel_size(tmp_path: Path) -> None:
    unpack(UNKNOWN_KERNEL, tmp_path)
    command = "rebaseline-checkpoint --drift-tolerance 64Mi --print-unit"

    assert command in run("validate-checkpoint", tmp_path)[1]
    repair(tmp_path)
    assert command in run("validate-checkpoint", tmp_path)[1]
    assert command in run("doctor", tmp_path, "-v")[1]
    enable_service(tmp_path)
    assert "needs --drift-tolerance 64Mi, and repairs no more" in run("doctor", tmp_path)[1]


@pytest.mark.parametrize("iomem", [None, NO_KERNEL])
def test_undo_and_repair_start_kubelet(iomem: str | None, tmp_path: Path) -> None:
    unpack("undo-is-offered-after-a-reboot", tmp_path, iomem)
    explanation = first_fix(validate(tmp_path))["explanation"]
    (command,) = re.findall(r"600Mi in total\..* That repair is '(.*?)'", explanation)

    configure(tmp_path / CONFIG, systemReserved={"memory": "200Mi"})
    assert validate(tmp_path)["kubeletStarts"] is False
    assert memqos(*shlex.split(command)[1:]).code == 0

    assert validate(tmp_path)["kubeletStarts"] is True


@pytest.mark.parametrize(
    ("file", "text"),
    [("memqos/distribution", "talos\n"), ("var/lib/kubelet/cpu_manager_state", "{")],
)
def test_undo_promises_no_start_if_it_needs_other_steps(
    file: str, text: str, tmp_path: Path
) -> None:
    unpack("undo-is-offered-after-a-reboot", tmp_path)
    (tmp_path / file).write_text(text)

    fix = first_fix(validate(tmp_path))

    assert fix["action"] == "reset"
    assert "without a drain" not in fix["explanation"]


@pytest.mark.parametrize(
    ("iomem", "tolerance", "advised"),
    [
        (None, None, "auto"),
        (None, "107Mi", "auto"),
        (HIDDEN, "16Mi", "auto"),
        (NO_KERNEL, None, "64Mi"),
        (NO_KERNEL, "16Mi", "64Mi"),
    ],
)
def test_advised_option_of_kubelet_ends_the_risk_of_a_reboot(
    iomem: str | None, tolerance: str | None, advised: str, tmp_path: Path
) -> None:
    unpack("own-tolerance-is-offered", tmp_path, iomem)
    enable_kep(tmp_path, tolerance)

    _, screen = run("doctor", tmp_path)
    enable_kep(tmp_path, advised)

    assert f'"memory-drift-tolerance": "{advised}"' in screen
    assert "memqos-rebaseline" not in screen
    assert validate_node(tmp_path).reboot_risk is None


@pytest.mark.parametrize(
    ("tolerance", "is_safe"), [(None, True), ("16Mi", False), ("108Mi", True)]
)
def test_boot_service_does_not_make_up_for_a_small_tolerance(
    tolerance: str | None, tmp_path: Path, *, is_safe: bool
) -> None:
    unpack("own-tolerance-is-offered", tmp_path)
    enable_kep(tmp_path, tolerance)
    enable_service(tmp_path)

    assert (validate_node(tmp_path).reboot_risk is None) is is_safe


def test_small_tolerance_is_enough_for_one_numa_node(tmp_path: Path) -> None:
    unpack("small-tolerance-is-not-safe", tmp_path)
    inputs = read_validation_input(tmp_path)
    assert inputs.config is not None
    reserved = {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}]}
    machine = evolve(inputs.machine, nodes=inputs.machine.nodes[:1])
    inputs = evolve(inputs, machine=machine, config=inputs.config.with_fields(reserved))

    validation = validate_checkpoint(with_new_checkpoint(inputs))

    assert (validation.starts, validation.reboot_risk) == (True, None)


@pytest.mark.parametrize(
    ("iomem", "tolerance", "advised"),
    [(None, None, "auto"), (NO_KERNEL, None, "64Mi"), (NO_KERNEL, "Auto", "64Mi")],
)
def test_fix_for_a_drifted_node_sets_the_option_of_kubelet(
    iomem: str | None, tolerance: str | None, advised: str, tmp_path: Path
) -> None:
    unpack("own-tolerance-is-offered", tmp_path, iomem)
    enable_kep(tmp_path, tolerance)
    lose_memory(tmp_path, 12)

    fix = first_fix(validate(tmp_path))

    assert fix["fields"] == options(advised)
    assert "memqos-rebaseline" not in str(fix)


def test_simulated_tolerance_does_not_give_kubelet_the_option(tmp_path: Path) -> None:
    unpack(UNKNOWN_KERNEL, tmp_path)

    fix = first_fix(validate(tmp_path, "--drift-tolerance=4Ki"))

    assert (fix["action"], fix["fields"]) == ("rebaseline", None)


def test_kube_reserved_option_keeps_the_configured_cpu(tmp_path: Path) -> None:
    unpack("memory-option-erases-cpu", tmp_path)
    configure(tmp_path / CONFIG, systemReserved={}, kubeReserved={"cpu": "500m"})

    assert validate(tmp_path, "--kube-reserved=memory=924Mi")["kubeletStarts"] is True


def test_snapshot_names_the_flag_of_a_wrong_total(tmp_path: Path) -> None:
    unpack("reservation-flag-is-named", tmp_path / "node")
    memqos("snapshot", "--root", tmp_path / "node", tmp_path / "node.tar.gz")

    assert "uses --system-reserved. " in run("validate-checkpoint", tmp_path / "node.tar.gz")[1]


def test_file_is_not_named_for_a_flag_that_an_option_replaces(tmp_path: Path) -> None:
    unpack("reservation-flag-is-named", tmp_path)

    _, screen = run("validate-checkpoint", tmp_path, "--system-reserved=memory=3Gi")

    assert "uses --system-reserved. " in screen
    assert "etc/default/kubelet" not in screen


def test_supplied_file_of_flags_is_named_instead_of_that_of_the_node(tmp_path: Path) -> None:
    unpack("reservation-flag-is-named", tmp_path)
    flags = tmp_path / "command"
    flags.write_text(f"kubelet --config=/{CONFIG} --system-reserved=memory=3Gi\n")

    result = validate(
        tmp_path, *(f"--kubelet-config={file}" for file in (tmp_path / CONFIG, flags))
    )

    assert result["findings"][0]["message"].endswith(f"--system-reserved in {flags}.")


def test_file_is_named_for_a_threshold_that_json_escapes(tmp_path: Path) -> None:
    extract_archive(CASES / "reserve-memory/rancher-rewrites-its-file/node.tar.gz", tmp_path)
    file = tmp_path / "etc/rancher/rke2/config.yaml.d/50-rancher.yaml"
    flag = r'"eviction-hard=memory.available\u003c100Mi"'
    file.write_text(file.read_text().replace("[", f"[\n{flag},"))

    message = validate(tmp_path)["findings"][0]["message"]

    assert f"--eviction-hard, and --reserved-memory in {file}." in message
