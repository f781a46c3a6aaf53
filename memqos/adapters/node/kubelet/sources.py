"""Decide where a node's kubelet takes its configuration from.

Its *sources* are its flags, and the file and drop-ins that they name. After an edit, the flags in
the process differ from those in the files that start it. Startup checks need the sources of the
next start, and audits those of the running kubelet.

k3s and RKE2 take kubelet's flags from their list ``kubelet-arg``. k3s embeds kubelet, so its
process shows at most that list. RKE2 starts a separate kubelet, which shows ordinary flags.

The files show the *full command* if nothing else, such as a start script, can add flags. The flags
of the next start come from the first of these that applies:

    The node is a snapshot with saved flags   the snapshot
    The files that start kubelet are broken   the process
    No process shows flags                    the files
    The files show the full command           the files
    Otherwise                                 the process
"""

from __future__ import annotations

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config_files import command_sources
from memqos.adapters.node.kubelet.flag_files import read_rancher_file_arguments, unit_settings
from memqos.adapters.node.kubelet.installation import check_installation
from memqos.adapters.node.kubelet.installed_sources import default_sources, installed_sources
from memqos.adapters.node.kubelet.processes import read_process
from memqos.adapters.node.kubelet.rancher_sources import (
    k3s_process_sources,
    rancher_unit_sources,
    rke2_process_sources,
)
from memqos.adapters.node.kubelet.services import find_service
from memqos.adapters.node.kubelet.snapshot_sources import (
    require_saved_flags,
    saved_next_sources,
    saved_running_sources,
)
from memqos.adapters.node.kubelet.unit_files import read_service
from memqos.kubelet.process import Process
from memqos.kubelet.sources.arguments import list_flags
from memqos.kubelet.sources.command_line import CommandLine
from memqos.kubelet.sources.flags import Flags
from memqos.kubelet.sources.launchers import Service
from memqos.kubelet.sources.next_start import Installation
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.rancher import RKE2_CONFIG_DIR, rancher_config_path
from memqos.kubelet.sources.removed_flags import recheck_removed_flag


def next_sources(host: Host) -> NodeSources | None:
    """Find the sources of kubelet's next start, or return None if there are none.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is malformed, or running kubelets disagree.
    """
    if saved := saved_next_sources(host):
        return saved
    require_saved_flags(host)

    process, running = read_process(host)
    installation, start = check_installation(host, process, running)
    if installation is None and running:  # The files are broken or private.
        sources: NodeSources | None = _process_sources(host, running)
    elif installation is None:
        # Without running flags, `check_installation` tolerates such files only for a running k3s.
        sources = default_sources(host, "k3s")
    elif process and start and (running or installation.launcher == "k3s"):
        sources = _restart_sources(
            host, process, running, installation, has_full_command=start.checks_file_flags
        )
    else:  # kubelet is stopped, or its process tells nothing, as in MicroK8s.
        sources = installed_sources(host, installation.launcher, installation.service)
    return None if sources is None else sources.with_command(next_start=start)


def running_sources(host: Host) -> NodeSources | None:
    """Like `next_sources`, but with the flags of the running kubelet, if it shows them."""
    if saved := saved_running_sources(host):
        return saved
    _, running = read_process(host)
    return _process_sources(host, running) if running else next_sources(host)


def _restart_sources(
    host: Host,
    process: Process,
    running: Flags,
    installation: Installation,
    *,
    has_full_command: bool,
) -> NodeSources | None:
    """Return the sources that a running kubelet will have after a restart."""
    service, next_command = installation.service, installation.command
    if installation.launcher == "k3s":
        sources = _k3s_restart_sources(host, service, running, has_full_command=has_full_command)
    elif not has_full_command:
        sources = _process_sources(host, running, next_command.flags)
    elif installation.launcher == "rke2":
        # A setting elsewhere than in kubelet-arg normally counts as unread, because it may reach
        # kubelet unseen. Here it would be among the flags of RKE2's separate kubelet.
        sources = rancher_unit_sources(host, "rke2", service, running).with_command(unread=())
    else:
        # What kubelet already runs with is valid, even if memqos does not know it.
        words = [word for word in process.argv[1:] if word]
        command = next_command._replace(running=running, running_words=words)
        sources = command_sources(host, command)
    if sources is None:
        return None
    return _recheck_removed_flags(host, process, sources.with_running_gates(running), next_command)


def _recheck_removed_flags(
    host: Host, process: Process, sources: NodeSources, next_command: CommandLine
) -> NodeSources:
    """Allow for an upgrade on disk, after which kubelet can reject a flag that it runs with."""
    executable = host.link_target(f"proc/{process.pid}/exe")
    faults = tuple(
        recheck_removed_flag(fault, next_command.flags, executable)
        for fault in sources.overrides.command.flag_faults
    )
    return sources.with_command(flag_faults=faults)


def _k3s_restart_sources(
    host: Host, service: Service, running: Flags, *, has_full_command: bool
) -> NodeSources | None:
    """Join the ``kubelet-arg`` in the files of k3s with that of its unit or its process."""
    if running and has_full_command:
        return rancher_unit_sources(host, "k3s", service, running)
    if running:
        arguments = running["kubelet-arg"]
        # kubelet has accepted these flags. The value must not be empty even if the list names no
        # flag, because it also tells `k3s_process_sources` that the command line was seen.
        accepted = list_flags(arguments) or running
        return k3s_process_sources(host, service, arguments, accepted=accepted)
    # The process shows no arguments, so only the files tell.
    if service.unit:
        return rancher_unit_sources(host, "k3s", service, {}).with_unread(*unit_settings(service))
    # The process' own unit is not visible, so search as for a stopped k3s.
    return installed_sources(host, "k3s", find_service(host, "k3s").service)


def _process_sources(host: Host, running: Flags, next_flags: Flags | None = None) -> NodeSources:
    """Return the sources that the running flags name. Only RKE2 also uses `next_flags`."""
    if arguments := running.get("kubelet-arg"):  # k3s
        service = find_service(host, "k3s").service
        in_files = read_rancher_file_arguments(host, rancher_config_path("k3s", service.unit))
        accepted = list_flags(in_files + arguments)
        sources = k3s_process_sources(host, service, arguments, accepted=accepted)
    elif running.get("config-dir") == [RKE2_CONFIG_DIR]:  # RKE2 1.32 or later
        service = find_service(host, "rke2").service
        sources = rke2_process_sources(host, service, running, next_flags or {})
    else:
        unit_texts = read_service(host, "kubelet").texts  # only to find the line of each flag
        sources = command_sources(host, CommandLine(running, unit_texts, running=running))
    return sources.with_running_gates(running)
