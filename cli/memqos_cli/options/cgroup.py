"""Options that select a node's cgroups and label them with pod and container names."""

from __future__ import annotations

from typing import Any

import click
from attrs import frozen
from click.core import ParameterSource

from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroup.tree import cgroup_of
from memqos.errors import InputError
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.hierarchy import CgroupNames
from memqos_cli.options.common import filenames_option, option_group
from memqos_cli.options.pod_names import load_pods


@frozen(kw_only=True)
class SelectorOptions:
    """The values of -f, --pod, --container and --pid."""

    filenames: tuple[str, ...]
    pod: str | None
    container: str | None
    pid: int | None

    def subtrees(self, host: Host, names: CgroupNames) -> tuple[str, ...] | None:
        """Return the paths of the selected subtrees, or None for the entire tree.

        Raises:
            InputError: No cgroup matches.
            HostIOError: The process does not exist.
        """
        if self.pod is not None:
            return names.find(self.pod, self.container)
        pid = self.pid
        if pid is None:
            return None
        path = cgroup_of(host, pid)
        if path not in names.identities:
            raise InputError(f"cgroup {path} is not in the tree", source=f"--pid {pid}")
        return (path,)

    def read_pods(self) -> tuple[Pod, ...] | None:
        """Read the pods passed with -f.

        Raises:
            HostIOError: A file cannot be read.
            InputError: A file is not a valid PodList.
        """
        return load_pods(self.filenames).pods if self.filenames else None


def _has_pod(ctx: click.Context) -> bool:
    """Return whether --pod was passed. It is eager, so that other callbacks can ask."""
    return ctx.get_parameter_source("pod") is ParameterSource.COMMANDLINE


def _check_container(ctx: click.Context, _param: Any, container: str | None) -> str | None:
    if container is not None and not _has_pod(ctx):
        raise click.UsageError("--container needs --pod")
    return container


def _check_pid(ctx: click.Context, _param: Any, pid: int | None) -> int | None:
    if pid is not None and _has_pod(ctx):
        raise click.UsageError("--pod and --pid cannot be used together")
    return pid


#: Passes a `SelectorOptions` to the command as ``selection``.
selector_options = option_group(
    "selection",
    SelectorOptions,
    {
        "filenames": filenames_option(
            metavar="FILE|DIR|-",
            help="The running pods, from 'kubectl get pods -A -o json --field-selector "
            "spec.nodeName=NODE'. Repeatable.",
        ),
        "pod": click.option(
            "--pod", metavar="NAMESPACE/NAME|UID", is_eager=True, help="Show only this pod."
        ),
        "container": click.option(
            "--container",
            metavar="NAME|ID",
            callback=_check_container,
            help="Show only this container of --pod.",
        ),
        "pid": click.option(
            "--pid",
            type=click.IntRange(1),
            metavar="PID",
            callback=_check_pid,
            help="Show only the cgroup of this process.",
        ),
    },
)


recursiveprot_option = click.option(
    "--memory-recursiveprot/--no-memory-recursiveprot",
    "recursive",
    default=None,
    help="Assume that cgroup2 is mounted with, or without, memory_recursiveprot.  [default: "
    "detected]",
)
