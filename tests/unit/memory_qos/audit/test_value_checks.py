"""Tests for the bound above which the audit does not advise restarting a container."""

import pytest

from memqos.memory_qos.audit.expected import AuditedCgroup
from memqos.memory_qos.audit.value_checks import _would_stall


@pytest.mark.parametrize(
    ("anon", "tmpfs", "swap", "stalls"),
    [
        (100, 0, "0", False),
        (101, 0, "0", True),
        (100, 1, "0", True),
        (150, 0, "50", False),
        (151, 0, "50", True),
        (151, 0, "max", False),
    ],
)
def test_container_stalls_only_above_memory_high_plus_its_swap(
    anon: int, tmpfs: int, swap: str, stalls: bool
) -> None:
    cgroup = AuditedCgroup(
        path="/app",
        role="container",
        desired={"memory.swap.max": swap},
        actual={"memory.current": "500", "memory.stat": f"anon {anon}\nshmem {tmpfs}\n"},
        sizes={},
    )

    assert _would_stall(cgroup, high=100) is stalls
