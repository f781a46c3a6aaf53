"""Guest script: run watch-oom under memory pressure in each cgroup layout.

Writes one JSON object per scenario to the file `answer`.
"""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from math import isclose
from pathlib import Path
from typing import Any

from memqos.adapters.oom.reader import read_history
from memqos.adapters.oom.recorder import Recorder
from memqos.adapters.oom.watch_outputs import WatchOutputs
from memqos.adapters.oom.watcher import Watcher
from memqos.oom.config import parse_oom_config
from memqos.oom.layout import detect_layout
from memqos.oom.recording import ReplayedSample, replay
from tests.guest.scripts.node import (
    BESTEFFORT,
    MIB,
    MOUNT,
    NODES,
    SAFE_UID,
    SERVICE_ADJ,
    THRESHOLD,
    available_mib,
    clear,
    end,
    make,
    number,
    passes,
    populated,
    prepare_services,
    run,
    serve,
    starve,
    wait_for,
    wait_for_usage,
)


# Timeout in seconds for detecting memory pressure.
TIMEOUT_SECONDS = 60
# Slightly longer than the default trigger's cooldown.
COOLDOWN = 6
# Usage of the protected pod, which exceeds that of the hog.
SAFE_MIB = 450
# Fires when a service stalls, at most once per second.
STALLED = 'd_qos_memory_full_total[System] > 0.0 && time_since_trigger > duration("1s")'


class Watch:
    """A running watch-oom process."""

    def __init__(self, name: str, *options: str) -> None:
        self.actions_file = Path(f"{name}.jsonl")
        self.metrics = Path(f"{name}.prom")
        self.out, self.err = Path(f"{name}.out"), Path(f"{name}.err")
        words = ["memqos", "watch-oom", "--actions", str(self.actions_file)]
        words += ["--textfile", str(self.metrics), *options]
        with self.out.open("w") as out, self.err.open("w") as err:
            # Use a separate process group. The kernel sends SIGHUP to a group with a stopped
            # member when the group becomes orphaned, which an exiting hog process can cause.
            self.process = subprocess.Popen(words, stdout=out, stderr=err, start_new_session=True)

    def ready(self) -> bool:
        """Wait for the watcher's first cycle."""
        return wait_for(lambda: self.metrics.exists() or self.process.poll() is not None, 300)

    def actions(self) -> list[dict[str, Any]]:
        """Return the entries of the action log."""
        if not self.actions_file.exists():
            return []
        return [json.loads(line) for line in self.actions_file.read_text().splitlines()]

    def acted(self, times: int = 1) -> bool:
        """Wait until the watcher has logged a number of actions."""
        return wait_for(lambda: len(self.actions()) >= times)

    def locked_kib(self) -> int:
        """Return the amount of memory that the watcher has locked."""
        return number(f"/proc/{self.process.pid}/status", "VmLck:")

    def stop(self) -> dict[str, Any]:
        """Stop the watcher with SIGTERM."""
        self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(60)
        except subprocess.TimeoutExpired:
            self.process.kill()
            code = self.process.wait()
        return {
            "code": code,
            "out": self.out.read_text(),
            "err": self.err.read_text(),
            "metrics": self.metrics.read_text() if self.metrics.exists() else "",
            "actions": self.actions(),
        }


def provoke(hog: str, watch: Watch) -> bool:
    """Apply memory pressure and return whether the watcher acted.

    The default trigger needs a current and an average stall in one sample, so this retries.
    """
    for _ in range(3):
        starve(hog)
        if wait_for(watch.actions, TIMEOUT_SECONDS):
            return True
        for file in MOUNT.glob("*/memory.pressure"):
            sys.stderr.write(f"{file.parent.name}: {file.read_text()}")
        end(hog)
    return False


def starving(name: str, *, dry_first: bool) -> dict[str, Any]:
    """Exhaust memory until the watcher kills the hog, then check that services recover."""
    node = NODES[name]
    for number_, path in enumerate((*node.others, node.init)):
        run(path, "sleep", f"100{number_}")
    make(node.hog)
    run(f"{node.safe}/main", "memtool", "anon", str(SAFE_MIB))
    wait_for_usage(node.safe, SAFE_MIB)
    watched = [node.hog, node.safe, *node.others, *node.services, node.init]
    protect = ("--protect-uid", SAFE_UID)
    dry = Watch(f"{name}-dry", *protect) if dry_first else None
    kill = Watch(f"{name}-kill", "--kill", *protect)
    serve(node.services)
    answer: dict[str, Any] = {"hog": node.hog, "ready": kill.ready()}
    answer["locked_kib"] = kill.locked_kib()
    if dry is not None:
        answer["dry_ready"] = dry.ready()
        answer["dry_locked_kib"] = dry.locked_kib()
        kill.process.send_signal(signal.SIGSTOP)  # resumed later
        answer["fired"] = provoke(node.hog, dry)
        answer["available_mib"] = available_mib()
        answer["after_dry"] = populated(*watched)
        answer["dry"] = dry.stop()
        kill.process.send_signal(signal.SIGCONT)
        answer["killed"] = wait_for(kill.actions, TIMEOUT_SECONDS)
        if not answer["killed"]:
            end(node.hog)
    if not answer.get("killed"):
        answer["killed"] = provoke(node.hog, kill)
    answer["after_kill"] = populated(*watched)
    time.sleep(COOLDOWN)
    answer["kill"] = kill.stop()
    pass_counts = {path: len(times) for path, times in passes(node.services).items()}
    answer["recovered"] = wait_for(
        lambda: all(
            len(times) > pass_counts[path] + 2 for path, times in passes(node.services).items()
        )
    )
    clear(*{path.partition("/")[0] for path in watched})
    return answer


def mechanics() -> dict[str, Any]:
    """Exercise pod protection and the cooldown with a usage-based trigger."""
    uids = {"2d0f4f3f-9d1c": 100, "6f6b3c1f-0a01": 80, "6f6b3c1f-0a02": 70}
    paths = [f"{BESTEFFORT}{uid.replace('-', '_')}.slice" for uid in uids]
    for path, size in zip(paths, uids.values(), strict=True):
        run(f"{path}/main.scope", "memtool", "anon", str(size))
        wait_for_usage(path, size)
    Path("oom.yaml").write_text(THRESHOLD)
    options = ["--kill", "--config", "oom.yaml", "--protect-uid", next(iter(uids))]
    watch = Watch("mechanics", *options)
    answer: dict[str, Any] = {"paths": paths, "before": populated(*paths)}
    answer["acted"] = watch.ready() and watch.acted(3)
    answer["after"] = populated(*paths)
    answer["kill"] = watch.stop()
    clear("kubepods.slice")
    return answer


def safeguards() -> dict[str, Any]:
    """Rank a static pod and an empty cgroup before an ordinary pod, with and without guards."""
    uids = ("c38cbd92fce41312f3fbdce60510013b", "6f6b3c1f_0b01", "6f6b3c1f_0b02")
    static, empty, ordinary = paths = [f"{BESTEFFORT}{uid}.slice" for uid in uids]
    run(f"{static}/main.scope", "memtool", "anon", "100")
    # The file stays charged to the cgroup after its last process has ended.
    run(f"{empty}/main.scope", "dd", "if=/dev/zero", "of=left", "bs=1M", "count=90")
    run(f"{ordinary}/main.scope", "memtool", "anon", "70")
    for path, size in zip(paths, (100, 90, 70), strict=True):
        wait_for_usage(path, size)
    wait_for(lambda: not populated(empty)[empty])
    Path("oom.yaml").write_text(THRESHOLD)
    answer: dict[str, Any] = {"paths": paths}
    as_talos = ("--no-skip-static-pods", "--no-skip-unpopulated", "--no-skip-unknown-limit")
    for name, options in (("default", ()), ("talos", as_talos)):
        watch = Watch(f"safeguards-{name}", "--kill", "--config", "oom.yaml", *options)
        if watch.ready():
            watch.acted(2)
        answer[name] = {**watch.stop(), "after": populated(*paths)}
    Path("left").unlink()
    clear("kubepods.slice")
    return answer


def is_replayed(name: str, step: ReplayedSample, live: Any) -> bool:
    """Return whether a replay reproduces the watcher's value of a variable.

    The watcher divides a change by the configured interval, and a replay by the recording's.
    """
    value = step.values[name]
    if not name.startswith("d_"):
        return bool(value == live)
    is_by_class = isinstance(live, Mapping)
    rates = [(value[key], live[key]) for key in live] if is_by_class else [(value, live)]
    return all(
        isclose(rate * step.spacing_ns / step.interval_ns, live_rate, abs_tol=1e-6)
        for rate, live_rate in rates
    )


def replayed() -> dict[str, Any]:
    """Record cycles while a service stalls, and compare them with their replay."""
    config = parse_oom_config(trigger=STALLED, interval_ns=100_000_000)
    make("system.slice/stalled.service")
    victim = f"{BESTEFFORT}01.slice"
    run(f"{victim}/main.scope", "sleep", "1000")
    watcher = Watcher(
        mount=str(MOUNT), detect=detect_layout, config=config, kill=True, record=True
    )
    outputs = WatchOutputs(
        start_ns=time.monotonic_ns(), log=print, show_action=print, format_metrics=str
    )
    outputs.recorder = Recorder("replayed.jsonl", limit=1 << 30)
    (MOUNT / "system.slice/stalled.service/memory.high").write_text(str(24 * MIB))
    run("system.slice/stalled.service", "memtool", "hot", "64", "50", adj=SERVICE_ADJ)
    cycles = []

    def kills() -> bool:
        seen = watcher.act(watcher.observe())
        outputs.report(seen)
        cycles.append(seen.cycle)
        return seen.action is not None and seen.action.outcome == "killed"

    killed = wait_for(kills)
    for _ in range(5):
        kills()
    samples = read_history("replayed.jsonl")
    assert not isinstance(samples, tuple)
    steps = list(replay(config, samples))
    different = [
        name
        for step, cycle in zip(steps, cycles, strict=True)
        for name in step.values
        if not is_replayed(name, step, cycle.values[name])
    ]
    fires = [
        [each.outcome == "fire" for each in (step, cycle)]
        for step, cycle in zip(steps, cycles, strict=True)
    ]
    clear("system.slice", "kubepods.slice")
    return {"killed": killed, "different": different, "fires": fires}


SCENARIOS: Mapping[str, Callable[[], dict[str, Any]]] = {
    "replayed": replayed,
    "mechanics": mechanics,
    "safeguards": safeguards,
    "talos": lambda: starving("talos", dry_first=True),
    "cgroupfs": lambda: starving("cgroupfs", dry_first=False),
    "systemd": lambda: starving("systemd", dry_first=False),
}


def main(*names: str) -> None:
    """Run the scenarios named on the command line."""
    prepare_services()
    answer: dict[str, Any] = {}
    for name in names:
        start = time.monotonic()
        answer[name] = SCENARIOS[name]()
        sys.stdout.write(f"{name}: {time.monotonic() - start:.1f} s\n")
        sys.stdout.flush()
        Path("answer").write_text(json.dumps(answer))
    answer["oom_kills"] = number("/proc/vmstat", "oom_kill")
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main(*sys.argv[1:])
