"""Identify kubelet among the processes of a node.

A pod can imitate kubelet, because it chooses the names and arguments of its processes. It may also
run as root in the host's PID namespace. However, an unprivileged pod cannot leave its cgroup, so
the cgroup is checked too.

The mount namespace is not checked, because Talos and RKE run kubelet in a container.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from memqos.base._util import parse_int


_TICKS_PER_SECOND = 100  # USER_HZ on every architecture that Kubernetes supports
#: Programs that embed kubelet, and the subcommands that start it.
_SUBCOMMANDS = {"k3s": ("server", "agent"), "hyperkube": ("kubelet",), "microshift": ("run", "")}
_PROGRAMS = ("kubelet", "kubelite", "k3s-server", "k3s-agent")
_FLAGS_WITHOUT_KUBELET = frozenset(
    {"--version", "--version=raw", "--help", "-h", "--disable-agent", "--disable-agent=true"}
)
#: The cgroup of a pod in /proc/PID/cgroup. In the order of the alternatives:
#:     0::/kubepods/besteffort/pod5f0c9a1e-…
#:     0::/../../pod5f0c9a1e-…
#:     0::/k8s.io/0a0a
#:     0::/system.slice/crio-0a0a0a0a0a0a….scope
_POD_CGROUP = re.compile(
    r"""
    [/-]kubepods\b                           # either driver, under any cgroupRoot
    | /pod[0-9a-f]{8}                        # cgroupfs, seen from another pod's cgroup namespace
    | /k8s\.io/                              # this and the next: cgroupsPerQOS is off
    | \b(cri-containerd|crio)[-:][0-9a-f]{12}
    """,
    re.VERBOSE,
)


class Process(NamedTuple):
    """A process, as described by the files in ``/proc/PID``.

    Attributes:
        pid: The process ID.
        status: The content of ``status``; empty if unavailable.
        cgroup: The content of ``cgroup``; empty if unavailable.
        name: The content of ``comm``, without the newline.
        argv: The words in ``cmdline``; empty for a kernel thread or a zombie.
        is_readable: False if one of the files exists but could not be read.
    """

    pid: int
    status: str = ""
    cgroup: str = ""
    name: str = ""
    argv: tuple[str, ...] = ()
    is_readable: bool = True


class KubeletProcesses(NamedTuple):
    """The result of looking for kubelet among processes.

    Attributes:
        candidates: Processes that may be kubelet. memqos does not write the Memory Manager
            checkpoint while any of them is running.
        verified: The candidates that passed every check. Only their arguments can be trusted.
        is_complete: Whether all of the node's processes were visible.
        has_unprivileged: Whether a rootless or nested kubelet may run outside the pods.
    """

    candidates: tuple[Process, ...]
    verified: tuple[Process, ...]
    is_complete: bool
    has_unprivileged: bool = False

    @property
    def is_running(self) -> bool | None:
        """Whether kubelet runs, or None if the processes do not show it."""
        if self.candidates:
            return True
        return False if self.is_complete and not self.has_unprivileged else None


def identify_kubelet(processes: Sequence[Process]) -> KubeletProcesses:
    """Find the kubelet processes among the given processes.

    A real kubelet runs as root, in the host's PID namespace, and outside any pod cgroup. If one of
    these properties is unknown, the process is returned as an unverified candidate.
    """
    system = [process for process in processes if not is_untrusted(process)]
    candidates = tuple(filter(_runs_kubelet, system))
    names = {process.pid: process.name for process in system}
    # A node that is itself a container, as with kind, has systemd but no kernel threads.
    shows_host = names.get(1) == "systemd" or names.get(2) == "kthreadd"
    return KubeletProcesses(
        candidates=candidates,
        verified=tuple(filter(_has_known_identity, candidates)),
        is_complete=shows_host and all(process.is_readable for process in system),
        has_unprivileged=any(map(_may_be_unprivileged_kubelet, processes)),
    )


def start_time(stat: str) -> float | None:
    """Return when a process started, in seconds since boot, or None if `stat` is malformed.

    Source: field 22 of ``/proc/PID/stat`` in proc(5).
    """
    # The name in field 2 can contain spaces and parentheses.
    fields = stat.rpartition(")")[2].split()
    ticks = fields[19] if len(fields) > 19 else ""
    return parse_int(ticks) / _TICKS_PER_SECOND if ticks.isascii() and ticks.isdigit() else None


def is_untrusted(process: Process) -> bool:
    """Return whether a process cannot be kubelet, based on its owner, namespace and cgroup."""
    return (
        any(uid != "0" for uid in _status_field(process, "Uid"))
        or len(_status_field(process, "NSpid")) > 1
        or _POD_CGROUP.search(process.cgroup) is not None
    )


def _may_be_unprivileged_kubelet(process: Process) -> bool:
    # Only the name is available, because the arguments of such a process are not read.
    return (
        not {*_PROGRAMS, *_SUBCOMMANDS}.isdisjoint(_status_field(process, "Name"))
        and is_untrusted(process)
        and _POD_CGROUP.search(process.cgroup) is None
    )


def _has_known_identity(process: Process) -> bool:
    return all((_status_field(process, "Uid"), _status_field(process, "NSpid"), process.cgroup))


def _status_field(process: Process, name: str) -> list[str]:
    # Not splitlines(): the kernel escapes "\n" in a process name, but no other line separator.
    for line in process.status.split("\n"):
        key, _, values = line.partition(":")
        if key == name:
            return values.split()
    return []


def _runs_kubelet(process: Process) -> bool:
    # k3s overwrites its arguments with a single title, such as "/usr/local/bin/k3s server".
    words = process.argv[0].split() if len(process.argv) == 1 else process.argv
    if not words or not _FLAGS_WITHOUT_KUBELET.isdisjoint(words):
        return False
    program = posixpath.basename(words[0])
    if program in _SUBCOMMANDS:
        return _subcommand(words) in _SUBCOMMANDS[program]
    return program in _PROGRAMS or process.name == "kubelet"


def _subcommand(words: Sequence[str]) -> str:
    for previous, word in pairwise(words):
        is_flag_value = previous in ("-d", "--data-dir")  # k3s accepts it before the subcommand
        if not word.startswith("-") and not is_flag_value:
            return word
    return ""
