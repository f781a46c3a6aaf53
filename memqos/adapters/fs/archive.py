"""A saved snapshot in a tar archive as a host, read without unpacking it to disk."""

from __future__ import annotations

import errno
import gzip
import os
import re
import sys
import tarfile
import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import cached_property
from typing import BinaryIO, NamedTuple, Protocol, Union

from memqos.adapters.fs.files import MAX_INPUT_BYTES, machine_error
from memqos.adapters.fs.host import MAX_LINKS, Host
from memqos.cgroup import MOUNT, read_listing
from memqos.errors import MachineError
from memqos.formats.compression import GZIP


_MAX_BYTES = 512 * 1024 * 1024  # of the archive, unpacked
_MAX_HELD = 128 * 1024 * 1024  # of what is kept of it
_HELD_PER_ENTRY = 120  # beside a name and a content
_MAX_ENTRIES = 100_000  # twice what a node with 1,000 pods has
# Of one member. Extended ones have a line for each field, and no name is as long as that number;
# for such a number, Python before 3.11.10 and 3.12.6 takes quadratic time.
_MAX_HEADER = 64 * 1024
_MAX_HEADER_LINES = 100
_LONG_NUMBER = re.compile(rb"[0-9]{256}")
_BLOCK = 512
_STEP = 1024 * 1024
_TOO_LONG = f"more than {_MAX_BYTES >> 20} MiB"
_BROKEN = (
    tarfile.TarError,
    EOFError,
    zlib.error,
    OSError,
    ValueError,
    OverflowError,
    RecursionError,
)


class _Link(NamedTuple):
    """A link, with its target as it stands there."""

    target: str


class _Unreadable(NamedTuple):
    """A file that cannot be read, and why."""

    message: str


# A file, a link, or None for a directory.
_Entry = Union[bytes, _Link, _Unreadable, None]
_NOTHING = _Unreadable("is not there")


class TooLargeError(Exception):
    """The archive is not one of a snapshot; the text says of what there is too much."""


class Room:
    """How much an archive may hold: who makes one keeps to it, too."""

    def __init__(self) -> None:
        self._held = self._entries = 0

    def hold(self, name: str, content: str | bytes = b"") -> None:
        """Make room for an entry.

        Raises:
            TooLargeError: there is none.
        """
        # Not the lengths: one character can make all others of a text four bytes long.
        self._held += sys.getsizeof(name) + sys.getsizeof(content) + _HELD_PER_ENTRY
        self._entries += 1
        if self._held > _MAX_HELD:
            raise TooLargeError(f"more than {_MAX_HELD >> 20} MiB of files and names")
        if self._entries > _MAX_ENTRIES:
            raise TooLargeError(f"more than {_MAX_ENTRIES} files and directories")

    @staticmethod
    def reach(offset: int) -> None:
        """Let the archive grow, but for its end.

        Raises:
            TooLargeError: it is too long.
        """
        if offset > _MAX_BYTES - 2 * _STEP:  # its end is padded, and read in steps
            raise TooLargeError(_TOO_LONG)


class _Readable(Protocol):
    def read(self, size: int, /) -> bytes: ...


class _Forward:
    """A file that is read from front to back once, however hostile the archive in it is."""

    def __init__(self, file: _Readable) -> None:
        self._file = file
        self._end = 0  # of what was read from the file
        self._last = b""  # the end of it
        self._back = 0  # how many bytes of that are to be given again
        self._header: int | None = 0  # how many bytes of headers were read, None within a file
        self._lines = 0  # in these

    def tell(self) -> int:
        return self._end - self._back

    def seek(self, offset: int) -> int:
        if offset < self._end:
            self._back = self._end - offset
            if self._back > len(self._last):
                raise ValueError("the archive leads backwards")
        else:
            self._back = 0
            while self._end < offset and self._read(min(_STEP, offset - self._end)):
                pass
        return self.tell()

    @contextmanager
    def content(self) -> Iterator[None]:
        """Read a member's content, after which the headers of the next begin."""
        self._header = None
        yield
        self._header = self._lines = 0

    def read(self, size: int) -> bytes:
        if self._header is None:
            return self._read(size)
        self._header += size
        if self._header > _MAX_HEADER:
            raise TooLargeError("a file with endless headers")
        data = self._read(size)
        self._lines += data.count(b"\n")
        if self._lines > _MAX_HEADER_LINES or _LONG_NUMBER.search(data):
            raise TooLargeError("a file with endless headers")
        return data

    def _read(self, size: int) -> bytes:
        if size < 0:
            raise ValueError("a negative size")
        if size > MAX_INPUT_BYTES or self._end + size > _MAX_BYTES:
            raise TooLargeError(_TOO_LONG)
        again = self._last[len(self._last) - self._back :][:size] if self._back else b""
        self._back -= len(again)
        if len(again) == size:
            return again
        data = self._file.read(size - len(again))
        self._end += len(data)
        self._last = data[-_BLOCK:] if len(data) >= _BLOCK else (self._last + data)[-_BLOCK:]
        return again + data


class Archive(Host):
    """Holds the files of a tar archive, compressed or not, as if it were a host's root."""

    is_packed = True

    def __init__(self, root: str) -> None:
        super().__init__(root)
        self._entries: dict[str, _Entry] = {"": None}
        self._room = Room()
        problem = "neither a directory nor a tar archive"
        try:
            with ExitStack() as stack:
                file = _Forward(_unpacked(root, stack))
                tar = stack.enter_context(tarfile.TarFile(fileobj=file, mode="r"))  # type: ignore[arg-type]  # it reads, seeks and tells
                problem = "the archive is damaged or incomplete"
                self._read(tar, file)
                with file.content():
                    self._check_end(tar, file)
            self._link_folder()
        except TooLargeError as error:
            advice = "unpack it, and give the directory"
            raise MachineError(self.root, f"too large for a snapshot: {error}; {advice}") from None
        except ImportError as error:
            raise MachineError(root, f"this Python cannot unpack it: {error}") from None
        except _BROKEN as error:
            if isinstance(error, OSError) and error.errno is not None:
                raise machine_error(root, error) from error
            if str(error) == "empty file":  # as tarfile has it
                problem = "the file is empty: nothing was collected"
            raise MachineError(root, problem) from None

    def _read(self, tar: tarfile.TarFile, file: _Forward) -> None:
        while (member := tar.next()) is not None:
            tar.members.clear()  # type: ignore[attr-defined]  # or it keeps them all
            if len(tar.pax_headers) > _MAX_HEADER_LINES:  # each member gets a copy
                raise TooLargeError("endless headers")
            if member.size < 0:
                raise ValueError("a negative size")
            with file.content():
                self._add(_inside(member.name), _entry(tar, member))

    def _add(self, name: str, entry: _Entry) -> None:
        """Add an entry and the directories that lead to it; the last of a name counts."""
        content = entry.target if isinstance(entry, _Link) else entry
        self._room.hold(name, content if isinstance(content, (str, bytes)) else b"")
        if name:
            self._entries[name] = entry
        parent = name.rpartition("/")[0]
        while parent not in self._entries:
            self._room.hold(parent)
            self._entries[parent] = None
            parent = parent.rpartition("/")[0]

    def _link_folder(self) -> None:
        """Link to what is in the only folder at the top: sos packs a whole root in one."""
        links = {
            name: _Link(f"{top}/{name}")
            for top, _, name in (entry.partition("/") for entry in self._entries)
            if name and "/" not in name
        }
        is_only = sum("/" not in name for name in self._entries if name) == 1
        if is_only and not links.keys().isdisjoint(("proc", "sys", "var")):
            self._entries = {**links, **self._entries}

    @staticmethod
    def _check_end(tar: tarfile.TarFile, file: _Forward) -> None:
        """Make sure that nothing is missing: tarfile takes a cut or broken header for the end."""
        file.seek(tar.offset)
        if file.read(_BLOCK) != bytes(_BLOCK):
            raise EOFError
        while file.read(_STEP):  # a compressed file has its checksum at the end
            pass

    def display(self, path: str) -> str:
        """Return the path; of an archive on standard input, that on its node."""
        return f"/{path}" if self.root == "-" else super().display(path)

    def check(self) -> None:
        """Nothing to check: the archive was read when it was opened."""

    def read(self, path: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
        """Read a file of the archive."""
        entry = self._find(path)
        if isinstance(entry, _Unreadable):
            raise MachineError(self.display(path), entry.message)
        if not isinstance(entry, bytes):
            raise MachineError(self.display(path), "is a directory", errno.EISDIR)
        if len(entry) > limit:
            raise MachineError(self.display(path), f"larger than {limit} bytes")
        return entry

    def list(self, path: str) -> list[str]:
        """List the names in a directory of the archive."""
        if self._find(path) is not None:
            raise self._error(path, errno.ENOTDIR)
        name = self._follow(path)
        return sorted(self._names.get(name, ()))

    @cached_property
    def _names(self) -> Mapping[str, Sequence[str]]:
        """The names in each directory: many commands never ask."""
        found = defaultdict(list)
        for entry in filter(None, self._entries):
            directory, _, name = entry.rpartition("/")
            found[directory].append(name)
        return found

    def exists(self, path: str) -> bool:
        """Tell whether the archive has a file or directory at a path."""
        try:
            return self._follow(path) in self._entries
        except MachineError:
            return False

    def is_link(self, path: str) -> bool:
        """Tell whether a path itself is a symbolic link."""
        return isinstance(self._itself(path), _Link)

    def is_directory(self, path: str) -> bool:
        """Tell whether a path itself is a directory, and no link to one."""
        return self._itself(path) is None

    def place(self, path: str) -> str | None:
        """Nothing in an archive can be replaced."""
        del path
        return None

    def _itself(self, path: str) -> _Entry:
        """Return what is at a path, a link not followed."""
        directory, name = os.path.split(path)
        try:
            place = "/".join(filter(None, (self._follow(directory), name)))
        except MachineError:
            return _NOTHING
        return self._entries.get(place, _NOTHING)

    def _error(self, path: str, number: int) -> MachineError:
        return MachineError(self.display(path), os.strerror(number), number)

    def _find(self, path: str) -> _Entry:
        name = self._follow(path)
        if name not in self._entries:
            raise self._error(path, errno.ENOENT)
        return self._entries[name]

    def _follow(self, path: str) -> str:
        """Follow links to the name of a file or directory, which need not exist."""
        done = ""
        todo = _steps(path)[::-1]
        links = 0
        while todo:
            step = todo.pop()
            if step == "..":
                done = done.rpartition("/")[0]
                continue
            place = f"{done}/{step}" if done else step
            entry = self._entries.get(place)
            if isinstance(entry, _Link):
                links += 1
                if links > MAX_LINKS:
                    raise MachineError(self.display(path), "too many levels of symbolic links")
                if entry.target.startswith("/"):
                    done = ""
                todo += _steps(entry.target)[::-1]
                continue
            if todo and entry is not None:
                raise self._error(path, errno.ENOTDIR)
            done = place
        return done


class Listing(Archive):
    """Holds what ``grep -r . /sys/fs/cgroup`` prints, or ``tail -n +1`` with files of cgroups."""

    def __init__(self, root: str, text: str) -> None:
        Host.__init__(self, root)
        self._entries = {"": None}
        self._room = Room()
        try:
            for name, content in read_listing(text).items():
                self._add(_inside(f"{MOUNT}/{name}"), content.encode())
        except TooLargeError as error:
            raise MachineError(root, f"too large for a snapshot: {error}") from None


def _entry(tar: tarfile.TarFile, member: tarfile.TarInfo) -> _Entry:
    if member.issym():
        return _Link(member.linkname)
    if member.islnk():
        return _Link(f"/{member.linkname}")
    if member.isdir():
        return None
    if not member.isreg():
        return _Unreadable("is not a regular file")
    if member.size > MAX_INPUT_BYTES:
        return _Unreadable(f"larger than {MAX_INPUT_BYTES} bytes")
    content = tar.extractfile(member)
    return content.read() if content else b""


def _unpacked(path: str, stack: ExitStack) -> _Readable:
    """Open a file, through what unpacks it if it is compressed."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY)
    file = stack.enter_context(os.fdopen(descriptor, "rb"))
    start = os.pread(descriptor, 6, 0)  # of /proc/kmsg, read() gives None
    if start.startswith(GZIP):
        return stack.enter_context(gzip.GzipFile(fileobj=file))
    if start.startswith(b"BZh"):
        import bz2  # a Python can be built without, and without lzma

        return stack.enter_context(bz2.BZ2File(file))
    if start.startswith(b"\xfd7zXZ\0"):
        return stack.enter_context(_xz(file))
    return file


@contextmanager
def _xz(file: BinaryIO) -> Iterator[_Readable]:
    """Unpack a file, and raise one of `_BROKEN` where it is damaged."""
    import lzma

    try:
        with lzma.LZMAFile(file) as unpacked:
            yield unpacked
    except lzma.LZMAError as error:
        raise EOFError(str(error)) from error


def _steps(path: str) -> list[str]:
    return [part for part in path.split("/") if part not in ("", ".")]


def _inside(name: str) -> str:
    """Return the plain form of a member's name, which does not lead out of the root."""
    parts: list[str] = []
    for part in _steps(name):
        if part == "..":
            parts = parts[:-1]
        else:
            parts.append(part)
    return "/".join(parts)
