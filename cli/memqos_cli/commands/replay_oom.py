"""``memqos replay-oom``."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import click
from attrs import evolve

from memqos.adapters.oom.reader import RecordingLimits, read_history
from memqos.errors import InputError
from memqos.oom import CycleOutcome, evaluate_action, lint_variables, replay
from memqos.versions import DEFAULT_TALOS
from memqos_cli.exit_codes import YES
from memqos_cli.options.common import (
    debug_option,
    duration_option,
    file_option,
    output_option,
    require_one_stdin,
    size_option,
)
from memqos_cli.options.oom import (
    GuardOptions,
    Policy,
    layout_options,
    policy_options,
    timed_guard_options,
)
from memqos_cli.output import document
from memqos_cli.output.oom.replay import (
    action_fields,
    action_text,
    replay_fields,
    replay_text,
    sum_up,
)
from memqos_cli.output.plot import PlotFile
from memqos_cli.output.terminal import note, write


@click.command()
@click.argument("recording", type=click.Path(readable=False, allow_dash=True))
@policy_options("config", "talos", "trigger", "ranking", "strict", "swap", "interval_ns")
@file_option("--diff", "compare", help="A second OOMConfig to replay and compare.")
@duration_option(
    "--time-since-trigger",
    help_text="The value of time_since_trigger at the first sample.  [default: never triggered]",
)
@layout_options
@click.option(
    "--sum-children/--no-sum-children",
    default=None,
    help="Add up the cgroups below that of a class, or read that cgroup itself.  [default: "
    "itself, but add up the units of a slice that also holds the container runtime]",
)
@click.option("--follow-kills", is_flag=True, help="Leave each victim out of later samples.")
@timed_guard_options
@size_option("--max-size", help_text="Read at most this much, after unpacking.", default="512Mi")
@click.option(
    "--max-samples",
    type=click.IntRange(min=1),
    default=RecordingLimits().samples,
    show_default=True,
    help="Read at most this many samples.",
)
@click.option("--metrics", is_flag=True, help="Show the trigger's variables at each step.")
@click.option("--plot", type=PlotFile(), metavar="FILE.svg|.html|.png", help="Draw the timeline.")
@output_option()
@debug_option
def command(
    recording: str,
    policy: Policy,
    compare: str | None,
    time_since_trigger: int | None,
    detect: Callable[..., Any],
    sum_children: bool | None,
    follow_kills: bool,
    guarding: GuardOptions,
    max_size: int,
    max_samples: int,
    metrics: bool,
    plot: str | None,
    output: str,
) -> None:
    """Replay a RECORDING: when the trigger fires, which clauses are true, and which pod is killed.

    A recording is JSON Lines, gzipped or not, as "memqos watch-oom --record" writes it. The replay
    does not need the node, and kills nothing. RECORDING can also be a log of actions, from
    "watch-oom --actions" or "talosctl get oomactions -o yaml"; the answer then shows which clauses
    were true.

    \b
    Examples:
      memqos replay-oom storm.jsonl.gz
      memqos replay-oom storm.jsonl.gz --trigger 'memory_full_avg10 > 12.0' --plot storm.svg
      memqos replay-oom storm.jsonl.gz --config now.yaml --diff next.yaml
      talosctl get oomactions -o yaml | memqos replay-oom - --config oom.yaml
    """
    require_one_stdin(recording, policy.config, compare, guarding.preferences)
    if compare is not None and recording == "-":
        raise click.UsageError("--diff needs a recording in a file")
    configs = [policy.require()]
    if compare is not None:
        other = evolve(policy, config=compare, trigger=None, ranking=None, strict=None)
        configs.append(other.require())
    for config in configs:
        for warning in lint_variables(config):
            note(f"warning: {warning.message}")
    run = partial(
        replay,
        layout=partial(detect, summed=sum_children),
        guards=guarding.read(),
        since_trigger_ns=time_since_trigger,
        follow_kills=follow_kills,
    )
    replays = []
    for config in configs:
        source = read_history(recording, RecordingLimits(max_size, max_samples), on_truncated=note)
        if isinstance(source, tuple):
            if plot is not None:
                raise click.UsageError("--plot needs a recording, not a log of actions")
            judged = [(each, [evaluate_action(of, each) for of in configs]) for each in source]
            if output == "text":
                write("".join(action_text(*each) for each in judged))
            else:
                fields = {"actions": [action_fields(*each) for each in judged]}
                write(document.render("OOMActions", fields, output))
            if policy == Policy() and any(
                each[0].outcome is not CycleOutcome.FIRE for _, each in judged
            ):
                note(
                    f"the node has other rules than Talos {DEFAULT_TALOS}: "
                    "see --config and --talos-version"
                )
            return
        shown = output != "text" or plot is not None
        try:
            replays.append(
                sum_up(run(config, source), every=shown, metrics=metrics or plot is not None)
            )
        except InputError as error:
            raise error.locate(source=recording) from None
    if plot is not None:
        from memqos_cli.output.oom.replay_plot import draw

        draw([each.steps for each in replays], plot)
    if output == "text":
        write(replay_text(replays))
    else:
        fields = replay_fields(replays, metrics=metrics, summed=bool(sum_children))
        write(document.render("OOMReplay", fields, output))
    click.get_current_context().exit(YES)
