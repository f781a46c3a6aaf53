"""Decide whether the host that memqos reads is the node that a checkpoint belongs to.

The *host* is this machine, or another root directory: a mounted node or a snapshot. Another root
always stands for the node. This machine may instead be a laptop or a CI runner with copies of a
node's files, and then its own flags, CPUs and swap must not affect the result.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.processes import find_kubelet
from memqos.adapters.node.memory import CHECKPOINT, is_live_node
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR


class Origin(NamedTuple):
    """How the files that a command was given relate to the host.

    These are the usual situations, and the attributes that are true in each:

        on a node, or with one mounted      is_live  has_kubelet  describes_node
        a snapshot                          is_copy  has_kubelet  describes_node
        a copied checkpoint                 is_copy  has_kubelet
        a log, or a copy with MachineInfo   is_copy  has_kubelet  is_remote
        a configuration on a CI runner      is_live

    Attributes:
        is_live: Whether the checkpoint is looked for where a running kubelet would keep it.
        is_copy: Whether the checkpoint is a copy, rather than the file on the live node.
        is_remote: Whether a log or a MachineInfo file stands for a different machine.
        has_kubelet: Whether there is a checkpoint, or kubelet's root directory to hold one.
        describes_node: Whether the machine at the root is the node, rather than a laptop or a CI
            runner. Only then do its flags, CPUs, swap and cgroups apply.
    """

    is_live: bool
    is_copy: bool
    is_remote: bool
    has_kubelet: bool
    describes_node: bool


def find_origin(
    host: Host,
    checkpoint: str | None,
    machine_info: str | None,
    *,
    root_dir: str = DEFAULT_ROOT_DIR,
    is_log: bool = False,
) -> Origin:
    """Decide whether `host` is the node that the named files, if any, belong to."""
    is_live = _is_live(host, checkpoint, root_dir)
    has_kubelet = checkpoint is not None or host.exists(root_dir.lstrip("/"))
    if host.is_local:
        is_remote = is_log or machine_info is not None
        describes_node = is_live and has_kubelet and not is_remote
    else:
        is_remote = False
        describes_node = True
    return Origin(
        is_live=is_live,
        # The file at kubelet's default path is no copy, even without a pods directory beside it.
        is_copy=not is_live and not _is_default_path(checkpoint),
        is_remote=is_remote,
        has_kubelet=has_kubelet,
        describes_node=describes_node,
    )


def _is_live(host: Host, checkpoint: str | None, root_dir: str) -> bool:
    if checkpoint is None:
        return is_live_node(host, root_dir)
    if checkpoint == "-":  # standard input
        return False
    # kubelet creates this directory next to its checkpoints. Copies do not have it.
    return os.path.isdir(os.path.join(os.path.dirname(checkpoint), "pods"))


def _is_default_path(checkpoint: str | None) -> bool:
    return os.path.abspath(checkpoint or "") == f"/{CHECKPOINT}"


def uses_local_machine(host: Host, checkpoint: str | None, machine_info: str | None) -> bool:
    """Return whether this machine is read for a checkpoint outside kubelet's default directory."""
    if checkpoint is None or machine_info is not None or not host.is_local:
        return False
    return checkpoint == "-" or os.path.dirname(os.path.abspath(checkpoint)) != DEFAULT_ROOT_DIR


def has_run_kubelet(host: Host, origin: Origin) -> bool:
    """Return whether kubelet has a root directory here, at the checkpoint or the default path."""
    return origin.is_live or host.exists(os.path.dirname(CHECKPOINT))


def may_be_node(host: Host, root_dir: str) -> bool:
    """Return False for a machine without a trace of kubelet, such as a laptop or a CI runner."""
    directories = (root_dir.lstrip("/"), DEFAULT_ROOT_DIR.lstrip("/"))
    return (
        not host.is_local
        or any(map(host.exists, directories))
        or bool(find_kubelet(host).verified)
    )
