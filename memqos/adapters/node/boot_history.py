"""Read and update a node's boot record, which lists its NUMA memory sizes at each boot.

Also detect whether systemd runs ``memqos rebaseline-checkpoint`` before kubelet starts.
"""

from __future__ import annotations

import errno
import os
import re

from memqos._util import parse_int
from memqos.adapters.fs.files import host_io_error, write_atomically
from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.kubelet_flags import DISTRIBUTION_UNITS, UNIT_DIRECTORIES
from memqos.adapters.node.memory import read_kernel, read_machine
from memqos.adapters.node.page_size import read_page_size
from memqos.errors import HostIOError, MemqosError
from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.memory_manager import parse_iomem
from memqos.memory_manager.reboot.history import (
    MAX_BOOTS,
    Boot,
    BootRecord,
    add_boot,
    encode_boots,
    find_image_node,
    parse_boots,
)


#: The boot record, relative to the root.
BOOTS = "var/lib/memqos/boots.jsonl"
_REBASELINE_LINE = re.compile(r"^ExecStartPre=.*\brebaseline-checkpoint\b.* --write", re.MULTILINE)
#: Marks a snapshot of a node that re-baselines before each start of kubelet.
REBASELINED = "etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service"
_BOOT_ID = "proc/sys/kernel/random/boot_id"
_MAX_RECORD_BYTES = MAX_BOOTS * 64 * 1024  # a thousand NUMA nodes fit


def read_boot(host: Host) -> Boot:
    """Read the boot ID, kernel placement and NUMA memory of a running node.

    Raises:
        HostIOError: The boot ID or the NUMA nodes cannot be read.
        InputError: A kernel file is malformed.
    """
    boot_id = host.read_text(_BOOT_ID).strip()
    machine, _ = read_machine(host)
    # These are optional: a manual copy may lack them, and only root sees addresses.
    iomem, zoneinfo, cmdline, statistics = (
        host.find_text(f"proc/{name}") for name in ("iomem", "zoneinfo", "cmdline", "stat")
    )
    image = parse_iomem(iomem)
    booted = re.search(r"^btime (\d+)$", statistics, re.MULTILINE)
    return Boot(
        boot_id=boot_id,
        booted=parse_int(booted[1]) if booted else None,
        kernel=read_kernel(host) or "unknown",
        image_bytes=image.size_bytes,
        image_parts_bytes=image.parts_bytes,
        image_node=find_image_node(image, zoneinfo, read_page_size(host) or DEFAULT_PAGE_SIZE),
        image_moves="nokaslr" not in cmdline.split(),
        memory_bytes={node.id: node.memory_bytes for node in machine.nodes},
    )


def read_boots(host: Root = "/") -> BootRecord:
    """Read a node's boot record, oldest boot first.

    On a running node, the current boot is included even if it is not recorded yet. If the record
    is unreadable, the result has a warning and an empty list of boots.

    Args:
        host: The node's root directory or snapshot; this machine by default.

    Returns:
        The boots, and a warning if the record is damaged or unreadable.

    Raises:
        HostIOError: The root cannot be opened.
    """
    host = open_host(host)
    try:
        record = _read_recorded(host)
        if not host.exists(_BOOT_ID):  # a snapshot's history ends with the captured boot
            return record
        return record._replace(boots=add_boot(record.boots, read_boot(host)))
    except MemqosError as error:
        return BootRecord((), f"ignoring the boot record: {error}")


def is_rebaselined(host: Host) -> bool:
    """Return whether the checkpoint is re-baselined before each start of kubelet.

    This is true if kubelet's systemd unit depends on memqos-rebaseline.service. It is also true if
    a drop-in for kubelet's unit runs ``rebaseline-checkpoint --write``.
    """
    installed_units = [
        unit
        for unit in DISTRIBUTION_UNITS
        if any(host.exists(f"{directory}/{unit}.service") for directory in UNIT_DIRECTORIES)
    ]
    return any(_wants_rebaseline(host, unit) for unit in installed_units or ["kubelet"])


def _wants_rebaseline(host: Host, unit: str) -> bool:
    unit_path = f"etc/systemd/system/{unit}.service"
    for kind in ("wants", "requires"):
        if host.exists(f"{unit_path}.{kind}/memqos-rebaseline.service"):
            return True
    names = list_or_empty(host, f"{unit_path}.d")
    drop_ins = (
        host.find_text(f"{unit_path}.d/{name}") for name in names if name.endswith(".conf")
    )
    return any(_REBASELINE_LINE.search(text) for text in drop_ins)


def _read_recorded(host: Host) -> BootRecord:
    try:
        text = host.read(BOOTS, limit=_MAX_RECORD_BYTES).decode("utf-8", "replace")
    except HostIOError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR):
            return BootRecord(())
        raise
    record = parse_boots(text)
    return BootRecord(record.boots, record.warning and f"{host.display(BOOTS)}: {record.warning}")


def record_boot(host: Host) -> tuple[str, BootRecord]:
    """Add the current boot to a node's record; return the record's path and new content.

    Corrupt lines are dropped, with a warning.

    Raises:
        HostIOError: A read or write failed, or the record is a symbolic link. The record is
            unchanged.
        InputError: A kernel file is malformed.
    """
    record = _read_recorded(host)
    record = record._replace(boots=add_boot(record.boots, read_boot(host)))
    directory = host.resolve(os.path.dirname(BOOTS))
    path = os.path.join(directory, os.path.basename(BOOTS))
    try:
        os.makedirs(directory, mode=0o700, exist_ok=True)
    except OSError as error:
        raise host_io_error(directory, error) from error
    write_atomically(path, encode_boots(record.boots).encode(), mode=0o600)
    return path, record
