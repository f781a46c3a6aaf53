"""Simulate a denied permission."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest


@contextmanager
def unreadable(location: Path) -> Iterator[None]:
    """Make opening a path fail with EACCES, even for root."""
    real_open, real_scandir = os.open, os.scandir

    def check(path: Any, directory: int | None = None) -> Any:
        opened = Path() if directory is None else Path(f"/proc/self/fd/{directory}").readlink()
        if (opened / str(path)).absolute() == location:
            raise OSError(errno.EACCES, os.strerror(errno.EACCES))
        return path

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            os,
            "open",
            lambda path, *extra, **k: real_open(check(path, k.get("dir_fd")), *extra, **k),
        )
        patch.setattr(os, "scandir", lambda path: real_scandir(check(path)))
        yield
