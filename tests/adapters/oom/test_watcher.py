"""memqos.adapters.oom.watcher: what a watcher decides and does, and what a replay says of that."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest

from memqos.adapters.oom import kill
from memqos.adapters.oom import watcher as watch
from memqos.adapters.oom.reader import read_recording
from memqos.adapters.oom.recorder import Recorder
from memqos.adapters.oom.watcher import Observation, Watcher
from memqos.cgroup import MOUNT
from memqos.oom import detect_layout, parse_config, replay
from memqos.oom.action_log import ActionOutcome
from memqos_cli.output.oom.watch import WatchOutputs


PODS = "kubepods/besteffort"
LARGE, SMALL = f"{PODS}/podlarge", f"{PODS}/podsmall"
SECOND = 10**9
PRESSURE = "".join(
    f"{line} avg10=0.00 avg60=0.10 avg300=0.00 total={{0}}\n" for line in ("some", "full")
)


@pytest.fixture
def mount(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a tree with two pods, of which none is really killed."""
    for path, size in ((LARGE, 9), (SMALL, 5)):
        folder = tmp_path / path
        folder.mkdir(parents=True)
        (folder / "memory.current").write_text(f"{size}\n")
        (folder / "memory.max").write_text("max\n")
        (folder / "cgroup.events").write_text("populated 1\n")
    report = kill.KillReport(outcome=ActionOutcome.KILLED)
    monkeypatch.setattr(watch, "kill_cgroup", lambda _target: report)
    return tmp_path


def make_watcher(mount: Path, trigger: str = "true", ranking: str | None = None) -> Watcher:
    """Make one that kills."""
    config = parse_config(trigger=trigger, ranking=ranking)
    detect = partial(detect_layout, name="talos")
    return Watcher(mount=str(mount), detect=detect, config=config, kill=True)


def run(watcher: Watcher) -> Observation:
    """Run a cycle, and do what it decides."""
    return watcher.act(watcher.observe())


def acted(seen: Observation) -> tuple[str, str]:
    """Return what was done to which cgroup."""
    assert seen.action is not None
    return seen.action.outcome, (seen.action.path or "").removeprefix(f"{MOUNT}/")


@pytest.mark.parametrize("really", [True, False])
def test_not_itself(really: bool, mount: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """When it runs in the largest pod itself, the next one is chosen, by a dry run, too."""
    monkeypatch.setattr(watch, "contains_self", lambda _mount, path: path == LARGE)
    watcher = make_watcher(mount)
    watcher.kill = really
    assert acted(run(watcher)) == ("killed" if really else "dry-run", SMALL)
    (mount / SMALL / "memory.max").write_text("1000\n")
    assert acted(run(watcher)) == ("none", "")


def test_the_victim_is_gone(mount: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """When the chosen cgroup is gone before the kill, another one is chosen in the same cycle."""
    opened = []

    @contextmanager
    def open_target(mount_: str, relative: str, *rest: Any) -> Iterator[kill.KillTarget]:
        opened.append(relative)
        if relative == LARGE:
            (mount / LARGE).rename(mount / "elsewhere")
        with kill.open_target(mount_, relative, *rest) as target:
            yield target

    monkeypatch.setattr(watch, "open_target", open_target)
    assert acted(run(make_watcher(mount))) == ("killed", SMALL)
    assert opened == [LARGE, SMALL]


def test_the_limit_comes_late(mount: Path) -> None:
    """Kubelet sets it after it has made the cgroup: who has one by now is not killed."""

    def hook(_: str) -> None:
        (mount / LARGE / "memory.max").write_text("1000\n")

    watcher = make_watcher(mount)
    watcher.before = hook
    assert acted(run(watcher)) == ("killed", SMALL)


def test_a_limit_that_cannot_be_read(mount: Path) -> None:
    """It is not taken for none when it comes to a kill."""
    (mount / LARGE / "memory.max").unlink()
    seen = run(make_watcher(mount))
    assert acted(seen) == ("gone", LARGE)
    assert seen.action is not None
    assert "its memory.max cannot be read" in str(seen.action.error)


def test_the_cool_down_begins_after_the_kill(mount: Path) -> None:
    """As in Talos, the time that the kill and its hooks took does not count."""
    now = 1000 * SECOND

    def hook(*_: str) -> None:
        nonlocal now
        now += 10 * SECOND

    watcher = make_watcher(mount, 'time_since_trigger > duration("5s")')
    watcher.clock = lambda: now
    watcher.after = hook
    assert acted(run(watcher)) == ("killed", LARGE)
    for seconds, fires in ((0, False), (5, False), (1, True)):
        now += seconds * SECOND
        assert (run(watcher).action is not None) is fires


@pytest.mark.parametrize("xattrs", [True, False])
def test_attributes(xattrs: bool, mount: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They count where that was asked for."""

    def read(folder: str, path: str) -> tuple[str, ...]:
        assert folder == str(mount)
        return ("user.oomd_omit",) if path == LARGE else ()

    monkeypatch.setattr(watch, "read_attributes", read)
    watcher = make_watcher(mount)
    watcher.kill, watcher.xattrs = False, xattrs
    assert acted(run(watcher)) == ("dry-run", SMALL if xattrs else LARGE)


def test_the_action_has_what_the_trigger_read(mount: Path) -> None:
    """Its context has the variables and classes that the trigger looks at, and no others."""
    for path in ("system", "podruntime"):
        (mount / path).mkdir()
        (mount / path / "memory.current").write_text("7\n")
    trigger = "qos_memory_current[System] + qos_memory_current[Podruntime] > 13.0"
    seen = run(make_watcher(mount, trigger))
    assert seen.action is not None
    assert json.loads(seen.action.trigger_context) == {"qos_memory_current": {"3": 7.0, "4": 7.0}}


def test_memory_of_what_is_gone(tmp_path: Path) -> None:
    """Values of thousands of pods that came and went are dropped."""
    watcher = make_watcher(tmp_path, "qos_memory_current[Guaranteed] < 0.0")
    for number in range(3):
        for pod in range(900):
            (tmp_path / f"kubepods/pod{number}-{pod}").mkdir(parents=True)
        watcher.observe()
        for pod in range(900):
            (tmp_path / f"kubepods/pod{number}-{pod}").rmdir()
    assert len(watcher._last.state.previous) < 1_000


TRIGGER = (
    "d_qos_memory_full_total[System] > 100.0 && qos_memory_full_avg10[System] > 3.0"
    ' && time_since_trigger > duration("2s")'
)


def stir(mount: Path, chance: Random, totals: dict[str, int]) -> None:
    """Let every cgroup use some memory and stall some time; pods come and go."""
    for path in ("", "init", "system", "podruntime", PODS, "kubepods/burstable", "kubepods/pod1"):
        (mount / path).mkdir(parents=True, exist_ok=True)
        totals[path] = totals.get(path, 0) + chance.choice((0, 0, 90, 400))
        average = chance.choice(("0.00", "2.99", "7.25"))
        text = PRESSURE.format(totals[path]).replace("avg10=0.00", f"avg10={average}")
        (mount / path / "memory.pressure").write_text(text)
    for pod in (LARGE, SMALL, f"{PODS}/podother"):
        if chance.random() < 0.2 and (mount / pod).exists():
            for file in (mount / pod).iterdir():
                file.unlink()
            (mount / pod).rmdir()
        else:
            (mount / pod).mkdir(exist_ok=True)
            (mount / pod / "memory.current").write_text(f"{chance.randrange(1, 100)}\n")
            (mount / pod / "memory.max").write_text("max\n")


@pytest.mark.parametrize("seed", range(3))
def test_a_replay_decides_the_same(seed: int, mount: Path, tmp_path: Path) -> None:
    """Every variable of every step, every victim, and when the cool-down ends; reloads, too.

    A watcher that does not record reads less, and decides the same.
    """
    chance, now = Random(seed), 5_000 * SECOND + 123_456_789
    totals: dict[str, int] = {}
    recording, plain = make_watcher(mount, TRIGGER), make_watcher(mount, TRIGGER)
    recording.record = True
    recording.clock = plain.clock = lambda: now
    recording.calendar = lambda: 1e9 + now / SECOND
    path = str(tmp_path / "recording.jsonl")
    outputs = WatchOutputs(start_ns=now, stdout_only=False, recorder=Recorder(path, limit=1 << 30))
    observations = []
    for number in range(60):
        if number in (20, 40):
            recording.replace_config(recording.config)
            plain.replace_config(plain.config)
        stir(mount, chance, totals)
        (seen, other) = (recording.observe(), plain.observe())
        assert (other.fired, other.cycle.selection) == (seen.fired, seen.cycle.selection)
        now += chance.randrange(SECOND)  # a kill takes its time
        (seen, other) = (recording.act(seen), plain.act(other))
        outputs.report(seen)
        observations.append(seen)
        now += 500_000_000
    steps = list(replay(recording.config, read_recording(path), layout=recording.detect))
    assert sum(seen.fired for seen in observations) > 3
    for step, seen in zip(steps, observations, strict=True):
        assert dict(step.values) == dict(seen.cycle.values)
        assert step.selection == seen.cycle.selection
        assert step.time == seen.time == 1e9 + seen.time_ns / SECOND


def test_a_reload_makes_no_rate(mount: Path) -> None:
    """What was not read has not grown from 0, nor since it was last read."""
    files = mount / PODS
    (files / "memory.current").write_text("5000000000\n")
    (files / "memory.pressure").write_text(PRESSURE.format(0))
    watcher = make_watcher(mount, "d_qos_memory_full_total[Besteffort] > 1.0")
    assert not watcher.observe().fired
    watcher.replace_config(make_watcher(mount, "d_qos_memory_current[Besteffort] > 1.0").config)
    (files / "memory.pressure").write_text(PRESSURE.format(10**9))
    assert not watcher.observe().fired
    watcher.replace_config(make_watcher(mount, "d_qos_memory_full_total[Besteffort] > 1.0").config)
    assert not watcher.observe().fired
