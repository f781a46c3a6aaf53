"""Tests for the breakdown of memory usage in an OOM report."""

import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from memqos.base.quantity import format_bytes
from memqos.errors import InputError
from memqos.formats.log_text import as_plain_text
from memqos.triage.postmortem.causes.accounting import MemoryKind
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.report import explain_text
from tests.support.docs.examples import EXAMPLES
from tests.support.oom.logs import (
    MIB,
    PROVOKED_CAUSES,
    REAL_LOGS,
    certain_causes,
    cgroup_report,
    explain,
    node_report,
)


def listed(kill: KillExplanation) -> list[tuple[str, int, float]]:
    return [(item.name, item.count, item.rss_bytes / MIB) for item in kill.memory.consumers]


@pytest.mark.parametrize("page_kib", [4, 16, 64])
def test_node_breakdown_adds_up_with_any_page_size(page_kib: int) -> None:
    lines = node_report(
        5, [("php", 1000)] * 3, page_kib=page_kib, shmem=500, slab_unreclaimable=300, pagetables=95
    )
    lines[3:3] = [
        f"Node {node} hugepages_total=2 hugepages_free=1 hugepages_surp=0 hugepages_size=1048576kB"
        for node in (0, 1)
    ]

    (kill,) = explain(*lines)

    assert {str(kind): size / MIB for kind, size in kill.memory.breakdown.items()} == {
        "anonymous": 3005,
        "shmem": 500,
        "slab": 300,
        "page-tables": 95,
        "hugepages": 4096,
        "unexplained": 4,
    }
    assert listed(kill) == [("php", 3, 1000), ("app", 1, 5)]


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
    memory = explain_text((REAL_LOGS / f"{scenario}.log").read_text()).events[0].memory

    assert memory.share(memory.breakdown[MemoryKind.UNEXPLAINED]) < 0.05
    assert sum(memory.breakdown.values()) == pytest.approx(memory.total_bytes, rel=0.02)


@pytest.mark.parametrize("victim_mib", [5, 4000])
def test_shared_pages_are_not_blamed_without_the_rss_anon_column(victim_mib: int) -> None:
    leaker = [("leaker", 5000)] if victim_mib == 5 else []
    private_mib = victim_mib + sum(mib for _, mib in leaker) + 56 * 5
    others = [*leaker, *[("postgres", 2005)] * 56]

    (kill,) = explain(*node_report(victim_mib, others, shmem=2000, active_anon=private_mib + 2000))

    assert kill.memory.consumers[0].name == ("leaker" if leaker else "app")
    assert certain_causes(kill) == (["bystander"] if leaker else [])
    assert ("postgres", 56, 2005) in listed(kill)


@pytest.mark.parametrize("scenario", ["shared-mapping", "swapped-leak"])
def test_real_leak_is_listed_first(scenario: str) -> None:
    kill = explain_text((REAL_LOGS / f"{scenario}.log").read_text()).events[0]

    assert kill.workload == kill.memory.consumers[0].name == "worker"


def test_leak_is_blamed_although_a_shared_mapping_is_larger() -> None:
    others = [("leaker", 3500), *[("postgres", 4005)] * 20]

    (kill,) = explain(*node_report(5, others, shmem=4000, active_anon=7605))

    (bystander,) = (item for item in kill.diagnoses if item.code == "bystander")
    assert "leaker" in bystander.advice.explanation


def test_large_processes_keep_their_size_and_are_not_bystanders() -> None:
    lines = node_report(1843, [("app", 1843)] * 3, active_anon=112, unevictable=7300)
    lines[-1] = lines[-1].replace(
        "anon-rss:1887232kB, file-rss:0", "anon-rss:0kB, file-rss:1887232"
    )

    (kill,) = explain(*lines)

    assert listed(kill) == [("app", 4, 1843)]
    assert "did not use most" not in kill.message


@pytest.mark.parametrize(
    ("page_kib", "has_kill_line", "expected"),
    [(4, False, [500]), (16, False, []), (64, False, []), (16, True, [500])],
)
def test_task_table_is_used_only_if_the_page_size_fits(
    page_kib: int, has_kill_line: bool, expected: list[int]
) -> None:
    *report, summary, killed = cgroup_report()
    pages = (500 << 10) // page_kib
    row = f"[7] 0 7 {pages - 9} {pages} 4096 0 984 app"

    (kill,) = explain(*report, row, summary, *[killed] * has_kill_line)

    assert [size for _, _, size in listed(kill)] == expected
    assert certain_causes(kill) == ["process-memory"]


@pytest.mark.parametrize("page_kib", [4, 16, 64])
def test_sizes_of_the_numa_nodes_reveal_the_page_size(page_kib: int) -> None:
    lines = node_report(4000, page_kib=page_kib)[:-1]
    lines[3:3] = [f"Node {node} active_anon:1024000kB inactive_anon:0kB" for node in range(4)]

    assert listed(explain(*lines)[0]) == [("app", 1, 4000)]


def logged_sizes(text: str) -> set[int]:
    """Return the RSS and the swap of every process in a log with 4Ki pages."""
    sizes = set()
    for row in re.findall(r"\[ *\d+\]((?: +-?\d+){7,}) ", text):
        cells = row.split()
        sizes |= {int(cells[3]) << 12, int(cells[-2]) << 12}
    for parts in re.findall(r"anon-rss:(\d+)kB, file-rss:(\d+)kB(?:, shmem-rss:(\d+))?", text):
        sizes.add(sum(int(part or 0) for part in parts) << 10)
    return sizes


@pytest.mark.slow
def test_every_printed_process_size_is_a_value_of_the_log() -> None:
    checked = 0
    for path in [*REAL_LOGS.parent.rglob("*"), *EXAMPLES.glob("*.txt")]:
        text = path.read_text(errors="replace") if path.is_file() else ""
        if "invoked oom-killer" not in text and "Killed process" not in text:
            continue
        logged = logged_sizes(as_plain_text(text))
        with suppress(InputError):
            for kill in explain_text(text).events:
                sentences = " ".join([kill.message, *(item.message for item in kill.diagnoses)])
                printed = re.findall(r"([\d.]+\w*) (?:RSS|of swap)", sentences)
                assert set(printed) <= set(map(format_bytes, logged)), path
                for process in kill.memory.consumers:
                    assert {process.rss_bytes, process.swap_bytes} <= logged, path
                checked += len(printed) + len(kill.memory.consumers)
    assert checked > 100


def test_pages_inherited_through_fork_are_not_added_up() -> None:
    lines = node_report(6000, [("php", 1000)] * 26, active_anon=7000)

    (kill,) = explain(*lines)

    assert listed(kill)[1] == ("php", 26, 1000)
    assert certain_causes(kill) == ["process-memory"]


@pytest.mark.parametrize(
    "line", ["swap: usage 1024kB, limit 0kB", "memory+swap: usage 525312kB, limit 999999kB"]
)
def test_swap_of_a_cgroup_is_added_to_its_usage(line: str) -> None:
    lines = cgroup_report()
    lines[2] = line

    memory = explain(*lines)[0].memory

    assert (memory.total_bytes, memory.size_of(MemoryKind.SWAP)) == (513 * MIB, MIB)


@pytest.mark.parametrize(
    ("usage_mib", "combined", "limit"),
    [
        (400, "usage 655360kB, limit 655360kB", "640Mi limit of memory plus swap"),
        (400, "usage 524288kB, limit 524288kB", "512Mi limit of memory plus swap"),
        (512, "usage 524288kB, limit 524288kB", "512Mi limit."),
        (512, "usage 655360kB, limit 1048576kB", "512Mi limit."),
        (512, "usage 0kB, limit 0kB", "512Mi limit."),
    ],
)
def test_limit_that_was_reached_is_named(usage_mib: int, combined: str, limit: str) -> None:
    lines = cgroup_report(anon=390)
    lines[1:3] = f"memory: usage {usage_mib << 10}kB, limit 524288kB", f"memory+swap: {combined}"

    assert f"reached its {limit}" in explain(*lines)[0].message


SIZES = st.integers(0, 8000)
COUNTERS = ("active_anon", "active_file", "shmem", "slab_unreclaimable", "dirty", "unevictable")


@pytest.mark.slow
@given(
    victim_mib=SIZES,
    tasks=st.lists(st.tuples(st.sampled_from(["app", "db", "php"]), SIZES, SIZES), max_size=12),
    counters=st.dictionaries(st.sampled_from(COUNTERS), SIZES),
    swap_mib=SIZES,
    has_rss_anon=st.booleans(),
    dropped=st.sets(st.sampled_from([2, 5, 6])),
)
def test_breakdown_never_exceeds_memory_plus_swap(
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

    assert sum(kill.memory.breakdown.values()) <= (8000 + swap_mib) * MIB


@pytest.mark.parametrize(
    ("lines", "kind", "mebibytes"),
    [
        # Counters that exceed the total are scaled down to it.
        (node_report(6000, shmem=4000), MemoryKind.ANON, 4800),
        (node_report(6000, shmem=4000), MemoryKind.UNEXPLAINED, 0),
        # Locked shared memory is on the unevictable list instead of the anonymous ones.
        (node_report(active_anon=100, shmem=300, unevictable=500), MemoryKind.UNEVICTABLE, 300),
        (node_report(active_anon=400, shmem=300, unevictable=500), MemoryKind.UNEVICTABLE, 500),
        (node_report(active_file=500, dirty=100, writeback=50), MemoryKind.CACHE, 350),
        # Since Linux 5.18, "kernel" includes the other counters of kernel memory.
        (cgroup_report(kernel_stack=2, percpu=1), MemoryKind.OTHER_KERNEL, 3),
        (cgroup_report(kernel=9, pagetables=4, kernel_stack=2), MemoryKind.OTHER_KERNEL, 5),
    ],
)
def test_overlapping_counters_are_not_added_up(
    lines: list[str], kind: MemoryKind, mebibytes: int
) -> None:
    assert explain(*lines)[0].memory.size_of(kind) == mebibytes * MIB


@pytest.mark.parametrize(
    ("memory", "combined", "is_reached"),
    [(500, 594, True), (500, 593, False), (593, 600, True), (594, 600, False)],
)
def test_limit_of_memory_plus_swap_has_a_tolerance_of_one_percent(
    memory: int, combined: int, is_reached: bool
) -> None:
    lines = cgroup_report()
    lines[1] = f"memory: usage {memory << 10}kB, limit 614400kB"
    lines[2] = f"memory+swap: usage {combined << 10}kB, limit 614400kB"

    assert explain(*lines)[0].event.combined_limit_bytes == (600 * MIB if is_reached else None)
