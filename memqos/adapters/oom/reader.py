"""Reading what the OOM policy works on: cgroup trees, recordings, OOMConfig files."""

from __future__ import annotations

import gzip
import io
import json
import os
import zlib
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, suppress
from functools import lru_cache
from typing import IO, TYPE_CHECKING, NamedTuple, Union, cast

from memqos.adapters.fs.files import (
    MAX_INPUT_BYTES,
    host_io_error,
    open_file,
    read_input,
    standard_input,
)
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cgroups import (
    CGROUP_MOUNT,
    OOM_FILES,
    SWAP_FILES,
    read_tree,
    require_cgroups,
)
from memqos.errors import HostIOError, InputError
from memqos.formats.compression import GZIP_MAGIC
from memqos.oom.candidates import ATTRIBUTES, parse_preferences
from memqos.oom.layout import MAX_DEPTH, CgroupSelector, Tree, expand_selectors, is_kubepods
from memqos.oom.recording import Sample, parse_sample
from memqos.oom.victim import Preference


if TYPE_CHECKING:
    from memqos.oom.action_log import ActionRecord

_LARGEST_FILE = 64 * 1024
_NO_RECORDING = (
    "no recording; expected what memqos watch-oom --record or talosctl get oomactions -o yaml "
    "prints; explain-oom reads logs"
)
_BUFFER = 1024 * 1024  # a line of a recording has some 100 KiB


def read_preferences(name: str | None) -> dict[str, Preference]:
    """Read a file of preferences, by UID; none without a file.

    Raises:
        HostIOError: it cannot be read.
        InputError: a line is malformed.
    """
    if name is None:
        return {}
    try:
        return parse_preferences(read_input(name).decode("utf-8", "replace"))
    except InputError as error:
        raise error.locate(source=name) from None


def read_attributes(mount: str, path: str) -> tuple[str, ...]:
    """List the preferences that are set, as "1", on a cgroup's directory: names of `ATTRIBUTES`.

    Those of systemd, ``user.…``, count on directories of root only: whoever owns a directory can
    set them, so that a delegated cgroup could exempt itself. systemd-oomd has the same rule, and
    lets a cgroup's owner decide below an ancestor of his own; there is no such ancestor here.
    ``trusted.…`` take CAP_SYS_ADMIN to set and to see, and ``user.…`` Linux 5.7.
    """
    folder = os.path.join(mount, path)
    try:
        is_roots = os.stat(folder).st_uid == 0
    except OSError:
        return ()
    return tuple(
        name
        for name in ATTRIBUTES
        if (is_roots or not name.startswith("user.")) and _attribute(folder, name) == b"1"
    )


def _attribute(folder: str, name: str) -> bytes | None:
    try:
        return os.getxattr(folder, name)
    except OSError:
        return None  # not set (ENODATA), not known here (ENOTSUP), or gone (ENOENT)


def read_oom_tree(host: Root = "/", *, root: str | None = None) -> Tree:
    """Read a node's cgroup tree for `memqos.oom.select_victim_in_tree`; ``""`` is the root.

    Args:
        host: the node's root or snapshot; by default this machine.
        root: the directory of a copied tree, in place of the host's.

    Raises:
        HostIOError: the root cannot be read, or has no cgroups.
    """
    host = open_host(host)
    tree = tuple(read_tree(host, (*OOM_FILES, *SWAP_FILES), root=root))
    require_cgroups(tree, root or host.display(CGROUP_MOUNT))
    return {cgroup.path.strip("/"): cgroup.files for cgroup in tree}


def read_layout(
    mount: str,
    parts: tuple[CgroupSelector, ...],
    names: Collection[str],
    inodes: dict[str, int] | None = None,
    *,
    root: bool = True,
) -> Tree:
    """Read the files of a layout's parts, and of the root, and nothing else.

    What vanishes meanwhile, or cannot be read, is left out.

    Args:
        mount: the cgroup2 mount.
        parts: which cgroups.
        names: which of their files.
        inodes: takes each cgroup's, as it was before its files were read.
        root: whether the root's files are read.
    """
    parents = {part.path for part in parts if part.each}
    below = tuple((path, _directories(f"{mount}/{path}")) for path in parents)
    tree = {"": _texts(mount, names)} if root else {}
    for path in _members(parts, below):
        if path in tree:
            continue
        folder = f"{mount}/{path}"
        if inodes is not None:
            with suppress(OSError):
                inodes[path] = os.stat(folder).st_ino
        tree[path] = _texts(folder, names)
    return tree


@lru_cache(maxsize=4)  # cgroups seldom come and go
def _members(
    parts: tuple[CgroupSelector, ...], below: tuple[tuple[str, tuple[str, ...]], ...]
) -> tuple[str, ...]:
    listed = {path: sorted(names, key=os.fsencode) for path, names in below}
    return tuple(path for path, _ in expand_selectors(parts, listed))


def list_layout_cgroups(mount: str) -> list[str]:
    """List the cgroups from which a layout is told: those above pods, and services.

    Raises:
        HostIOError: the mount, or another directory, cannot be listed.
    """
    try:
        found = sorted(_list_directories(mount), key=os.fsencode)
    except OSError as error:
        raise host_io_error(mount, error) from error
    for path in found:  # which grows meanwhile
        if path.count("/") < MAX_DEPTH - 1 and not (
            is_kubepods(path) or path.endswith(".service")
        ):
            names = sorted(_directories(f"{mount}/{path}"), key=os.fsencode)
            found += [f"{path}/{name}" for name in names]
    return found


def _list_directories(path: str) -> tuple[str, ...]:
    with os.scandir(path) as entries:
        return tuple([entry.name for entry in entries if entry.is_dir(follow_symlinks=False)])


def _directories(path: str) -> tuple[str, ...]:
    try:
        return _list_directories(path)
    except OSError:
        return ()


def _texts(folder: str, names: Collection[str]) -> dict[str, str]:
    texts = {}
    for name in names:
        try:
            descriptor = os.open(f"{folder}/{name}", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError:
            continue
        try:
            texts[name] = os.read(descriptor, _LARGEST_FILE).decode("ascii", "replace")
        except OSError:
            continue  # it went away, or has no pressure (EOPNOTSUPP)
        finally:
            os.close(descriptor)
    return texts


_Stream = Union["io.BufferedReader[io.RawIOBase]", gzip.GzipFile]


class RecordingLimits(NamedTuple):
    """How much of a recording is read: what is packed small can be very large.

    A line may have a 64th of the bytes.
    """

    size: int = 512 * 1024 * 1024
    samples: int = 200_000


_LIMITS = RecordingLimits()


def read_recording(
    name: str | os.PathLike[str], limits: RecordingLimits = _LIMITS
) -> Iterator[Sample]:
    """Stream a recording, gzipped or not; ``-`` is standard input.

    Raises:
        HostIOError: it cannot be read.
        InputError: a line is no sample, or it is beyond the limits.
    """
    name = os.fspath(name)
    found = read_history(name, limits)
    if isinstance(found, tuple):
        raise InputError("a log of actions, not a recording", source=name)
    return found


def read_history(
    name: str,
    limits: RecordingLimits = _LIMITS,
    *,
    on_truncated: Callable[[str], None] | None = None,
) -> Iterator[Sample] | tuple[ActionRecord, ...]:
    """Read what is left of a shortage: a recording as `read_recording` does, or a log of actions.

    The log is that of ``watch-oom --actions``, or what ``talosctl get oomactions -o yaml`` prints.

    Args:
        name: the file.
        limits: how much of it.
        on_truncated: is told when a recording ends within a sample; without it
            that is an error.
    """
    stack = ExitStack()
    try:
        file = _open(stack, name)
        head = file.peek(1024)[:1024]
    except (OSError, EOFError, zlib.error) as error:
        stack.close()
        raise HostIOError(name, f"cannot be read: {error}") from None
    if head.startswith(b'{"id"') or b"OOMAction" in head:
        with stack:
            return _read_actions(file.read(MAX_INPUT_BYTES), name)
    return _samples(stack, file, name, limits, on_truncated)


def _read_actions(data: bytes, name: str) -> tuple[ActionRecord, ...]:
    from memqos.oom.action_log import parse_actions  # few need it

    try:
        return parse_actions(data)
    except InputError as error:
        raise error.locate(source=name) from None


def _samples(
    stack: ExitStack,
    file: _Stream,
    name: str,
    limits: RecordingLimits,
    on_truncated: Callable[[str], None] | None,
) -> Iterator[Sample]:
    size = number = samples = 0
    longest = limits.size // 64
    with stack:
        while True:
            try:
                line = file.readline(longest + 1)
            except (OSError, EOFError, zlib.error) as error:
                if on_truncated is not None and samples and isinstance(error, EOFError):
                    on_truncated(f"{name}: ends within a sample, which is left out")
                    return
                raise HostIOError(name, f"cannot be read to its end: {error}") from None
            if not line:
                return
            is_empty = line.isspace()
            number, size, samples = number + 1, size + len(line), samples + (not is_empty)
            problem = None
            if len(line) > longest:
                problem = f"longer than {longest} bytes; --max-size raises that"
            elif size > limits.size:
                problem = (
                    f"the recording has more than {limits.size} bytes; --max-size raises that"
                )
            elif number > limits.samples:  # an empty line takes its time, too
                problem = f"more than {limits.samples} samples; --max-samples raises that"
            if problem is not None:
                raise InputError(problem, source=name, line=number)
            if is_empty:
                continue
            try:
                yield _read_sample(line, is_first=samples == 1)
            except InputError as error:
                raise error.locate(source=name, line=number) from None
            except (ValueError, RecursionError):
                if on_truncated is not None and samples > 1 and not line.endswith(b"\n"):
                    on_truncated(f"{name}: ends within a sample, which is left out")
                    return
                problem = "not a line of JSON" if samples > 1 else _NO_RECORDING
                raise InputError(problem, source=name, line=number) from None


def _read_sample(line: bytes, *, is_first: bool) -> Sample:
    document = json.loads(line)
    if is_first and not (isinstance(document, dict) and "tree" in document):
        raise ValueError  # another kind of file
    return parse_sample(document)


def _open(stack: ExitStack, name: str) -> _Stream:
    """Open a recording, unpacked if it is gzipped, which its first bytes say."""
    if name != "-":
        raw: IO[bytes] = stack.enter_context(open_file(name))
    else:
        raw = standard_input()
    stream = io.BufferedReader(cast("io.RawIOBase", raw), _BUFFER)
    stack.callback(stream.detach)  # standard input is not ours to close
    packed = stream.peek(2).startswith(GZIP_MAGIC)
    return gzip.GzipFile(fileobj=stream) if packed else stream
