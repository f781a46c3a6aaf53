"""Compare a node's memory with its boot record and its checkpoint backups."""

from __future__ import annotations

from contextlib import suppress

from attrs import evolve

from memqos.adapters.fs.files import read_file
from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import read_boots
from memqos.adapters.node.checkpoint_writer import list_backups
from memqos.errors import HostIOError
from memqos.memory_manager import ValidationInput
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint
from memqos.memory_manager.reboot.loss import cumulative_loss
from memqos.memory_manager.state import MEMORY
from memqos.quantity import mebibytes


def check_memory_loss(
    host: Host | None, checkpoint_file: str | None, start: ValidationInput
) -> tuple[str, ...]:
    """Return a warning if memory losses have added up over several boots.

    Args:
        host: The node to read the boot record from, or None to skip the record.
        checkpoint_file: The checkpoint's path. Its backups provide the sizes of earlier boots.
        start: The current checkpoint and machine.
    """
    boots = read_boots(host).boots if host else ()
    boot_totals = [sum(boot.memory_bytes.values()) for boot in boots]
    backups = []
    for path in list_backups(checkpoint_file) if checkpoint_file else ():
        with suppress(HostIOError):
            backups.append(evolve(start, checkpoint=read_file(path)))
    checkpoint_totals = [total for item in (*backups, start) if (total := _recorded_total(item))]
    current = sum(node.memory_bytes for node in start.machine.nodes)
    loss = max(
        cumulative_loss([*totals, current], start.kernel_image)
        for totals in (boot_totals, checkpoint_totals)
    )
    if not loss:
        return ()
    warning = (
        f"the node has lost {mebibytes(loss)} of memory in total over several boots; "
        "check for failing memory and for new kernel or firmware reservations"
    )
    return (warning,)


def _recorded_total(start: ValidationInput) -> int:
    """Return the memory of all NUMA nodes in the checkpoint, in bytes; 0 if it is invalid."""
    if not isinstance(start.loaded, LoadedCheckpoint):
        return 0
    nodes = (start.loaded.content.machine_state or {}).values()
    tables = [node.memory_map.get(MEMORY) for node in nodes if node and node.memory_map]
    return sum(table.total for table in tables if table)
