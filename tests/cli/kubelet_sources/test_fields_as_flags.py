"""kubelet exits if it gets a field of its configuration as a flag."""

import shutil
from pathlib import Path

import pytest

from memqos.kubelet.sources.node.command_line import CommandLine, check_flags
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


# The real flags are those in cmd/kubelet/app/options/options.go of kubelet 1.38.0-rc.0.
@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("argument", "correction"),
    [
        ("maxPods=50", "--max-pods"),
        ("pod-pids-limit=4096", "--pod-max-pids"),
        ("reserved-system-cpus=0", "--reserved-cpus"),
        ("systemReserved.memory=1Gi", "--system-reserved"),
        ("authentication.anonymous.enabled=false", "--anonymous-auth"),
        ("iptablesDropBit=15", "iptablesDropBit in kubelet's configuration file"),
        ("max-parallel-image-pulls=5", "maxParallelImagePulls in kubelet's configuration file"),
        ("memory-swap.swap-behavior=NoSwap", "memorySwap.swapBehavior in kubelet's"),
        ("memory-swap-behavior=LimitedSwap", "memorySwap.swapBehavior in kubelet's"),
    ],
)
def test_node_snapshot_and_file_get_the_same_correction(
    argument: str, correction: str, tmp_path: Path
) -> None:
    root, saved = tmp_path / "node", tmp_path / "saved"
    shutil.copytree(CASES / "validate-checkpoint/field-given-as-a-flag/node", root)
    config = root / "etc/rancher/k3s/config.yaml"
    config.write_text(f"kubelet-arg:\n- {argument}\n")
    memqos("snapshot", "--root", root, "--no-cgroups", saved)

    for node in (root, saved):
        (finding,) = memqos("validate-checkpoint", "--root", node, "-o", "json").json["findings"]
        assert finding["code"] == "flag-invalid"
        assert correction in finding["advice"]["explanation"]
    result = memqos("validate-checkpoint", "--kubelet-config", config, "-o", "json")
    assert result.code == 3
    assert correction in result.out


@pytest.mark.parametrize("name", ["acme.max-pods", "kind", "max-pods", "max-pods-", "-max-pods"])
def test_real_flag_or_vendor_flag_is_no_fault(name: str) -> None:
    _, faults = check_flags(CommandLine({name: ["1"]}, {}))
    assert faults == ()


def test_flag_of_the_running_kubelet_is_no_fault() -> None:
    flags = {"shutdown-grace-period": ["40s"]}
    assert check_flags(CommandLine(flags, {}, running=flags)) == ({}, ())


@pytest.mark.parametrize(
    ("name", "setting", "affects_checkpoint"),
    [
        ("shutdown-grace-period", "", False),
        ("memory-swap.swap-behavior", "memorySwap", False),
        ("systemReserved.memory", "systemReserved", True),
        ("mergeDefaultEvictionSettings", "mergeDefaultEvictionSettings", True),
    ],
)
def test_fault_blocks_only_the_checks_that_need_its_field(
    name: str, setting: str, affects_checkpoint: bool
) -> None:
    _, (fault,) = check_flags(CommandLine({name: ["1"]}, {}))
    assert (fault.setting, fault.affects_checkpoint) == (setting, affects_checkpoint)
