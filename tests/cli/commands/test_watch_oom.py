"""Tests for watch-oom on a fake cgroup tree. tests/guest covers a real kernel."""

import fcntl
import gc
import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from memqos.adapters.oom.watch_loop import reload_config, watch
from memqos.adapters.oom.watch_outputs import WatchOutputs
from memqos.adapters.process import SignalClock
from memqos.oom.handler import next_tick
from memqos_cli.commands import watch_oom
from memqos_cli.output.oom.watch import log_note, watch_metrics
from tests.support.commands.program import PROGRAM, memqos, run_program
from tests.support.tools.network import needs_loopback


VICTIM = "kubepods/besteffort/pod1234abcd-0a01"
FIRED = "FAIL: The OOM trigger fired in 2 of 2 samples, but this dry run killed nothing.\n"


@pytest.fixture
def mount(tmp_path: Path) -> Path:
    """Create a tree with a BestEffort pod and a Burstable pod that has a limit."""
    root = tmp_path / "cgroup"
    root.mkdir()
    (root / "memory.pressure").write_text(
        "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
        "full avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
    )
    for path, current, limit in ((VICTIM, "5", "max"), ("kubepods/burstable/pod2", "9", "10")):
        directory = root / path
        directory.mkdir(parents=True)
        (directory / "memory.current").write_text(f"{current}\n")
        (directory / "memory.max").write_text(f"{limit}\n")
        (directory / "cgroup.procs").write_text("999999999\n")  # no such process any more
        (directory / "cgroup.events").write_text("populated 1\n")
    (root / "kubepods/cgroup.kill").write_text("")
    return root


@pytest.fixture
def kill(mount: Path) -> list[str]:
    """Return the options for a kill. No kernel empties this victim, so it is empty beforehand."""
    (mount / VICTIM / "cgroup.events").write_text("populated 0\n")
    return ["--kill", "--no-skip-unpopulated"]


@pytest.fixture
def systemd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """Return the socket that receives the notifications of watch-oom."""
    path = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(path)
        server.settimeout(60)
        monkeypatch.setenv("NOTIFY_SOCKET", path)
        yield server


def config_file(directory: Path, trigger: str = "true", interval: str = "20ms") -> Path:
    """Write an OOMConfig."""
    path = directory / "oom.yaml"
    fields = {"triggerExpression": trigger, "sampleInterval": interval}
    path.write_text(json.dumps({"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}))
    return path


@contextmanager
def watching(*arguments: str | Path, stdin: str = "") -> Iterator[subprocess.Popen[str]]:
    """Run watch-oom in a subprocess. It is killed after a minute, so that a test cannot hang."""
    with subprocess.Popen(
        [PROGRAM, "watch-oom", *arguments],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdin is not None
        process.stdin.write(stdin)
        process.stdin.close()
        limit = threading.Timer(60, process.kill)
        limit.start()
        try:
            yield process
        finally:
            limit.cancel()
            process.kill()


def read_until(process: subprocess.Popen[str], text: str, *, err: bool = False) -> str:
    """Return the next output line that contains `text`."""
    stream = process.stderr if err else process.stdout
    assert stream is not None
    for line in stream:
        if text in line:
            return line
    raise AssertionError(f"ended without {text!r}")


def test_dry_run_reports_the_victim_on_every_output(mount: Path, tmp_path: Path) -> None:
    actions, metrics, recording = (tmp_path / name for name in ("a.jsonl", "m.prom", "r.jsonl"))
    config = config_file(tmp_path)
    result = memqos(
        *("watch-oom", "--cgroup-root", mount, "--once", "--config", config),
        *("--actions", actions, "--textfile", metrics, "--record", recording),
    )
    assert (result.code, result.err) == (1, "")
    line = f"trigger fired: would kill /sys/fs/cgroup/{VICTIM} (score 5)\n"
    assert result.out == line * 2 + FIRED
    records = [json.loads(text) for text in actions.read_text().splitlines()]
    assert [(r["id"], r["outcome"], r["class"]) for r in records] == [
        ("0", "dry-run", "Besteffort"),
        ("1", "dry-run", "Besteffort"),
    ]
    assert actions.stat().st_mode & 0o777 == 0o600
    assert 'memqos_oom_actions_total{outcome="dry-run"} 2.0\n' in metrics.read_text()
    replayed = memqos("replay-oom", recording, "--trigger", "true", "-o", "json")
    assert replayed.json["summary"]["outcomes"] == {"fire": 2}


@pytest.mark.parametrize(
    ("limit", "outcome", "victims", "row"),
    [
        ("max", "dry-run", {f"/sys/fs/cgroup/{VICTIM}"}, "1234abcd"),
        ("10", "none", set(), "no eligible pod"),  # The default ranking spares a pod with a limit.
    ],
)
def test_watch_and_replay_report_a_trigger_with_and_without_a_victim(
    mount: Path, limit: str, outcome: str, victims: set[str], row: str
) -> None:
    (mount / VICTIM / "memory.max").write_text(f"{limit}\n")
    actions, recording = mount.parent / "actions.jsonl", mount.parent / "recording.jsonl"
    config = config_file(mount.parent)

    watched = memqos(
        *("watch-oom", "--cgroup-root", mount, "--once", "--config", config),
        *("--actions", actions, "--record", recording),
    )
    screen = memqos("replay-oom", recording, "--config", config)
    document = memqos("replay-oom", recording, "--config", config, "-o", "json").json

    assert (watched.code, watched.err) == (1, "")
    assert {json.loads(line)["outcome"] for line in actions.read_text().splitlines()} == {outcome}
    assert screen.code == 0
    assert row in screen.out
    assert set(document["summary"]["victims"]) == victims
    assert document["steps"][0]["largestExempt"]["memoryCurrent"] == 9


@pytest.mark.parametrize("kind", ["pipe", "text"])
def test_dry_run_tolerates_an_invalid_cgroup_procs(mount: Path, tmp_path: Path, kind: str) -> None:
    path = mount / VICTIM / "cgroup.procs"
    if kind == "pipe":
        path.unlink()
        os.mkfifo(path)
    else:
        path.write_text("none\n")

    process = run_program(
        "watch-oom", "--cgroup-root", mount, "--once", "--config", config_file(tmp_path)
    )

    assert (
        process.stdout
        == f"trigger fired: would kill /sys/fs/cgroup/{VICTIM} (score 5)\n" * 2 + FIRED
    )


def test_kill_writes_cgroup_kill_and_logs_the_action(mount: Path, tmp_path: Path, kill) -> None:
    kill_file = mount / VICTIM / "cgroup.kill"
    kill_file.write_text("")
    actions = tmp_path / "a.jsonl"
    result = memqos(
        *("watch-oom", "--cgroup-root", mount, "--once", "--config", config_file(tmp_path)),
        *(*kill, "--no-protect-self", "--actions", actions),
    )
    assert result.code == 1
    assert kill_file.read_text() == "1"
    assert result.out.startswith(f"trigger fired: killed /sys/fs/cgroup/{VICTIM} (score 5)")
    assert json.loads(actions.read_text().splitlines()[0])["outcome"] == "killed"


def test_victim_with_a_private_child_cgroup_is_killed(mount: Path, tmp_path: Path, kill) -> None:
    (mount / VICTIM / "cgroup.kill").write_text("")
    (mount / VICTIM / "private").mkdir(mode=0)
    # Like the unit, run without CAP_DAC_OVERRIDE.
    prefix = [] if os.getuid() else ["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
    command: list[str | Path] = [*prefix, PROGRAM, "watch-oom", "--cgroup-root", mount, "--once"]
    command += ["--config", config_file(tmp_path), *kill, "--no-protect-self"]
    process = subprocess.run(command, check=False, capture_output=True, timeout=60)
    (mount / VICTIM / "private").rmdir()
    assert (process.returncode, (mount / VICTIM / "cgroup.kill").read_text()) == (1, "1")


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--protect-uid", "1234abcd"], "no cgroup is eligible"),
        (["--protect-uid", "1234abcd_0a01"], "no cgroup is eligible"),
        (["--unless-available", "1"], "enough memory is available; not killing"),
        (["--unless-available", "1Ei"], "would kill"),
        (["--skip-unpopulated"], "would kill"),
    ],
)
def test_guard_prevents_a_kill_only_when_it_applies(
    mount: Path, tmp_path: Path, arguments: list[str], expected: str
) -> None:
    config = config_file(tmp_path)
    result = memqos("watch-oom", "--cgroup-root", mount, "--once", "--config", config, *arguments)
    assert result.code == 1
    assert expected in result.out


HASH = "c38cbd92fce41312f3fbdce60510013b"
UUID = "795f3202-0000-4000-8000-000000000001"
SAFEGUARDS = ["--skip-static-pods", "--skip-unpopulated", "--skip-unknown-limit"]


def add_pod(mount: Path, uid: str, usage: int, files: Mapping[str, str | None]) -> str:
    """Add a BestEffort pod without a limit, and return its path. None omits a file."""
    path = f"kubepods/besteffort/pod{uid}"
    (mount / path).mkdir()
    usual = {"memory.current": str(usage), "memory.max": "max", "cgroup.events": "populated 1"}
    for name, text in {**usual, **files}.items():
        if text is not None:
            (mount / path / name).write_text(f"{text}\n")
    return f"/sys/fs/cgroup/{path}"


@pytest.mark.parametrize(
    ("uid", "files", "reason", "option"),
    [
        (HASH, {}, "static-pod", "--no-skip-static-pods"),
        (UUID, {"cgroup.events": "populated 0"}, "unpopulated", "--no-skip-unpopulated"),
        (UUID, {"memory.max": None}, "unknown-limit", "--no-skip-unknown-limit"),
    ],
)
def test_only_the_live_handler_skips_an_unsafe_victim_by_default(
    mount, tmp_path, uid, files, reason, option
):
    first, ordinary = add_pod(mount, uid, 900, files), f"/sys/fs/cgroup/{VICTIM}"
    actions, recording = tmp_path / "a.jsonl", tmp_path / "r.jsonl"
    config = ("--config", config_file(tmp_path))
    command = ("watch-oom", "--cgroup-root", mount, "--once", *config)

    watched = memqos(*command, "--actions", actions, "--record", recording)

    action = json.loads(actions.read_text().splitlines()[0])
    assert (watched.code, action["path"], action["skipped"]) == (1, ordinary, {first: reason})
    assert f"skipped {first}," in watched.out
    assert f"would kill {first} " in memqos(*command, option).out
    for options, victim in (([], first), (SAFEGUARDS, ordinary)):
        selected = memqos("select-victim", "--cgroup-root", mount, *options, "-o", "json")
        replayed = memqos("replay-oom", recording, *config, *options, "-o", "json")
        assert selected.json["victim"]["path"] == victim
        assert set(replayed.json["summary"]["victims"]) == {victim}


@pytest.mark.parametrize(("usage", "files"), [(4, {}), (900, {"memory.max": "1000"})])
def test_static_pod_that_does_not_rank_first_is_not_logged(mount, tmp_path, usage, files):
    add_pod(mount, HASH, usage, files)
    result = memqos(
        "watch-oom", "--cgroup-root", mount, "--once", "--config", config_file(tmp_path)
    )
    assert f"would kill /sys/fs/cgroup/{VICTIM} " in result.out
    assert HASH not in result.out


def test_skipped_pods_are_logged_in_order_if_no_victim_is_left(mount, tmp_path):
    static = add_pod(mount, HASH, 900, {})
    actions = tmp_path / "a.jsonl"
    memqos(
        *("watch-oom", "--cgroup-root", mount, "--once", "--config", config_file(tmp_path)),
        *("--protect-uid", "1234abcd", "--actions", actions),
    )
    action = json.loads(actions.read_text().splitlines()[0])
    assert action["outcome"] == "none"
    assert list(action["skipped"].items()) == [
        (static, "static-pod"),
        (f"/sys/fs/cgroup/{VICTIM}", "protected-uid"),
    ]


def test_protected_uid_of_a_skipped_pod_is_known(mount):
    add_pod(mount, UUID, 900, {"cgroup.events": "populated 0"})
    uids = ("--protect-uid", UUID, "--protect-uid", "5f0c9a1f")
    result = memqos("watch-oom", "--cgroup-root", mount, "--once", *uids)
    assert "5f0c9a1f" in result.err
    assert UUID not in result.err


def test_protected_uid_without_a_pod_warns(mount: Path) -> None:
    result = memqos("watch-oom", "--cgroup-root", mount, "--once", "--protect-uid", "5f0c9a1f")
    assert "no pod has the UID 5f0c9a1f" in result.err


def test_sighup_reloads_only_a_valid_config(mount: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path)
    with watching("--cgroup-root", mount, "--config", config) as process:
        read_until(process, "would kill")
        config_file(tmp_path, trigger="nonsense")
        process.send_signal(signal.SIGHUP)
        line = read_until(process, "keeping the previous configuration", err=True)
        assert "undeclared reference to 'nonsense'" in line
        read_until(process, "would kill")
        config.unlink()
        process.send_signal(signal.SIGHUP)
        assert "No such file" in read_until(
            process, "keeping the previous configuration", err=True
        )
        config_file(tmp_path, trigger="false")
        process.send_signal(signal.SIGHUP)
        read_until(process, "reloaded the configuration", err=True)
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0


def test_sighup_keeps_a_config_from_stdin(mount: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path).read_text()
    with watching("--cgroup-root", mount, "--config", "-", stdin=config) as process:
        read_until(process, "would kill")
        process.send_signal(signal.SIGHUP)
        line = read_until(process, "keeping the previous configuration", err=True)
        assert "standard input cannot be read again" in line


def test_reload_keeps_a_config_that_came_from_a_pipe() -> None:
    watcher = Mock()
    reader, writer = os.pipe()
    os.close(writer)

    with os.fdopen(reader):
        reload_config(watcher, f"/dev/fd/{reader}", Mock())

    watcher.replace_config.assert_not_called()


@needs_loopback
def test_listen_serves_metrics_on_loopback_by_default(mount: Path, tmp_path: Path) -> None:
    arguments = ("--cgroup-root", mount, "--config", config_file(tmp_path), "--listen", ":0")
    with watching(*arguments) as process:
        line = read_until(process, "serving metrics on 127.0.0.1:", err=True)
        read_until(process, "would kill")
        read_until(process, "would kill")
        url = f"http://127.0.0.1:{line.rpartition(':')[2].strip()}/metrics"
        with urllib.request.urlopen(url) as result:
            assert b"memqos_oom_cycles_total" in result.read()


def test_listen_accepts_a_bracketed_ipv6_address(mount: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path)
    arguments: list[Any] = ["watch-oom", "--cgroup-root", mount, "--once", "--config", config]
    result = memqos(*arguments, "--listen", "[::1]:0")
    if result.code == 3:
        assert re.fullmatch(r"memqos: \[::1\]:0: [^\n]+\n", result.err)
        pytest.skip(f"no IPv6 here: {result.err}")
    assert result.code == 1
    assert re.fullmatch(r"memqos: serving metrics on \[::1\]:[0-9]+\n", result.err)


def test_reload_notifies_systemd_with_a_timestamp(
    mount: Path, tmp_path: Path, systemd: socket.socket
) -> None:
    """Type=notify-reload requires MONOTONIC_USEC; see sd_notify(3)."""
    with watching("--cgroup-root", mount, "--config", config_file(tmp_path)) as process:
        assert systemd.recv(64).decode() == "READY=1"
        before = time.monotonic_ns() // 1000
        process.send_signal(signal.SIGHUP)
        message = systemd.recv(64).decode()
        after = time.monotonic_ns() // 1000
        match = re.fullmatch(r"RELOADING=1\nMONOTONIC_USEC=([0-9]+)", message)
        assert match
        assert before <= int(match[1]) <= after
        assert systemd.recv(64).decode() == "READY=1"
        process.send_signal(signal.SIGTERM)
        assert systemd.recv(64).decode() == "STOPPING=1"
        assert process.wait(20) == 0


def test_metrics_export_unseen_outcomes_as_zero(mount: Path, tmp_path: Path) -> None:
    metrics = tmp_path / "m.prom"
    config = config_file(tmp_path)
    arguments: list[Any] = ["watch-oom", "--cgroup-root", mount, "--once", "--config", config]
    assert memqos(*arguments, "--textfile", metrics).code == 1
    series = dict(line.rsplit(" ", 1) for line in metrics.read_text().splitlines() if "{" in line)
    cycles = ("fire", "no-fire", "eval-error", "collect-error")
    actions = (
        "none",
        "dry-run",
        "held-back",
        "killed",
        "partly-killed",
        "empty",
        "gone",
        "refused",
    )
    assert series == {
        **{f'memqos_oom_cycles_total{{outcome="{name}"}}': "0.0" for name in cycles},
        **{
            f'memqos_oom_actions_total{{outcome="{name}"}}': "0.0" for name in (*actions, "failed")
        },
        'memqos_oom_cycles_total{outcome="fire"}': "2.0",
        'memqos_oom_actions_total{outcome="dry-run"}': "2.0",
    }


def test_directory_without_cgroups_exits_3(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()

    result = memqos("watch-oom", "--cgroup-root", tmp_path)

    assert (result.code, result.out) == (3, "")
    assert result.err == (
        f"memqos: {tmp_path}: no cgroup tree found: no directory contains memory.current\n"
    )


def test_layout_is_detected_when_kubelet_starts_later(tmp_path: Path) -> None:
    root = tmp_path / "cgroup"
    (root / "system.slice").mkdir(parents=True)
    (root / "system.slice/cgroup.events").write_text("populated 1\n")
    with watching("--cgroup-root", root, "--config", config_file(tmp_path)) as process:
        read_until(process, "no cgroup is eligible")
        pod = root / "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod1.slice"
        pod.mkdir(parents=True)
        (pod / "memory.current").write_text("5\n")
        (pod / "memory.max").write_text("max\n")
        line = read_until(process, "layout changed", err=True)
        assert line == "memqos: cgroup layout changed from cgroupfs to systemd\n"
        read_until(process, f"would kill /sys/fs/cgroup/{pod.relative_to(root)} (score 5)")


def test_repeated_collection_error_is_logged_once(mount: Path, tmp_path: Path) -> None:
    (mount / "system").mkdir()
    (mount / "system/memory.pressure").write_text("some avg10=0.00\n")
    config = config_file(tmp_path, trigger="qos_memory_full_avg10[System] > 5.0")
    result = memqos("watch-oom", "--cgroup-root", mount, "--once", "--config", config)
    assert result.code == 3
    assert result.err.count("cannot populate PSI context") == 1


def test_unwritable_textfile_does_not_stop_the_watcher(mount: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path)
    arguments: list[Any] = ["watch-oom", "--cgroup-root", mount, "--once", "--config", config]
    result = memqos(*arguments, "--textfile", tmp_path / "gone/m.prom")
    assert result.code == 1
    assert result.err.count("cannot write") == 1
    assert memqos(*arguments, "--record", tmp_path / "gone/r.jsonl").code == 3


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["--listen", "8080"], 2),
        (["--listen", "127.0.0.1:99999"], 2),
        (["--listen", "::1:9810"], 2),
        (["--listen", "[::1:9810"], 2),
        (["--listen", ":²"], 2),
        (["--listen", "256.0.0.1:0"], 3),
        (["--record-size", "0"], 2),
        (["--record-size", "big"], 2),
        (["--listen", "\udcff:0"], 2),
        (["--protect-uid", ""], 2),
        (["--protect-uid", "1234abc"], 2),
        (["--protect-uid", "kubepods"], 2),
        (["--protect-uid", "--------"], 2),
        (["--actions", "x", "--textfile", "x"], 2),
        (["--cgroup-root", "/nonexistent"], 3),
        (["--cgroup-root", ""], 3),
    ],
)
def test_invalid_option_prints_a_one_line_error(arguments: list[str], code: int) -> None:
    result = memqos("watch-oom", "--once", *arguments)
    assert result.code == code
    assert len(result.err.splitlines()) == 1


def test_cgroup_v1_exits_3(mount: Path) -> None:
    (mount / "memory").mkdir()
    (mount / "memory/cgroup.procs").write_text("")
    result = memqos("watch-oom", "--once", "--cgroup-root", mount)
    assert (result.code, result.out) == (3, "")
    assert "cgroup v1" in result.err


@pytest.mark.parametrize("output", ["full", "pipe"])
def test_stdout_failure_does_not_affect_the_action_log(
    mount: Path, tmp_path: Path, output: str
) -> None:
    actions = tmp_path / "a.jsonl"
    if output == "full":
        stdout = os.open("/dev/full", os.O_WRONLY)
    else:
        reader, stdout = os.pipe()
        os.close(reader)
    try:
        process = run_program(
            *("watch-oom", "--cgroup-root", mount, "--once", "--actions", actions),
            *("--config", config_file(tmp_path)),
            capture_output=False,
            stdout=stdout,
            stderr=subprocess.PIPE,
        )
    finally:
        os.close(stdout)
    message = "No space left on device" if output == "full" else "Broken pipe"
    line = f"memqos: cannot write: standard output: {message}\n"
    assert process.returncode == 1
    assert process.stderr.count(line) == 1
    assert len(actions.read_text().splitlines()) == 2


@pytest.mark.parametrize("is_socket", [False, True])
def test_full_stdout_buffer_does_not_block_the_watcher(
    mount: Path, tmp_path: Path, is_socket: bool
) -> None:
    config = config_file(tmp_path, interval="2ms")
    actions = tmp_path / "a.jsonl"
    if is_socket:
        ends = socket.socketpair()
        ends[1].setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        reader, writer = (end.detach() for end in ends)
    else:
        reader, writer = os.pipe()
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    argv: list[str | Path] = [PROGRAM, "watch-oom", "--cgroup-root", mount]
    argv += ["--config", config, "--actions", actions]
    with subprocess.Popen(argv, stdout=writer, stderr=writer) as process:
        try:
            deadline = time.monotonic() + 60
            last = -1
            # More lines than the pipe or the socket holds.
            while last < 200 and time.monotonic() < deadline:
                time.sleep(0.05)
                if actions.exists():
                    last = int(json.loads(actions.read_text().splitlines()[-1])["id"])
            process.terminate()
            assert process.wait(20) == 0
            assert time.monotonic() < deadline
        finally:
            process.kill()
            os.close(reader)
            os.close(writer)


def test_closed_pipe_stops_a_dry_run_without_other_outputs(mount: Path, tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    config = config_file(tmp_path)
    argv = ("watch-oom", "--cgroup-root", mount, "--config", config)
    try:
        process = run_program(*argv, capture_output=False, stdout=writer, stderr=subprocess.PIPE)
    finally:
        os.close(writer)
    assert (process.returncode, process.stderr) == (141, "")


def test_action_log_failure_does_not_affect_the_recording(mount: Path, tmp_path: Path) -> None:
    recording = tmp_path / "r.jsonl"
    result = memqos(
        *("watch-oom", "--cgroup-root", mount, "--once", "--record", recording),
        *("--config", config_file(tmp_path), "--actions", "/proc/self/a.jsonl"),
    )
    assert result.code == 1
    assert result.err.count("cannot write") == 1
    assert len(recording.read_text().splitlines()) == 2


def test_action_log_survives_a_restart(mount: Path, tmp_path: Path) -> None:
    actions = tmp_path / "a.jsonl"
    arguments = ("--cgroup-root", mount, "--config", config_file(tmp_path), "--actions", actions)
    for times in (1, 2):
        assert memqos("watch-oom", "--once", *arguments).code == 1
        ids = [json.loads(line)["id"] for line in actions.read_text().splitlines()]
        assert ids == ["0", "1"] * times


def test_missing_action_log_directory_fails_at_startup(mount: Path, tmp_path: Path) -> None:
    path = tmp_path / "gone/a.jsonl"
    arguments = ("--cgroup-root", mount, "--config", config_file(tmp_path), "--actions", path)
    result = memqos("watch-oom", "--once", *arguments)
    assert (result.code, result.out) == (3, "")
    assert result.err == f"memqos: {path}: No such file or directory\n"


def test_cycles_continue_during_a_sighup_flood(mount: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path)
    actions = tmp_path / "a.jsonl"
    arguments = ("--cgroup-root", mount, "--config", config, "--actions", actions)
    with watching(*arguments) as process:
        read_until(process, "would kill")
        completed = threading.Event()

        def storm() -> None:
            while not completed.is_set():
                process.send_signal(signal.SIGHUP)

        thread = threading.Thread(target=storm)
        thread.start()
        try:
            for _ in range(5):
                read_until(process, "would kill")
        finally:
            completed.set()
            thread.join()


def test_damaged_action_log_is_set_aside(mount: Path, tmp_path: Path) -> None:
    path = tmp_path / "a.jsonl"
    arguments = ("--cgroup-root", mount, "--config", config_file(tmp_path), "--actions", path)
    contents = {b'{"id": "0", "ti', b"\0\xff" * 100, b'{"t": 0}\n'}
    messages = ""
    for content in contents:
        path.write_bytes(content)
        result = memqos("watch-oom", "--once", *arguments)
        assert result.code == 1
        assert [json.loads(line)["id"] for line in path.read_text().splitlines()] == ["0", "1"]
        messages += result.err
    copies = list(tmp_path.glob("a.jsonl.damaged-*"))
    assert {copy.read_bytes() for copy in copies} == contents
    assert all(str(copy) in messages for copy in copies)


def test_damaged_action_log_that_cannot_be_moved_does_not_stop_the_watcher(
    mount: Path, tmp_path: Path
) -> None:
    path = tmp_path / ("a" * 255)  # no room for a suffix
    path.write_text("damaged")
    arguments = ("--cgroup-root", mount, "--config", config_file(tmp_path), "--actions", path)
    result = memqos("watch-oom", "--once", *arguments)
    assert result.code == 1
    assert str(path) in result.err


NO_PRESSURE = (
    "memqos: memory.pressure is missing, so stalls cannot be detected; "
    "enable PSI (psi=1), and check that the trigger's cgroups exist\n"
)
STALLED = "memory_full_avg10 > 99.0"


@pytest.mark.parametrize(
    ("trigger", "outcome"),
    [(STALLED, "collect-error"), ("false", "no-fire"), (f"{STALLED} || true", "fire")],
)
def test_missing_pressure_is_an_error_if_the_trigger_needs_it(
    trigger: str, outcome: str, mount: Path, tmp_path: Path
) -> None:
    (mount / "memory.pressure").unlink()
    config, metrics = config_file(tmp_path, trigger=trigger), tmp_path / "m.prom"
    memqos(
        "watch-oom", "--once", "--cgroup-root", mount, "--config", config, "--textfile", metrics
    )
    assert re.findall(r'cycles_total\{outcome="(.+)"\} [1-9]', metrics.read_text()) == [outcome]


def test_missing_pressure_warns_once_and_exits_3(mount: Path, tmp_path: Path) -> None:
    (mount / "memory.pressure").unlink()
    config = config_file(tmp_path, trigger=STALLED)
    result = memqos("watch-oom", "--once", "--cgroup-root", mount, "--config", config)
    assert (result.code, result.err) == (3, NO_PRESSURE)


def test_warning_is_repeated_after_a_different_one(mount: Path, tmp_path: Path) -> None:
    pressure = mount / "memory.pressure"
    pressure.unlink()
    config = config_file(tmp_path, trigger=STALLED)
    with watching("--cgroup-root", mount, "--config", config) as process:
        read_until(process, NO_PRESSURE, err=True)
        pressure.write_text("some avg10=0.00\n")
        read_until(process, "avg60", err=True)
        pressure.unlink()
        read_until(process, NO_PRESSURE, err=True)


class FakeClock(SignalClock):
    """A fake clock that jumps to the end of each wait."""

    now = 10**12
    #: Callbacks to run, by the index of the wait.
    events: Mapping[int, Callable[[], None]] = {}
    waits = 0

    def now_ns(self) -> int:
        """Return the time."""
        return self.now

    def wait(self, until_ns: int) -> bool:
        """Run the event for this wait, then advance the clock."""
        self.events.get(self.waits, bool)()
        self.waits += 1
        if super().wait(0):
            return True
        self.now = max(self.now, until_ns)
        return False


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> type[FakeClock]:
    """Use the fake clock for commands that run in this process."""

    class Clock(FakeClock):
        pass

    monkeypatch.setattr(watch_oom, "SignalClock", Clock)
    return Clock


class Loop:
    """The watch loop with a mock watcher that records when cycles run."""

    def __init__(self, clock: FakeClock, interval_ms: int = 500) -> None:
        self.clock = clock
        interval_ns = interval_ms * 10**6
        self.watcher = Mock(config=Mock(interval_ns=interval_ns))
        self.watcher.next_tick = lambda tick, now: next_tick(tick, interval_ns, now)
        self.outputs = WatchOutputs(
            start_ns=clock.now, log=log_note, show_action=Mock(), format_metrics=watch_metrics
        )
        self.start = clock.now
        self.reloads = 0
        #: When cycles ran, in ms since the start.
        self.cycles: list[float] = []
        #: Callbacks to run, by the index of the cycle.
        self.cycle: Mapping[int, Callable[[], None]] = {}
        self.watcher.observe.side_effect = self.observe

    def observe(self) -> Mock:
        """Run a cycle."""
        self.cycles.append((self.clock.now - self.start) / 1e6)
        self.cycle.get(len(self.cycles) - 1, bool)()
        cycle = Mock(error=None, outcome="no-fire", is_psi_missing=False)
        times = {"restarts": False, "last_trigger_ns": None, "acted_ns": None}
        return Mock(fired=False, action=None, time_ns=self.clock.now, cycle=cycle, **times)

    def reload(self) -> tuple[()]:
        """Count a reload, which has nothing to log."""
        self.reloads += 1
        return ()

    def advance(self, milliseconds: float) -> None:
        """Advance the clock."""
        self.clock.now += round(milliseconds * 1e6)

    def run(self, cycles: int) -> None:
        """Run the given number of cycles."""
        with self.clock:
            watch(self.watcher, self.clock, self.outputs, reload=self.reload, cycles=cycles)


def test_slow_cycle_drops_and_counts_missed_ticks() -> None:
    """Like Go's time.Ticker, the loop delivers one late tick and drops the rest."""
    loop = Loop(FakeClock())
    loop.cycle = {
        1: lambda: loop.advance(400),
        2: lambda: loop.advance(1700),
        3: lambda: loop.advance(500),
    }
    loop.run(6)
    assert loop.cycles == [0, 500, 1000, 2700, 3200, 3500]
    assert "memqos_oom_missed_ticks_total 2.0\n" in watch_metrics(loop.outputs.counters)


def test_sighup_does_not_shift_the_schedule() -> None:
    clock = FakeClock()
    hang_up = partial(signal.raise_signal, signal.SIGHUP)
    clock.events = {1: hang_up, 2: hang_up, 3: hang_up}
    loop = Loop(clock)
    loop.run(3)
    assert loop.reloads == 3
    assert loop.cycles == [0, 500, 1000]


@pytest.mark.parametrize(
    "error",
    [RuntimeError("no luck"), MemoryError(), RecursionError("too deep"), OSError(5, "EIO")],
)
def test_exception_is_logged_once_and_the_loop_continues(
    error: Exception, capsys: pytest.CaptureFixture[str]
) -> None:
    loop = Loop(FakeClock())
    loop.cycle = dict.fromkeys((1, 2), Mock(side_effect=error))
    loop.clock.events = {1: partial(signal.raise_signal, signal.SIGHUP)}
    loop.reload = Mock(side_effect=error)  # type: ignore[method-assign]  # a stub
    loop.run(5)
    assert len(loop.cycles) == 5
    lines = [line for line in capsys.readouterr().err.splitlines() if type(error).__name__ in line]
    assert lines == [
        f"memqos: the {name} failed: {type(error).__name__}: {error}"
        for name in ("reload", "cycle")
    ]


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_signal_interrupts_a_slow_evaluation(number: int, code: int) -> None:
    loop = Loop(FakeClock())

    def evaluate() -> None:
        signal.raise_signal(number)
        pytest.fail("the evaluation went on")

    loop.cycle = {1: evaluate}
    with pytest.raises(SystemExit) as raised:
        loop.run(5)
    assert raised.value.code == code
    assert len(loop.cycles) == 2


def test_systemd_receives_ready_watchdog_and_stopping(mount: Path, tmp_path: Path) -> None:
    environment = {**os.environ, "NOTIFY_SOCKET": str(tmp_path / "s"), "WATCHDOG_USEC": "1"}
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(tmp_path / "s"))
        config = config_file(tmp_path)
        arguments = ("--cgroup-root", mount, "--config", config)
        assert run_program("watch-oom", "--once", *arguments, env=environment).returncode == 1
        server.setblocking(False)
        messages = []
        with suppress(BlockingIOError):
            while True:
                messages.append(server.recv(64))
    assert messages == [b"READY=1", b"WATCHDOG=1", b"WATCHDOG=1", b"STOPPING=1"]


def test_recording_rotates_at_record_size(mount: Path, tmp_path: Path) -> None:
    recording = tmp_path / "r.jsonl"
    config = config_file(tmp_path)
    arguments = ("--cgroup-root", mount, "--config", config, "--record", recording)
    result = memqos("watch-oom", "--once", *arguments, "--record-size", "1")
    assert result.code == 1
    assert f"{recording}.1" in result.err
    assert "--record-size" in result.err
    first, second = (json.loads(Path(f"{recording}{end}").read_text()) for end in (".1", ""))
    assert first["t"] < second["t"]


@pytest.mark.parametrize("enabled", ["0x0007", "0x0000"])
@pytest.mark.parametrize("has_custom_trigger", [True, False])
def test_mglru_warns_only_with_the_default_trigger(
    enabled: str, has_custom_trigger: bool, mount: Path, tmp_path: Path
) -> None:
    switch = tmp_path / "sys/kernel/mm/lru_gen/enabled"
    switch.parent.mkdir(parents=True)
    switch.write_text(f"{enabled}\n")
    config = config_file(tmp_path, trigger="false")
    arguments = ("--config", config) if has_custom_trigger else ()
    result = memqos("watch-oom", "--once", "--root", tmp_path, "--cgroup-root", mount, *arguments)
    assert result.code == (
        0 if has_custom_trigger else 3
    )  # the default trigger's cgroups are missing
    assert ("multi-generational LRU is on" in result.err) is (
        enabled == "0x0007" and not has_custom_trigger
    )


def test_reloaded_shorter_interval_applies_immediately(mount: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path, interval="1h")
    with watching("--cgroup-root", mount, "--config", config) as process:
        read_until(process, "would kill")
        config_file(tmp_path, interval="20ms")
        process.send_signal(signal.SIGHUP)
        read_until(process, "would kill")


def test_reload_rejects_an_empty_file_but_accepts_a_machine_config(
    mount: Path, tmp_path: Path
) -> None:
    config = config_file(tmp_path)
    with watching("--cgroup-root", mount, "--config", config) as process:
        read_until(process, "would kill")
        config.write_text("")
        process.send_signal(signal.SIGHUP)
        line = read_until(process, "keeping the previous configuration", err=True)
        assert "no OOMConfig in this input (found nothing)" in line
        config.write_text("{version: v1alpha1, machine: {}}")
        process.send_signal(signal.SIGHUP)
        read_until(process, "reloaded the configuration", err=True)
        line = read_until(process, "no OOMConfig in", err=True)
        assert line.endswith("in this machine configuration, so Talos' defaults apply\n")


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 0)])
def test_first_signal_determines_the_exit_code(
    mount: Path, tmp_path: Path, systemd: socket.socket, number: signal.Signals, code: int
) -> None:
    config = config_file(tmp_path, trigger="false", interval="1h")
    arguments = ("--cgroup-root", mount, "--config", config, "--listen", ":0")
    with watching(*arguments) as process:
        assert systemd.recv(64).decode() == "READY=1"
        process.send_signal(number)
        # Signals that are pending together have no order.
        assert systemd.recv(64).decode() == "STOPPING=1"
        while process.poll() is None:
            process.send_signal(signal.SIGTERM if number is signal.SIGINT else signal.SIGHUP)
            time.sleep(0.01)
        assert process.returncode == code


@pytest.mark.parametrize(
    ("first", "second", "name"),
    [
        ("--config", "--textfile", "oom.yaml"),
        ("--actions", "--textfile", "a/../out"),
        ("--actions", "--record", "out"),
    ],
)
def test_same_file_for_two_options_is_a_usage_error(
    first: str, second: str, name: str, mount: Path, tmp_path: Path
) -> None:
    config = config_file(tmp_path)
    other = tmp_path / name
    (tmp_path / "a").mkdir()
    arguments = [second, str(other.parent.resolve() / other.name)]
    result = memqos("watch-oom", "--once", "--cgroup-root", mount, first, other, *arguments)
    assert result.code == 2
    assert f"{first} and {second} name the same file" in result.err
    assert config.read_text().startswith("{")


TERMINATE_DURING_KILL = """
import os, signal, sys
from memqos.adapters.oom import watcher
from memqos_cli.run import run

def kill_cgroup(target, kill=watcher.kill_cgroup):
    os.kill(os.getpid(), signal.SIGTERM)
    return kill(target)

watcher.kill_cgroup = kill_cgroup
sys.exit(run(sys.argv[1:]))
"""


def test_kill_is_reported_despite_sigterm(mount: Path, tmp_path: Path, kill) -> None:
    metrics, actions = tmp_path / "m.prom", tmp_path / "a.jsonl"
    command = [sys.executable, "-P", "-c", TERMINATE_DURING_KILL, "watch-oom", *kill]
    command += [f"--cgroup-root={mount}", f"--config={config_file(tmp_path)}"]
    subprocess.run(
        [*command, f"--textfile={metrics}", f"--actions={actions}"], check=True, timeout=120
    )
    (line,) = actions.read_text().splitlines()
    assert f'outcome="{json.loads(line)["outcome"]}"}} 1.0\n' in metrics.read_text()


LIST_LATE_IMPORTS = """
import sys
from memqos_cli.commands import watch_oom
from memqos_cli.run import run

loaded = set()
watch_oom.lock_memory = lambda: loaded.update(sys.modules)
status = run(sys.argv[1:])
print(status, sorted(sys.modules.keys() - loaded))
"""


def test_nothing_is_imported_after_memory_is_locked(mount: Path, tmp_path: Path, kill) -> None:
    config = config_file(tmp_path, "string(memory_full_avg10).matches('0')")
    command = [sys.executable, "-P", "-c", LIST_LATE_IMPORTS, "watch-oom", "--once", *kill]
    command += [f"--cgroup-root={mount}", f"--config={config}"]
    command += [f"--{name}={tmp_path / name}" for name in ("textfile", "actions", "record")]
    output = subprocess.check_output(command, text=True, timeout=120)
    assert output.splitlines()[-1] == "1 []"


def test_watcher_collects_garbage_promptly(mount: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    uncollected = []

    def create_garbage(*_args: object, **_kwargs: object) -> None:
        gc.collect()
        for _ in range(20_000):
            cycle: list[object] = []
            cycle.append(cycle)
        uncollected.append(gc.collect())

    monkeypatch.setattr(watch_oom, "watch", create_garbage)
    memqos("watch-oom", "--cgroup-root", mount)
    assert uncollected[0] < 2_000


@pytest.mark.parametrize(
    ("trigger", "code", "verdict"),
    [
        (STALLED, 0, "OK: The OOM trigger did not fire in 2 samples.\n"),
        (
            "1 / int(memory_full_avg10) > 0",
            3,
            "UNKNOWN: The OOM trigger could not be evaluated.\n",
        ),
    ],
)
def test_once_prints_a_verdict_without_any_action(
    trigger: str, code: int, verdict: str, mount: Path, tmp_path: Path
) -> None:
    config = config_file(tmp_path, trigger)
    result = memqos("watch-oom", "--once", "--cgroup-root", mount, "--config", config)
    assert (result.code, result.out) == (code, verdict)
