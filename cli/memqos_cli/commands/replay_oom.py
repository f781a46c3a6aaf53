"""The ``memqos replay-oom`` command."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import click
from attrs import evolve

from memqos import serialize
from memqos.adapters.oom.reader import RecordingLimits, read_history
from memqos.errors import InputError
from memqos.oom import (
    ActionRecord,
    CycleOutcome,
    OOMConfig,
    evaluate_action,
    lint_variables,
    replay,
)
from memqos.versions import DEFAULT_TALOS
from memqos_cli.exit_codes import OK
from memqos_cli.options.common import (
    duration_option,
    file_option,
    output_option,
    require_one_stdin,
    require_rereadable,
    size_option,
    verbosity_options,
)
from memqos_cli.options.oom import (
    GuardOptions,
    Policy,
    layout_options,
    policy_options,
    timed_guard_options,
)
from memqos_cli.options.pod_names import load_pod_names, pod_names_option
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.oom.replay import (
    action_fields,
    actions_text,
    collect_replay,
    replay_fields,
    replay_text,
)
from memqos_cli.output.oom.replay_plot import draw
from memqos_cli.output.plot import PlotFile
from memqos_cli.output.progress import progress
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@click.argument("recording", type=click.Path(readable=False, allow_dash=True))
@pod_names_option
@policy_options("config", "talos", "trigger", "ranking", "strict", "swap", "interval_ns")
@file_option("--diff", help="A second OOMConfig to replay and compare.")
@duration_option(
    "--time-since-trigger",
    help_text="The value of time_since_trigger at the first sample.  [default: never triggered]",
)
@layout_options
@click.option(
    "--sum-children/--no-sum-children",
    default=None,
    help="Calculate each QoS class's pressure from its child cgroups.  [default: detected]",
)
@click.option(
    "--follow-kills",
    is_flag=True,
    help="After a simulated kill, remove the victim's cgroup from later samples.",
)
@timed_guard_options
@size_option(
    "--max-size", help_text="Maximum size of the decompressed recording.", default="512Mi"
)
@click.option(
    "--max-samples",
    type=click.IntRange(min=1),
    default=RecordingLimits().samples,
    show_default=True,
    help="Maximum number of samples in the recording.",
)
@click.option(
    "--metrics",
    is_flag=True,
    help="Include the values of all trigger variables in JSON and YAML output.",
)
@click.option(
    "--plot",
    type=PlotFile(),
    metavar="FILE.svg|.html|.png",
    help="Also save a plot of the timeline. Requires matplotlib.",
)
@output_option("wide")
@verbosity_options
def command(
    recording: str,
    filenames: tuple[str, ...],
    policy: Policy,
    diff: str | None,
    time_since_trigger: int | None,
    detect: Callable[..., Any],
    sum_children: bool | None,
    follow_kills: bool,
    guard_args: GuardOptions,
    max_size: int,
    max_samples: int,
    metrics: bool,
    plot: str | None,
    output: str,
) -> None:
    """Test an OOM policy against a recording of memory pressure.

    Shows when the trigger would fire and which pod would be killed. RECORDING is a file from
    "memqos watch-oom --record", optionally gzipped. It can also be an action log from
    "watch-oom --actions" or "talosctl get oomactions -o yaml". For an action log, the command
    shows why the trigger fired.

    \b
    Examples:
      memqos replay-oom storm.jsonl.gz -f pods.json
      memqos replay-oom storm.jsonl.gz --trigger 'memory_full_avg10 > 12.0' --plot storm.svg
      memqos replay-oom storm.jsonl.gz --config now.yaml --diff next.yaml
      talosctl get oomactions -o yaml | memqos replay-oom - --config oom.yaml
    """
    require_one_stdin(recording, *filenames, policy.config, diff, guard_args.preferences)
    if diff is not None:
        require_rereadable(recording)
    pod_names = load_pod_names(filenames)
    configs = [policy.require()]
    if diff is not None:
        other = evolve(policy, config=diff, trigger=None, ranking=None, strict=None)
        configs.append(other.require())
    for config in configs:
        for warning in lint_variables(config):
            note(f"warning: {warning.message}. {warning.fix}")
    run = partial(
        replay,
        layout=partial(detect, summed=sum_children),
        guards=guard_args.read(),
        since_trigger_ns=time_since_trigger,
        follow_kills=follow_kills,
    )
    replays = []
    for config in configs:
        source = read_history(recording, RecordingLimits(max_size, max_samples), on_truncated=note)
        if isinstance(source, tuple):
            if plot is not None:
                raise click.UsageError("--plot needs a recording, not an action log")
            _replay_actions(source, configs, pod_names, output, uses_defaults=policy == Policy())
            return
        keep_all = output in ("json", "yaml") or plot is not None
        try:
            steps = progress(run(config, source), "Replaying")
            replays.append(collect_replay(steps, keep_all=keep_all, metrics=metrics or bool(plot)))
        except InputError as error:
            raise error.locate(source=recording) from None
    if plot is not None:
        draw([result.steps for result in replays], pod_names, plot)
    if output in ("text", "wide"):
        write(replay_text(replays, pod_names, talos=policy.talos_label, is_wide=output == "wide"))
    else:
        fields = replay_fields(replays, metrics=metrics, summed=bool(sum_children))
        write(document.render(serialize.document("OOMReplay", fields), output))
    click.get_current_context().exit(OK)


def _replay_actions(
    actions: Sequence[ActionRecord],
    configs: Sequence[OOMConfig],
    pod_names: Mapping[str, str],
    output: str,
    *,
    uses_defaults: bool,
) -> None:
    """Evaluate each configuration's trigger on the logged actions, and print the results."""
    results = [[evaluate_action(config, action) for config in configs] for action in actions]
    if output in ("text", "wide"):
        write(actions_text(actions, results, pod_names))
    else:
        fields = {"actions": list(map(action_fields, actions, results))}
        write(document.render(serialize.document("OOMActions", fields), output))
    if uses_defaults and any(cycles[0].outcome is not CycleOutcome.FIRE for cycles in results):
        note(
            f"the default trigger of Talos {DEFAULT_TALOS} would not fire for some "
            "logged actions; to use the node's trigger, pass --config or "
            "--talos-version"
        )
