"""Read the command of kubelet's next start, and compare it with the running kubelet.

An `Installation` has both: the flags of the process, and those in the files that start it. Which
files those are depends on the *launcher*, which is kubelet itself or a distribution such as k3s.
"""

from __future__ import annotations

import posixpath

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.discovery import (
    find_process_service,
    find_rival_file,
    find_service,
)
from memqos.adapters.node.kubelet.service.flag_files import (
    read_kubeadm_command,
    read_rancher_file_arguments,
    read_rancher_texts,
)
from memqos.adapters.node.kubelet.service.processes import read_process
from memqos.adapters.node.records import NEXT_START_RECORD
from memqos.errors import HostIOError, InputError
from memqos.formats.documents import parse_documents
from memqos.kubelet.faults import NextStart
from memqos.kubelet.process import Process
from memqos.kubelet.sources.flags.conversion import Flags, has_flag
from memqos.kubelet.sources.node.command_line import CommandLine
from memqos.kubelet.sources.node.kubeadm import KUBEADM_CONFIG, kubeadm_flags
from memqos.kubelet.sources.node.launchers import (
    Service,
    find_launcher,
    inherited_variables,
    k0s_flags,
)
from memqos.kubelet.sources.node.next_start import Installation, predict_next_start
from memqos.kubelet.sources.node.rancher import (
    RANCHER_LAUNCHERS,
    rancher_config_path,
    rancher_flags,
)
from memqos.kubelet.sources.node.snapshot_records import decode_next_start


def read_next_start(host: Host) -> NextStart | None:
    """Check the files that start kubelet, or return the result that a snapshot recorded."""
    if host.is_local or not host.exists(NEXT_START_RECORD):
        process, running = read_process(host)
        _, start = check_installation(host, process, running)
        return start
    source = host.display(NEXT_START_RECORD)
    documents = parse_documents(host.read(NEXT_START_RECORD), source)
    try:
        return decode_next_start(documents[0].data if documents else None)
    except InputError as error:
        raise error.locate(source=source) from None


def find_malformed_file(host: Host) -> str:
    """Return the file with a syntax error that a running kubelet needs to restart, or ""."""
    start = read_next_start(host)
    return start.malformed_file if start else ""


def check_installation(
    host: Host, process: Process | None, running: Flags
) -> tuple[Installation | None, NextStart | None]:
    """Read the installation and predict its next start, given the result of `read_process`.

    A running kubelet can be checked even if its files are unusable. There is then no installation,
    and the `NextStart` names the file.

    Raises:
        HostIOError: A file that sets the flags cannot be read, and no process can stand in for it.
        InputError: Such a file is malformed.
    """
    try:
        installation = _read_installation(host, process, running)
        return installation, predict_next_start(installation)
    except (HostIOError, InputError) as error:
        is_k3s = process is not None and find_launcher(process.argv[0], running) == "k3s"
        if not running and not is_k3s:  # k3s embeds kubelet, so it can run without flags.
            raise
        if isinstance(error, HostIOError):  # A healthy node can keep its files private.
            return None, NextStart(unread_file=error.path)
        return None, NextStart(malformed_file=error.source or "")


def _read_installation(host: Host, process: Process | None, running: Flags) -> Installation:
    if process:
        launcher, service = find_process_service(host, process)
        if _uses_environment_of_systemd(host, process, service):
            service = service._replace(sees_files=False)
    else:
        chosen = find_service(host)
        launcher = chosen.launcher
        service = chosen.service._replace(rival_file=find_rival_file(host, chosen))
    program = process.argv[0] if process else ""
    unit, unit_flags = service.unit, service.flags  # This raises any error in the service's files.
    if launcher in RANCHER_LAUNCHERS:
        return _read_rancher_installation(host, launcher, service, program, running)

    if unit is None:  # In a container, memqos may see only the environment files.
        is_kubeadm = service.name == "kubelet" and running.get("config") == [KUBEADM_CONFIG]
        command = read_kubeadm_command(host) if is_kubeadm else CommandLine({}, {})
    elif launcher == "k0s":
        command = CommandLine(k0s_flags(unit, running), service.texts)
    elif process and not has_flag(unit_flags) and program not in unit.arguments:
        # The unit runs a script, which takes kubelet's flags from the environment.
        command = CommandLine(kubeadm_flags(unit.variables), service.texts, unit)
    else:
        command = CommandLine(unit_flags, service.texts, unit)
    return Installation(launcher, program, running or None, command, service)


def _uses_environment_of_systemd(host: Host, process: Process, service: Service) -> bool:
    """Return whether systemd itself sets a variable in the command, which is then not empty."""
    if not service.unset_variables:
        return False
    inherited = inherited_variables(host.find_text(f"proc/{process.pid}/environ"))
    return not inherited.isdisjoint(service.unset_variables)


def _read_rancher_installation(
    host: Host, launcher: str, service: Service, program: str, running: Flags
) -> Installation:
    """Read k3s or RKE2, which join the ``kubelet-arg`` of their files and of their unit."""
    file = rancher_config_path(launcher, service.unit)
    if host.exists(f"{file}.d"):
        host.list(f"{file}.d")  # Raise if it is unreadable, because it would look empty below.
    if not host.exists(posixpath.dirname(file)):  # It may just not be mounted or copied.
        service = service._replace(sees_files=False)

    in_files = read_rancher_file_arguments(host, file)
    next_flags = rancher_flags(launcher, in_files + service.flags.get("kubelet-arg", []))
    command = CommandLine(next_flags, {**read_rancher_texts(host, file), **service.texts})
    kubelet_flags = running or None
    if launcher == "k3s" and running:  # Its process does not show the arguments from its files.
        kubelet_flags = rancher_flags(launcher, in_files + running["kubelet-arg"])
    return Installation(launcher, program, kubelet_flags, command, service)
