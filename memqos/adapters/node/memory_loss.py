"""Detect gradual memory loss by comparing a node's memory size with earlier boots."""

from __future__ import annotations

from contextlib import suppress

from memqos.adapters.fs.files import read_file
from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import read_boots
from memqos.adapters.node.checkpoint_backups import list_backups
from memqos.errors import HostIOError
from memqos.memory_manager import ValidationInput
from memqos.memory_manager.reboot.loss import memory_loss_warnings


def check_memory_loss(
    host: Host | None, checkpoint_file: str | None, inputs: ValidationInput
) -> tuple[str, ...]:
    """Return a warning if the node has gradually lost memory over several boots.

    Args:
        host: The node to read the boot record from, or None to skip the record.
        checkpoint_file: The checkpoint's path. Its backups provide the memory sizes at
            earlier boots.
        inputs: The current checkpoint and machine.
    """
    boots = read_boots(host).boots if host else ()
    backups = []
    for path in list_backups(checkpoint_file) if checkpoint_file else ():
        with suppress(HostIOError):
            backups.append(read_file(path))
    return memory_loss_warnings(inputs, boots, backups)
