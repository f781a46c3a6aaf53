"""A NUMA node whose size has changed by more than a reboot explains."""

import re
from pathlib import Path

import pytest

from memqos.adapters.node.records import VERSION_RECORD
from tests.support.nodes import configure, copy_node, resize, write_files
from tests.support.program import memqos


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
    assert {str(TOLERANCE), str(TOLERANCE + PAGE)} <= set(re.findall(r"\d+", result.out))
    assert "108Mi" not in result.out


def test_tolerance_that_is_one_page_too_small_does_not_look_sufficient(root: Path) -> None:
    options = {"memory-drift-tolerance": str(TOLERANCE - PAGE)}
    gates = {"MemoryManagerDriftTolerance": True}
    configure(root, {"featureGates": gates, "memoryManagerPolicyOptions": options})
    (root / VERSION_RECORD).unlink()

    result = memqos("validate-checkpoint", "--root", root)

    assert {str(TOLERANCE), str(TOLERANCE - PAGE)} <= set(re.findall(r"\d+", result.out))
