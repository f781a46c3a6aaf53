"""Read an input that is either a checkpoint or kubelet's log.

A log can be too long to hold in memory, so it is recognized by its start, and then shortened while
it is read.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from itertools import chain

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import (
    MAX_LOG_BYTES,
    decode_input,
    decode_log,
    decode_log_pieces,
    explaining_log_size,
    is_plain,
    read_pieces,
)
from memqos.adapters.node.checkpoint.state_files import (
    CheckpointFile,
    has_checkpoint_name,
    read_named_checkpoint,
)
from memqos.errors import InputError
from memqos.formats.long_logs import ShortLog, shorten_log
from memqos.memory_manager.log_parsing.wanted_lines import lines_about_starts
from memqos.memory_manager.reports.kubelet_log import SEARCHED_BYTES, is_kubelet_log


# The start of an archive or of Kubernetes objects. A log can have zeros later, after a crash.
_OTHER_START = re.compile(rb'\0|\bapiVersion"?:')


def read_checkpoint_or_log(host: Host, path: str) -> tuple[CheckpointFile, ShortLog | None]:
    """Read a file that the user passed, or ``-``. If it is a log, also return it shortened."""
    name = "standard input" if path == "-" else path
    with explaining_log_size():
        pieces = read_pieces(path, MAX_LOG_BYTES)
        head = next(pieces, b"") if path == "-" or os.path.isfile(path) else b""
        if is_plain(head) and _is_log(head, path):
            log = _shorten(decode_log_pieces(chain([head], pieces), name), name)
            return CheckpointFile(head, name, writable_path=None), log

        if path == "-":  # A pipe cannot be read again.
            data = decode_input(b"".join((head, *pieces)), path, limit=MAX_LOG_BYTES)
            file = CheckpointFile(data, name, writable_path=None)
        else:
            file = read_named_checkpoint(host, path)

    if file.data and _is_log(file.data, path):  # The log was compressed, or in UTF-16.
        return file, _shorten([decode_log(file.data, name)], name)
    return file, None


def _shorten(pieces: Iterable[str], name: str) -> ShortLog:
    try:
        return shorten_log(pieces, lines_about_starts)
    except InputError as error:
        raise error.locate(source=name) from None


def _is_log(data: bytes, path: str) -> bool:
    """Return whether an input is a log. In that of a whole boot, kubelet's lines can come late."""
    head = data[:SEARCHED_BYTES]
    is_long_text = len(data) > len(head) and not _OTHER_START.search(head[:512])
    may_be_checkpoint = has_checkpoint_name(path) or b"policyName" in head
    return is_kubelet_log(head) or (is_long_text and not may_be_checkpoint)
