"""Decide whether the host that memqos reads is the node that a checkpoint belongs to.

The *host* is this machine, or another root directory: a mounted node or a snapshot. Another root
always stands for the node. This machine may instead be a laptop or a CI runner with copies of a
node's files, and then its own flags, CPUs and swap must not affect the result.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.processes import find_kubelet
from memqos.adapters.node.memory import CHECKPOINT, is_live_node
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR


class Origin(NamedTuple):
    """How the files that a command was given relate to the machine at its root.

    Attributes:
        is_live: Whether the checkpoint is in kubelet's root directory on a running node.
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
    is_local = host.is_local
    is_live = _is_live(host, checkpoint, root_dir)
    is_remote = is_local and (is_log or machine_info is not None)
    has_kubelet = checkpoint is not None or host.exists(root_dir.lstrip("/"))
    return Origin(
        is_live=is_live,
        is_copy=not is_live and os.path.abspath(checkpoint or "") != f"/{CHECKPOINT}",
        is_remote=is_remote,
        has_kubelet=has_kubelet,
        describes_node=not is_local or (is_live and has_kubelet and not is_remote),
    )


def _is_live(host: Host, checkpoint: str | None, root_dir: str) -> bool:
    """Return whether the checkpoint is in kubelet's root directory on a live node."""
    if checkpoint is None:
        return is_live_node(host, root_dir)
    return checkpoint != "-" and os.path.isdir(os.path.join(os.path.dirname(checkpoint), "pods"))


def may_be_node(host: Host, root_dir: str) -> bool:
    """Return False for a machine without a trace of kubelet, such as a laptop or a CI runner."""
    directories = (root_dir.lstrip("/"), DEFAULT_ROOT_DIR.lstrip("/"))
    return (
        not host.is_local
        or any(map(host.exists, directories))
        or bool(find_kubelet(host).verified)
    )


def select_config(kubelet: KubeletReader, origin: Origin) -> KubeletConfig | None:
    """Return the configuration. This machine's flags do not apply to the files of another one."""
    return kubelet.given_config if kubelet.files and not origin.describes_node else kubelet.config
