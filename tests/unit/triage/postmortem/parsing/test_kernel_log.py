"""Tests for parsing complete, filtered and rate-limited kernel OOM reports."""

from contextlib import suppress

import pytest

from memqos.errors import InputError
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import (
    CONTAINER,
    HEADER,
    ID,
    MIB,
    POD,
    cgroup_report,
    explain,
    group_line,
    killed_line,
    log_text,
    node_report,
    pids,
)


REPORT = cgroup_report(POD)
LEGACY_SUMMARY = f"Task in {CONTAINER} killed as a result of limit of {POD}"
LEGACY_CHOICE = "Memory cgroup out of memory: Kill process 7 (app) score 9 or sacrifice child"
REAPED = "oom_reaper: reaped process 7 (app), now anon-rss:0kB, file-rss:0kB, shmem-rss:0kB"
# Each log, with the trigger and the killed PIDs of its events.
LOGS = {
    "no-summary": ([*REPORT[1:7], REPORT[8]], [("pod-limit", [7])]),
    "no-victim-line": (REPORT[:7], [("pod-limit", [])]),
    "header-only": (REPORT[:2], [("not-logged", [])]),
    "rate-limited": (
        [*REPORT, killed_line(8), killed_line(9), group_line(), killed_line(9)],
        [("pod-limit", [7]), ("not-logged", [8]), ("not-logged", [9])],
    ),
    "rate-limited-group": (
        [*REPORT, group_line(), killed_line(8), killed_line(9), group_line("/b")],
        [("pod-limit", [7, 8]), ("not-logged", [9])],
    ),
    "groups-only": ([group_line("/a"), group_line("/b")], [("not-logged", [])] * 2),
    "victim-listed-twice": ([*REPORT, killed_line()], [("pod-limit", [7])]),
    "reaper-after-kill": ([*REPORT, REAPED], [("pod-limit", [7])]),
    "reaper-instead-of-kill": ([*REPORT[:7], REAPED], [("pod-limit", [7])]),
    "reaper-only": ([REAPED], [("not-logged", [7])]),
    "child-sacrificed": (
        [LEGACY_SUMMARY, LEGACY_CHOICE, "Killed process 8 (child)"],
        [("pod-limit", [8])],
    ),
    "legacy-rate-limited": (
        [LEGACY_SUMMARY, "Killed process 7 (a)", "Out of memory: Kill process 8 (a) score 9"],
        [("pod-limit", [7]), ("node", [8])],
    ),
    "legacy-summaries-only": ([LEGACY_SUMMARY] * 2, [("pod-limit", [])] * 2),
    "linux-5.0": ([REPORT[7].replace("_MEMCG", "_NONE"), LEGACY_CHOICE], [("pod-limit", [7])]),
    "rhel-6": (["Killed process 7, UID 498, (mysqld) total-vm:9kB"], [("not-logged", [7])]),
    "sysrq": ([HEADER.replace("order=0", "order=-1"), *node_report()[1:]], [("sysrq", [8])]),
    "newest-first": ([*REPORT, *node_report()][::-1], [("pod-limit", [7]), ("node", [8])]),
}


@pytest.mark.parametrize("name", LOGS)
def test_lines_are_assigned_to_their_event(name: str) -> None:
    lines, expected = LOGS[name]

    assert [(kill.cause, pids(kill)) for kill in explain(*lines)] == expected


@pytest.mark.parametrize(
    ("limited", "cause"),
    [
        (CONTAINER, "container-limit"),
        (f"{POD}/crio-{ID}.scope/container", "container-limit"),
        (POD, "pod-limit"),
        (f"/...{POD}", "pod-limit"),
        ("/kubepods", "pods-limit"),
        ("/kubepods/burstable", "pods-limit"),
        (f"{CONTAINER}/docker/0909", "other-limit"),
        ("/system.slice/a.service", "other-limit"),
    ],
)
def test_trigger_follows_the_limited_cgroup(limited: str, cause: str) -> None:
    assert explain(*cgroup_report(limited))[0].cause == cause


@pytest.mark.sweep
@pytest.mark.parametrize("lines", [cgroup_report(), cgroup_report("/kubepods"), node_report()])
def test_truncation_within_a_line_does_not_change_the_trigger(lines: list[str]) -> None:
    text = log_text(lines)
    allowed = {explain(*lines)[0].cause, "not-logged"}
    for offset in range(0, len(text), 7):
        for part in (text[:offset], text[offset:]):
            with suppress(InputError):
                assert {kill.cause for kill in explain_text(part).events} <= allowed, part


@pytest.mark.parametrize(
    ("constraint", "nodes"), [("CPUSET", "0,2"), ("MEMORY_POLICY", "3"), ("NONE", None)]
)
def test_numa_nodes_follow_the_constraint(constraint: str, nodes: str | None) -> None:
    assert explain(*node_report(constraint=constraint))[0].event.numa_nodes == nodes


def test_numa_node_has_no_number_if_the_summary_is_cut_off() -> None:
    lines = [line.partition(",nodemask")[0] for line in node_report(constraint="CPUSET")]

    (kill,) = explain(*lines)

    assert "A NUMA node ran out of memory." in kill.message


@pytest.mark.parametrize("row", ["[9] 0 9 256 256", "[9] 0 9 256 ??? 9 3 0 0 db"])
def test_damaged_row_of_the_task_table_is_skipped(row: str) -> None:
    *table, summary, killed = node_report()

    (kill,) = explain(*table, row, summary, killed)

    assert [task.pid for task in kill.event.tasks] == [8]


@pytest.mark.parametrize(
    ("first_line", "marker", "by_limit"),
    [(HEADER, "", True), (HEADER, "? ", None), ("INFO: task app:7 blocked", "", None)],
)
def test_only_a_reliable_oom_frame_indicates_a_limit(
    first_line: str, marker: str, by_limit: bool | None
) -> None:
    (kill,) = explain(
        first_line, f" {marker}mem_cgroup_out_of_memory+0xbd/0xe0", "Killed process 7 (app)"
    )

    assert kill.event.by_limit is by_limit


@pytest.mark.parametrize("name", ["a,oom_memcg=/", "a) anon-rss:1kB", "#012shmem 99999"])
def test_hostile_process_name_changes_no_value(name: str) -> None:
    (kill,) = explain(*cgroup_report(name=name))

    assert (kill.event.limited_cgroup, kill.event.cgroup_stats["shmem"]) == (CONTAINER, MIB)
    assert (kill.event.processes[0].name, kill.event.processes[0].anon_bytes) == (name, 500 * MIB)


def test_mem_info_of_an_allocation_failure_is_not_used() -> None:
    mem_info = node_report(slab_unreclaimable=7000)[1:4]

    (kill,) = explain(
        "app: page allocation failure: order:4", *mem_info, killed_line(by_limit=False)
    )

    assert kill.memory.breakdown == {}


def test_cgroup_v1_statistics_are_summed_over_the_subtree() -> None:
    stats = [f"Memory cgroup stats for {path}: cache:8KB rss:1024KB" for path in (POD, CONTAINER)]

    (kill,) = explain("kmem: usage 4kB, limit 9kB", *stats, LEGACY_CHOICE)

    assert kill.event.limited_cgroup == POD
    assert kill.event.cgroup_stats == {"anon": 2 * MIB, "file": 16384, "kernel": 4096}


@pytest.mark.parametrize(
    ("when", "events"), [("Mar 02 00:00:00", 1), ("Mar 04 09:00:00", 2), ("Mar 04 23:59:59", 2)]
)
def test_kill_on_another_date_is_part_of_a_group_kill_only_at_midnight(
    when: str, events: int
) -> None:
    killed = "{} node kernel: Memory cgroup out of memory: Killed process {} (app) total-vm:9kB\n"
    # The kernel lists the first victim of a group kill twice.
    group_kill = killed.format("Mar 01 23:59:59", 7) * 2

    assert len(explain_text(group_kill + killed.format(when, 8)).events) == events


def test_group_kill_without_timestamps_is_one_event() -> None:
    (kill,) = explain(*REPORT, group_line(), killed_line(8), prefix="")

    assert pids(kill) == [7, 8]


@pytest.mark.parametrize(
    "stats",
    [
        [f"Memory cgroup stats for {POD}:", "anon 4096", "file_mapped 8192"],
        [f"Memory cgroup stats for {POD}:", "mapped_file 0", "total_mapped_file 8192"],
        [f"Memory cgroup stats for {POD}: cache:8KB rss:4KB mapped_file:8KB"],
    ],
    ids=["v2", "v1", "v1-on-one-line"],
)
def test_mapped_memory_of_a_cgroup_is_parsed(stats: list[str]) -> None:
    (kill,) = explain(*stats, killed_line())

    assert kill.memory.mapped_bytes == 8192
