"""Read the sources of kubelet's configuration from a snapshot of a node.

A snapshot has no processes or units. It stores the configuration, merged with its drop-ins, at
kubeadm's path, and the flags in *records*, which are files below ``memqos/``. What could not be
saved leaves a trace, so that it is not mistaken for a node that runs with defaults.
"""

from __future__ import annotations

import errno
import re

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.kubelet.service.installation import find_malformed_file, read_next_start
from memqos.adapters.node.records import (
    FAULTS_RECORD,
    FILE_GATES_RECORD,
    NEXT_START_RECORD,
    NO_CONFIG_DIR_RECORD,
    OVERRIDES_RECORD,
    RUNNING_PREFIX,
)
from memqos.errors import HostIOError, InputError, UnreadSettingError
from memqos.kubelet.faults import NextStart
from memqos.kubelet.sources.node.kubeadm import KUBEADM_CONFIG_FILE
from memqos.kubelet.sources.node.snapshot_records import (
    decode_faults,
    decode_file_gates,
    decode_overrides,
)
from memqos.kubelet.sources.node.sources import NodeSources


#: The directories in which installers keep kubelet's settings.
_SETTINGS_DIRECTORIES = ("etc", "home", "lib", "run", "usr/lib", "var/lib", "var/snap")
#: A file in them that can have such settings, apart from the merged one of a snapshot.
_SETTINGS_FILE = r"""(?x)
    (?!.*memqos)  # memqos-rebaseline.service sets none.
    (?: var/lib/kubelet/.*\.(?:conf|env)                 # var/lib/kubelet/kubeadm-flags.env
      | etc/kubernetes/.*\.conf                          # etc/kubernetes/conf.d/20-memory.conf
      | (?!var/lib/kubelet).*(?:kubelet|k0s|k3s|rke2).*  # etc/default/kubelet
    )
"""


def saved_next_sources(host: Host) -> NodeSources | None:
    """Return the sources of kubelet's next start, or None unless a snapshot recorded them."""
    sources = _read_saved_sources(host, prefix="")
    if sources is None:
        return None
    _require_no_added_file(host)
    start = read_next_start(host)
    was_running = sources.overrides.command.running_gates is not None
    if start is None and was_running:
        # memqos 0.7.0 saved the running flags, and recorded the next start only after an edit.
        start = NextStart(checks_file_flags=False)
    return sources.with_command(next_start=start)


def saved_running_sources(host: Host) -> NodeSources | None:
    """Return the running kubelet's sources, which a snapshot records only if they differ."""
    return _read_saved_sources(host, RUNNING_PREFIX)


def _read_saved_sources(host: Host, prefix: str) -> NodeSources | None:
    record = prefix + OVERRIDES_RECORD
    if host.is_local or not host.exists(record):
        return None
    overrides = decode_overrides(host.read(record), host.display(record))
    file = prefix + KUBEADM_CONFIG_FILE
    sources = NodeSources(
        host.display(file), file, overrides, lacks_file=not host.has_file(file), is_merged=True
    )

    # The merged file no longer shows the overridden gates, or the faults of the originals.
    gates_record = prefix + FILE_GATES_RECORD
    if host.exists(gates_record):
        file_gates = decode_file_gates(host.read(gates_record), host.display(gates_record))
        sources = sources._replace(file_gates=file_gates)
    faults_record = prefix + FAULTS_RECORD
    if not host.exists(faults_record):
        return sources
    in_file, in_drop_ins = decode_faults(host.read(faults_record), host.display(faults_record))
    return sources.with_command(faults=in_drop_ins)._replace(file_faults=in_file)


def _require_no_added_file(host: Host) -> None:
    """Refuse a unit or a drop-in that someone added to a snapshot, whose records would hide it."""
    pending = list(_SETTINGS_DIRECTORIES)
    while pending:
        path = pending.pop()
        is_link = host.is_link(path)
        if not is_link:
            pending += [f"{path}/{name}" for name in list_or_empty(host, path)]
        if re.fullmatch(_SETTINGS_FILE, path) and (is_link or host.find_text(path)):
            raise UnreadSettingError(
                "memqos cannot apply a file that was added to a snapshot. Remove it. To try the "
                "change, make it in a copy of the node's own files, as memqos' guide "
                "docs/any-node.md#collect-files-with-a-shell-script shows",
                source=host.display(path),
            )


def require_saved_flags(host: Host) -> None:
    """Raise InputError if a syntax error kept kubelet's flags out of a snapshot."""
    lacks_flags = host.exists(NEXT_START_RECORD) and not host.exists(OVERRIDES_RECORD)
    if lacks_flags and (file := find_malformed_file(host)):
        message = "this file has a syntax error. Correct it on the node, and take a new snapshot"
        raise InputError(message, source=file)


def require_saved_config(host: Host, file: str) -> None:
    """Raise HostIOError if a snapshot marks `file` as not saved, by a directory in its place."""
    if file != KUBEADM_CONFIG_FILE or not host.is_snapshot():
        return
    try:
        host.read(file)
    except HostIOError as error:
        if error.errno != errno.EISDIR:
            raise
        message = (
            "the kubelet configuration is not in this snapshot, because memqos could not read or "
            "parse it; to see why, run memqos on the node"
        )
        raise HostIOError(error.path, message, error.errno) from None


def may_hide_config_dir(host: Host) -> bool:
    """Return whether a ``--config-dir`` that is absent here may just not have been copied."""
    return not host.is_local and not host.exists(NO_CONFIG_DIR_RECORD)
