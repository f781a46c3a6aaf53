"""Tests for replaying recordings, including recordings from real kernels."""

import gzip
import json
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos.cgroup.paths import MOUNT
from memqos.errors import InputError
from memqos.oom.candidates import Guards
from memqos.oom.config import parse_oom_config
from memqos.oom.layout import detect_layout
from memqos.oom.recording import ReplayedSample, replay
from memqos.oom.replay_summary import summarize
from memqos.oom.samples import Sample, parse_sample


RECORDINGS = Path(__file__).parents[2] / "data" / "recordings"
TALOS = detect_layout((), "talos")


@cache
def samples(name: str) -> tuple[Sample, ...]:
    """Read a recording."""
    text = gzip.decompress((RECORDINGS / f"{name}.jsonl.gz").read_bytes()).decode()
    return tuple(parse_sample(json.loads(line)) for line in text.splitlines())


def run(
    name: str, *, summed: bool = False, trigger: str | None = None, **options: Any
) -> list[ReplayedSample]:
    """Replay a recording with the defaults."""
    layout = detect_layout((), "talos", summed=summed or None)
    config = parse_oom_config(trigger=trigger)
    return list(replay(config, samples(name), layout=lambda _: layout, **options))


def fires(steps: list[ReplayedSample]) -> list[int]:
    """Return the numbers of the samples in which the trigger fires."""
    return [k for k, step in enumerate(steps) if step.fired]


@pytest.mark.parametrize(
    ("name", "expected", "summed"),
    [
        ("quiet", [], []),
        ("starve-classic", [33], [33, 47]),
        ("starve-mglru", [42], [30, 42]),
        ("mglru-silent", [], []),
        ("limited", [], []),
    ],
)
def test_real_recording_triggers_at_the_known_samples(
    name: str, expected: list[int], summed: list[int]
) -> None:
    assert fires(run(name)) == expected
    assert fires(run(name, summed=True)) == summed


def test_second_trigger_soon_after_a_kill_gets_a_note() -> None:
    summary = summarize(run("starve-classic", summed=True))
    assert summary.outcomes["fire"] == 2
    assert "1 time and selected a pod that would already have been killed" in str(
        summary.report.notes
    )
    followed = summarize(run("starve-classic", summed=True, follow_kills=True))
    first, second = followed.victims
    assert first != second
    assert f"{Path(second).name} may be unnecessary" in str(followed.report.notes)
    assert summarize(run("starve-classic")).report.notes == ()


def test_starved_node_without_a_trigger_gets_a_note() -> None:
    (note,) = summarize(run("mglru-silent")).report.notes
    assert "did not fire" in note.message
    assert summarize(run("quiet")).report.notes == ()


@pytest.mark.parametrize(
    ("trigger", "blames_kernel"),
    [
        ("false", False),
        ("qos_memory_current[System] < 0.0", False),
        ("memory_full_avg10 > 100.0", True),
    ],
)
def test_kernel_is_blamed_only_if_the_trigger_reads_pressure(
    trigger: str, blames_kernel: bool
) -> None:
    (note,) = summarize(run("mglru-silent", trigger=trigger)).report.notes
    assert ("MGLRU" in note.message) is blames_kernel


def test_failed_cycles_do_not_count_as_missed_shortages() -> None:
    failing = "1 / int(memory_full_avg300 * 0.0) > 0"
    assert summarize(run("mglru-silent", trigger=failing)).report.notes == ()


def test_follow_kills_never_selects_a_victim_twice() -> None:
    always = "memory_full_avg10 >= 0.0"
    victims = summarize(run("quiet", trigger=always)).victims
    followed = summarize(run("quiet", trigger=always, follow_kills=True)).victims
    assert len(set(victims)) < len(victims)
    assert len(set(followed)) == len(followed) > 1


def test_time_since_trigger_advances_from_its_initial_value() -> None:
    steps = run("quiet", since_trigger_ns=3 * 10**9, trigger='time_since_trigger > duration("5s")')
    start = samples("quiet")[0].seconds
    first = fires(steps)[0]
    assert samples("quiet")[first].seconds - start > 2
    assert samples("quiet")[first - 1].seconds - start <= 2


@pytest.mark.parametrize(
    ("document", "path"),
    [
        ([], "$"),
        ({"tree": {}}, "$.t"),
        ({"t": 1}, "$.tree"),
        ({"t": "1", "tree": {}}, "$.t"),
        ({"t": True, "tree": {}}, "$.t"),
        ({"t": 1, "tree": {"a": {"f": 1}}}, "$.tree.a.f"),
        ({"t": 1, "tree": {"a": []}}, "$.tree.a"),
        ({"t": 1, "tree": {}, "proc": []}, "$.proc"),
        ({"t": float("nan"), "tree": {}}, "$.t"),
        ({"t": float("inf"), "tree": {}}, "$.t"),
        ({"t": 10**400, "tree": {}}, "$.t"),
        ({"t": 1e308, "tree": {}}, "$.t"),
        ({"t": -1e300, "tree": {}}, "$.t"),
        ({"t": 1.01e12, "tree": {}}, "$.t"),
        ({"t": 1, "tree": {}, "time": "2026"}, "$.time"),
        ({"t": 1, "tree": {}, "time": -1}, "$.time"),
        ({"t": 1, "tree": {}, "time": 1e12}, "$.time"),
    ],
)
def test_malformed_sample_reports_its_json_path(document: object, path: str) -> None:
    with pytest.raises(InputError) as raised:
        parse_sample(document)
    assert raised.value.path == path


def test_absolute_cgroup_paths_become_relative() -> None:
    for mount in (MOUNT, f"/host{MOUNT}"):
        tree = {f"{mount}{path}": {"memory.max": ""} for path in ("", "/kubepods/besteffort/pod1")}
        assert [*parse_sample({"t": 0, "tree": tree}).tree] == ["", "kubepods/besteffort/pod1"]


def test_step_back_in_time_resets_the_cooldown() -> None:
    recording = [parse_sample({"t": t, "tree": {}}) for t in (900, 0, 3, 6)]
    config = parse_oom_config(trigger='time_since_trigger > duration("5s")')
    steps = list(replay(config, recording, layout=lambda _: TALOS))
    assert fires(steps) == [0, 1, 3]
    assert "again" not in str(summarize(steps).report.notes)  # nobody was killed


def test_samples_in_reverse_order_are_rejected() -> None:
    recording = [parse_sample({"t": t, "tree": {}}) for t in (3, 2, 1)]
    with pytest.raises(InputError, match="sort them oldest first"):
        list(replay(parse_oom_config(), recording, layout=lambda _: TALOS))


def test_extreme_timestamps_replay_without_errors() -> None:
    recording = [parse_sample({"t": t, "tree": {}}) for t in (-1e12, 1e12)]
    config = parse_oom_config(trigger='time_since_trigger > duration("1s")')
    steps = list(replay(config, recording, layout=lambda _: TALOS, since_trigger_ns=0))
    assert [step.error for step in steps] == [None, None]
    assert fires(steps) == [1]


def test_old_recording_with_swap_files_still_replays() -> None:
    tree = {
        "kubepods/besteffort/pod1": {"memory.current": "9\n", "memory.swap.current": "3\n"},
        "kubepods/besteffort/pod2": {"memory.current": "5\n", "memory.swap.current": "50\n"},
    }
    sample = parse_sample({"t": 0, "tree": tree, "proc": {"proc/meminfo": "SwapFree: 1 kB\n"}})
    steps = replay(parse_oom_config(trigger="true"), [sample], layout=lambda _: TALOS)
    assert summarize(steps).victims == ("/sys/fs/cgroup/kubepods/besteffort/pod1",)


def test_layout_is_redetected_unless_it_becomes_ambiguous() -> None:
    files = {"memory.current": "1\n", "memory.max": "max\n"}
    slices = {"system.slice": files, "init.scope": files}
    pod = "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-podx.slice"
    trees = (slices, {**slices, "kubepods.slice": files, pod: files}, {pod: files, "kubepods": {}})
    recording = [Sample(float(t), tree, {}) for t, tree in enumerate(trees)]
    config = parse_oom_config(trigger="true")
    steps = list(replay(config, recording))
    assert [step.layout.name for step in steps] == ["cgroupfs", "systemd", "systemd"]
    assert summarize(steps).victims == (f"/sys/fs/cgroup/{pod}",) * 2


@pytest.mark.parametrize(
    ("files", "trigger", "expected"),
    [
        ({"memory.current": "1\n"}, None, "PSI is off"),
        ({"memory.current": "1\n"}, "qos_memory_current[System] < 0.0", "conditions were not met"),
        ({"memory.pressure": "garbled"}, None, "MGLRU"),
    ],
)
def test_missed_shortage_gets_exactly_one_explanation(
    files: dict[str, str], trigger: str | None, expected: str
) -> None:
    meminfo = {"proc/meminfo": "MemTotal: 1000 kB\nMemAvailable: 1 kB\n"}
    tree = dict.fromkeys(("", "system", "podruntime", "kubepods/besteffort"), files)
    steps = replay(parse_oom_config(trigger=trigger), [Sample(0.0, tree, meminfo)])
    report = summarize(steps).report
    (note,) = (*report.unchecked, *report.notes)
    assert expected in note.message


@pytest.mark.parametrize(
    ("enabled", "expected"),
    [("0x0007\n", "MGLRU is on"), ("0x0000\n", "stayed below"), (None, "if MGLRU is on")],
)
def test_missed_shortage_note_follows_the_recorded_mglru_state(
    enabled: str | None, expected: str
) -> None:
    proc = {"proc/meminfo": "MemTotal: 1000 kB\nMemAvailable: 1 kB\n"}
    proc |= {"sys/kernel/mm/lru_gen/enabled": enabled} if enabled else {}
    files = {"memory.pressure": "garbled"}
    tree = dict.fromkeys(("system", "podruntime", "kubepods"), files)
    (note,) = summarize(replay(parse_oom_config(), [Sample(0.0, tree, proc)])).report.notes
    assert expected in note.message


def test_enough_available_memory_prevents_the_kill() -> None:
    meminfo = {"proc/meminfo": "MemTotal: 1000 kB\nMemAvailable: 500 kB\n"}
    files = {"memory.current": "1\n", "memory.max": "max\n"}
    recording = [Sample(0.0, {"kubepods/besteffort/pod1": files}, meminfo)]
    for floor, victims in ((500 * 1024, 0), (500 * 1024 + 1, 1), (None, 1)):
        (step,) = replay(
            parse_oom_config(trigger="true"), recording, guards=Guards(available_bytes=floor)
        )
        assert (step.fired, step.is_inhibited) == (True, not victims)
        assert len(summarize([step]).victims) == victims


@pytest.mark.parametrize(
    ("trigger", "interval", "differs"),
    [
        ("d_memory_full_total > 1.0", "500ms", False),
        ("d_memory_full_total > 1.0", "5s", True),
        ("d_memory_full_total > 1.0", "50ms", True),
        ("memory_full_avg10 > 1.0", "5s", True),
    ],
)
def test_interval_mismatch_notes_that_times_are_inexact(
    trigger: str, interval: str, differs: bool
) -> None:
    files = {"memory.pressure": "garbled"}
    tree = dict.fromkeys(("", "system", "podruntime", "kubepods/besteffort"), files)
    fields = {"triggerExpression": trigger, "sampleInterval": interval}
    config = parse_oom_config([{"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}])
    notes = summarize(replay(config, [Sample(n / 2, tree, {}) for n in range(5)])).report.notes
    assert ["only as exact" in note.message for note in notes] == ([True] if differs else [])


@pytest.mark.parametrize("has_peak", [True, False])
def test_ranking_by_peak_gets_a_note_only_if_the_node_lacks_the_file(has_peak: bool) -> None:
    files = {"memory.current": "1\n", **({"memory.peak": "2\n"} if has_peak else {})}
    sample = evolve(samples("quiet")[0], tree={"kubepods/besteffort/poda": files})
    config = parse_oom_config(ranking="double(memory_peak.orValue(0u))")

    notes = summarize(replay(config, [sample], layout=lambda _: TALOS)).report.notes

    assert any("memory.peak" in note.message for note in notes) is not has_peak
