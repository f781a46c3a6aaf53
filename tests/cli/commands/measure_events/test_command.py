"""Tests for ``memqos measure-events`` on captured and live cgroup trees."""

import json
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroup.events import measure_readings
from memqos.adapters.node.cgroup.readings import read_repeatedly
from tests.support.commands.program import PROGRAM, memqos, validator
from tests.support.memory_qos.cgroups import capture, scenario, write_tree
from tests.support.tools.programs import run_tool


def compare(directory: Path, name: str, before: str, after: str, *arguments: str) -> Any:
    """Compare two captures of a scenario; return the document."""
    result = memqos(
        "measure-events",
        "--before", capture(directory, name, before),
        "--after", capture(directory, name, after),
        "-o", "json",
        *arguments,
    )  # fmt: skip
    has_errors = any(severity == "error" for _, severity, _ in reported(result.json))
    assert (result.code, result.err) == (int(has_errors), "")
    return result.json


def reported(document: Any) -> set[tuple[str, str, str]]:
    """Return the (code, severity, path) of each finding that is not a duplicate."""
    return {
        (item["code"], item["severity"], item["path"])
        for item in document["findings"]
        if not item["duplicateOf"]
    }


def test_throttling_is_reported_only_for_the_container(tmp_path: Path) -> None:
    document = compare(tmp_path, "high-systemd", "t1-over-high", "t2-throttled")
    path = scenario("high-systemd")["containers"]["b1"]
    container = next(item for item in document["cgroups"] if item["path"] == path)

    assert reported(document) == {("livelock-suspected", "error", path)}
    assert document["intervalSeconds"] is None
    symptoms = [
        item for item in document["findings"] if item["duplicateOf"] and item["path"] == path
    ]
    assert [item["code"] for item in symptoms] == ["throttled", "pressure"]
    assert (container["state"], container["local"]["high"]) == ("same", 1962)
    assert container["stallFullMicroseconds"] > 6_000_000


def test_kill_at_the_pod_limit_is_reported_once_for_the_container(tmp_path: Path) -> None:
    document = compare(tmp_path, "oom-systemd", "t0-g1-before", "t1-g1-after")
    names = scenario("oom-systemd")

    assert reported(document) == {("oom-kill", "error", names["containers"]["g1"])}
    of_pod = [item for item in document["findings"] if item["path"] == names["pods"]["g1"]]
    assert [(item["code"], item["duplicateOf"]) for item in of_pod] == [
        ("oom", "oom-kill"),
        ("max-hit", "oom-kill"),
    ]


def test_unreadable_snapshot_gives_an_unknown_report() -> None:
    result = memqos("measure-events", "--before", "/nowhere", "--after", "/nowhere", "-o", "json")

    assert (result.code, result.json["status"]) == (3, "UNKNOWN")


def test_idle_node_reports_no_events(tmp_path: Path) -> None:
    root = capture(tmp_path, "idle-systemd", "t0")
    result = memqos("measure-events", "--before", root, "--after", root)

    assert result.out.startswith("OK: ")
    assert "no memory events or stalls" in result.out


def test_text_output_shows_the_fix_within_80_columns(tmp_path: Path) -> None:
    result = memqos(
        "measure-events",
        "--before", capture(tmp_path, "oomstuck-systemd", "t0-stuck"),
        "--after", capture(tmp_path, "oomstuck-systemd", "t1-3s-later"),
    )  # fmt: skip

    assert result.out.startswith("FAIL: ")
    assert (
        "496 allocations failed at the cgroup's memory.max, and nothing was killed" in result.out
    )
    assert "Fix: Reduce memory usage, or raise resources.limits.memory" in result.out
    sentences = [
        line for line in result.out.splitlines() if line[:4].strip() and "/kubepods" not in line
    ]
    assert all(len(line) <= 80 for line in sentences)


@pytest.mark.parametrize(
    ("stat", "swap", "expected"),
    [
        (
            "anon 1000000\nfile 4096\nshmem 4096\ninactive_file 0\n",
            "0",
            "Almost none of its memory can be reclaimed",
        ),
        ("anon 500000\ninactive_file 500000\n", "0", "488.3Ki of its 976.6Ki can be reclaimed"),
        ("anon 1000000\ninactive_file 0\n", "max", None),  # the swap capacity is unknown
    ],
)
def test_throttling_finding_reports_reclaimable_memory(
    stat: str, swap: str, expected: str | None, tmp_path: Path
) -> None:
    for number in (1, 2):
        files = {
            "memory.events.local": f"high {number}\n",
            "memory.events": f"high {number}\n",
            "memory.current": "1000000\n",
            "memory.stat": stat,
            "memory.swap.max": f"{swap}\n",
        }
        write_tree(tmp_path / str(number), {"/a": files})
    result = memqos(
        "measure-events", "--before", tmp_path / "1", "--after", tmp_path / "2", "-o", "json"
    )

    (finding,) = result.json["findings"]
    assert finding["code"] == "throttled"
    assert expected in finding["message"] if expected else "reclaimed" not in finding["message"]


def test_anonymous_memory_is_unreclaimable_without_node_swap(tmp_path: Path) -> None:
    for number in (1, 2):
        files = {
            "memory.events.local": f"high {number}\n",
            "memory.current": "1000000\n",
            "memory.stat": "anon 1000000\ninactive_file 0\n",
            "memory.swap.max": "max\n",
        }
        root = write_tree(tmp_path / str(number), {"/sys/fs/cgroup/a": files, "/proc": {}})
        (root / "proc/meminfo").write_text("SwapTotal:             0 kB\n")
        (root / "sys/fs/cgroup/cgroup.controllers").touch()
    captures = ("--before", tmp_path / "1", "--after", tmp_path / "2")

    assert "Almost none of its memory can be reclaimed" in " ".join(
        memqos("measure-events", *captures).out.split()
    )


def test_path_pod_and_container_limit_the_report(tmp_path: Path) -> None:
    times = ("high-systemd", "t0-before", "t1-over-high")
    names = scenario("high-systemd")
    uid = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"

    def paths(*arguments: str) -> list[str]:
        return [item["path"] for item in compare(tmp_path, *times, *arguments)["cgroups"]]

    assert paths("--pod", uid) == [names["pods"]["b1"], names["containers"]["b1"]]
    assert paths("--pod", uid, "--container", "020102010201") == [names["containers"]["b1"]]
    assert paths(names["containers"]["b1"]) == [names["containers"]["b1"]]
    # A path below another is not read twice.
    assert paths(names["pods"]["b1"], names["containers"]["b1"]) == paths("--pod", uid)


def test_new_and_vanished_cgroups_are_distinguished(tmp_path: Path) -> None:
    events = {"memory.events": "low 0\nhigh 0\nmax 0\noom 0\noom_kill 2\n"}
    write_tree(tmp_path / "a", {"/old": events})
    write_tree(tmp_path / "b", {"/new": events})
    result = memqos(
        "measure-events", "--before", tmp_path / "a", "--after", tmp_path / "b", "-o", "json"
    )

    assert [(item["path"], item["state"]) for item in result.json["cgroups"]] == [
        ("/new", "new"),
        ("/old", "vanished"),
    ]


@pytest.fixture
def mounted(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat every directory as a mount point, so that a tree appears to be live."""
    monkeypatch.setattr(Path, "is_mount", lambda _path: True)


def live(directory: Path, high: int = 1) -> Path:
    """Make a host with one pod, as kubelet lays it out."""
    uid, identifier = "0a" * 16, "01" * 32
    pod = f"/kubepods/pod{uid}"
    write_tree(
        directory / "sys/fs/cgroup",
        {
            "/": {"cgroup.controllers": "memory\n"},
            pod: {"memory.events": "high 0\n", "memory.events.local": "high 0\n"},
            f"{pod}/{identifier}": {
                "memory.events": f"high {high}\n",
                "memory.events.local": f"high {high}\n",
            },
        },
    )
    (directory / f"var/log/pods/shop_web_{uid}").mkdir(parents=True, exist_ok=True)
    (directory / "var/log/containers").mkdir(parents=True, exist_ok=True)
    (directory / f"var/log/containers/web_shop_app-{identifier}.log").touch()
    (directory / "proc/7").mkdir(parents=True, exist_ok=True)
    (directory / "proc/7/cgroup").write_text(f"0::{pod}/{identifier}\n")
    return directory


@pytest.mark.parametrize(
    "arguments",
    [
        ["--pod", "shop/web", "--container", "app"],
        ["--pid", "7"],
        [f"/kubepods/pod{'0a' * 16}/{'01' * 32}"],
        [f"/sys/fs/cgroup/kubepods/pod{'0a' * 16}/{'01' * 32}/"],
    ],
)
@pytest.mark.usefixtures("mounted")
def test_live_container_is_selected_by_name_pid_or_path(
    arguments: list[str], tmp_path: Path
) -> None:
    result = memqos(
        "measure-events", "--root", live(tmp_path), "--interval", "1ms", "-o", "json", *arguments
    )

    assert [item["path"] for item in result.json["cgroups"]] == [
        f"/kubepods/pod{'0a' * 16}/{'01' * 32}"
    ]
    assert result.json["intervalSeconds"] == 0.001


def test_container_that_starts_between_readings_gets_its_name(tmp_path: Path) -> None:
    host = Host(live(tmp_path))
    readings = read_repeatedly(host, 0)
    results = measure_readings(readings, None, lambda *_: ("/",), host=host, interval_seconds=0)
    identifier = "02" * 32

    first = next(results)
    (tmp_path / f"var/log/containers/web_shop_sidecar-{identifier}.log").touch()

    assert identifier not in first.names.containers
    assert next(results).names.containers[identifier] == "sidecar"


def watch(root: Path, *arguments: str) -> subprocess.Popen[str]:
    """Start ``measure-events --watch`` in a subprocess."""
    return subprocess.Popen(
        [
            *(PROGRAM, "measure-events", "--cgroup-root", root / "sys/fs/cgroup"),
            *("--interval", "50ms", "--watch", *arguments),
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def test_watch_prints_one_json_document_per_line(tmp_path: Path) -> None:
    root = live(tmp_path)
    container = root / f"sys/fs/cgroup/kubepods/pod{'0a' * 16}/{'01' * 32}"
    with watch(root, "-o", "json", f"/kubepods/pod{'0a' * 16}") as process:
        assert process.stdout is not None
        first = json.loads(process.stdout.readline())
        for name in ("memory.events", "memory.events.local"):
            (tmp_path / name).write_text("high 41\n")
            (tmp_path / name).replace(container / name)  # The kernel never shows an empty file.
        increase = 0
        for _ in range(1000):
            document = json.loads(process.stdout.readline())
            validator("EventDeltas").validate(document)
            increase += document["cgroups"][1]["local"]["high"]
            if increase == 40:
                break
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=60)

    assert first["cgroups"][1]["local"] == {"high": 0}
    assert increase == 40
    assert (process.returncode, err) == (130, "")


def test_watch_exits_quietly_on_sigterm(tmp_path: Path) -> None:
    with watch(live(tmp_path), "-o", "yaml") as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "---\n"
        process.terminate()
        _, err = process.communicate(timeout=60)

    assert (process.returncode, err) == (-signal.SIGTERM, "")


def test_watch_exits_quietly_on_a_closed_pipe(tmp_path: Path) -> None:
    with watch(live(tmp_path)) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.readline()
        process.stdout.close()
        err = process.stderr.read()
        process.wait(timeout=60)

    assert (process.returncode, err) == (141, "")


def test_watch_exits_3_if_the_tree_disappears(tmp_path: Path) -> None:
    root = live(tmp_path)
    with watch(root, "-o", "json") as process:
        assert process.stdout is not None
        process.stdout.readline()
        (root / "sys/fs/cgroup").rename(root / "gone")
        deadline = time.monotonic() + 60
        while process.poll() is None and time.monotonic() < deadline:
            process.stdout.readline()
        _, err = process.communicate(timeout=60)

    assert process.returncode == 3
    assert err == f"memqos: {root}/sys/fs/cgroup: No such file or directory\n"


@pytest.mark.tools
def test_metrics_with_special_characters_pass_promtool(tmp_path: Path) -> None:
    for number, high in enumerate((1, 5)):
        write_tree(
            tmp_path / str(number),
            {
                '/a"b\\c d': {
                    "memory.events.local": f"high {high}\n",
                    "memory.events": "high 0\n",
                    "memory.pressure": "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
                    f"full avg10=0.00 avg60=0.00 avg300=0.00 total={high}\n",
                }
            },
        )
    result = memqos(
        "measure-events", "--before", tmp_path / "0", "--after", tmp_path / "1", "-o", "prometheus"
    )

    assert 'memqos_cgroup_events_delta{cgroup="/a\\"b\\\\c d",event="high"} 4' in result.out
    process = run_tool("promtool", "check", "metrics", input=result.out)
    assert (process.returncode, process.stderr) == (0, "")


def test_control_characters_in_metric_labels_are_escaped(tmp_path: Path) -> None:
    files = {"memory.current": "1", "memory.events.local": "high 0\n"}
    write_tree(tmp_path, {"/": files, '/a\x1b[2J\n"\u202e': files})

    result = memqos(
        *("measure-events", "--interval", "1ms", "--cgroup-root", tmp_path),
        *("-o", "prometheus"),
    )

    assert result.code == 0
    assert 'cgroup="/a\\\\x1b[2J\\\\n\\"\\\\u202e"' in result.out
    assert all(line.isprintable() for line in result.out.split("\n"))


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["--interval", "10"], 2, "10"),
        (["--interval", "0s"], 2, "0s is not above 0"),
        (["--before", "x"], 2, "pass both --before and --after"),
        (["--before", "x", "--after", "y", "--watch"], 2, "cannot be used with --watch"),
        (["--before", "/nowhere", "--after", "/nowhere"], 3, "/nowhere"),
        (["/a", "--pid", "1"], 2, "cannot be used together"),
        (["--root", "examples/memory-qos.tar.gz"], 2, "compare two snapshots with --before and"),
        (["--pid", "0"], 2, "0 is not in the range"),
        (["--pid", "8"], 3, "proc/8/cgroup"),
        (["/nowhere", "--interval", "1ms"], 3, "nowhere: there is no such cgroup"),
        (["--pod", "shop/db"], 3, "shop/db: there is no such pod"),
    ],
)
@pytest.mark.usefixtures("mounted")
def test_invalid_arguments_print_one_error_line(
    arguments: list[str], code: int, message: str, tmp_path: Path
) -> None:
    result = memqos("measure-events", "--root", live(tmp_path), *arguments)

    assert (result.code, result.out, result.err.count("\n")) == (code, "", 1)
    assert message in result.err


def test_measuring_a_copied_tree_exits_2(tmp_path: Path) -> None:
    result = memqos("measure-events", "--root", live(tmp_path))

    assert (result.code, result.out) == (2, "")
    assert (
        "sys/fs/cgroup is a copied directory, not a live cgroup mount; compare two snapshots"
        in result.err
    )


def test_measurement_without_counters_gives_no_verdict(tmp_path: Path) -> None:
    root = write_tree(tmp_path, {"/kubepods": {"memory.current": "4096"}})

    result = memqos("measure-events", "--before", root, "--after", root)

    assert (result.code, result.out) == (3, "")
    assert "memory.events" in result.err
