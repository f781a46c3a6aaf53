"""Find the directory with kubelet's checkpoints."""

from __future__ import annotations

from collections.abc import Sequence

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.flag_files import read_rancher_file_arguments, read_start_flags
from memqos.adapters.node.kubelet.processes import find_kubelet
from memqos.adapters.node.kubelet.services import find_service
from memqos.adapters.node.records import ROOT_DIR_RECORD
from memqos.kubelet.sources.arguments import list_flags
from memqos.kubelet.sources.flags import Flags
from memqos.kubelet.sources.launchers import find_launcher, process_flags, resolve_root_dir
from memqos.kubelet.sources.rancher import rancher_config_path
from memqos.reporting.advice import MissingInput, MissingInputError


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
    if configured is not None and read_recorded_root_dir(host) is None:
        return resolve_root_dir({"root-dir": [configured]})
    commands = [process.argv for process in find_kubelet(host).verified] or [()]
    directories = {resolve_root_dir(_read_root_dir_flags(host, argv)) for argv in commands}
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


def _read_root_dir_flags(host: Host, argv: Sequence[str]) -> Flags:
    """Return the flags that decide the root directory. `argv` is empty if kubelet is stopped."""
    running = process_flags(argv) if argv else {}
    if running and "kubelet-arg" not in running:
        return running
    launcher, service = find_service(host, find_launcher(argv[0], running) if argv else "")
    if running:
        in_file = read_rancher_file_arguments(host, rancher_config_path("k3s", service.unit))
        return list_flags(in_file + running["kubelet-arg"])
    is_guessed = launcher == "kubelet" and not (service.flags or service.is_enabled)
    for name in ("rke2", "k3s", "k0s", "kubelet", "microk8s") if is_guessed else [launcher]:
        flags = read_start_flags(host, *find_service(host, name))
        if flags and name == "k0s":
            data_dir = flags.get("data-dir", ["/var/lib/k0s"])[-1]
            return {"root-dir": flags.get("kubelet-root-dir", [f"{data_dir}/kubelet"]), **flags}
        if flags:
            return flags
    return {}
