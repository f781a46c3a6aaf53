"""Describe errors in terms of the user who runs memqos."""

from __future__ import annotations

import errno
import os

from memqos.errors import HostIOError, MemqosError
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput


def describe_error(error: MemqosError) -> Note:
    """Describe input that cannot be used, and say if reading it needs root."""
    is_denied = isinstance(error, HostIOError) and error.errno in (errno.EACCES, errno.EPERM)
    if is_denied and os.geteuid() != 0:
        return Note(str(error), MissingInput.ROOT_ACCESS)
    return Note.from_error(error)
