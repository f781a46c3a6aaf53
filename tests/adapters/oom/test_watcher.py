"""Tests for the watcher's decisions, and for their agreement with a replay."""

import json
import os
import shutil
from functools import partial
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
from attrs import evolve

from memqos.adapters.oom import kill
from memqos.adapters.oom import watcher as watch
from memqos.adapters.oom.reader import read_history, read_layout
from memqos.adapters.oom.recorder import Recorder
from memqos.adapters.oom.watch_outputs import WatchOutputs
from memqos.adapters.oom.watcher import Observation, Watcher
from memqos.cgroup.paths import MOUNT
from memqos.cgroup.tree import TreeFiles
from memqos.errors import HostIOError
from memqos.oom.action_log import ActionOutcome
from memqos.oom.config import parse_oom_config
from memqos.oom.layout import detect_layout
from memqos.oom.recording import replay


PODS = "kubepods/besteffort"
LARGE, SMALL = f"{PODS}/podlarge", f"{PODS}/podsmall"
SECOND = 10**9
PRESSURE = "".join(
    f"{line} avg10=0.00 avg60=0.10 avg300=0.00 total={{0}}\n" for line in ("some", "full")
)


@pytest.fixture
def mount(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a tree with two pods, and stub out the kill."""
    for path, size in ((LARGE, 9), (SMALL, 5)):
        directory = tmp_path / path
        directory.mkdir(parents=True)
        (directory / "memory.current").write_text(f"{size}\n")
        (directory / "memory.max").write_text("max\n")
        (directory / "cgroup.events").write_text("populated 1\n")
    report = kill.KillReport(outcome=ActionOutcome.KILLED)
    monkeypatch.setattr(watch, "kill_cgroup", lambda _target: report)
    return tmp_path


def make_watcher(mount: Path, trigger: str = "true", ranking: str | None = None) -> Watcher:
    """Create a watcher with kills enabled."""
    config = parse_oom_config(trigger=trigger, ranking=ranking)
    detect = partial(detect_layout, name="talos")
    return Watcher(mount=str(mount), detect=detect, config=config, kill=True)


def run(watcher: Watcher) -> Observation:
    """Run one cycle, including its action."""
    return watcher.act(watcher.observe())


def action_summary(observation: Observation) -> tuple[str, str]:
    """Return the action's outcome and the victim's relative path."""
    assert observation.action is not None
    return observation.action.outcome, (observation.action.path or "").removeprefix(f"{MOUNT}/")


@pytest.mark.parametrize("kills", [True, False])
def test_watcher_skips_its_own_cgroup(kills: bool, mount: Path) -> None:
    (mount / LARGE / "cgroup.procs").write_text(f"{os.getpid()}\n")
    watcher = make_watcher(mount)
    watcher.kill = kills
    assert action_summary(run(watcher)) == ("killed" if kills else "dry-run", SMALL)
    (mount / SMALL / "memory.max").write_text("1000\n")
    assert action_summary(run(watcher)) == ("none", "")


@pytest.mark.parametrize("record", [True, False])
def test_guest_of_a_new_pool_is_killed_without_its_neighbor(
    record: bool, mount: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "kill_cgroup", kill.kill_cgroup)
    monkeypatch.setattr(kill, "_wait_until_empty", lambda *_: True)
    watcher = make_watcher(mount, ranking="double(memory_current.orValue(0u))")
    watcher.replace_config(evolve(watcher.config, strict=False))
    watcher.record = record
    parent = "virtualmachines.partition"
    pool = f"{parent}/shared.partition"
    for path, size in ((parent, 900), (pool, 900), (f"{pool}/a", 400), (f"{pool}/b", 500)):
        shutil.copytree(mount / SMALL, mount / path)
        (mount / path / "memory.current").write_text(f"{size}\n")
        (mount / path / "cgroup.kill").touch()

    assert action_summary(run(watcher)) == ("killed", f"{pool}/b")

    written = [file for file in mount.rglob("cgroup.kill") if file.read_text()]
    assert written == [mount / pool / "b" / "cgroup.kill"]


def test_removed_victim_is_replaced_in_the_same_cycle(mount: Path) -> None:
    watcher = make_watcher(mount)
    observation = watcher.observe()
    assert observation.cycle.selection is not None
    assert observation.cycle.selection.victim is not None
    assert observation.cycle.selection.victim.path.endswith(LARGE)

    (mount / LARGE).rename(mount / "elsewhere")

    assert action_summary(watcher.act(observation)) == ("killed", SMALL)


@pytest.mark.parametrize("is_small_killable", [True, False])
def test_next_candidate_is_tried_after_a_failed_kill(
    mount: Path, monkeypatch: pytest.MonkeyPatch, is_small_killable: bool
) -> None:
    kill_cgroup = Mock(wraps=kill.kill_cgroup)
    monkeypatch.setattr(watch, "kill_cgroup", kill_cgroup)
    monkeypatch.setattr(kill, "_wait_until_empty", lambda *_: True)
    (mount / LARGE / "cgroup.kill").mkdir()
    (Path.touch if is_small_killable else Path.mkdir)(mount / SMALL / "cgroup.kill")
    watcher = make_watcher(mount)
    for _ in range(2):
        observation = run(watcher)
        assert action_summary(observation) == ("killed" if is_small_killable else "failed", SMALL)
        assert observation.action is not None
        assert LARGE in str(observation.action.error)
    attempts = [call.args[0].path for call in kill_cgroup.call_args_list]
    assert [Path(path).name for path in attempts] == ["podlarge", "podsmall"] * 2


def test_victim_that_is_slow_to_exit_is_the_only_one_in_its_cycle(
    mount: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "kill_cgroup", kill.kill_cgroup)
    monkeypatch.setattr(kill, "_WAIT_SECONDS", 0)
    files = [mount / path / "cgroup.kill" for path in (LARGE, SMALL)]
    for file in files:
        file.touch()
    assert action_summary(run(make_watcher(mount))) == ("failed", LARGE)
    assert [file.read_text() for file in files] == ["1", ""]


def test_victim_that_gains_a_limit_is_spared(mount: Path) -> None:
    watcher = make_watcher(mount)
    observation = watcher.observe()

    (mount / LARGE / "memory.max").write_text("1000\n")

    assert action_summary(watcher.act(observation)) == ("killed", SMALL)


def test_victim_with_an_unreadable_limit_is_spared(mount: Path) -> None:
    (mount / LARGE / "memory.max").unlink()
    observation = run(make_watcher(mount))
    assert action_summary(observation) == ("gone", LARGE)
    assert observation.action is not None
    assert "its memory.max cannot be read" in str(observation.action.error)


def test_cooldown_starts_after_the_kill(mount: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = 1000 * SECOND

    def kill_slowly(_target: object) -> kill.KillReport:
        nonlocal now
        now += 10 * SECOND
        return kill.KillReport(outcome=ActionOutcome.KILLED)

    watcher = make_watcher(mount, 'time_since_trigger > duration("5s")')
    watcher.clock = lambda: now
    monkeypatch.setattr(watch, "kill_cgroup", kill_slowly)
    assert action_summary(run(watcher)) == ("killed", LARGE)
    for seconds, fires in ((0, False), (5, False), (1, True)):
        now += seconds * SECOND
        assert (run(watcher).action is not None) is fires


def test_candidates_are_read_only_when_the_trigger_fires(
    mount: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cgroups_read: set[str] = set()

    def record_read(*arguments: Any, **options: Any) -> TreeFiles:
        tree = read_layout(*arguments, **options)
        cgroups_read.update(tree)
        return tree

    monkeypatch.setattr(watch, "read_layout", record_read)
    watcher = make_watcher(mount, "memory_full_total > 0.0")

    (mount / "memory.pressure").write_text(PRESSURE.format(0))
    assert not run(watcher).fired
    assert cgroups_read.isdisjoint({LARGE, SMALL})

    (mount / "memory.pressure").write_text(PRESSURE.format(1))
    assert run(watcher).fired
    assert cgroups_read >= {LARGE, SMALL}


def test_failed_read_of_candidates_does_not_start_the_cooldown(
    mount: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    watcher = make_watcher(mount, 'time_since_trigger > duration("1h")')
    with monkeypatch.context() as patch:
        metrics_then_error = [{}, HostIOError(str(mount), "out of memory")]
        patch.setattr(watch, "read_layout", Mock(side_effect=metrics_then_error))
        with pytest.raises(HostIOError):
            watcher.observe()

    assert action_summary(run(watcher)) == ("killed", LARGE)


def test_action_context_has_only_the_trigger_inputs(mount: Path) -> None:
    for path in ("system", "podruntime"):
        (mount / path).mkdir()
        (mount / path / "memory.current").write_text("7\n")
    trigger = "qos_memory_current[System] + qos_memory_current[Podruntime] > 13.0"
    observation = run(make_watcher(mount, trigger))
    assert observation.action is not None
    assert json.loads(observation.action.trigger_context) == {
        "qos_memory_current": {"3": 7.0, "4": 7.0}
    }


def test_state_of_deleted_pods_is_discarded(tmp_path: Path) -> None:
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


def randomize_tree(mount: Path, rng: Random, totals: dict[str, int]) -> None:
    """Randomize usage and pressure, and add or remove pods."""
    for path in ("", "init", "system", "podruntime", PODS, "kubepods/burstable", "kubepods/pod1"):
        (mount / path).mkdir(parents=True, exist_ok=True)
        totals[path] = totals.get(path, 0) + rng.choice((0, 0, 90, 400))
        average = rng.choice(("0.00", "2.99", "7.25"))
        text = PRESSURE.format(totals[path]).replace("avg10=0.00", f"avg10={average}")
        (mount / path / "memory.pressure").write_text(text)
    for pod in (LARGE, SMALL, f"{PODS}/podother"):
        if rng.random() < 0.2 and (mount / pod).exists():
            for file in (mount / pod).iterdir():
                file.unlink()
            (mount / pod).rmdir()
        else:
            (mount / pod).mkdir(exist_ok=True)
            (mount / pod / "memory.current").write_text(f"{rng.randrange(1, 100)}\n")
            (mount / pod / "memory.max").write_text("max\n")


@pytest.mark.parametrize("seed", range(3))
def test_replay_and_nonrecording_watcher_match_a_recording_watcher(
    seed: int, mount: Path, tmp_path: Path
) -> None:
    rng, now = Random(seed), 5_000 * SECOND + 123_456_789
    totals: dict[str, int] = {}
    recording, plain = make_watcher(mount, TRIGGER), make_watcher(mount, TRIGGER)
    recording.record = True
    recording.clock = plain.clock = lambda: now
    recording.wall_clock = lambda: 1e9 + now / SECOND
    path = str(tmp_path / "recording.jsonl")
    outputs = WatchOutputs(
        start_ns=now,
        log=print,
        show_action=print,
        format_metrics=str,
        recorder=Recorder(path, limit=1 << 30),
    )
    observations = []
    for number in range(60):
        if number in (20, 40):
            recording.replace_config(recording.config)
            plain.replace_config(plain.config)
        randomize_tree(mount, rng, totals)
        (observation, other) = (recording.observe(), plain.observe())
        assert (other.fired, other.cycle.selection) == (
            observation.fired,
            observation.cycle.selection,
        )
        if observation.fired:
            now += rng.randrange(SECOND)  # a kill takes its time
        (observation, other) = (recording.act(observation), plain.act(other))
        outputs.report(observation)
        observations.append(observation)
        now += 500_000_000
    samples = read_history(str(path))
    assert not isinstance(samples, tuple)
    steps = list(replay(recording.config, samples, layout=recording.detect))
    assert sum(observation.fired for observation in observations) > 3
    for step, observation in zip(steps, observations, strict=True):
        assert dict(step.values) == dict(observation.cycle.values)
        assert step.selection == observation.cycle.selection
        assert step.time == observation.time == 1e9 + observation.time_ns / SECOND


def test_reload_does_not_cause_a_false_rate(mount: Path) -> None:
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


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Create the cgroups of a systemd node where kubelet has not started."""
    for name in ("init.scope", "system.slice"):
        (tmp_path / "mount" / name).mkdir(parents=True)
    return tmp_path / "mount"


def make_layout_watcher(node: Path, name: str = "auto") -> Watcher:
    """Create a recording watcher with the named layout."""
    detect = partial(detect_layout, name=name)
    return Watcher(mount=str(node), detect=detect, config=parse_oom_config(), record=True)


def test_layout_is_kept_when_detection_fails(node: Path) -> None:
    (node / "kubepods.slice").mkdir()
    watcher = make_layout_watcher(node)
    (node / "kubepods").mkdir()
    watcher.observe()
    assert watcher.layout.name == "systemd"
    node.rename(node.with_name("gone"))
    watcher.observe()
    assert watcher.layout.name == "systemd"


def test_explicit_layout_ignores_the_other_driver(node: Path) -> None:
    watcher = make_layout_watcher(node, "cgroupfs")
    (node / "kubepods.slice").mkdir()
    watcher.observe()
    assert watcher.layout.name == "cgroupfs"


def test_ranking_by_peak_warns_at_startup_without_the_file(mount: Path) -> None:
    watcher = make_watcher(mount, ranking="double(memory_peak.orValue(0u))")
    assert "memory.peak" in str(list(watcher.startup_warnings()))
    (mount / LARGE / "memory.peak").write_text("9\n")
    assert "memory.peak" not in str(list(watcher.startup_warnings()))
