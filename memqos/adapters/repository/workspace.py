"""Copy the files of one target to a temporary directory, so that a tool finds no others."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from tempfile import TemporaryDirectory
from threading import Event

from attrs import Factory, define

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.repository.boundary import require_inside
from memqos.errors import HostIOError, InputError
from memqos.repository.files.paths import is_inside
from memqos.repository.kustomizations.kustomize_output import COPY


MAX_FILES = 50_000
MAX_BYTES = 128 * 1024 * 1024
# Python creates and removes directories recursively.
_MAX_DEPTH = 200
_BLOCK_BYTES = 4096
_PREFIX = "memqos-"


@define
class Workspace:
    """A partial copy of a repository that has none of its links or special files.

    The methods take absolute, normalized paths in the repository.

    Attributes:
        root: The real path of the repository.
        scratch: The real path of the temporary directory.
        stop: Set to abandon the copy.
        originals: The real paths of the files that were copied.
    """

    root: str
    scratch: str
    stop: Event
    originals: set[str] = Factory(set)
    _files: int = 0
    _bytes: int = 0

    @property
    def copy(self) -> str:
        """The directory that stands for the repository."""
        return os.path.join(self.scratch, COPY)

    @property
    def disk_bytes(self) -> int:
        """About how much of the disk the copy takes."""
        return self._bytes + self._files * _BLOCK_BYTES

    def locate(self, path: str) -> str:
        """Return the place of a file or directory in the copy."""
        if not is_inside(path, self.root):
            raise InputError(f"{path} leads outside the repository")
        return os.path.normpath(f"{self.copy}/{path.removeprefix(self.root)}")

    def add_file(self, path: str, real: str) -> None:
        """Copy the content of `real`, a result of `require_inside`, to the place of `path`."""
        status = os.lstat(real)
        if not stat.S_ISREG(status.st_mode):
            raise HostIOError(path, "is not a regular file")
        self._count(status.st_size)
        self.originals.add(real)
        shutil.copyfile(real, self._prepare(path))

    def add_tree(self, top: str, is_ignored: Callable[[str, bool], bool], place: str) -> list[str]:
        """Copy a directory without ``.git``, and replace each link with its content.

        Args:
            top: The real path of the directory.
            is_ignored: Whether to omit an entry, given its path below `top` and whether it is a
                directory.
            place: The path whose place the copy takes.

        Returns:
            The paths of the copied files below `top`.
        """
        files = []
        pending: list[tuple[str, tuple[str, ...]]] = [("", (top,))]
        while pending:
            directory, ancestors = pending.pop()
            for entry in list(os.scandir(ancestors[-1])):
                name = os.path.join(directory, entry.name)
                is_directory = os.path.isdir(entry.path)
                is_private = entry.name.lower() == ".git" or self._is_workspace(entry.path)
                if is_private or is_ignored(name, is_directory):
                    continue
                path = os.path.join(top, name)
                real = require_inside(path, self.root) if entry.is_symlink() else entry.path
                if real in ancestors:
                    raise InputError(f"{path} is a link to a directory that contains it")
                if is_directory:
                    self._count(0)
                    pending.append((name, (*ancestors, real)))
                else:
                    self.add_file(os.path.join(place, name), real)
                    files.append(name)
        return files

    def add_text(self, path: str, text: str) -> None:
        """Create a file that the repository does not have. It cannot replace a copied one."""
        # A kustomization chooses the path, and each of its directories may have to be created.
        self._count(len(text), files=path.removeprefix(self.root).count("/"))
        with open(self._prepare(path), "xb") as file:
            file.write(os.fsencode(text))

    def replace_text(self, path: str, text: str) -> None:
        """Create a file, in place of any copied one."""
        with suppress(FileNotFoundError):
            os.unlink(self.locate(path))
        self.add_text(path, text)

    def add_link(self, path: str, directory: str) -> None:
        """Link to a directory that needs no copy, because it is not from the repository."""
        self._count(0)
        os.symlink(directory, self._prepare(path))

    def _is_workspace(self, path: str) -> bool:
        """Return whether a path is this workspace or another. TMPDIR can be inside a chart."""
        directory, name = os.path.split(path)
        return directory == os.path.dirname(self.scratch) and name.startswith(_PREFIX)

    def _prepare(self, path: str) -> str:
        destination = self.locate(path)
        if destination.count("/") > _MAX_DEPTH:
            raise InputError(f"its directories are nested more than {_MAX_DEPTH} levels deep")
        os.makedirs(os.path.dirname(destination), exist_ok=True)
        return destination

    def _count(self, size: int, files: int = 1) -> None:
        if self.stop.is_set():
            raise InputError("the copy was stopped")
        self._files += files
        self._bytes += size
        if self._files > MAX_FILES or self._bytes > MAX_BYTES:
            raise InputError(
                f"it has more than {MAX_FILES} files or {MAX_BYTES} bytes; in a chart, list "
                "unrelated files in .helmignore"
            )


@contextmanager
def open_workspace(root: str, stop: Event) -> Iterator[Workspace]:
    """Yield an empty workspace for the repository at `root`, and remove it afterward.

    Raises:
        HostIOError: A file cannot be copied.
        InputError: A link leaves the repository, or the copy exceeds a limit.
    """
    try:
        with TemporaryDirectory(prefix=_PREFIX) as scratch:
            yield Workspace(root, os.path.realpath(scratch), stop)
    except OSError as error:
        raise host_io_error(error.filename or "the temporary copy", error) from error
