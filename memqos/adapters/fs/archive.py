"""Read a snapshot from an untrusted tar archive without extracting it to disk."""

from __future__ import annotations

import errno
import gzip
import os
import sys
import tarfile
import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import cached_property
from typing import BinaryIO, NamedTuple, Protocol

from memqos.adapters.fs.files import MAX_INPUT_BYTES, host_io_error
from memqos.adapters.fs.host import MAX_LINKS, Host
from memqos.cgroup.listing import parse_listing
from memqos.cgroup.paths import MOUNT
from memqos.errors import HostIOError, InputError
from memqos.formats.compression import GZIP_MAGIC


_MAX_BYTES = 512 * 1024 * 1024  # after decompression
_MAX_MEMORY_BYTES = 128 * 1024 * 1024  # for the names and contents that are kept
_ENTRY_OVERHEAD = 120  # bytes, in addition to the name and content
_MAX_ENTRIES = 100_000  # twice the count on a node with 1,000 pods
_MAX_DEPTH = 100  # directories; a container's cgroup is about 7 deep
_MAX_LINK_TEXT = 1024  # characters in all the link targets that one path leads through
# Limits for one member's headers. An extended header has one line per field.
_MAX_HEADER = 64 * 1024
_MAX_HEADER_LINES = 100
_BLOCK = 512
_CHUNK_BYTES = 1024 * 1024
_TOO_LONG = f"more than {_MAX_BYTES >> 20} MiB"
_READ_ERRORS = (
    tarfile.TarError,
    EOFError,
    zlib.error,
    OSError,
    ValueError,
    OverflowError,
    RecursionError,
)


class _Link(NamedTuple):
    """A symbolic or hard link, with its unresolved target."""

    target: str


class _Unreadable(NamedTuple):
    """A file that cannot be read, and why."""

    message: str


# A file, a link, or None for a directory.
type _Entry = bytes | _Link | _Unreadable | None
_MISSING = _Unreadable("does not exist")


class TooLargeError(Exception):
    """An archive exceeds a size limit."""


class ArchiveLimits:
    """Size limits for an archive, enforced when reading and when writing."""

    def __init__(self) -> None:
        self._memory_bytes = self._entries = 0

    def add_entry(self, name: str, content: str | bytes = b"") -> None:
        """Count an entry toward the limits, and raise TooLargeError if one is exceeded."""
        # Not len(): one wide character makes Python use four bytes for every character.
        self._memory_bytes += sys.getsizeof(name) + sys.getsizeof(content) + _ENTRY_OVERHEAD
        self._entries += 1
        if self._memory_bytes > _MAX_MEMORY_BYTES:
            raise TooLargeError(f"more than {_MAX_MEMORY_BYTES >> 20} MiB of files and names")
        if self._entries > _MAX_ENTRIES:
            raise TooLargeError(f"more than {_MAX_ENTRIES} files and directories")
        if name.count("/") > _MAX_DEPTH:
            raise TooLargeError(f"directories nested more than {_MAX_DEPTH} levels deep")

    @staticmethod
    def check_offset(offset: int) -> None:
        """Raise TooLargeError if an archive of this length would exceed the size limit."""
        if offset > _MAX_BYTES - 2 * _CHUNK_BYTES:  # allow for padding and chunked reads
            raise TooLargeError(_TOO_LONG)


class _Readable(Protocol):
    def read(self, size: int, /) -> bytes: ...


class _ForwardReader:
    """A file wrapper that makes tarfile read in a single pass and limits the size of headers.

    Seeking backward in a compressed file would decompress it again from the start. tarfile only
    needs to step back within the last block, so that block is kept and replayed. Every read
    outside `content` is taken to be part of a header.
    """

    def __init__(self, file: _Readable) -> None:
        self._file = file
        self._end = 0  # bytes read from the file
        self._last_block = b""  # the last block that was read
        self._rewound = 0  # bytes of that block to return again
        self._header_bytes: int | None = 0  # None while reading a member's content
        self._header_lines = 0

    def tell(self) -> int:
        return self._end - self._rewound

    def seek(self, offset: int) -> int:
        if offset < self._end:
            self._rewound = self._end - offset
            if self._rewound > len(self._last_block):
                raise ValueError("a header points to an earlier offset")
        else:
            self._rewound = 0
            while self._end < offset and self._read(min(_CHUNK_BYTES, offset - self._end)):
                pass
        return self.tell()

    @contextmanager
    def content(self) -> Iterator[None]:
        """Disable the header size limits while the content of an archive member is read."""
        self._header_bytes = None
        yield
        self._header_bytes = self._header_lines = 0

    def read(self, size: int) -> bytes:
        if self._header_bytes is None:
            return self._read(size)
        self._header_bytes += size
        if self._header_bytes > _MAX_HEADER:
            raise TooLargeError("a file has oversized headers")
        data = self._read(size)
        self._header_lines += data.count(b"\n")
        if self._header_lines > _MAX_HEADER_LINES:
            raise TooLargeError("a file has oversized headers")
        return data

    def _read(self, size: int) -> bytes:
        if size < 0:
            raise ValueError("a file has a negative size")
        if size > MAX_INPUT_BYTES or self._end + size > _MAX_BYTES:
            raise TooLargeError(_TOO_LONG)
        replayed = (
            self._last_block[len(self._last_block) - self._rewound :][:size]
            if self._rewound
            else b""
        )
        self._rewound -= len(replayed)
        if len(replayed) == size:
            return replayed
        data = self._file.read(size - len(replayed))
        self._end += len(data)
        self._last_block = (
            data[-_BLOCK:] if len(data) >= _BLOCK else (self._last_block + data)[-_BLOCK:]
        )
        return replayed + data


class Archive(Host):
    """A node's files, loaded into memory from a tar archive that may be compressed."""

    is_archive = True

    def __init__(self, root: str) -> None:
        super().__init__(root)
        self._entries: dict[str, _Entry] = {"": None}
        self._limits = ArchiveLimits()
        self._paths_read: dict[str, set[str]] = defaultdict(set)  # by the entry they lead to
        # What a read error means depends on whether tarfile has accepted the first header.
        problem = "this is neither a directory nor a tar archive"
        try:
            with ExitStack() as stack:
                file = _ForwardReader(_open_decompressed(root, stack))
                tar = stack.enter_context(tarfile.TarFile(fileobj=file, mode="r"))  # type: ignore[arg-type]  # only read, seek and tell are used
                problem = "the archive is damaged or incomplete; copy it again"
                self._read(tar, file)
                with file.content():
                    self._check_end(tar, file)
            self._link_top_directory()
        except TooLargeError as error:
            advice = "extract it and pass the directory"
            raise HostIOError(
                self.root, f"the archive is too large for a snapshot ({error}); {advice}"
            ) from None
        except ImportError as error:
            raise HostIOError(
                root, f"this Python build cannot decompress the file: {error}"
            ) from None
        except _READ_ERRORS as error:
            if isinstance(error, OSError) and error.errno is not None:
                raise host_io_error(root, error) from error
            if str(error) == "empty file":  # tarfile's message
                problem = "the file is empty, so nothing was collected"
            raise HostIOError(root, problem) from None

    def _read(self, tar: tarfile.TarFile, file: _ForwardReader) -> None:
        while (member := tar.next()) is not None:
            tar.members.clear()  # type: ignore[attr-defined]  # tarfile caches every member
            # Global pax headers accumulate, and tarfile copies them into every later member.
            if len(tar.pax_headers) > _MAX_HEADER_LINES:
                raise TooLargeError("oversized headers")
            if member.size < 0:
                raise ValueError("a file has a negative size")
            name = _normalize(member.name)
            with file.content():
                # tar stores a file that it is given twice as a hard link to its first copy.
                links_to_itself = member.islnk() and _normalize(member.linkname) == name
                if links_to_itself and name in self._entries:
                    self._limits.add_entry(name)
                else:
                    self._add(name, _entry(tar, member))

    def _add(self, name: str, entry: _Entry) -> None:
        """Add an entry and its ancestors. A later entry replaces one with the same name."""
        content = entry.target if isinstance(entry, _Link) else entry
        self._limits.add_entry(name, content if isinstance(content, (str, bytes)) else b"")
        if name:
            self._entries[name] = entry
        parent = name.rpartition("/")[0]
        while parent not in self._entries:
            self._limits.add_entry(parent)
            self._entries[parent] = None
            parent = parent.rpartition("/")[0]

    def _link_top_directory(self) -> None:
        """Treat a single top-level directory as the root, if it contains proc, sys or var.

        An sos report has paths such as ``sosreport-node1/proc/meminfo``. A link from ``proc`` to
        ``sosreport-node1/proc`` makes that file readable at its usual path.
        """
        links = {
            name: _Link(f"{top}/{name}")
            for top, _, name in (entry.partition("/") for entry in self._entries)
            if name and "/" not in name
        }
        has_single_top = sum("/" not in name for name in self._entries if name) == 1
        if has_single_top and not links.keys().isdisjoint(("proc", "sys", "var")):
            self._entries = {**links, **self._entries}

    @staticmethod
    def _check_end(tar: tarfile.TarFile, file: _ForwardReader) -> None:
        """Verify that the archive has its end marker, and only padding after it.

        tarfile ignores truncation, and takes any block of zeros for the end.
        """
        file.seek(tar.offset)
        if file.read(_BLOCK) != bytes(_BLOCK):
            raise EOFError
        while padding := file.read(_CHUNK_BYTES):  # a compressed file has its checksum at the end
            if padding != bytes(len(padding)):
                raise ValueError("data after the end marker")

    def display(self, path: str) -> str:
        """Return the path to show in messages.

        The path starts with the archive's name, unless the archive came from standard input.
        """
        return f"/{path}" if self.root == "-" else super().display(path)

    def check(self) -> None:
        """Do nothing, because the archive was validated when it was opened."""

    def read(self, path: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
        """Read a file of the archive."""
        name, entry = self._find(path)
        if isinstance(entry, _Unreadable):
            raise HostIOError(self.display(path), entry.message)
        if not isinstance(entry, bytes):
            raise HostIOError(self.display(path), "is a directory", errno.EISDIR)
        if len(entry) > limit:
            raise HostIOError(self.display(path), f"the file is larger than {limit} bytes")
        self._count_copy(path, name, [entry])
        return entry

    def list(self, path: str) -> list[str]:
        """List the names in a directory of the archive."""
        name, entry = self._find(path)
        if entry is not None:
            raise self._error(path, errno.ENOTDIR)
        children = self._names.get(name, ())
        self._count_copy(path, name, children)
        return sorted(children)

    def _count_copy(self, path: str, name: str, contents: Sequence[str | bytes]) -> None:
        """Count the contents of entry `name` toward the limits again if a new path leads to it.

        Links are counted on use, because links to directories can form any number of paths.

        Raises:
            InputError: A limit is exceeded. Callers would take a HostIOError for one bad file.
        """
        paths = self._paths_read[name]
        if paths and path not in paths:
            try:
                for content in contents:
                    self._limits.add_entry(path, content)
            except TooLargeError as error:
                message = (
                    f"the archive is too large for a snapshot, because its links expand to {error}"
                )
                raise InputError(f"{message}; take a new snapshot", source=self.root) from None
        paths.add(path)

    @cached_property
    def _names(self) -> Mapping[str, Sequence[str]]:
        """The file and subdirectory names in each directory, computed on first use."""
        children = defaultdict(list)
        for entry in filter(None, self._entries):
            directory, _, name = entry.rpartition("/")
            children[directory].append(name)
        return children

    def exists(self, path: str) -> bool:
        """Return whether a file or directory exists, following links."""
        try:
            return self._follow(path) in self._entries
        except HostIOError:
            return False

    def link_target(self, path: str) -> str | None:
        """Return the text of a link, or None if there is no such link."""
        entry = self._entry_at(path)
        return entry.target if isinstance(entry, _Link) else None

    def is_directory(self, path: str) -> bool:
        """Return whether a path is a directory. A link to a directory does not count."""
        return self._entry_at(path) is None

    def writable_path(self, path: str) -> str | None:
        """Return None, because an archive is read-only."""
        del path
        return None

    def _entry_at(self, path: str) -> _Entry:
        """Return the archive entry at a path, without following a link in the last component."""
        directory, name = os.path.split(path)
        try:
            current = "/".join(filter(None, (self._follow(directory), name)))
        except HostIOError:
            return _MISSING
        return self._entries.get(current, _MISSING)

    def _error(self, path: str, number: int) -> HostIOError:
        return HostIOError(self.display(path), os.strerror(number), number)

    def _find(self, path: str) -> tuple[str, _Entry]:
        name = self._follow(path)
        if name not in self._entries:
            raise self._error(path, errno.ENOENT)
        return name, self._entries[name]

    def _follow(self, path: str) -> str:
        """Resolve all links in a path, and return the target's name. The target may not exist."""
        resolved = ""
        pending = _components(path)[::-1]
        links = link_text = 0
        while pending:
            component = pending.pop()
            if component == "..":
                resolved = resolved.rpartition("/")[0]
                continue
            current = f"{resolved}/{component}" if resolved else component
            entry = self._entries.get(current)
            if isinstance(entry, _Link):
                links += 1
                link_text += len(entry.target)
                if links > MAX_LINKS or link_text > _MAX_LINK_TEXT:
                    raise HostIOError(self.display(path), "too many levels of symbolic links")
                if entry.target.startswith("/"):
                    resolved = ""
                pending += _components(entry.target)[::-1]
                continue
            if pending and entry is not None:
                raise self._error(path, errno.ENOTDIR)
            resolved = current
        return resolved


class Listing(Archive):
    """Cgroup files, loaded from the output of ``grep -r . /sys/fs/cgroup`` or ``tail -n +1``."""

    def __init__(self, root: str, text: str) -> None:
        Host.__init__(self, root)  # `Archive.__init__` would open `root` as a tar file.
        self._entries = {"": None}
        self._limits = ArchiveLimits()
        self._paths_read = defaultdict(set)
        try:
            for name, content in parse_listing(text).items():
                self._add(_normalize(f"{MOUNT}/{name}"), content.encode())
        except TooLargeError as error:
            raise HostIOError(root, f"the listing is too large for a snapshot ({error})") from None


def _entry(tar: tarfile.TarFile, member: tarfile.TarInfo) -> _Entry:
    if member.issym():
        return _Link(member.linkname)
    if member.islnk():
        return _Link(f"/{member.linkname}")
    if member.isdir():
        return None
    if not member.isreg():
        return _Unreadable("this is not a regular file")
    if member.size > MAX_INPUT_BYTES:
        return _Unreadable(f"the file is larger than {MAX_INPUT_BYTES} bytes")
    content = tar.extractfile(member)
    return content.read() if content else b""


def _open_decompressed(path: str, stack: ExitStack) -> _Readable:
    """Open a file, decompressing it if it is gzip, bzip2 or xz."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY)
    file = stack.enter_context(os.fdopen(descriptor, "rb"))
    # On a special file without data, such as /proc/kmsg, a nonblocking file.read() would return
    # None. pread() returns bytes or raises OSError, which the caller reports.
    magic = os.pread(descriptor, 6, 0)
    if magic.startswith(GZIP_MAGIC):
        return stack.enter_context(gzip.GzipFile(fileobj=file))
    if magic.startswith(b"BZh"):
        import bz2  # noqa: PLC0415  # optional in a Python build

        return stack.enter_context(bz2.BZ2File(file))
    if magic.startswith(b"\xfd7zXZ\0"):
        return stack.enter_context(_xz(file))
    return file


@contextmanager
def _xz(file: BinaryIO) -> Iterator[_Readable]:
    """Decompress an xz file; raise EOFError if it is corrupt."""
    import lzma  # noqa: PLC0415  # optional in a Python build

    try:
        with lzma.LZMAFile(file) as stream:
            yield stream
    except lzma.LZMAError as error:
        raise EOFError(str(error)) from error


def _components(path: str) -> list[str]:
    return [part for part in path.split("/") if part not in ("", ".")]


def _normalize(name: str) -> str:
    """Normalize a member's name so that it cannot escape the root."""
    parts: list[str] = []
    for part in _components(name):
        if part == "..":
            parts = parts[:-1]
        else:
            parts.append(part)
    return "/".join(parts)
