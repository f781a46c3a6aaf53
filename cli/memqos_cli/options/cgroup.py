"""What the commands on a live cgroup tree share: which part of it, and what it is called."""

from __future__ import annotations

from collections.abc import Collection, Iterable

import click
from attrs import frozen

from memqos.adapters.fs.host import Host
from memqos.adapters.manifests import read_manifests
from memqos.adapters.node.cgroups import cgroup_of, read_log_names
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.manifests import ManifestReader
from memqos.manifests.pod import Pod
from memqos.memory_qos import CgroupNames, name_cgroups
from memqos_cli.options.common import file_option, option_group


PAGE_SIZE_ASSUMED = "the page size is unknown, so 4Ki is assumed; override it with --page-size"


@frozen(kw_only=True)
class Part:
    """The part of a tree that was asked for, and what says how its pods are called.

    Attributes:
        asked: by the options.
        pods: of the PodList, None without one.
        logs: what kubelet's log directories have, for the names without a PodList.
    """

    asked: PartOptions
    pods: tuple[Pod, ...] | None
    logs: tuple[list[str], list[str]]

    def names(self, paths: Iterable[str]) -> CgroupNames:
        """Return what the cgroups at these paths are called."""
        return name_cgroups(paths, self.pods, self.logs)

    def tops(self, host: Host, names: CgroupNames) -> tuple[str, ...] | None:
        """Return the cgroups that were asked for, None for all.

        Raises:
            InputError: there are none.
            HostIOError: there is no such process.
        """
        pid = self.asked.pid
        if self.asked.pod is not None:
            return names.find(self.asked.pod, self.asked.container)
        if pid is None:
            return None
        path = cgroup_of(host, pid)
        if path not in names.identities:
            raise InputError(f"its cgroup {path} is not in the tree", source=f"--pid {pid}")
        return (path,)


@frozen(kw_only=True)
class PartOptions:
    """The values of --pods, --pod, --container and --pid."""

    pods: str | None
    pod: str | None
    container: str | None
    pid: int | None

    def read(self, host: Host, cgroup_root: str | None, *paths: Collection[str]) -> Part:
        """Read the PodList, else the names that kubelet's logs have.

        Raises:
            click.UsageError: the options, or those and `paths`, contradict one another.
            HostIOError: the PodList cannot be read.
            InputError: it cannot be understood.
        """
        if self.container is not None and self.pod is None:
            raise click.UsageError("--container needs --pod")
        if [self.pod is not None, self.pid is not None, *map(bool, paths)].count(True) > 1:
            names = "PATH, --pod and --pid" if paths else "--pod and --pid"
            raise click.UsageError(f"{names} cannot be used together")
        listed = None if self.pods is None else read_pods(self.pods)
        logs = read_log_names(host) if listed is None and cgroup_root is None else ([], [])
        return Part(asked=self, pods=listed, logs=logs)


part_options = option_group(
    "asked",
    PartOptions,
    {
        "pods": file_option("--pods", help="A PodList from the API server or from kubelet."),
        "pod": click.option("--pod", metavar="NAMESPACE/NAME|UID", help="Only this pod."),
        "container": click.option(
            "--container", metavar="NAME|ID", help="With --pod: only this container."
        ),
        "pid": click.option(
            "--pid",
            type=click.IntRange(1),
            metavar="PID",
            help="Only the cgroup of this process.",
        ),
    },
)


recursiveprot_option = click.option(
    "--memory-recursiveprot/--no-memory-recursiveprot",
    "recursive",
    default=None,
    help="The mount option.  [default: read from the mount]",
)


def read_pods(name: str) -> tuple[Pod, ...]:
    """Read the pods of a PodList; other objects are left out, with a note.

    Raises:
        HostIOError: it cannot be read.
        InputError: it cannot be understood.
    """
    reader = ManifestReader(validate=FieldValidation.IGNORE)  # the API server has seen to it
    read_manifests([name], reader, directories=False)
    found = reader.running()
    if not found and reader.objects:
        raise InputError(
            "no pods with a UID in it; expected what 'kubectl get pods -A -o json' prints",
            source=name,
        )
    return found
