"""Read the command of kubelet's next start."""

from __future__ import annotations

import posixpath

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.flag_files import (
    read_kubeadm_command,
    read_rancher_file_arguments,
    read_rancher_texts,
)
from memqos.adapters.node.kubelet.processes import read_process
from memqos.adapters.node.kubelet.services import find_process_service, find_service
from memqos.adapters.node.records import NEXT_START_RECORD
from memqos.errors import HostIOError, InputError
from memqos.formats.documents import parse_documents
from memqos.kubelet.faults import NextStart
from memqos.kubelet.process import Process
from memqos.kubelet.sources.command_line import CommandLine
from memqos.kubelet.sources.flags import Flags, has_flag
from memqos.kubelet.sources.kubeadm import KUBEADM_CONFIG, kubeadm_flags
from memqos.kubelet.sources.launchers import find_launcher, k0s_flags
from memqos.kubelet.sources.next_start import Installation, predict_next_start
from memqos.kubelet.sources.rancher import rancher_config_path, rancher_flags
from memqos.kubelet.sources.snapshot_records import decode_next_start


def read_next_start(host: Host) -> NextStart | None:
    """Check the files that start kubelet; see `predict_next_start`."""
    if host.is_local or not host.exists(NEXT_START_RECORD):
        return check_installation(host, *read_process(host))[1]
    source = host.display(NEXT_START_RECORD)
    documents = parse_documents(host.read(NEXT_START_RECORD), source)
    try:
        return decode_next_start(documents[0].data if documents else None)
    except InputError as error:
        raise error.locate(source=source) from None


def find_malformed_file(host: Host) -> str:
    """Return a running kubelet's `NextStart.malformed_file`, or an empty string."""
    start = read_next_start(host)
    return start.malformed_file if start else ""


def check_installation(
    host: Host, process: Process | None, flags: Flags
) -> tuple[Installation | None, NextStart | None]:
    """Read and compare the files. An error in them is raised unless kubelet or k3s runs."""
    try:
        installation = read_installation(host, process, flags)
        return installation, predict_next_start(installation)
    except (HostIOError, InputError) as error:
        if process is None or not (flags or find_launcher(process.argv[0], flags) == "k3s"):
            raise
        if isinstance(error, HostIOError):  # A healthy node can keep its files private.
            return None, NextStart(unread_file=error.path)
        return None, NextStart(malformed_file=error.source or "")


def read_installation(host: Host, process: Process | None, flags: Flags) -> Installation:
    """Read the files that start kubelet, given the result of `read_process`.

    Raises:
        HostIOError: A file that sets the flags cannot be read.
        InputError: Such a file is malformed.
    """
    launcher, service = find_process_service(host, process) if process else find_service(host)
    program = process.argv[0] if process else ""
    unit, texts, unit_flags = service.unit, service.texts, service.flags
    running = flags or None
    if launcher in ("k3s", "rke2"):
        file = rancher_config_path(launcher, unit)
        if host.exists(f"{file}.d"):
            host.list(f"{file}.d")  # An unreadable directory must not look empty.
        if not host.exists(posixpath.dirname(file)):
            service = service._replace(sees_files=False)
        in_file = read_rancher_file_arguments(host, file)
        next_flags = rancher_flags(launcher, in_file + unit_flags.get("kubelet-arg", []))
        command = CommandLine(next_flags, {**read_rancher_texts(host, file), **texts})
        if launcher == "k3s" and flags:  # It does not show the arguments from its file.
            running = rancher_flags(launcher, in_file + flags["kubelet-arg"])
    elif unit is None:  # A container may see only the environment files.
        is_kubeadm = service.name == "kubelet" and flags.get("config") == [KUBEADM_CONFIG]
        command = read_kubeadm_command(host) if is_kubeadm else CommandLine({}, {})
    elif launcher == "k0s":
        command = CommandLine(k0s_flags(unit, flags), texts)
    else:
        command = CommandLine(unit_flags, texts, unit)
        if process and not has_flag(unit_flags) and program not in unit.arguments:
            # A script takes them from the environment.
            command = command._replace(flags=kubeadm_flags(unit.variables))
    return Installation(launcher, program, running, command, service)
