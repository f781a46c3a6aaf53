"""Tests for measure-events on timed captures: stall percentages, --diff and --query."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import memqos
from tests.support.memory_qos.cgroups import write_tree
from tests.support.tools.prometheus import fill, prometheus


NODE = Path(__file__).parents[4] / "examples/nodes/drifted"
NOON = 1767614400
RECREATED = "web-7f6c5b4d9c-q8w4z"


def counters(
    high: int = 0, kills: int = 0, stall_seconds: int = 0, avg10: int = 0
) -> dict[str, str]:
    psi = f"avg10={avg10}.00 avg60=0.00 avg300=0.00 total={stall_seconds * 10**6}"
    return {
        "memory.events": f"high {high}\nmax 0\noom 0\noom_kill {kills}\n",
        "memory.pressure": f"some {psi}\nfull {psi}\n",
        "memory.current": "1048576\n",
        "memory.max": "max\n",
    }


def capture(
    directory: Path,
    offset: int,
    pod: str = "web-5d8f7c9b6d-x2x7k",
    *,
    containers: tuple[str, ...] = ("app",),
    kills: int = 0,
    node_stall_seconds: int = 0,
    **activity: int,
) -> Path:
    """Write a snapshot of a node with one pod. OOM kills give its containers new cgroups."""
    uid = pod.encode().hex()[-32:]
    pod_cgroup = f"/sys/fs/cgroup/kubepods/pod{uid}"
    root_psi = counters(stall_seconds=node_stall_seconds)["memory.pressure"]
    tree = {
        "/proc": {"stat": f"btime {NOON}\n", "uptime": f"{offset}.00 0.00\n"},
        "/sys/fs/cgroup": {"cgroup.controllers": "memory\n", "memory.pressure": root_psi},
        pod_cgroup: counters(kills=kills, **activity),
        f"{pod_cgroup}/{'f' * 64}": counters(),  # The sandbox.
        f"/var/log/pods/shop_{pod}_{uid}": {},
    }
    for number, name in enumerate(containers):
        identifier = f"{uid}{number:016}{kills:016}"
        tree[f"{pod_cgroup}/{identifier}"] = counters(**activity)
        tree[f"/var/log/containers/{pod}_shop_{name}-{identifier}.log"] = {}
    return write_tree(directory / str(offset), tree)


def between(before: Path, after: Path) -> tuple[str | Path, ...]:
    return ("measure-events", "--before", before, "--after", after)


@pytest.fixture
def earlier(tmp_path: Path) -> Path:
    """Save a ten-minute measurement with five OOM kills."""
    result = memqos(*between(capture(tmp_path, 0), capture(tmp_path, 600, kills=5)), "-o", "json")
    path = tmp_path / "earlier.json"
    path.write_text(result.out)
    return path


@pytest.mark.parametrize(
    ("window", "stall", "avg10", "expected"),
    [
        (900, 600, 0, "error[livelock-suspected]"),
        (9000, 600, 0, "warning[throttled]"),
        (86400, 600, 0, "warning[throttled]"),
        (86400, 30, 90, "error[livelock-suspected]"),
        (900, 1, 0, "info[throttled]"),
        (900, 0, 90, "info[throttled]"),
    ],
)
def test_stall_is_evaluated_over_the_window_and_shown_once(
    window: int, stall: int, avg10: int, expected: str, tmp_path: Path
) -> None:
    after = capture(tmp_path, window, high=90000, stall_seconds=stall, avg10=avg10)

    text = " ".join(memqos(*between(capture(tmp_path, 0), after), "-v").out.split())

    assert expected in text
    assert text.count(f"({100 * stall / window:.1f}% of the measurement)") == 1


def test_stall_without_capture_times_gets_no_verdict(tmp_path: Path) -> None:
    after = capture(tmp_path, 900, high=90000, stall_seconds=600)
    (after / "proc/uptime").unlink()

    text = " ".join(memqos(*between(capture(tmp_path, 0), after), "-v").out.split())

    assert "600.00s in a measurement of unknown length" in text
    assert "warning[throttled]" in text
    assert "Not checked: the percentage of time" in text


def test_snapshots_keep_the_capture_time(tmp_path: Path) -> None:
    for offset in (0, 900):
        root = shutil.copytree(NODE, capture(tmp_path, offset), dirs_exist_ok=True)
        assert memqos("snapshot", "--root", root, tmp_path / f"{offset}.tar").code == 0

    result = memqos(*between(tmp_path / "0.tar", tmp_path / "900.tar"), "-o", "json").json

    assert (result["intervalSeconds"], result["endTime"]) == (900, "2026-01-05T12:15:00Z")


def test_swapped_captures_exit_3(tmp_path: Path) -> None:
    result = memqos(*between(capture(tmp_path, 900), capture(tmp_path, 0)))

    assert (result.code, "wrong order" in result.err) == (3, True)


def test_one_capture_passed_twice_exits_3(tmp_path: Path) -> None:
    only = capture(tmp_path, 0)

    assert memqos(*between(only, only)).code == 3


def test_kills_of_replaced_containers_are_kept_at_pod_level(tmp_path: Path) -> None:
    before = capture(tmp_path, 0, containers=("app", "proxy"))
    after = capture(tmp_path, 60, containers=("app", "proxy"), kills=3)

    samples = memqos(*between(before, after), "-o", "json").json["containers"]

    assert {item["container"]: item["oomKills"] for item in samples} == {
        "app": 0,
        "proxy": 0,
        "(pod)": 3,
    }


@pytest.mark.parametrize(("node_stall", "change"), [(30, "trade-off"), (150, "not-comparable")])
def test_diff_matches_a_recreated_pod(
    node_stall: int, change: str, earlier: Path, tmp_path: Path
) -> None:
    before = capture(tmp_path, 1200, RECREATED)
    after = capture(
        tmp_path, 1500, RECREATED, high=600, stall_seconds=30, node_stall_seconds=node_stall
    )

    result = memqos(*between(before, after), "--diff", earlier, "-v")

    text = " ".join(result.out.split())
    assert f"shop/web app: {change} earlier 1 0 0 0.5 0.0% 1Mi current 1 120 0 0 10.0% 1Mi" in text
    assert "Not checked: the latency" in text
    assert "whether both measurements had the same memory requests" in text


def test_pod_list_supplies_the_owner_and_the_request(tmp_path: Path) -> None:
    uid = RECREATED.encode().hex()[-32:]
    owner = {"kind": "StatefulSet", "name": "store", "controller": True}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": RECREATED, "uid": uid, "ownerReferences": [owner]},
        "spec": {"containers": [{"name": "app", "resources": {"requests": {"memory": "1Ki"}}}]},
        "status": {
            "containerStatuses": [
                {
                    "name": "app",
                    "containerID": f"containerd://{uid}{0:032}",
                    "state": {"running": {}},
                }
            ]
        },
    }
    command = between(capture(tmp_path, 0, RECREATED), capture(tmp_path, 60, RECREATED))

    (sample,) = memqos(*command, "-f", "-", "-o", "json", stdin=json.dumps(pod).encode()).json[
        "containers"
    ]

    assert (sample["workload"], sample["requestBytes"], sample["limitBytes"]) == (
        "default/store",
        1024,
        0,
    )


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"kind": "CgroupAudit"}, "wrong kind of document"),
        ({"startTime": None}, "no valid start and end times"),
        ({"endTime": "2026-01-05T12:00:00Z"}, "no valid start and end times"),
        ({"nodeStallPercent": -1}, "from 0 to 100"),
        ({"containers": [{"workload": 1}]}, "containers[0].workload"),
    ],
)
def test_unusable_earlier_file_exits_3_before_measuring(
    changes: dict[str, Any], message: str, earlier: Path
) -> None:
    earlier.write_text(json.dumps(json.loads(earlier.read_text()) | changes))

    result = memqos("measure-events", "--interval", "1h", "--diff", earlier)

    assert (result.code, result.out) == (3, "")
    assert message in result.err


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ('up{job="a"}', "NAME=PROMQL"),
        ("up==1", "NAME=PROMQL"),
        ("a=up", "needs --diff and --prometheus"),
    ],
)
def test_unusable_query_exits_2(query: str, message: str) -> None:
    result = memqos("measure-events", "--query", query)

    assert (result.code, message in result.err) == (2, True)


@pytest.mark.tools
def test_real_prometheus_averages_each_query_over_both_windows(
    earlier: Path, tmp_path: Path
) -> None:
    # The windows are 0-600s and 1200-1500s. The values outside them must not count.
    latency = {
        -60: 99,
        0: 0.1,
        150: 0.1,
        300: 0.3,
        450: 0.3,
        660: 99,
        1200: 0.5,
        1400: "NaN",
        1560: 99,
    }
    samples = [
        f'latency{{job="web"}} {value} {NOON + offset}' for offset, value in latency.items()
    ]
    samples += [
        f"requests {10 * (offset + 120)} {NOON + offset}" for offset in range(-120, 1600, 15)
    ]
    fill(tmp_path / "data", samples)
    queries = ['p99=latency{job="web"}', "rps=rate(requests[1m])", "scalar=2", "absent=nothing"]
    command = (*between(capture(tmp_path, 1200), capture(tmp_path, 1500)), "--diff", earlier)
    options = [f"--query={query}" for query in queries]

    with prometheus(tmp_path / "data") as url:
        result = memqos(*command, "--prometheus", url, *options, "-o", "json")
        text = memqos(*command, "--prometheus", url, *options).out
        invalid = memqos(*command, "--prometheus", url, "--query=broken=rate(")

    means = {
        query["name"]: (query["earlier"], query["current"])
        for query in result.json["comparison"]["queries"]
    }
    assert means == {
        "p99": pytest.approx((0.2, 0.5), rel=0.01),
        "rps": pytest.approx((10, 10)),
        "scalar": (2, 2),
        "absent": (None, None),
    }
    assert "absent no data no data" in " ".join(text.split())
    assert "the latency" not in text
    assert (invalid.code, "--query broken" in invalid.err) == (3, True)
