"""A NUMA node whose size has changed by more than a reboot explains."""

import re
from pathlib import Path

import pytest

from memqos import validate_checkpoint
from memqos.adapters.node.records import VERSION_RECORD
from memqos.memory_manager.reasons import SIZE_DIFFERS
from tests.support.commands.program import memqos
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.memory_manager.nodes import (
    configure,
    copy_node,
    follow,
    resize,
    validate,
    write_files,
)
from tests.support.memory_manager.static_node import GIB, MIB, machine, static_node


#: The automatic tolerance of the node's 44Mi kernel.
TOLERANCE = 108 << 20
#: The size of NUMA node 0 in the checkpoint.
RECORDED = 16724074496
PAGE = 4096


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Return a node with kubelet 1.37 that matches its checkpoint."""
    node = copy_node(
        "assumed-kep-is-no-all-clear", tmp_path, featureGates={}, memoryManagerPolicyOptions={}
    )
    write_files(node, {VERSION_RECORD: "v1.37.0"})
    resize(node, 37, -37)
    return node


def exact_sizes(screen: str) -> set[int]:
    """Return the numbers on a screen, with those in Ki converted to bytes."""
    numbers = re.findall(r"(\d+)(Ki)?", screen)
    return {int(number) * (1024 if unit else 1) for number, unit in numbers}


@pytest.mark.parametrize("sign", [-1, 1])
@pytest.mark.parametrize(
    "command",
    [
        "rebaseline-checkpoint",
        "rebaseline-checkpoint --drift-tolerance=108Mi",
        "validate-checkpoint",
        "validate-checkpoint --drift-tolerance=auto",
        "doctor",
    ],
)
def test_one_page_beyond_the_tolerance_does_not_look_equal_to_it(
    command: str, sign: int, root: Path
) -> None:
    kib = (RECORDED + sign * (TOLERANCE + PAGE)) // 1024
    write_files(root, {"sys/devices/system/node/node0/meminfo": f"Node 0 MemTotal: {kib} kB\n"})

    result = memqos(*command.split(), "--root", root)

    assert result.code == 1
    assert {TOLERANCE, TOLERANCE + PAGE} <= exact_sizes(result.out)
    assert "108Mi" not in result.out


def test_tolerance_that_is_one_page_too_small_does_not_look_sufficient(root: Path) -> None:
    options = {"memory-drift-tolerance": str(TOLERANCE - PAGE)}
    gates = {"MemoryManagerDriftTolerance": True}
    configure(root, {"featureGates": gates, "memoryManagerPolicyOptions": options})
    write_files(root, {VERSION_RECORD: f"v{NEXT_RELEASE}.0"})

    result = memqos("validate-checkpoint", "--root", root)

    assert {TOLERANCE, TOLERANCE - PAGE} <= exact_sizes(result.out)


@pytest.mark.parametrize(
    ("drift", "is_lost"),
    [
        ((-TOLERANCE - PAGE, 0), True),
        ((40 * MIB, -2 * GIB), True),
        ((-5 * GIB - 512 * MIB, 0), True),  # The pinned container no longer fits.
        ((-TOLERANCE, -TOLERANCE), False),
        ((2 * GIB, 0), False),
        ((-2 * GIB, 2 * GIB - PAGE), False),
        ((-4 * GIB,) * 4, False),  # Firmware has split each NUMA node in two.
    ],
)
def test_memory_is_lost_if_the_total_falls_and_a_numa_node_exceeds_the_tolerance(
    drift: tuple[int, ...], is_lost: bool
) -> None:
    (finding,) = validate_checkpoint(static_node(machine=machine(drift))).report.findings

    assert ("the node has less memory" in finding.summary) is is_lost
    assert ("hardware" in str(finding.advice.steps[0])) is is_lost


@pytest.mark.parametrize("command", ["validate-checkpoint", "rebaseline-checkpoint", "doctor"])
@pytest.mark.parametrize(
    "fields", [{}, {"kubeReserved": {"memory": "1Gi"}}, {"featureGates": {"NoSuchGate": True}}]
)
def test_lost_memory_is_investigated_first_even_behind_another_error(
    command: str, fields: dict[str, object], root: Path
) -> None:
    resize(root, -8192)
    configure(root, fields)

    findings = memqos(command, "--root", root, "-ojson").json["findings"]

    (advice,) = (item["advice"] for item in findings if item["code"] in SIZE_DIFFERS)
    assert re.search("resized.*crashkernel.*hardware", str(advice["steps"][0]))


def test_restoring_the_memory_and_checking_again_finds_the_remaining_drift(root: Path) -> None:
    resize(root, -8192 - 37, 37)
    assert validate(root).json["findings"][0]["evidence"]["action"] == "reset"

    resize(root, 8192)

    (finding,) = validate(root).json["findings"]
    assert (finding["code"], finding["evidence"]["action"]) == ("total-differs", "rebaseline")


def test_remaining_steps_make_kubelet_accept_the_smaller_size(root: Path) -> None:
    resize(root, -8192)

    follow(root, validate(root).json["findings"][0]["advice"])

    assert validate(root).code == 0


@pytest.mark.parametrize(("change", "is_lost"), [(-GIB, True), (GIB, False), (-MIB, False)])
def test_log_claims_a_loss_only_for_a_numa_node(change: int, is_lost: bool) -> None:
    line = (
        'E0311 08:00:00.000000 7 policy_static.go:1] "Memory states for the NUMA node and '
        'resource are different" node=0 resource="memory" field="TotalMemSize" '
        f"TotalMemSize1={RECORDED} TotalMemSize2={RECORDED + change}\n"
    )

    result = memqos("validate-checkpoint", "-", stdin=line.encode())

    assert result.code == 1
    assert ("a NUMA node has less memory" in result.out.splitlines()[0]) is is_lost
    assert ("crashkernel" in result.out) is is_lost
