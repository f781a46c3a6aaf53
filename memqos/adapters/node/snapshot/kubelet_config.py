"""Add kubelet's configuration to a snapshot."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from typing import TypeVar

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.sources import (
    SourceFinder,
    find_node_config,
    find_overrides,
    may_hide_config_dir,
    next_sources,
    read_next_start,
    running_sources,
)
from memqos.adapters.node.kubelet.state import REBASELINED, is_rebaselined
from memqos.adapters.node.kubelet.version import read_kubelet_version
from memqos.adapters.node.memory import (
    KUBELET_CONFIG,
)
from memqos.adapters.node.records import (
    DISTRIBUTION_RECORD,
    FAULTS_RECORD,
    FLAGS_SOURCE_RECORD,
    NEXT_START_RECORD,
    NO_CONFIG_DIR_RECORD,
    OVERRIDES_RECORD,
    RUNNING_PREFIX,
    VERSION_RECORD,
)
from memqos.adapters.node.snapshot.contents import Snapshot
from memqos.base.distributions import OPENSHIFT, UPSTREAM
from memqos.errors import InputError, MemqosError
from memqos.kubelet.faults import DecodeFault, EditedFlag, FlagFault, encode_faults
from memqos.kubelet.sources.distribution_formats import openshift_reservations
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.overrides import Overrides, encode_overrides, used_fields
from memqos.placement.site import site_of
from memqos.reporting.serialize import pick


_Fault = TypeVar("_Fault", DecodeFault, FlagFault, EditedFlag)


def add_kubelet(host: Host, snapshot: Snapshot) -> None:
    """Add kubelet's configuration, distribution and version, and whether the boot service runs."""
    start, running = _save_sources(host, next_sources), _save_sources(host, running_sources)
    if KUBELET_CONFIG in running.files and running.files != start.files:
        for path, data in running.files.items():
            is_shared = path in (DISTRIBUTION_RECORD, FLAGS_SOURCE_RECORD)
            snapshot.files[path if is_shared else RUNNING_PREFIX + path] = data
        if start.needed:  # An edit that memqos cannot read does not stop the snapshot.
            start = Snapshot(start.files, {KUBELET_CONFIG}, missing=start.needed)
    snapshot.files |= start.files
    snapshot.directories |= start.directories
    snapshot.missing += start.missing
    snapshot.needed += start.needed
    if is_rebaselined(host):
        snapshot.files[REBASELINED] = b""
    version = read_kubelet_version(host)
    if version is not None:
        snapshot.files[VERSION_RECORD] = f"Kubernetes v1.{version[0]}.0\n".encode()


def _save_sources(host: Host, find: SourceFinder) -> Snapshot:
    """Return a snapshot of only kubelet's configuration and distribution."""
    snapshot, distribution = Snapshot(), read_distribution(host)
    try:
        overrides = find_overrides(host, find)
        if overrides is not None:
            faults = tuple(_on_node(host, fault) for fault in overrides.command.flag_faults)
            overrides = overrides._replace(command=evolve(overrides.command, flag_faults=faults))
            snapshot.files[OVERRIDES_RECORD] = encode_overrides(overrides)
            distribution = site_of(None, overrides.command.distribution, distribution).distribution
        node_config = find_node_config(host, find)
        if node_config is None:
            snapshot.missing.append(
                f"{host.display(KUBELET_CONFIG)}: no kubelet configuration found"
            )
        else:
            _add_config(host, snapshot, *node_config, overrides or Overrides())
    except MemqosError as error:
        snapshot.needed.append(str(error))
        if isinstance(error, InputError) or host.has_file(KUBELET_CONFIG):
            snapshot.directories.add(KUBELET_CONFIG)
    if distribution != UPSTREAM:
        snapshot.files[DISTRIBUTION_RECORD] = f"{distribution.key}\n".encode()
    return snapshot


def _add_config(
    host: Host, snapshot: Snapshot, source: str, config: ConfigFragment, overrides: Overrides
) -> None:
    """Add the reduced configuration, unless that would hide why memqos cannot read it."""
    try:
        faults = config.parse(source).source.faults
    except InputError as error:
        snapshot.missing.append(str(error))
        if config.unread:
            snapshot.files.pop(OVERRIDES_RECORD, None)  # It would claim to hold all flags.
        else:
            snapshot.directories.add(KUBELET_CONFIG)  # This marks the file as unreadable.
        return
    snapshot.files[KUBELET_CONFIG] = _reduced_config(config)
    if config.distribution.flags_file:
        on_node = source.replace(host.display(""), "/", 1)
        snapshot.files[FLAGS_SOURCE_RECORD] = os.fsencode(f"{on_node}\n")
    if config.missing_config_dir and not may_hide_config_dir(host):
        snapshot.files[NO_CONFIG_DIR_RECORD] = b""
    if faults:
        snapshot.files[FAULTS_RECORD] = _faults_record(host, faults, overrides)
    if config.unread:  # The record must not claim to hold all flags.
        command = evolve(overrides.command, shows_flags=False)
        snapshot.files[OVERRIDES_RECORD] = encode_overrides(overrides._replace(command=command))


def _reduced_config(config: ConfigFragment) -> bytes:
    """Strip the configuration down to the fields that memqos uses, to keep secrets out."""
    document = config.document()
    fields = used_fields(document)
    if openshift_reservations(document):  # a missing reservation is not zero
        fields["authentication"] = {"x509": {"clientCAFile": OPENSHIFT.client_ca}}
    return json.dumps(fields, indent=2).encode() + b"\n"


def _faults_record(host: Host, faults: tuple[DecodeFault, ...], overrides: Overrides) -> bytes:
    """Record the faults that the reduced configuration hides, with their paths on the node."""
    drop_ins = {fault.file for fault in overrides.merge(None).faults}
    return encode_faults(
        main=[_on_node(host, fault) for fault in faults if fault.file not in drop_ins],
        drop_ins=[_on_node(host, fault) for fault in faults if fault.file in drop_ins],
    )


def add_next_start(host: Host, snapshot: Snapshot) -> None:
    """Record what the files that start kubelet say."""
    with suppress(MemqosError):  # `add_kubelet` reports it.
        if start := read_next_start(host):
            record = {
                "isWhole": start.has_full_command,
                "mayNeedReload": start.may_need_reload,
                "computesFlags": start.computes_flags,
                "edits": [
                    pick(_on_node(host, edit), "flag values file line is_deleted")
                    for edit in start.edits
                ],
                "missingFile": _node_path(host, start.missing_file),
                "unreadFile": _node_path(host, start.unread_file),
                "rejectedFile": _node_path(host, start.rejected_file),
                "maskingFile": _node_path(host, start.masking_file),
                "clearingFile": _node_path(host, start.clearing_file),
                "malformedFile": _node_path(host, start.malformed_file),
                "replacingFile": _node_path(host, start.replacing_file),
            }
            snapshot.files[NEXT_START_RECORD] = json.dumps(record, indent=2).encode() + b"\n"
            # The record names a malformed file, so that file does not stop the snapshot.
            known = {
                text for text in snapshot.needed if text.startswith(f"{start.malformed_file}:")
            }
            snapshot.needed = [text for text in snapshot.needed if text not in known]
            snapshot.missing += sorted(known)


def _on_node(host: Host, fault: _Fault) -> _Fault:
    return evolve(fault, file=_node_path(host, fault.file))


def _node_path(host: Host, name: str) -> str:
    path = name.removeprefix(host.display("")).lstrip("/")
    return path and f"/{path}"
