"""``memqos watch-oom``: run the OOM handler on a live node."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.oom.reader import read_preferences
from memqos.adapters.oom.watcher import PATHS, Watcher, find_mount, require_reloadable
from memqos.adapters.process import SignalClock, has_watchdog, lock_memory, notify
from memqos.errors import MemqosError
from memqos.oom.config import ConfigError, describe_problem
from memqos.versions import DEFAULT_TALOS
from memqos_cli.options.common import (
    cgroup_root_option,
    live_root_option,
    require_distinct_files,
    require_one_stdin,
    verbosity_options,
)
from memqos_cli.options.oom import (
    GuardOptions,
    Policy,
    layout_options,
    policy_options,
    timed_guard_options,
    xattrs_option,
)
from memqos_cli.options.watch import Destinations, Hooks, destination_options, hook_options
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.oom.watch import WatchOutputs, announce
from memqos_cli.output.progress import disable_progress
from memqos_cli.output.results import note_text
from memqos_cli.output.terminal import note


_ONCE_CYCLES = 2  # a rate needs two samples


def watch(
    watcher: Watcher,
    clock: SignalClock,
    outputs: WatchOutputs,
    *,
    reloads: Iterable[Callable[[], None]],
    cycles: int | None,
) -> None:
    """Run one cycle of the OOM handler per interval.

    Stop after `cycles` cycles, or when a signal raises SystemExit.
    """
    tick = outputs.start_ns
    run_cycle = partial(_run_cycle, watcher, clock, outputs)
    uses_watchdog = has_watchdog()
    notify("READY=1")
    while cycles is None or cycles > 0:
        if clock.wait(tick):
            notify(f"RELOADING=1\nMONOTONIC_USEC={clock.now_ns() // 1000}")
            for reload in reloads:
                _run_step(outputs, "reload", reload)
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
        announce(f"cgroup layout changed from {layout} to {watcher.layout.name}")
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
        raise  # the only output is closed: see WatchOutputs.stdout_only
    except Exception as error:  # noqa: BLE001  # exiting would leave the node unprotected
        outputs.warn_once(f"{name} error", f"the {name} failed: {type(error).__name__}: {error}")
    else:
        outputs.warn_once(f"{name} error", None)


def reload_config(watcher: Watcher, policy: Policy) -> None:
    """Reload the OOMConfig. If it is invalid, log the error and keep the previous one."""
    try:
        require_reloadable(policy.config)
        config = policy.read()
    except ConfigError as error:
        for problem in map(describe_problem, error.report.findings):
            announce(f"reload failed; keeping the previous configuration: {problem}")
    except MemqosError as error:
        announce(f"reload failed; keeping the previous configuration: {error}")
    else:
        watcher.replace_config(config)
        announce("reloaded the configuration")
        for item in config.notes:
            announce(f"{policy.config}: {note_text(item)}")


def reload_preferences(watcher: Watcher, name: str) -> None:
    """Reload the kill preferences. If they are invalid, log the error and keep the old ones."""
    try:
        require_reloadable(name)
        preferences = read_preferences(name)
    except MemqosError as error:
        announce(f"reload failed; keeping the previous preferences: {error}")
        return
    watcher.guards = evolve(watcher.guards, preferences=preferences)
    announce("reloaded the preferences")
    for item in watcher.missing_pod_warnings():
        announce(note_text(item))


@click.command(cls=GroupedCommand)
@live_root_option()
@cgroup_root_option
@layout_options
@policy_options("config", "swap")
@click.option("--kill", is_flag=True, help="Kill the victim. Without this option, only report it.")
@click.option(
    "--once", is_flag=True, help="Take two samples, print whether the trigger fired, and exit."
)
@destination_options
@hook_options
@timed_guard_options
@xattrs_option
@click.option(
    "--protect-self/--no-protect-self",
    default=None,
    help="Lock memqos in memory so that it is not paged out. For more protection, the unit "
    "in examples/systemd sets an OOM score and memory.min for memqos.  [default: "
    "enabled if --kill is set]",
)
@verbosity_options
def command(
    host: Host,
    cgroup_root: str | None,
    detect: Callable[..., Any],
    policy: Policy,
    kill: bool,
    once: bool,
    destinations: Destinations,
    hooks: Hooks,
    guard_args: GuardOptions,
    xattrs: bool,
    protect_self: bool | None,
) -> None:
    """Run an OOM policy on a live node, as a dry run by default.

    Each cycle reads memory metrics and evaluates the trigger. If the trigger fires, memqos selects
    a victim. The victim is killed only if --kill is set. SIGHUP reloads the configuration and
    preferences, and SIGTERM stops the watcher. With --layout auto, the watcher can start before
    kubelet.

    With --once, exits 0 if the trigger did not fire, 1 if it fired, and 3 if it could not be
    evaluated.

    \b
    Examples:
      memqos watch-oom --record storm.jsonl
      memqos watch-oom --config oom.yaml --kill --actions /var/lib/memqos/actions.jsonl
      memqos watch-oom --preferences pods.txt --xattrs
      memqos watch-oom --config swap.yaml --swap-variables --record swap.jsonl
    """
    disable_progress()
    inputs = ("--config", policy.config), ("--preferences", guard_args.preferences)
    require_one_stdin(policy.config, guard_args.preferences)
    require_distinct_files(*inputs, *destinations.files())
    context = click.get_current_context()
    # The CLI defers garbage collection to start faster. A daemon would pile up megabytes that way.
    context.call_on_close(partial(gc.set_threshold, *gc.get_threshold()))
    gc.set_threshold(700, 10, 10)
    clock = context.with_resource(SignalClock())
    policy = evolve(policy, talos=DEFAULT_TALOS)  # do not emulate bugs of older Talos versions
    config = policy.require()
    watcher = Watcher(
        mount=find_mount(host, cgroup_root, kill=kill),
        detect=detect,
        config=config,
        guards=guard_args.read(),
        xattrs=xattrs,
        kill=kill,
        record=destinations.record is not None,
        paths={name: host.resolve(name) for name in PATHS},
        clock=clock.now_ns,
        before=hooks.before,
        after=hooks.after,
    )
    for item in watcher.startup_warnings():
        note(note_text(item))
    outputs = destinations.open(context, clock.now_ns(), kill=kill)
    if sys.stdout.isatty() and not kill:
        _prepare_preview(outputs, host, once=once)
    if protect_self is None:
        protect_self = kill
    if protect_self and (problem := lock_memory()):
        note(f"cannot lock memqos in memory: {problem}; raise the memlock limit")
    outputs.start_ns = clock.now_ns()  # startup time is not a missed tick
    context.call_on_close(partial(notify, "STOPPING=1"))
    reloads = [partial(reload_config, watcher, policy)]
    if guard_args.preferences is not None:
        reloads.append(partial(reload_preferences, watcher, guard_args.preferences))
    watch(watcher, clock, outputs, reloads=reloads, cycles=_ONCE_CYCLES if once else None)
    context.exit(outputs.report_verdict(_ONCE_CYCLES, kill=kill))  # only --once gets here


def _prepare_preview(outputs: WatchOutputs, host: Host, *, once: bool) -> None:
    """Make the output show pod names. Call this only for a dry run on a terminal.

    Only dry runs show the names, because reading them could delay a kill.
    """
    from memqos.adapters.node.checkpoint_reader import read_pod_names  # noqa: PLC0415 - slow

    outputs.pod_names = partial(read_pod_names, host)
    if not once:
        note("waiting for the OOM trigger (dry run); press Ctrl-C to stop")
