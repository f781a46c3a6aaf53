"""Read a node's page size."""

from __future__ import annotations

import os

from memqos.adapters.fs.host import Host
from memqos.formats.meminfo import meminfo_bytes


#: Its first KernelPageSize line has the page size. Snapshots store only that line.
SMAPS = "proc/self/smaps"


def read_page_size(host: Host) -> int | None:
    """Return the node's page size in bytes.

    Return None for a snapshot or copied directory that does not record the page size.
    """
    if not host.is_archive and os.path.ismount(host.resolve("proc")):
        return os.sysconf("SC_PAGE_SIZE")
    return meminfo_bytes(host.find_text(SMAPS), "KernelPageSize") or None
