"""Discover the configuration file, drop-ins and flags of a node's kubelet."""

from __future__ import annotations

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config_files import command_sources
from memqos.adapters.node.kubelet.flag_files import (
    find_rancher_file_to_edit,
    read_rancher_file_arguments,
    unit_settings,
)
from memqos.adapters.node.kubelet.installation import (
    check_installation,
    read_next_start,
)
from memqos.adapters.node.kubelet.installed_sources import default_sources_below, installed_sources
from memqos.adapters.node.kubelet.processes import read_process
from memqos.adapters.node.kubelet.rancher_sources import (
    COPY_NAMES,
    as_arguments,
    rancher_command_sources,
    rancher_sources,
)
from memqos.adapters.node.kubelet.services import find_service
from memqos.adapters.node.kubelet.snapshot_sources import require_saved_flags, snapshot_sources
from memqos.adapters.node.kubelet.unit_files import display_unit, read_service
from memqos.adapters.node.records import (
    OVERRIDES_RECORD,
    RUNNING_PREFIX,
)
from memqos.kubelet.faults import NextStart
from memqos.kubelet.sources.arguments import list_flags
from memqos.kubelet.sources.command_line import CommandLine
from memqos.kubelet.sources.flags import Flags
from memqos.kubelet.sources.next_start import Installation, recheck_removed_flag
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.rancher import (
    RKE2_CONFIG_DIR,
    rancher_config_path,
)


def next_sources(host: Host) -> NodeSources | None:
    """Find the sources of kubelet's next start. The errors are those of `find_node_config`."""
    if not host.is_local and host.exists(OVERRIDES_RECORD):
        saved = snapshot_sources(host)
        # A snapshot of 0.7.0 has the running flags, and a record only if they were edited.
        default = None if saved.overrides.command.running_gates is None else NextStart()
        return saved.with_command(next_start=read_next_start(host) or default)
    require_saved_flags(host)
    process, flags = read_process(host)
    installation, start = check_installation(host, process, flags)
    if installation is None:
        sources = _process_sources(host, flags) if flags else default_sources_below(host, "k3s")
        return sources and sources.with_command(next_start=start)
    launcher, service = installation.launcher, installation.service
    if process is None or start is None or not (flags or launcher == "k3s"):
        sources = installed_sources(host, launcher, service)
        return sources and sources.with_command(next_start=start)
    if launcher == "k3s" or (launcher == "rke2" and start.has_full_command):
        sources = _next_rancher_sources(host, flags, installation, start)
    elif start.has_full_command:
        words = list(filter(None, process.argv[1:]))
        line = installation.command._replace(running=flags, running_words=words)
        sources = command_sources(host, line)
    else:
        sources = _process_sources(host, flags, installation.command.flags)
    if sources is None:
        return None
    executable = host.link_target(f"proc/{process.pid}/exe")
    faults = tuple(
        recheck_removed_flag(fault, installation.command.flags, executable)
        for fault in sources.overrides.command.flag_faults
    )
    return sources.with_running_gates(flags).with_command(next_start=start, flag_faults=faults)


def running_sources(host: Host) -> NodeSources | None:
    """Like `next_sources`, but with the flags of the running kubelet, if it shows them."""
    if not host.is_local and host.exists(RUNNING_PREFIX + OVERRIDES_RECORD):
        return snapshot_sources(host, RUNNING_PREFIX)
    _, flags = read_process(host)
    return _process_sources(host, flags) if flags else next_sources(host)


def _process_sources(host: Host, flags: Flags, next_flags: Flags | None = None) -> NodeSources:
    """Return the sources of the running flags. RKE2 will copy the files that `next_flags` name."""
    if given := flags.get("kubelet-arg"):
        _, service = find_service(host, "k3s")
        in_file = read_rancher_file_arguments(host, rancher_config_path("k3s", service.unit))
        running = list_flags(in_file + given)
        sources = rancher_command_sources(host, "k3s", service, given, "k3s", running=running)
    elif flags.get("config-dir") == [RKE2_CONFIG_DIR]:
        # RKE2 regenerates these flags and files, so advice must point to its own configuration.
        _, service = find_service(host, "rke2")
        name = find_rancher_file_to_edit(host, rancher_config_path("rke2", service.unit))
        originals = {
            flag: paths
            for flag, paths in (next_flags or {}).items()
            if flag in COPY_NAMES and host.exists(paths[-1].lstrip("/"))
        }
        arguments = as_arguments({**flags, **originals})
        sources = rancher_sources(host, "rke2", service, arguments, name, running=flags)
    else:
        texts = read_service(host, "kubelet").texts
        sources = command_sources(host, CommandLine(flags, texts, running=flags))
    return sources.with_running_gates(flags)


def _next_rancher_sources(
    host: Host, flags: Flags, installation: Installation, start: NextStart
) -> NodeSources | None:
    """Return the sources in the files of a running k3s or RKE2."""
    launcher, service = installation.launcher, installation.service
    if flags and not start.has_full_command:
        given, name = flags["kubelet-arg"], launcher
    elif service.unit:
        given, name = service.flags.get("kubelet-arg", []), display_unit(host, service.name)
    else:
        return installed_sources(host, *find_service(host, launcher))
    running = list_flags(flags.get("kubelet-arg")) or flags
    sources = rancher_command_sources(host, launcher, service, given, name, running=running)
    if launcher == "rke2":  # Its process shows that no other key of the file reaches kubelet.
        return sources.with_command(unread=())
    return sources if flags else sources.with_unread(*unit_settings(service))
