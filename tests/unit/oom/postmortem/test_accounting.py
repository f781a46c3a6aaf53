"""Tests for the breakdown of memory usage in an OOM report."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from memqos.oom.postmortem.accounting import Consumer, MemoryKind
from memqos.oom.postmortem.report import explain_oom
from tests.support.oom_logs import (
    MIB,
    PROVOKED_CAUSES,
    REAL_LOGS,
    certain_causes,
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


@pytest.mark.parametrize("victim_mib", [5, 4000])
def test_shared_pages_are_counted_once_without_the_rss_anon_column(victim_mib: int) -> None:
    leaker = [("leaker", 5000)] if victim_mib == 5 else []
    private_mib = victim_mib + sum(mib for _, mib in leaker) + 56 * 5
    others = [*leaker, *[("postgres", 2005)] * 56]

    (kill,) = explain(*node_report(victim_mib, others, shmem=2000, active_anon=private_mib + 2000))

    assert kill.memory.consumers[0].name == ("leaker" if leaker else "app")
    assert Consumer("postgres", 56, 56 * 5 * MIB, 0) in kill.memory.consumers


def test_pages_inherited_through_fork_are_counted_once() -> None:
    lines = node_report(6000, [("php", 1000)] * 26, active_anon=7000)

    (kill,) = explain(*lines)

    assert kill.memory.consumers[1] == Consumer("php", 26, 1000 * MIB, 0)
    assert certain_causes(kill) == ["process-memory"]


@pytest.mark.parametrize(
    "line", ["swap: usage 1024kB, limit 0kB", "memory+swap: usage 525312kB, limit 999999kB"]
)
def test_swap_of_a_cgroup_is_added_to_its_usage(line: str) -> None:
    lines = cgroup_report()
    lines[2] = line

    memory = explain(*lines)[0].memory

    assert (memory.total_bytes, memory.size_of(MemoryKind.SWAP)) == (513 * MIB, MIB)


SIZES = st.integers(0, 8000)
COUNTERS = ("active_anon", "active_file", "shmem", "slab_unreclaimable", "dirty", "unevictable")


@given(
    victim_mib=SIZES,
    tasks=st.lists(st.tuples(st.sampled_from(["app", "db", "php"]), SIZES, SIZES), max_size=12),
    counters=st.dictionaries(st.sampled_from(COUNTERS), SIZES),
    swap_mib=SIZES,
    has_rss_anon=st.booleans(),
    dropped=st.sets(st.sampled_from([2, 5, 6])),
)
def test_usage_never_exceeds_memory_plus_swap(
    *,
    victim_mib: int,
    tasks: list[tuple[str, int, int]],
    counters: dict[str, int],
    swap_mib: int,
    has_rss_anon: bool,
    dropped: set[int],
) -> None:
    report = node_report(victim_mib, **counters)  # type: ignore[arg-type]  # only counters
    sizes = "{rss} {rss} 0 0" if has_rss_anon else "{rss}"
    rows = [
        f"[{pid}] 0 {pid} 9 {sizes.format(rss=rss << 8)} 4096 {swap << 8} 0 {name}"
        for pid, (name, rss, swap) in enumerate([("app", victim_mib, 0), *tasks], start=8)
    ]
    swap_lines = f"Free swap  = 0kB\n[ 1.0] Total swap = {swap_mib << 10}kB"
    lines = [*report[:4], swap_lines, *rows, *report[-2:]]
    kept = [line for index, line in enumerate(lines) if index not in dropped]

    kill = explain(*kept, prefix="[ 1.0] ")[0]

    capacity = (8000 + swap_mib) * MIB
    assert sum(kill.memory.breakdown.values()) <= capacity
    assert sum(consumer.size_bytes for consumer in kill.memory.consumers) <= capacity
    assert sum(item.evidence.get("bytes", 0) for item in kill.diagnoses) <= capacity
    assert sum(item.evidence.get("percent") or 0 for item in kill.diagnoses) <= 100
