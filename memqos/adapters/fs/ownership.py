"""Check who can change a program that root is about to run."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path


def traverse(path: Path) -> Iterator[Path]:
    """Yield each directory and link that leads to `path`, which must not be a loop of links."""
    for step in (*reversed(path.parents), path):
        entry = Path(os.path.normpath(step.parent.resolve() / step.name))
        yield entry
        if entry.is_symlink():
            yield from traverse(entry.parent / os.readlink(entry))


def is_replaceable(status: os.stat_result) -> bool:
    """Return whether a user other than root can change a file, given the result of ``lstat``."""
    if stat.S_ISLNK(status.st_mode):  # only its directory's permissions count
        return False
    # The group bits also show the write permission of an access control list.
    return status.st_uid != 0 or bool(status.st_mode & (stat.S_IWGRP | stat.S_IWOTH))
