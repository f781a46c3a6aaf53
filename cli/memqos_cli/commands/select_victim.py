"""The ``memqos select-victim`` command."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint.access import read_pod_names
from memqos.adapters.node.kubelet.service.node_name import read_node_name
from memqos.adapters.node.talos_release import read_oom_release
from memqos.adapters.oom.reader import select_host_victim
from memqos.oom.candidates import Guards
from memqos_cli.options.common import cgroup_root_option, snapshot_options, verbosity_options
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.oom import (
    Policy,
    guard_options,
    layout_options,
    policy_options,
    talos_label,
)
from memqos_cli.options.pod_names import load_pod_names, pod_names_option
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.model import Output
from memqos_cli.output.oom.victim import selection_screen
from memqos_cli.output.report import finish


@click.command(cls=ReportCommand, kind="VictimSelection")
@snapshot_options
@cgroup_root_option
@pod_names_option
@layout_options
@policy_options("config", "talos", "ranking", "strict")
@guard_options
@answer_options("wide")
@verbosity_options
def command(
    host: Host,
    cgroup_root: str | None,
    filenames: tuple[str, ...],
    detect: Callable[..., Any],
    policy: Policy,
    guards: Guards,
    output: Output,
) -> None:
    """Show which pod the OOM handler would kill now.

    The command ranks the node's cgroups as Talos does when its OOM trigger fires. Since Talos
    1.15, those include Talos' own containers and virtual machines. Nothing is killed.

    SNAPSHOT is the same as --root. The default is the local node.

    \b
    Examples:
      memqos select-victim -f pods.json
      memqos select-victim --config oom.yaml -o json
      talosctl cgroups --preset memory | memqos select-victim --root -
    """
    require_one_stdin(*filenames, policy.config)
    config = evolve(policy, talos=policy.talos or read_oom_release(host)).require(output.format)
    pod_names = {**read_pod_names(host)}
    if filenames:
        pod_names |= load_pod_names(filenames, read_node_name(host))
    selection = select_host_victim(host, config, root=cgroup_root, layout=detect, guards=guards)
    screen = partial(
        selection_screen,
        selection,
        pod_names,
        talos=talos_label(config.talos.version),
        can_fire=config.trigger.constant is not False,
        is_wide=output.is_wide,
    )
    finish(selection, output, screen)
