"""Tests for the breakdown of memory usage in an OOM report."""

import pytest

from memqos.oom.postmortem.accounting import Consumer, MemoryKind
from memqos.oom.postmortem.report import explain_oom
from tests.support.oom_logs import (
    MIB,
    PROVOKED_CAUSES,
    REAL_LOGS,
    cgroup_report,
    explain,
    node_report,
)


@pytest.mark.parametrize("page_kib", [4, 16, 64])
def test_node_breakdown_adds_up_with_any_page_size(page_kib: int) -> None:
    lines = node_report(
        5, [("php", 1000)] * 3, page_kib=page_kib, shmem=500, slab_unreclaimable=300, pagetables=95
    )
    lines[3:3] = [
        f"Node {node} hugepages_total=2 hugepages_free=1 hugepages_surp=0 hugepages_size=1048576kB"
        for node in (0, 1)
    ]

    memory = explain(*lines)[0].memory

    assert {str(kind): size / MIB for kind, size in memory.breakdown.items()} == {
        "anonymous": 3005,
        "shmem": 500,
        "slab": 300,
        "page-tables": 95,
        "hugepages": 4096,
        "unexplained": 4,
    }
    assert memory.consumers == (
        Consumer("php", 3, 3000 * MIB, 0),
        Consumer("app", 1, 5 * MIB, 984),
    )


def test_cgroup_breakdown_counts_nothing_twice() -> None:
    lines = cgroup_report(anon=100, file=400, shmem=200, file_dirty=50, kernel=12, slab=10)

    breakdown = explain(*lines)[0].memory.breakdown

    assert {str(kind): size / MIB for kind, size in breakdown.items()} == {
        "anonymous": 100,
        "page-cache": 150,
        "shmem": 200,
        "dirty": 50,
        "slab": 10,
        "other-kernel": 2,
        "unexplained": 0,
    }


@pytest.mark.parametrize("scenario", PROVOKED_CAUSES)
def test_real_report_leaves_little_unexplained(scenario: str) -> None:
    memory = explain_oom((REAL_LOGS / f"{scenario}.log").read_text()).events[0].memory

    assert memory.share(memory.breakdown[MemoryKind.UNEXPLAINED]) < 0.05
    assert sum(memory.breakdown.values()) == pytest.approx(memory.total_bytes, rel=0.02)
