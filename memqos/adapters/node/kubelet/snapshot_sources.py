"""Read kubelet's sources from a snapshot."""

from __future__ import annotations

import errno

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.installation import find_malformed_file
from memqos.adapters.node.kubelet.installed_sources import KUBELET_CONFIGS
from memqos.adapters.node.records import (
    FAULTS_RECORD,
    NEXT_START_RECORD,
    NO_CONFIG_DIR_RECORD,
    OVERRIDES_RECORD,
)
from memqos.errors import HostIOError, InputError
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.snapshot_records import decode_faults, decode_overrides


def snapshot_sources(host: Host, prefix: str = "") -> NodeSources:
    """Return the sources that a snapshot saved below `prefix`."""
    paths = (KUBELET_CONFIGS[0][0], OVERRIDES_RECORD, FAULTS_RECORD)
    file, record, faults = (prefix + path for path in paths)
    overrides = decode_overrides(host.read(record), host.display(record))
    sources = NodeSources(
        host.display(file), file, overrides, lacks_file=not host.has_file(file), is_merged=True
    )
    if not host.exists(faults):
        return sources
    main, drop_ins = decode_faults(host.read(faults), host.display(faults))
    return sources.with_command(faults=drop_ins)._replace(file_faults=main)


def require_saved_flags(host: Host) -> None:
    """Raise InputError if a syntax error kept kubelet's flags out of a snapshot."""
    lacks_flags = host.exists(NEXT_START_RECORD) and not host.exists(OVERRIDES_RECORD)
    if lacks_flags and (file := find_malformed_file(host)):
        message = "this file has a syntax error. Correct it on the node, and take a new snapshot"
        raise InputError(message, source=file)


def require_saved_config(host: Host, file: str) -> None:
    """Raise HostIOError if a snapshot has a directory in place of a configuration file."""
    if file != KUBELET_CONFIGS[0][0] or not host.is_snapshot():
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
    """Return whether the node can have a ``--config-dir`` that is not below the root."""
    return not host.is_local and not host.exists(NO_CONFIG_DIR_RECORD)
