"""Tests for joining the records of evictions, where a wrong fact is worse than a missing one."""

import json
import re
from typing import Any

import pytest

from memqos import explain_oom


STORAGE = 'Usage of EmptyDir volume "cache" exceeds the limit "16M". '
RECLAIM = '"Eviction manager: must evict pod(s) to reclaim" resourceName="memory"'
WEB = "web-5d8f7c9b6d-x2x7k"


def memory(available: str) -> str:
    sizes = f"Threshold quantity: 100Mi, available: {available}"
    return f"The node was low on resource: memory. {sizes}. "


def event(clock: str, message: str, name: str = "db-0", **changes: str) -> dict[str, Any]:
    subject = {"name": name, "namespace": changes.get("namespace", "shop"), "uid": clock}
    return {
        "kind": "Event",
        "involvedObject": subject,
        "reason": "Evicted",
        "message": message,
        "source": {"host": changes.get("node", "a")},
        "lastTimestamp": f"{changes.get('date', '2027-01-03')}T{clock}Z",
    }


def pod(name: str, node: str, message: str = "", namespace: str = "shop") -> dict[str, Any]:
    return {
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace, "uid": f"{namespace}-{name}"},
        "spec": {"nodeName": node, "containers": [{"name": "app", "image": "app"}]},
        "status": {"phase": "Failed", "message": message} if message else {"phase": "Running"},
    }


def line(when: str, text: str) -> str:
    """Return a line of node a's journal, or of kubelet's own file for a time such as 0103 08."""
    if re.match(r"[0-9]{4} ", when):
        return f"I{when} 7 eviction_manager.go:1] {text}\n"
    return f"{when} a kubelet[7]: {text}\n"


def evicted(when: str, name: str = "db-0") -> str:
    return line(when, f'"Eviction manager: pod is evicted successfully" pod="shop/{name}"')


def causes(log: str, *objects: Any) -> list[tuple[int | None, str | None]]:
    """Return each eviction's line, or None for a record, with its available memory or cause."""
    listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    found = []
    for kill in explain_oom(log, listed).kills:
        eviction = kill.event.eviction
        assert eviction
        cause = "storage" if eviction.reason else eviction.available or eviction.resource
        found.append((kill.event.line, cause))
    return found


FIRST, SECOND = event("08:00:00", memory("1Ki")), event("08:20:00", memory("2Ki"))


@pytest.mark.parametrize(
    "when",
    [
        "Jan 03 08:00:10",
        "0103 08:00:10.000001",
        "2027-01-03T17:00:10+0900",
        "2027-01-03T07:59:59.5Z",
        "1798963210.000001",
    ],
)
def test_log_with_the_first_of_two_evictions_gets_the_sizes_of_the_first(when: str) -> None:
    assert causes(evicted(when), SECOND, FIRST) == [(1, "1Ki"), (None, "2Ki")]


def test_zone_of_a_log_follows_from_its_evictions() -> None:
    log = "".join(evicted(f"Jan 02 {clock}") for clock in ("23:40:00", "23:50:01"))
    log += evicted("Jan 03 00:00:01") + evicted("Jan 03 00:20:01")

    found = causes(log, FIRST, SECOND, event("08:25:00", memory("3Ki")))

    assert found == [(1, None), (2, None), (3, "1Ki"), (4, "2Ki"), (None, "3Ki")]


@pytest.mark.parametrize("when", ["Jan 03 08:00:01", "Jan 03 08:10:00", "Jan 03 17:00:01"])
def test_entry_that_fits_several_records_takes_nothing_from_them(when: str) -> None:
    an_hour_later = event("09:00:00", memory("2Ki"))

    assert set(causes(evicted(when), FIRST, an_hour_later)) == {(None, "1Ki"), (None, "2Ki")}


@pytest.mark.parametrize(
    "when",
    ["2027-01-03T07:55:00Z", "2027-01-03T09:00:00Z", "Jan 05 08:00:01", "2026-01-03 08:00:01"],
    ids=["before-the-event", "long-after", "other-day", "other-year"],
)
def test_record_of_a_clearly_different_time_is_another_eviction(when: str) -> None:
    assert causes(evicted(when), FIRST) == [(1, None), (None, "1Ki")]


@pytest.mark.parametrize(
    ("when", "date"),
    [
        ("2027-01-03T09:05:00Z", "2027-01-03"),
        ("Jan 03 13:45:01", "2027-01-03"),
        ("Dec 31 23:00:01", "2027-01-01"),
        ("janv. 03 08:00:01", "2027-01-03"),
    ],
    ids=["long-grace-period", "nepal", "new-year", "french"],
)
def test_name_that_is_not_reused_needs_no_close_time(when: str, date: str) -> None:
    record = event("08:00:00", STORAGE, WEB, date=date)

    assert causes(evicted(when, WEB), record) == [(1, "storage")]


@pytest.mark.parametrize(
    "objects",
    [
        [event("08:00:00", STORAGE, node="b")],
        [event("08:30:00", STORAGE, node="b"), pod("db-0", "b")],
        [event("08:00:00", STORAGE, WEB, node="b")],
        [pod("db-0", "b", STORAGE)],
    ],
    ids=["event", "moved-pod", "other-pod", "status"],
)
def test_log_gets_nothing_from_another_node(objects: list[Any]) -> None:
    assert causes(evicted("Jan 03 08:00:01"), *objects) == [(1, None), (None, "storage")]


@pytest.mark.parametrize("others", [[], [pod("db-0", "b")]], ids=["deleted", "replaced"])
def test_log_without_a_host_gets_nothing_from_a_record_that_may_be_of_another_node(
    others: list[Any],
) -> None:
    log = '"Eviction manager: pod is evicted successfully" pod="shop/db-0"\n'
    record = event("08:00:00", STORAGE, node="b")

    assert causes(log, record, pod("web", "a"), *others) == [(1, None), (None, "storage")]
    assert causes(log, record, *others) == [(1, "storage")]


def test_log_without_a_host_is_joined_with_the_event_of_a_name_that_is_not_reused() -> None:
    log = f'"Eviction manager: pod is evicted successfully" pod="shop/{WEB}"\n'

    assert causes(log, event("08:00:00", STORAGE, WEB), pod("web", "b")) == [(1, "storage")]


def test_listed_victim_that_was_evicted_at_the_same_time_shows_the_name_of_the_node() -> None:
    objects = event("08:00:00", STORAGE, node="i-0abc"), pod("db-0", "i-0abc")

    assert causes(evicted("Jan 03 08:00:01"), *objects) == [(1, "storage")]


@pytest.mark.parametrize(
    ("when", "objects"),
    [
        ("Jan 03 10:00:01", [event("08:00:00", STORAGE, "hog", node="b"), pod("hog", "b")]),
        ("Jan 03 08:00:01", [pod("hog", "b", STORAGE)]),
    ],
    ids=["other-zone", "status-without-time"],
)
def test_standalone_victim_shows_the_name_of_the_node(when: str, objects: list[Any]) -> None:
    assert [cause for _, cause in causes(evicted(when, "hog"), *objects)] == ["storage"]


def test_hosts_are_not_confused_if_their_victims_swap_nodes() -> None:
    log = evicted("Jan 03 08:00:01") + evicted("Jan 03 08:05:01", "db-1").replace(" a ", " b ")
    events = event("08:00:00", STORAGE, node="n1"), event("08:05:00", STORAGE, "db-1", node="n2")

    found = causes(log, *events, pod("db-0", "n2"), pod("db-1", "n1"))

    assert found == [(1, None), (2, None), (None, "storage"), (None, "storage")]


def test_status_of_a_later_pod_does_not_correct_a_complete_log() -> None:
    ranked = '"Eviction manager: pods ranked for eviction" pods=["shop/hog"]'
    log = line("Jan 03 08:00:00", RECLAIM) + line("Jan 03 08:00:00", ranked)
    log += evicted("Jan 03 08:00:01", "hog")

    assert causes(log, pod("hog", "a", STORAGE)) == [(3, "memory"), (None, "storage")]


@pytest.mark.parametrize("name", ["db-0", "jupyter-alice"])
def test_later_pod_with_the_same_name_gives_no_cause_to_an_entry(name: str) -> None:
    log = line("Jan 03 03:40:00", RECLAIM) + evicted("Jan 03 03:40:01", name)

    assert causes(log, event("09:53:00", STORAGE, name)) == [(2, "memory"), (None, "storage")]
    assert causes(log, event("09:53:00", memory("1Ki"), name)) == [(None, "1Ki")]


def test_log_gets_nothing_from_another_namespace() -> None:
    record = event("08:00:00", STORAGE, namespace="staging")

    assert causes(evicted("Jan 03 08:00:01"), record) == [(1, None), (None, "storage")]


@pytest.mark.parametrize("when", ["Jan 03 08:00:01", "0103 08:00:01.000001"])
def test_node_that_evicted_a_pod_need_not_be_in_the_pod_list(when: str) -> None:
    assert causes(evicted(when), pod("db-0", "b"), FIRST) == [(1, "1Ki")]


def test_logged_eviction_is_not_a_rejection() -> None:
    rejection = event("08:00:00", "The node had condition: [MemoryPressure]. ")

    assert len(causes(evicted("Jan 03 08:00:01"), rejection)) == 2


@pytest.mark.parametrize(
    "end",
    [
        "unable to evict any pods from the node",
        "eviction thresholds have been met, but no pods are active to evict",
        "able to reduce resource pressure without evicting pods.",
    ],
)
def test_shortage_that_ended_without_a_victim_is_not_the_cause_of_the_next_eviction(
    end: str,
) -> None:
    log = line("Jan 03 07:59:50", RECLAIM) + line("Jan 03 07:59:50", f'"Eviction manager: {end}"')
    log += evicted("Jan 03 08:00:01")

    assert causes(log) == [(3, None)]
    assert causes(log, event("08:00:00", STORAGE)) == [(3, "storage")]


@pytest.mark.parametrize(
    ("name", "expected"), [(WEB, [(2, "storage")]), ("db-0", [(2, "memory"), (None, "storage")])]
)
def test_record_corrects_the_resource_in_a_filtered_log_only_for_the_same_pod(
    name: str, expected: list[Any]
) -> None:
    log = line("Jan 03 07:59:50", RECLAIM) + evicted("Jan 03 08:00:01", name)

    assert causes(log, pod(name, "a", STORAGE)) == expected
    assert causes(log, event("08:00:00", STORAGE, name)) == [(2, "storage")]


def test_row_without_sizes_counts_once_if_its_name_is_in_two_namespaces() -> None:
    pods = pod("db-0", "a", STORAGE), pod("db-0", "a", namespace="staging")

    table = f"5m Warning Evicted pod/db-0 {STORAGE}\n"

    assert causes(table, *pods) == [(None, "storage")]
    assert explain_oom(table, pods).report.skipped == ()


def test_row_takes_no_namespace_from_tables_of_two_namespaces() -> None:
    table = "".join(f"5m Warning Evicted pod/db-{n} {memory(f'{n}Ki')}\n" for n in (1, 2, 3))
    pods = [pod("db-1", "a", memory("1Ki")), pod("db-2", "b", memory("2Ki"), "staging")]

    kills = explain_oom(table, pods).kills

    assert [kill.pod for kill in kills] == ["shop/db-1", "staging/db-2", "db-3"]


def test_table_does_not_limit_the_pod_list_to_one_node() -> None:
    table = f"5m Warning Evicted pod/db-0 {memory('1Ki')}\n"

    found = causes(table, pod("db-0", "a", memory("1Ki")), pod(WEB, "b", STORAGE))

    assert found == [(1, "1Ki"), (None, "storage")]


def test_event_does_not_replace_the_cause_in_the_status_of_its_pod() -> None:
    forged = event("07:00:00", STORAGE)
    forged["involvedObject"]["uid"] = "shop-db-0"

    (kill,) = explain_oom(None, [forged, pod("db-0", "a", memory("1Ki"))]).kills

    assert kill.event.eviction
    assert kill.event.eviction.available == "1Ki"


@pytest.mark.parametrize(
    ("usages", "is_said"), [(["7Mi"], True), (["7Mi", "33Mi"], False), ([], False)]
)
def test_victim_smaller_than_the_shortage_points_to_other_pods(
    usages: list[str], is_said: bool
) -> None:
    message = memory("60Mi")
    for number, usage in enumerate(usages):
        message += f"Container c{number} was using {usage}, request is 0, has larger consumption. "

    (finding,) = explain_oom(None, [event("08:00:00", message)]).report.findings

    assert ("other pods or daemons" in finding.message) is is_said
    assert finding.advice.raises_request is bool(usages)
