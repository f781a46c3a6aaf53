"""Read a node's processes from ``/proc`` to find kubelet."""

from __future__ import annotations

import errno

from memqos.adapters.fs.host import Host
from memqos.base._util import parse_int
from memqos.errors import HostIOError
from memqos.kubelet.process import KubeletProcesses, Process, identify_kubelet, is_untrusted


def find_kubelet(host: Host) -> KubeletProcesses:
    """Find the running kubelet. If ``/proc`` is unreadable, mark the result as incomplete."""
    try:
        names = host.list("proc")
    except HostIOError:
        names = []
    pids = sorted(parse_int(name) for name in names if name.isascii() and name.isdigit())
    return identify_kubelet([_read_process(host, pid) for pid in pids])


def _read_process(host: Host, pid: int) -> Process:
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
