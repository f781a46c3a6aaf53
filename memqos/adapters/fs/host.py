"""Read a node's files under a root directory: ``/``, a mounted host, or a snapshot."""

from __future__ import annotations

import errno
import os

from memqos.adapters.fs.files import MAX_INPUT_BYTES, host_io_error, read_file
from memqos.errors import HostIOError


#: The limit in Linux; see path_resolution(7).
MAX_LINKS = 40


class Host:
    """A node's file system. Paths, such as ``proc/iomem``, are relative to its root.

    Symbolic links are resolved inside the root, so an absolute link on a mounted host refers to
    the host's file and not to one on this machine.
    """

    #: Whether the files are in an archive, and so have no path on this machine.
    is_archive = False
    #: Whether sizes are rounded and pods may be listed by name, as in ``talosctl cgroups``.
    is_rounded = False

    def __init__(self, root: str | os.PathLike[str] = "/") -> None:
        path = os.fspath(root)
        is_top = path.startswith("/") and set(path.split("/")) <= {"", ".", ".."}
        self.root = "/" if is_top else path

    @property
    def is_local(self) -> bool:
        """Whether the root is this machine's own, and not a mounted host or a snapshot."""
        return self.root == "/"

    def display(self, path: str) -> str:
        """Return the path to show in messages, including the root."""
        return os.path.join(self.root, path)

    def check(self) -> None:
        """Raise HostIOError if the root is not a directory."""
        if not os.path.isdir(self.root):
            code = errno.ENOTDIR if os.path.lexists(self.root) else errno.ENOENT
            raise HostIOError(self.root, os.strerror(code), code)

    def read(self, path: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
        """Read a regular file of at most `limit` bytes.

        Raises:
            HostIOError: The file cannot be read. `errno` is ENOENT if it does not exist.
        """
        return read_file(self.resolve(path), limit=limit)

    def read_text(self, path: str) -> str:
        """Read a file as UTF-8, replacing invalid bytes.

        Trailing NULs are removed, because GNU tar pads a file from /sys to its reported size.
        """
        return self.read(path).decode("utf-8", "replace").rstrip("\0")

    def find_text(self, path: str) -> str:
        """Read a file like `read_text`, but return an empty string on any error."""
        try:
            return self.read_text(path)
        except HostIOError:
            return ""

    def has_file(self, path: str) -> bool:
        """Return whether a file or link exists, even if it cannot be read."""
        try:
            self.read(path)
        except HostIOError as error:
            return error.errno != errno.ENOENT or self.is_link(path)
        return True

    def list(self, path: str) -> list[str]:
        """Return the sorted names in a directory.

        Raises:
            HostIOError: The directory cannot be listed.
        """
        try:
            return sorted(os.listdir(self.resolve(path)))
        except OSError as error:
            raise host_io_error(self.display(path), error) from error

    def exists(self, path: str) -> bool:
        """Return whether a file or directory exists, following symbolic links."""
        try:
            return os.path.exists(self.resolve(path))
        except HostIOError:
            return False

    def is_snapshot(self) -> bool:
        """Return whether the root is an archive, or a directory with the records of a snapshot."""
        return self.is_archive or (not self.is_local and self.exists("memqos"))

    def is_link(self, path: str) -> bool:
        """Return whether the last component of a path is a symbolic link."""
        return self.link_target(path) is not None

    def link_target(self, path: str) -> str | None:
        """Return the text of a symbolic link, or None if it cannot be read."""
        try:
            return os.readlink(self._resolve_parent(path))
        except OSError:
            return None

    def writable_path(self, path: str) -> str | None:
        """Return the local path for replacing a file, or None if the host is an archive.

        A symbolic link in the last component is not resolved, so that the writer can reject it.
        """
        return self._resolve_parent(path)

    def _resolve_parent(self, path: str) -> str:
        directory, name = os.path.split(path)
        return os.path.join(self.resolve(directory), name)

    def resolve(self, path: str) -> str:
        """Return the local path of a file, following symbolic links inside the root.

        Raises:
            HostIOError: The path contains a NUL or too many links.
        """
        if "\0" in self.display(path):  # a path read from a snapshot can contain one
            raise HostIOError(self.display(path), "the path contains a NUL byte")
        if self.is_local:
            return self.display(path)
        # The ancestors resolved so far, each with a trailing slash.
        resolved = [os.path.join(self.root, "")]
        pending = [part for part in reversed(path.split("/")) if part not in ("", ".")]
        links = 0
        while pending:
            part = pending.pop()
            if part == "..":
                del resolved[max(1, len(resolved) - 1) :]
                continue
            current = resolved[-1] + part
            try:
                target = os.readlink(current)
            except OSError as error:
                if error.errno == errno.ENOENT and ".." not in pending:
                    return "/".join((current, *reversed(pending)))  # a missing path has no links
                resolved.append(f"{current}/")
                continue
            links += 1
            if links > MAX_LINKS:
                raise HostIOError(self.display(path), "too many levels of symbolic links")
            if target.startswith("/"):
                del resolved[1:]
            pending += [step for step in reversed(target.split("/")) if step not in ("", ".")]
        return resolved[-1][:-1] if len(resolved) > 1 else self.root


def list_or_empty(host: Host, directory: str) -> list[str]:
    """List a directory like `Host.list`, but return an empty list on any error."""
    try:
        return host.list(directory)
    except HostIOError:
        return []


def explain_placeholder(host: Host, error: HostIOError) -> HostIOError:
    """Reword the error for a directory that a snapshot has in place of an unreadable file.

    Any other error is returned unchanged.
    """
    if error.errno != errno.EISDIR or not host.is_snapshot():
        return error
    message = (
        "the file could not be read when this snapshot was taken; take a new snapshot as root, "
        "or run memqos on the node"
    )
    return HostIOError(error.path, message, error.errno)
