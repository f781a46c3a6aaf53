"""Reading this boot of a node, keeping the record of its boots, and what runs at the next one."""

from __future__ import annotations

import errno
import os
import re

from memqos._util import parse_int
from memqos.adapters.fs.files import write_atomically
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cgroups import read_page_size
from memqos.adapters.node.memory import read_kernel, read_machine
from memqos.cgroup import DEFAULT_PAGE_SIZE
from memqos.errors import MachineError, MemqosError
from memqos.memory_manager import derive_tolerance
from memqos.memory_manager.reboot.history import (
    MAX_BOOTS,
    Boot,
    BootRecord,
    add_boot,
    encode_boots,
    find_image_node,
    parse_boots,
)


#: Where the record is kept, below the root.
BOOTS = "var/lib/memqos/boots.jsonl"
#: Units that run kubelet where there is no kubelet.service.
OTHER_UNITS = (
    *("k3s", "k3s-agent", "rke2-server", "rke2-agent", "k0sworker", "k0scontroller"),
    "snap.microk8s.daemon-kubelite",
)
_UNIT_FOLDERS = ("etc/systemd/system", "usr/lib/systemd/system", "usr/local/lib/systemd/system")
_REBASELINE_LINE = re.compile(r"^ExecStartPre=.*\brebaseline-checkpoint\b.* --write", re.MULTILINE)
#: What a snapshot has where the checkpoint is re-baselined before each start of kubelet.
REBASELINED = "etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service"
_BOOT_ID = "proc/sys/kernel/random/boot_id"
_LIMIT = MAX_BOOTS * 64 * 1024  # a thousand NUMA nodes fit


def read_boot(host: Host) -> Boot:
    """Read this boot of a running node.

    Raises:
        MachineError: there is no id of the boot, or there are no NUMA nodes to read.
        InputError: a file is not in the kernel's form.
    """
    boot_id = host.read_text(_BOOT_ID).strip()
    machine, _ = read_machine(host)
    # What is not there, as in a copy made by hand, or is root's alone, stays unknown.
    iomem, zoneinfo, cmdline, statistics = (
        host.find_text(f"proc/{name}") for name in ("iomem", "zoneinfo", "cmdline", "stat")
    )
    image = derive_tolerance(iomem)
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
    """Read the record of a node's boots; without any boot when there is none.

    On a running node this boot is the last, whether it is recorded yet or not. A record that
    cannot be read stops nothing: it only makes answers better. Its warning says why.

    Raises:
        MachineError: the root is not one.
    """
    host = open_host(host)
    try:
        record = _read_recorded(host)
        if not host.exists(_BOOT_ID):  # a snapshot, whose record ends with its own boot
            return record
        return record._replace(boots=add_boot(record.boots, read_boot(host)))
    except MemqosError as error:
        return BootRecord((), f"without the record of boots: {error}")


def is_rebaselined(host: Host) -> bool:
    """Tell whether the checkpoint is re-baselined before each start of kubelet.

    Looks for the unit of examples/systemd, enabled for the one that runs kubelet, and for a
    drop-in of that one with the command.
    """
    others = [
        unit
        for unit in OTHER_UNITS
        if any(host.exists(f"{folder}/{unit}.service") for folder in _UNIT_FOLDERS)
    ]
    return any(_wants_rebaseline(host, unit) for unit in others or ["kubelet"])


def _wants_rebaseline(host: Host, unit: str) -> bool:
    place = f"{_UNIT_FOLDERS[0]}/{unit}.service"
    for kind in ("wants", "requires"):
        if host.exists(f"{place}.{kind}/memqos-rebaseline.service"):
            return True
    try:
        names = host.list(f"{place}.d")
    except MachineError:
        return False
    drop_ins = (host.find_text(f"{place}.d/{name}") for name in names if name.endswith(".conf"))
    return any(_REBASELINE_LINE.search(text) for text in drop_ins)


def _read_recorded(host: Host) -> BootRecord:
    try:
        text = host.read(BOOTS, limit=_LIMIT).decode("utf-8", "replace")
    except MachineError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR):
            return BootRecord(())
        raise
    boots, warning = parse_boots(text)
    return BootRecord(boots, warning and f"{host.display(BOOTS)}: {warning}")


def record_boot(host: Host) -> tuple[str, BootRecord]:
    """Add this boot to the record of a node; return the file and what it has now.

    A damaged line is not written again; the warning tells of it.

    Raises:
        MachineError: something cannot be read or written, or the record is a symbolic link. It is
            as it was then.
        InputError: a file is not in the kernel's form.
    """
    record = _read_recorded(host)
    record = record._replace(boots=add_boot(record.boots, read_boot(host)))
    folder = host.resolve(os.path.dirname(BOOTS))
    path = os.path.join(folder, os.path.basename(BOOTS))
    try:
        os.makedirs(folder, mode=0o700, exist_ok=True)
    except OSError as error:
        raise MachineError(folder, error.strerror or str(error), error.errno) from error
    write_atomically(path, encode_boots(record.boots).encode(), mode=0o600)
    return path, record
