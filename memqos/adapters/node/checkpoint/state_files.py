"""Read kubelet's checkpoint files, from a node or from a path that the user passed.

A file that the user passed may be compressed or pasted among other text, or may be kubelet's log.
So reading the file and extracting the checkpoint from it are separate steps.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from attrs import evolve

from memqos.adapters.fs.files import open_file
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import MAX_LOG_BYTES, decode_input, explaining_log_size, read_input
from memqos.adapters.node.cpus import read_cpu_checkpoint
from memqos.adapters.node.memory import CHECKPOINT, locate_checkpoint, read_checkpoint
from memqos.errors import InputError
from memqos.memory_manager.checkpoint.detect import extract_checkpoint
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


class CheckpointFile(NamedTuple):
    """A file that should hold the Memory Manager's checkpoint."""

    data: bytes | None  # None if the file does not exist
    display_path: str
    writable_path: str | None  # None if an update must not, or cannot, replace the file


def read_own_checkpoint(host: Host, root_dir: str, *, directory_required: bool) -> CheckpointFile:
    """Read the checkpoint in kubelet's root directory, whose absence can be made an error."""
    location = locate_checkpoint(root_dir)
    data = read_checkpoint(host, location=location, directory_required=directory_required)
    return CheckpointFile(data, host.display(location), host.writable_path(location))


def read_named_checkpoint(host: Host, path: str) -> CheckpointFile:
    """Read a file that the user passed, or ``-``. The size limit is that of a log."""
    if path == "-":
        with explaining_log_size():
            data = read_input("-", limit=MAX_LOG_BYTES)
        return CheckpointFile(data, "standard input", writable_path=None)
    if os.path.isdir(path):
        # The hint for this kind of error names --root, which is the option that takes a directory.
        raise MissingInputError(MissingInput.MATCHING_MACHINE, "is a directory", source=path)
    with explaining_log_size():
        raw = read_checkpoint(host, path, limit=MAX_LOG_BYTES)
        if raw is None or has_checkpoint_name(path):  # kubelet would read these very bytes.
            return CheckpointFile(raw, path, writable_path=path)
        # The file may be compressed, or re-encoded by a Windows tool.
        decoded = decode_input(raw, path, limit=MAX_LOG_BYTES)
    return CheckpointFile(decoded, path, writable_path=path if decoded == raw else None)


def checkpoint_content(
    file: CheckpointFile, *, is_named: bool, missing_ok: bool, is_live: bool
) -> tuple[bytes | None, tuple[Note, ...]]:
    """Extract the checkpoint from a file's content, and return it with any notes.

    Args:
        file: The file that was read.
        is_named: Whether the user named the file. The node's own checkpoint may always be missing.
        missing_ok: Whether a named file may be missing, too.
        is_live: Whether this is kubelet's own file instead of a copy.

    Raises:
        InputError: The user passed an unrelated file, or a required file is missing.
    """
    data, path = file.data, file.display_path
    if data is None:
        # A .old file means that the user followed the advice to reset the checkpoint.
        if is_named and not missing_ok and not os.path.lexists(f"{path}.old"):
            raise MissingInputError(MissingInput.EXISTING_CHECKPOINT, "no such file", source=path)
        problem = "there is no such file, so memqos assumes that this is kubelet's first start"
        return None, (evolve(Note.for_file(path, problem), is_detail=True),)
    has_other_name = is_named and not has_checkpoint_name(path)
    try:
        content, warning = extract_checkpoint(data, has_other_name=has_other_name, is_live=is_live)
    except InputError as error:
        raise error.locate(source=path) from None
    notes = (Note.for_file(path, warning),) if warning else ()
    return content, notes


def read_adjacent_cpu_checkpoint(
    host: Host, root_dir: str, checkpoint: str | None
) -> bytes | None:
    """Read the ``cpu_manager_state`` that is next to the Memory Manager's checkpoint.

    `checkpoint` is the path that the user passed, if any. A renamed file counts as a lone copy.
    """
    if checkpoint is None:
        return read_cpu_checkpoint(host, root_dir)
    if has_checkpoint_name(checkpoint):
        directory = Host(os.path.dirname(checkpoint) or ".")
        return read_cpu_checkpoint(directory, root_dir="")
    return None


def is_checkpoint_file(path: str) -> bool:
    """Return whether a path is a regular file with a checkpoint, rather than a snapshot."""
    if not os.path.isfile(path):
        return False
    with open_file(path) as file:
        head = file.read(4096)
    return b"policyName" in head and b"\0" not in head  # a tar header has NULs


def has_checkpoint_name(path: str) -> bool:
    """Return whether a file has the name under which kubelet reads it."""
    return os.path.basename(path) == os.path.basename(CHECKPOINT)
