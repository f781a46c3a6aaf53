"""Read kubelet's checkpoint files, from a node or from a path that the user passed.

A file that the user passed may be compressed or pasted among other text, or may be kubelet's log.
So reading the file and extracting the checkpoint from it are separate steps.
"""

from __future__ import annotations

import os

from attrs import evolve

from memqos.adapters.fs.files import (
    MAX_LOG_BYTES,
    decode_input,
    explaining_log_size,
    open_file,
    read_input,
)
from memqos.adapters.fs.host import Host
from memqos.adapters.node.cpus import read_cpu_checkpoint
from memqos.adapters.node.memory import CHECKPOINT, locate_checkpoint, read_checkpoint
from memqos.errors import InputError
from memqos.memory_manager.checkpoint.detect import extract_checkpoint
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Note


def read_checkpoint_file(
    host: Host, name: str | None, root_dir: str, *, directory_required: bool
) -> tuple[bytes | None, str, str | None]:
    """Return the checkpoint's contents, display path and writable path."""
    if name == "-":
        with explaining_log_size():
            return read_input("-", limit=MAX_LOG_BYTES), "standard input", None
    if name is not None and os.path.isdir(name):
        raise MissingInputError(MissingInput.MATCHING_MACHINE, "is a directory", source=name)
    if name is not None:  # it may be a log, which is longer
        with explaining_log_size():
            data = read_checkpoint(host, name, limit=MAX_LOG_BYTES)
            if data is None or os.path.basename(name) == os.path.basename(CHECKPOINT):
                return data, name, name
            # The file may be compressed, or re-encoded by a Windows tool.
            copy = decode_input(data, name, limit=MAX_LOG_BYTES)
        return copy, name, name if copy == data else None
    location = locate_checkpoint(root_dir)
    data = read_checkpoint(host, location=location, directory_required=directory_required)
    return data, host.display(location), host.writable_path(location)


def checkpoint_content(
    data: bytes | None, path: str, *, is_explicit: bool, missing_ok: bool, is_live: bool
) -> tuple[bytes | None, tuple[Note, ...]]:
    """Extract the checkpoint from a file's content, and return it with any notes.

    Raise InputError if the user passed an unrelated file, or if a required file is missing.
    """
    if data is None:
        # A .old file means that the user followed the advice to reset the checkpoint.
        if is_explicit and not missing_ok and not os.path.lexists(f"{path}.old"):
            raise MissingInputError(MissingInput.EXISTING_CHECKPOINT, "no such file", source=path)
        problem = "there is no such file, so memqos assumes that this is kubelet's first start"
        return None, (evolve(Note.for_file(path, problem), is_detail=True),)
    has_other_name = is_explicit and os.path.basename(path) != os.path.basename(CHECKPOINT)
    try:
        content, warning = extract_checkpoint(data, has_other_name=has_other_name, is_live=is_live)
    except InputError as error:
        raise error.locate(source=path) from None
    return content, (Note.for_file(path, warning),) if warning else ()


def read_adjacent_cpu_checkpoint(
    host: Host, root_dir: str, checkpoint: str | None
) -> bytes | None:
    """Read the ``cpu_manager_state`` that is next to the Memory Manager's checkpoint."""
    if checkpoint is None:
        return read_cpu_checkpoint(host, root_dir)
    if os.path.basename(checkpoint) == os.path.basename(CHECKPOINT):
        return read_cpu_checkpoint(Host(os.path.dirname(checkpoint) or "."), "")
    return None


def is_checkpoint_file(path: str) -> bool:
    """Return whether a path is a regular file with a checkpoint, rather than a snapshot."""
    if not os.path.isfile(path):
        return False
    with open_file(path) as file:
        head = file.read(4096)
    return b"policyName" in head and b"\0" not in head  # a tar header has NULs
