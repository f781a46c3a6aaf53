"""Tests for a setting whose value a kubelet newer than memqos may have added."""

from pathlib import Path
from shutil import copytree
from typing import Any

import pytest

from memqos.base.versions import NEWEST_KUBELET
from memqos.memory_manager.checkpoint.encoder import encode_v1
from memqos.memory_manager.state import CheckpointContent
from tests.support.commands.program import memqos
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.kubelet.version_1_38 import configure


EXAMPLES = Path(__file__).parents[3] / "examples"
NEWER = f"--kubelet-version={NEXT_RELEASE}"
NEW_POLICY = {"memoryReservationPolicy": "Proportional"}
COMMANDS = pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])


@COMMANDS
@pytest.mark.parametrize(
    "fields",
    [
        NEW_POLICY,
        {"memorySwap": {"swapBehavior": "Compressed"}},
        {"memoryManagerPolicy": "Dynamic"},
        {"cpuManagerPolicy": "shared"},
        {"cpuManagerPolicy": "dynamic", "cpuManagerPolicyOptions": {"a": "b"}},
        {"topologyManagerPolicy": "closest"},
        {"topologyManagerScope": "workload"},
        {"enforceNodeAllocatable": ["pods", "runtime-reserved"]},
        {"evictionHard": {"memory.available": "100Mi", "swap.available": "5%"}},
    ],
)
def test_unknown_value_fails_only_on_a_known_release(
    tmp_path: Path, command: str, fields: dict[str, Any]
) -> None:
    arguments = (command, "--kubelet-config", configure(tmp_path / "config.yaml", **fields))

    newer = memqos(*arguments, NEWER, "-o", "json")

    assert (newer.code, newer.json["findings"]) == (3, [])
    assert next(iter(fields)) in newer.out
    assert memqos(*arguments, f"--kubelet-version=1.{NEWEST_KUBELET}").code == 1


@COMMANDS
@pytest.mark.parametrize(
    "fields",
    [
        {"memoryManagerPolicy": "static"},
        {"memorySwap": {"swapBehavior": "UnlimitedSwap"}},
        {"memoryThrottlingFactor": 90},
        {"featureGates": {"NodeSwap": True}},
    ],
)
def test_other_error_fails_and_its_fix_keeps_the_value(
    tmp_path: Path, command: str, fields: dict[str, Any]
) -> None:
    config = configure(tmp_path / "config.yaml", **fields, **NEW_POLICY)

    result = memqos(command, "--kubelet-config", config, NEWER, "-o", "json")

    assert result.code == 1
    assert "memoryReservationPolicy" not in str(result.json["findings"])


@pytest.mark.parametrize("command", ["audit-cgroups", "audit-cgroups --rollback", "doctor"])
def test_protection_under_an_unknown_policy_is_not_stale(tmp_path: Path, command: str) -> None:
    config = configure(tmp_path / "config.yaml", **NEW_POLICY)
    node = ("--root", EXAMPLES / "memory-qos.tar.gz", "--kubelet-config", config)

    result = memqos(*command.split(), *node, NEWER, "-o", "json")

    assert result.code == 3
    assert not [item for item in result.json["findings"] if "stale" in item["code"]]


@pytest.mark.parametrize(
    ("fields", "code"), [(NEW_POLICY, 0), ({"memoryManagerPolicy": "Dynamic"}, 3)]
)
def test_repair_needs_a_known_memory_manager_policy(
    tmp_path: Path, fields: dict[str, str], code: int
) -> None:
    root = copytree(EXAMPLES / "nodes" / "drifted", tmp_path / "node")
    configure(root / "var/lib/kubelet/config.yaml", **fields)
    checkpoint = root / "var/lib/kubelet/memory_manager_state"
    before = checkpoint.read_bytes()

    assert memqos("rebaseline-checkpoint", "--root", root, NEWER, "--write").code == code
    assert (checkpoint.read_bytes() != before) is (code == 0)


@pytest.mark.parametrize("fields", [NEW_POLICY, {"memoryManagerPolicy": "Dynamic"}])
def test_reservation_is_not_ok_with_an_unknown_value(
    tmp_path: Path, fields: dict[str, str]
) -> None:
    root = copytree(EXAMPLES / "nodes" / "drifted", tmp_path / "node")
    configure(root / "var/lib/kubelet/config.yaml", **fields)

    assert memqos("reserve-memory", "--root", root, NEWER).code == 3


def test_change_from_an_unknown_policy_is_not_ok(tmp_path: Path) -> None:
    current = configure(tmp_path / "current.yaml", **NEW_POLICY)
    proposed = configure(tmp_path / "proposed.yaml", memoryReservationPolicy="None")

    result = memqos("plan-cgroups", "--kubelet-config", current, "--diff", proposed, NEWER)

    assert result.code == 3
    assert "Proportional" in result.out


def test_unknown_policy_of_a_checkpoint_fails_only_on_a_known_release(tmp_path: Path) -> None:
    checkpoint = tmp_path / "memory_manager_state"
    content = CheckpointContent(policy_name="Dynamic", machine_state={}, entries={})
    checkpoint.write_text(encode_v1(content))
    arguments = ("validate-checkpoint", checkpoint, "--root", tmp_path / "node")
    copytree(EXAMPLES / "nodes" / "drifted" / "sys", tmp_path / "node" / "sys")

    newer = memqos(*arguments, NEWER)

    assert newer.code == 3
    assert "Dynamic" in newer.err
    assert memqos(*arguments, f"--kubelet-version=1.{NEWEST_KUBELET}").code == 1
