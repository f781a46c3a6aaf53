"""Tests for the change between two readings of a cgroup."""

import pytest

from memqos.memory_qos.audit.events import CounterSample, Window, event_delta


@pytest.mark.parametrize(("seconds", "percent"), [(10, 25), (40, 100), (100, 100), (101, None)])
def test_stall_may_exceed_the_window_by_a_minute(seconds: int, percent: int | None) -> None:
    assert Window(1000, 1040).percent(seconds * 1_000_000) == percent


@pytest.mark.parametrize(
    ("stat", "swap_max", "reclaimable"),
    [
        ({"file": 700, "shmem": 600, "inactive_file": 100}, 0, 100),
        ({"active_file": 300, "inactive_file": 400}, 0, 700),
        ({"file": 700, "shmem": 600, "inactive_file": 100}, 4096, None),
        ({"file": 700, "shmem": 600, "inactive_file": 100}, None, None),
        ({"shmem": 600}, 0, None),
    ],
)
def test_tmpfs_is_not_reclaimable_without_swap(
    stat: dict[str, int], swap_max: int | None, reclaimable: int | None
) -> None:
    sample = CounterSample(usage=1000, stat=stat, swap_max=swap_max)

    assert event_delta(None, sample).reclaimable == reclaimable


@pytest.mark.parametrize(
    ("inode", "count", "state", "increase"),
    [("1", 5, "same", 0), ("1", 4, "reset", 4), ("2", 7, "reset", 7), (None, 7, "same", 2)],
)
def test_counters_of_a_recreated_cgroup_start_at_zero(
    inode: str | None, count: int, state: str, increase: int
) -> None:
    delta = event_delta(CounterSample("1", {"high": 5}), CounterSample(inode, {"high": count}))

    assert (delta.state, delta.events) == (state, {"high": increase})
