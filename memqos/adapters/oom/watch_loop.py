"""Run the OOM watcher at each interval, and reload its configuration on request."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from attrs import evolve

from memqos.adapters.oom.watch_outputs import WatchOutputs
from memqos.adapters.oom.watcher import Watcher
from memqos.adapters.process import SignalClock, has_watchdog, notify
from memqos.errors import InputError, MemqosError
from memqos.oom.config import ConfigError, OOMConfig, describe_problem
from memqos.reporting.findings import Note


def watch(
    watcher: Watcher,
    clock: SignalClock,
    outputs: WatchOutputs,
    *,
    reload: Callable[[], Iterable[Note]],
    cycles: int | None,
) -> None:
    """Run one cycle of the OOM handler per interval.

    Stop after `cycles` cycles, or when a signal raises SystemExit. On SIGHUP, call `reload`,
    and log the notes that it returns.
    """
    tick = outputs.start_ns
    run_cycle = partial(_run_cycle, watcher, clock, outputs)
    uses_watchdog = has_watchdog()
    notify("READY=1")
    while cycles is None or cycles > 0:
        if clock.wait(tick):
            notify(f"RELOADING=1\nMONOTONIC_USEC={clock.now_ns() // 1000}")
            _run_step(outputs, "reload", partial(_reload, reload, outputs))
            notify("READY=1")
            tick = min(tick, clock.now_ns() + watcher.config.interval_ns)
            if clock.now_ns() < tick:
                continue
        _run_step(outputs, "cycle", run_cycle)
        if uses_watchdog:
            notify("WATCHDOG=1")
        now = clock.now_ns()
        tick, missed = watcher.next_tick(tick, now)
        if missed:
            outputs.report_missed(missed, now)
        if cycles is not None:
            cycles -= 1


def _run_cycle(watcher: Watcher, clock: SignalClock, outputs: WatchOutputs) -> None:
    layout = watcher.layout.name
    observation = watcher.observe()
    if watcher.layout.name != layout:
        outputs.log(Note(f"cgroup layout changed from {layout} to {watcher.layout.name}"))
    if not observation.fired:
        outputs.report(observation)
        return
    with clock.defer_exit():  # a kill must always be reported
        observation = watcher.act(observation)
        if observation.action is not None:
            outputs.report_action(observation.action)
        outputs.report(observation)


def _run_step(outputs: WatchOutputs, name: str, step: Callable[[], None]) -> None:
    """Run one step of the loop, and log any exception instead of exiting."""
    try:
        step()
    except BrokenPipeError:
        raise  # the only output is closed
    except Exception as error:  # noqa: BLE001  # exiting would leave the node unprotected
        outputs.warn_once(f"{name} error", f"the {name} failed: {type(error).__name__}: {error}")
    else:
        outputs.warn_once(f"{name} error", None)


def _reload(reload: Callable[[], Iterable[Note]], outputs: WatchOutputs) -> None:
    for note in reload():
        outputs.log(note)


def reload_config(watcher: Watcher, name: str | None, read: Callable[[], OOMConfig]) -> list[Note]:
    """Reload the OOMConfig from the file `name`. If it is invalid, keep the previous one."""
    failure = "reload failed; keeping the previous configuration"
    try:
        _require_reloadable(name)
        config = read()
    except ConfigError as error:
        return [Note(f"{failure}: {describe_problem(item)}") for item in error.report.findings]
    except MemqosError as error:
        return [Note(f"{failure}: {error}")]
    watcher.replace_config(config)
    notes = (evolve(note, message=f"{name}: {note.message}") for note in config.notes)
    return [Note("reloaded the configuration"), *notes]


def _require_reloadable(name: str | None) -> None:
    """Raise InputError if an input that was read at startup cannot be read again."""
    if name == "-":
        raise InputError("standard input cannot be read again")
    if name is not None and Path(name).is_fifo():  # it would now be empty, which is valid
        raise InputError("a pipe cannot be read again", source=name)
