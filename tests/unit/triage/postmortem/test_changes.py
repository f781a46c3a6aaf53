"""Tests for the comparison of kills with the node as it is now. The logs have a 512Mi limit."""

from collections.abc import Collection

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.triage.postmortem.causes.incident import KnownNode
from memqos.triage.postmortem.comparison import split_by_change
from memqos.triage.postmortem.current_node import CurrentNode
from memqos.triage.postmortem.parsing.parser import parse_log
from memqos.triage.postmortem.report import explain_log
from tests.support.oom.logs import CONTAINER, ID, MIB, POD, UID, cgroup_report, log_text


SERVICE = "/system.slice/batch.service"
RESTARTED, SIBLING = "a" * 64, "b" * 64
NAMES = {ID: "app", RESTARTED: "app", SIBLING: "proxy"}
SAME, HIGHER = {"memory.max": str(512 * MIB)}, {"memory.max": str(1024 * MIB)}
LOWER = {"memory.max": str(256 * MIB)}
type Cgroups = dict[str, dict[str, str]]


def changes(
    lines: list[str], cgroups: Cgroups, logged: Collection[str] | None = (UID,)
) -> list[str | None]:
    log = parse_log(log_text(lines))
    analysis = explain_log(
        log,
        None,
        source="-",
        min_equals_max={POD: None},
        node=KnownNode(container_names=NAMES),
    )
    files = (CgroupFiles(path, 0, item) for path, item in {**cgroups, "/kubepods": {}}.items())
    node = CurrentNode(CgroupTree(cgroups=tuple(files)), "-", logged, NAMES, is_live=False)
    return [
        change.name if change else None
        for _, change in split_by_change(analysis, node, lambda _: None, 3600)
    ]


def test_pod_is_gone_only_if_the_cgroups_and_the_logs_lack_it() -> None:
    assert changes(cgroup_report(), {}, logged=()) == ["pod-gone"]
    assert changes(cgroup_report(), {}, logged=None) == [None]
    assert changes(cgroup_report(), {}, logged=[UID]) == [None]
    assert changes(cgroup_report(), {POD: SAME}, logged=()) == [None]
    assert changes(cgroup_report(), {"/": {"memory.current": "1"}}, logged=()) == [None]


def test_empty_log_directory_counts_as_read() -> None:
    other = "c" * 32
    cgroups = {f"/kubepods/pod{other}": SAME}

    assert changes(cgroup_report(), cgroups, logged=[other]) == ["pod-gone"]
    assert changes(cgroup_report(), cgroups, logged=()) == ["pod-gone"]


@pytest.mark.parametrize(
    ("limited", "cgroups", "is_raised"),
    [
        (CONTAINER, {CONTAINER: HIGHER}, True),
        (CONTAINER, {f"{POD}/{RESTARTED}": HIGHER, f"{POD}/{SIBLING}": SAME}, True),
        (CONTAINER, {f"{POD}/{RESTARTED}": SAME, POD: HIGHER}, False),
        (CONTAINER, {f"{POD}/{SIBLING}": HIGHER, POD: HIGHER}, False),
        (CONTAINER, {f"{POD}/crio-conmon-{ID}.scope": {"memory.max": "max"}}, False),
        (POD, {POD: HIGHER}, True),
        (POD, {POD: SAME, CONTAINER: HIGHER}, False),
        (SERVICE, {SERVICE: {"memory.max": "max"}}, True),
        (SERVICE, {SERVICE: {}}, False),
        (SERVICE, {SERVICE: {"memory.max": "max", "cgroup.events": "populated 0"}}, False),
        (CONTAINER, {CONTAINER: {}, f"{CONTAINER}/container": {"memory.max": "max"}}, False),
        (SERVICE, {"/system.slice": HIGHER}, False),
        (CONTAINER, {CONTAINER: LOWER}, False),
        (POD, {POD: LOWER}, False),
        (SERVICE, {SERVICE: LOWER}, False),
        (SERVICE, {SERVICE: {"memory.max": str(512 * MIB + 4096)}}, True),
        (SERVICE, {SERVICE: HIGHER | {"cgroup.events": "populated 0"}}, True),
        (CONTAINER, {CONTAINER: HIGHER, f"{POD}/{RESTARTED}": SAME}, False),
    ],
)
def test_only_the_same_limit_is_compared(limited: str, cgroups: Cgroups, is_raised: bool) -> None:
    assert changes(cgroup_report(limited), cgroups) == ["limit-raised" if is_raised else None]


def test_kill_at_the_new_limit_counts_again() -> None:
    again = [line.replace("524288kB", "1048576kB") for line in cgroup_report(SERVICE, pid=8)]

    assert changes([*cgroup_report(SERVICE), *again], {SERVICE: HIGHER}) == [None, None]


def test_fixed_service_does_not_hide_another_with_the_same_program() -> None:
    other = "/system.slice/other.service"
    lines = [*cgroup_report(other), *cgroup_report(SERVICE, pid=8)]

    assert changes(lines, {other: SAME, SERVICE: HIGHER}) == [None, "limit-raised"]


def test_page_cache_kill_changes_only_if_no_memory_min_remains() -> None:
    lines = cgroup_report(POD, anon=5, file=500, file_dirty=0)
    reset = {"memory.min": "0"}

    assert changes(lines, {POD: reset, CONTAINER: reset}) == ["no-memory-min"]
    assert changes(lines, {POD: reset | HIGHER}) == ["limit-raised"]
    assert changes(lines, {POD: reset, CONTAINER: {"memory.min": "4096"}}) == [None]
    assert changes(lines, {POD: reset, CONTAINER: SAME}) == [None]
    assert changes(lines, {POD: SAME}) == [None]
