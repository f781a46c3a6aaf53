"""The ``memqos select-victim`` command."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import click

from memqos import serialize
from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroups import CGROUP_MOUNT
from memqos.adapters.node.checkpoint_reader import read_pod_names
from memqos.adapters.oom.reader import read_attributes, read_oom_tree
from memqos.errors import InputError
from memqos.oom import LintCode, lint_variables, select_victim_in_tree
from memqos_cli.exit_codes import OK
from memqos_cli.options.common import (
    cgroup_root_option,
    output_option,
    require_one_stdin,
    snapshot_options,
    verbosity_options,
)
from memqos_cli.options.oom import (
    GuardOptions,
    Policy,
    guard_options,
    layout_options,
    policy_options,
    xattrs_option,
)
from memqos_cli.options.pod_names import load_pod_names, pod_names_option
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.oom.victim import selection_fields, selection_text
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@snapshot_options
@cgroup_root_option
@pod_names_option
@layout_options
@policy_options("config", "talos", "ranking", "strict", "swap")
@guard_options
@xattrs_option
@output_option("wide")
@verbosity_options
def command(
    host: Host,
    cgroup_root: str | None,
    filenames: tuple[str, ...],
    detect: Callable[..., Any],
    policy: Policy,
    guard_args: GuardOptions,
    xattrs: bool,
    output: str,
) -> None:
    """Show which pod the OOM handler would kill now.

    Ranks the node's cgroups as Talos does when its trigger fires. Does not kill anything.

    SNAPSHOT is the same as --root. The default is the local node.

    \b
    Examples:
      memqos select-victim -f pods.json
      memqos select-victim --config oom.yaml -o json
      memqos select-victim --preferences pods.txt --xattrs
      talosctl cgroups --preset memory | memqos select-victim --root -
    """
    require_one_stdin(*filenames, policy.config, guard_args.preferences)
    config = policy.require()
    if xattrs and cgroup_root is None and host.is_archive:
        raise click.UsageError("--xattrs does not work with a snapshot; run it on the node")
    guards = guard_args.read()
    pod_names = {**read_pod_names(host), **load_pod_names(filenames)}
    if cgroup_root is None:
        host.check()
    attributes = partial(read_attributes, cgroup_root or host.resolve(CGROUP_MOUNT))
    try:
        selection = select_victim_in_tree(
            config,
            read_oom_tree(host, root=cgroup_root),
            layout=detect,
            guards=guards,
            attributes=attributes if xattrs else None,
            has_real_paths=cgroup_root is not None or not host.is_rounded,
        )
    except InputError as error:
        raise error.locate(source=cgroup_root or host.display(CGROUP_MOUNT)) from None
    if output in ("text", "wide"):
        write(
            selection_text(
                selection,
                pod_names,
                strict=config.strict,
                talos=policy.talos_label,
                is_wide=output == "wide",
            )
        )
    else:
        preferred = xattrs or guard_args.preferences is not None or bool(guards.protected)
        fields = selection_fields(selection, swap=policy.swap, preferred=preferred)
        write(
            document.render(
                serialize.document("VictimSelection", {**fields, "strict": config.strict}), output
            )
        )
    for warning in lint_variables(config):
        if warning.code is LintCode.PATH_HAS_NO_NAMES:  # the trigger is not evaluated here
            note(f"warning: {warning.message}. {warning.fix}")
    click.get_current_context().exit(OK)
