"""Keep the files that memqos and the rendering tools read inside the repository."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from memqos.errors import InputError
from memqos.repository.files.paths import is_inside


def work_tree(directory: str) -> str | None:
    """Return the real path of the Git work tree that contains a directory, if there is one."""
    path = Path(os.path.realpath(directory))
    roots = (item for item in (path, *path.parents) if os.path.lexists(item / ".git"))
    return next(map(str, roots), None)


def repository_root(directory: str, start: str = ".") -> str:
    """Return the `work_tree` of a directory.

    Without one, return the directory that the check starts from if it contains the directory, and
    else the directory itself.
    """
    if root := work_tree(directory):
        return root
    path, start = os.path.realpath(directory), os.path.realpath(start)
    return start if Path(path).is_relative_to(start) else path


def enclosing_repository(
    directory: str, scanned_paths: Iterable[str], start: str = "."
) -> str | None:
    """Return the root of a scanned repository that contains a directory, if there is one."""
    real = Path(os.path.realpath(directory))
    for path in scanned_paths:
        top = path if os.path.isdir(path) else os.path.dirname(path) or "."
        root = repository_root(top, start)
        if real.is_relative_to(root):
            return root
    return None


def require_inside(path: str, root: str) -> str:
    """Return the real path of a file or directory in the repository at `root`.

    Raises:
        InputError: The path leads to nothing, out of the repository, or into ``.git``.
    """
    if "\0" in path or not path.isprintable():
        raise InputError(f"{path!r} is not a valid path")
    # Unless it is strict, Python leaves links unresolved after a loop or a very long path.
    with suppress(OSError, RuntimeError):
        real = str(Path(path).resolve(strict=True))
        if is_inside(real, root):
            return real
    raise InputError(f"{os.path.normpath(path)} is missing or leads outside the repository")


def leaves_work_tree(path: str, directory: str) -> bool:
    """Return whether a directory is in Git, and a path leads out of there or into ``.git``."""
    root = work_tree(directory)
    if root is None:
        return False
    with suppress(OSError, RuntimeError):
        # A missing file is left to its reader. See `require_inside` for why others must be strict.
        return not is_inside(str(Path(path).resolve(strict=os.path.lexists(path))), root)
    return True


def is_file_inside(path: str, root: str) -> bool:
    """Return whether a path leads to a regular file that `require_inside` accepts."""
    with suppress(InputError):
        return os.path.isfile(require_inside(path, root))
    return False
