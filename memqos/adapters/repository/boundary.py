"""Keep the files that memqos and the rendering tools read inside the repository."""

from __future__ import annotations

import os
from pathlib import Path

from memqos.errors import InputError


def repository_root(directory: str) -> str:
    """Return the real path of the Git work tree that contains a directory.

    Without one, return the working directory if it contains the directory, else the directory.
    """
    path = Path(os.path.realpath(directory))
    for candidate in (path, *path.parents):
        if os.path.lexists(candidate / ".git"):
            return str(candidate)
    return str(Path.cwd() if path.is_relative_to(Path.cwd()) else path)


def require_inside(path: str, root: str) -> str:
    """Return the real path of a file or directory in the repository at `root`.

    Raises:
        InputError: The path leads out of the repository, or into ``.git``, where CI systems
            keep credentials.
    """
    if "\0" in path or not path.isprintable():
        raise InputError(f"{path!r} is not a valid path")
    real = Path(os.path.realpath(path))
    # The file system may ignore case.
    if not real.is_relative_to(root) or ".git" in map(str.lower, real.relative_to(root).parts):
        raise InputError(f"{os.path.normpath(path)} leads outside the repository")
    return str(real)
