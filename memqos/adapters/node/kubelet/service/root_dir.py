"""Find kubelet's ``--root-dir``, the directory with its checkpoints.

A running kubelet shows the flag. Otherwise, it comes from the files of the *launcher*, which is
kubelet itself or the distribution that runs it, such as k3s.
"""

from __future__ import annotations

import posixpath

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.discovery import find_service
from memqos.adapters.node.kubelet.service.flag_files import (
    read_rancher_file_arguments,
    read_start_flags,
)
from memqos.adapters.node.kubelet.service.processes import find_kubelet
from memqos.adapters.node.records import ROOT_DIR_RECORD
from memqos.kubelet.process import Process
from memqos.kubelet.sources.flags.arguments import list_flags
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR, Flags
from memqos.kubelet.sources.node.launchers import find_launcher, process_flags, resolve_root_dir
from memqos.kubelet.sources.node.rancher import rancher_config_path
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


#: The launchers whose files are tried, in this order, if no unit seems to start kubelet.
_FALLBACK_LAUNCHERS = ("rke2", "k3s", "k0s", "kubelet", "microk8s")
_K0S_DATA_DIR = "/var/lib/k0s"


def find_root_dir(host: Host, configured: str | None = None) -> str:
    """Return kubelet's ``--root-dir``, the absolute path of the directory with its checkpoints.

    Args:
        host: The node.
        configured: The value in a configuration that the user supplied. It takes precedence,
            except in a snapshot, which always uses the default directory.

    Raises:
        InputError: The directory is ambiguous, or is not a literal absolute path.
        HostIOError: A k3s or RKE2 configuration file cannot be read.
    """
    # Only a snapshot has a recorded directory, and it keeps its checkpoints in the default one.
    recorded = read_recorded_root_dir(host)
    if configured is not None and recorded is None:
        return resolve_root_dir({"root-dir": [configured]})
    processes = find_kubelet(host).verified
    if not processes:
        directory = resolve_root_dir(_flags_from_files(host))
        # kubelet's unit can have been added to an archive of collect.sh.
        is_collected = recorded is not None and posixpath.normpath(recorded) == directory
        return DEFAULT_ROOT_DIR if is_collected else directory
    directories = {resolve_root_dir(_flags_of_process(host, process)) for process in processes}
    if len(directories) > 1:
        raise MissingInputError(
            MissingInput.KUBELET_CONFIG,
            "kubelet processes have different values of --root-dir. Pass the checkpoint's path",
        )
    return directories.pop()


def read_recorded_root_dir(host: Host) -> str | None:
    """Return the ``--root-dir`` of the node that a snapshot came from, if it was recorded."""
    if host.is_local:
        return None
    directory = host.find_text(ROOT_DIR_RECORD).removesuffix("\n")
    return directory if directory.startswith("/") else None


def _flags_of_process(host: Host, process: Process) -> Flags:
    running = process_flags(process.argv)
    if running and "kubelet-arg" not in running:
        return running
    launcher = find_launcher(process.argv[0], running)
    if not running:  # A process that embeds kubelet, as in MicroK8s, need not show any flags.
        return _flags_from_files(host, launcher)
    # k3s shows the kubelet-arg of its command line, which it appends to that of its files.
    unit = find_service(host, launcher).service.unit
    in_files = read_rancher_file_arguments(host, rancher_config_path("k3s", unit))
    return list_flags(in_files + running["kubelet-arg"])


def _flags_from_files(host: Host, known_launcher: str | None = None) -> Flags:
    launcher, service = find_service(host, known_launcher)
    # `find_service` also returns kubelet.service if nothing suggests that any unit is in use.
    is_guess = launcher == "kubelet" and not service.flags and not service.is_enabled
    if not is_guess:
        return _flags_of_launcher(host, launcher)
    for fallback in _FALLBACK_LAUNCHERS:
        if flags := _flags_of_launcher(host, fallback):
            return flags
    return {}


def _flags_of_launcher(host: Host, launcher: str) -> Flags:
    flags = read_start_flags(host, launcher, find_service(host, launcher).service)
    if flags and launcher == "k0s":  # k0s derives kubelet's --root-dir from options of its own.
        data_dir = flags.get("data-dir", [_K0S_DATA_DIR])[-1]
        root_dir = flags.get("kubelet-root-dir", [f"{data_dir}/kubelet"])
        return {"root-dir": root_dir, **flags}
    return flags
