"""Read a node's processes from ``/proc`` to find kubelet."""

from __future__ import annotations

import errno

from memqos.adapters.fs.host import Host
from memqos.base._util import parse_int
from memqos.errors import HostIOError
from memqos.kubelet.process import KubeletProcesses, Process, identify_kubelet, is_untrusted
from memqos.kubelet.sources.flags.conversion import FLAGS, Flags
from memqos.kubelet.sources.node.launchers import process_flags
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


#: If several kubelets run, they must agree on these flags.
_CONFIG_FLAGS = frozenset({"config", "config-dir", "kubelet-arg", *FLAGS})


def find_kubelet(host: Host) -> KubeletProcesses:
    """Find the running kubelet. If ``/proc`` is unreadable, mark the result as incomplete."""
    try:
        names = host.list("proc")
    except HostIOError:
        names = []
    pids = sorted(parse_int(name) for name in names if name.isascii() and name.isdigit())
    return identify_kubelet([_read_proc_entry(host, pid) for pid in pids])


def _read_proc_entry(host: Host, pid: int) -> Process:
    errors = []

    def read(name: str) -> str:
        try:
            return host.read_text(f"proc/{pid}/{name}")
        except HostIOError as error:
            has_exited = error.errno in (errno.ENOENT, errno.ESRCH)
            if not has_exited:
                errors.append(error)
            return ""

    process = Process(pid=pid, status=read("status"), cgroup=read("cgroup"))
    if is_untrusted(process):
        return process  # cmdline is in the process's own memory, so it can make the read block
    name = read("comm").rstrip("\n")
    cmdline = read("cmdline")
    argv = tuple(cmdline.split("\0")) if cmdline else ()
    return process._replace(name=name, argv=argv, is_readable=not errors)


def read_process(host: Host) -> tuple[Process | None, Flags]:
    """Return the running kubelet, if any, and the flags that it shows.

    Raises:
        InputError: Several kubelets run with different configurations.
    """
    processes = find_kubelet(host).verified
    if not processes:
        return None, {}
    flag_sets = [process_flags(process.argv) for process in processes]
    settings = [{name: flags.get(name) for name in _CONFIG_FLAGS} for flags in flag_sets]
    if any(other != settings[0] for other in settings):
        pids = ", ".join(str(process.pid) for process in processes)
        raise MissingInputError(
            MissingInput.KUBELET_CONFIG, f"kubelet processes {pids} have different configurations"
        )
    return processes[0], flag_sets[0]
