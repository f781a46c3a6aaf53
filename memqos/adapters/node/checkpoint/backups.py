"""Name, find and read the backups of kubelet's checkpoint."""

from __future__ import annotations

import os
import re
from contextlib import suppress

from memqos.adapters.fs.files import read_file
from memqos.errors import HostIOError


_MAX_NAME_BYTES = 255
_DIGEST_LENGTH = 12


def list_backups(path: str) -> list[str]:
    """List a checkpoint's backups, oldest first. An unreadable directory counts as empty."""
    prefix = backup_prefix(os.path.basename(path))
    # A backup's name is the prefix and a hexadecimal digest, with nothing after it.
    pattern = re.compile(f"{re.escape(prefix)}[0-9a-f]{{{_DIGEST_LENGTH}}}")
    directory = parent_directory(path)
    try:
        names = filter(pattern.fullmatch, os.listdir(directory))
        backups = [os.path.join(directory, name) for name in names]
        return sorted(backups, key=lambda backup: os.lstat(backup).st_mtime_ns)
    except OSError:
        return []


def parent_directory(path: str) -> str:
    """Return the directory of a file."""
    return os.path.dirname(path) or "."


def backup_prefix(name: str) -> str:
    """Return the name of a checkpoint's backups, up to their `content_digest`."""
    infix = ".backup-"
    return shorten_name(name, len(infix) + _DIGEST_LENGTH) + infix


def content_digest(data: bytes) -> str:
    """Return a short hash for use in a file name."""
    import hashlib  # noqa: PLC0415 - loads OpenSSL, which listing backups does not need

    return hashlib.sha256(data).hexdigest()[:_DIGEST_LENGTH]


def shorten_name(name: str, extra_bytes: int) -> str:
    """Shorten a file name, if necessary, so that `extra_bytes` can be appended."""
    data = os.fsencode(name)
    if len(data) + extra_bytes <= _MAX_NAME_BYTES:
        return name
    digest = content_digest(data)
    length = _MAX_NAME_BYTES - extra_bytes - len(digest) - 1
    prefix = data[:length].decode(errors="ignore")
    return f"{prefix}~{digest}"


def read_backups(checkpoint: str) -> list[bytes]:
    """Return the contents of a checkpoint's readable backups, oldest first."""
    backups = []
    for path in list_backups(checkpoint):
        with suppress(HostIOError):
            backups.append(read_file(path))
    return backups
