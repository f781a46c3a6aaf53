"""Read cgroup trees and recordings for the OOM handler."""

from __future__ import annotations

import gzip
import io
import json
import os
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, suppress
from functools import lru_cache
from typing import IO, Any, cast

from attrs import frozen

from memqos.adapters.fs.files import MAX_INPUT_BYTES, host_io_error, open_file
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import convert_to_utf8
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.fs.stdin import standard_input
from memqos.adapters.node.cgroup.mount import CGROUP_MOUNT
from memqos.adapters.node.cgroup.tree import (
    OOM_FILES,
    check_v2,
    read_tree,
    reject_empty_files,
    require_cgroups,
)
from memqos.adapters.node.talos_release import read_oom_release
from memqos.cgroup.paths import is_kubepods
from memqos.cgroup.tree import CgroupTree, TreeFiles
from memqos.errors import HostIOError, InputError
from memqos.formats.compression import GZIP_MAGIC
from memqos.formats.text_encoding import UTF16_MARKS, as_utf8
from memqos.oom.action_log import ActionRecord, parse_actions
from memqos.oom.candidates import NO_GUARDS, Guards, select_victim_in_tree
from memqos.oom.config import OOMConfig, parse_oom_config
from memqos.oom.layout import MAX_DEPTH, CgroupSelector, Layout, detect_layout, expand_selectors
from memqos.oom.samples import Sample, parse_sample
from memqos.oom.selection import VictimSelection
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


_MAX_FILE_BYTES = 64 * 1024
_NO_RECORDING = (
    "this is not a recording; expected a memqos watch-oom recording or the output of "
    "'talosctl get oomactions -o yaml'. For other logs, use 'memqos explain-oom'"
)
_TRUNCATED = "the recording is truncated, so everything after its last complete sample is missing"
_BUFFER_BYTES = 1024 * 1024  # one sample is about 100 KiB


def select_node_victim(
    root: Root = "/", *, config: OOMConfig | Mapping[str, Any] | str | None = None
) -> VictimSelection:
    """Select the cgroup that Talos would kill on a node, as ``memqos select-victim`` does.

    Nothing is killed. See `memqos.select_victim` for the rule and its source.

    Args:
        root: The node's root directory or snapshot; this machine by default.
        config: An `OOMConfig`, or its document as text or a mapping. None means Talos' defaults.
            Unless it is an `OOMConfig`, it follows the release that the node shows, if any.

    Returns:
        The victim, if there is one, and the score and eligibility of every candidate.

    Raises:
        HostIOError: The tree cannot be read, has no cgroups or an empty file, or uses cgroup v1.
        InputError: The configuration is invalid, or the cgroup layout is ambiguous.
        TypeError: An argument has the wrong type.
    """
    host = open_host(root)
    if config is None or isinstance(config, (str, Mapping)):
        config = parse_oom_config(config, talos=read_oom_release(host))
    return select_host_victim(host, config)


def select_host_victim(
    host: Host,
    config: OOMConfig,
    *,
    root: str | None = None,
    layout: Callable[[TreeFiles], Layout] = detect_layout,
    guards: Guards = NO_GUARDS,
) -> VictimSelection:
    """Like `select_node_victim`, with the options of `read_oom_tree` and of the selection."""
    if root is None:
        host.check()
    try:
        return select_victim_in_tree(
            config,
            read_oom_tree(host, root=root),
            layout=layout,
            guards=guards,
            is_table=root is None and host.is_rounded,  # the output of `talosctl cgroups`
        )
    except InputError as error:
        source = root or (host.root if host.is_rounded else host.display(CGROUP_MOUNT))
        raise error.locate(source=source) from None


def read_oom_tree(host: Root = "/", *, root: str | None = None) -> CgroupTree:
    """Read a node's cgroup tree for `select_victim_in_tree`.

    Args:
        host: The node's root directory or snapshot; this machine by default.
        root: A directory with a cgroup tree to read instead of the node's.

    Returns:
        The tree, without mount options. Unlike `read_cgroups`, this accepts the rounded sizes of
        a ``talosctl cgroups`` table.

    Raises:
        HostIOError: The tree cannot be read, has no cgroups or an empty file, or uses cgroup v1.
    """
    host = open_host(host)
    check_v2(host, root=root)
    tree = tuple(read_tree(host, OOM_FILES, root=root))
    location = root or host.display(CGROUP_MOUNT)
    reject_empty_files(tree, location)
    require_cgroups(tree, location)
    return CgroupTree(cgroups=tree)


def read_layout(
    mount: str,
    selectors: tuple[CgroupSelector, ...],
    names: Collection[str],
    inodes: dict[str, int] | None = None,
    *,
    root: bool = True,
) -> TreeFiles:
    """Read files from the selected cgroups, skipping any that are missing or unreadable.

    Args:
        mount: The cgroup2 mount point.
        selectors: The cgroups to read.
        names: The files to read in each cgroup.
        inodes: An optional dictionary to fill with each cgroup's inode number, keyed by path.
            The inode is recorded before the cgroup's files are read.
        root: Whether to include the root cgroup.
    """
    children = tuple(_list_selected_parents(mount, selectors).items())
    tree = {"": _read_files(mount, names)} if root else {}
    for path in _members(selectors, children):
        if path in tree:
            continue
        directory = f"{mount}/{path}"
        if inodes is not None:
            with suppress(OSError):
                inodes[path] = os.stat(directory).st_ino
        tree[path] = _read_files(directory, names)
    return tree


def _list_selected_parents(
    mount: str, selectors: tuple[CgroupSelector, ...]
) -> dict[str, tuple[str, ...]]:
    """Return the names of the children of each cgroup whose children may be selected."""
    parents = {selector.path for selector in selectors if selector.select_children}
    children = {path: _list_children(f"{mount}/{path}") for path in parents}
    for selector in selectors:
        for name in filter(selector.is_pool, children.get(selector.path, ())):
            pool = f"{selector.path}/{name}"
            children[pool] = _list_children(f"{mount}/{pool}")
    return children


@lru_cache(maxsize=4)  # the set of cgroups rarely changes between cycles
def _members(
    selectors: tuple[CgroupSelector, ...], children: tuple[tuple[str, tuple[str, ...]], ...]
) -> tuple[str, ...]:
    listed = {path: sorted(names, key=os.fsencode) for path, names in children}
    return tuple(path for path, _ in expand_selectors(selectors, listed))


def list_layout_cgroups(mount: str) -> list[str]:
    """List the cgroups near the top of the tree, which are used to detect the cgroup layout.

    The search does not descend into kubepods or into systemd services.

    Raises:
        HostIOError: The mount point cannot be listed.
    """
    try:
        paths = sorted(_list_directories(mount), key=os.fsencode)
    except OSError as error:
        raise host_io_error(mount, error) from error
    for path in paths:  # breadth-first: the loop extends the list
        if path.count("/") < MAX_DEPTH - 1 and not (
            is_kubepods(path) or path.endswith(".service")
        ):
            names = sorted(_list_children(f"{mount}/{path}"), key=os.fsencode)
            paths += [f"{path}/{name}" for name in names]
    return paths


def _list_directories(path: str) -> tuple[str, ...]:
    with os.scandir(path) as entries:
        return tuple([entry.name for entry in entries if entry.is_dir(follow_symlinks=False)])


def _list_children(path: str) -> tuple[str, ...]:
    try:
        return _list_directories(path)
    except OSError:
        return ()


def _read_files(directory: str, names: Collection[str]) -> dict[str, str]:
    contents = {}
    for name in names:
        try:
            descriptor = os.open(f"{directory}/{name}", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError:
            continue
        try:
            contents[name] = os.read(descriptor, _MAX_FILE_BYTES).decode("ascii", "replace")
        except OSError:
            continue  # the cgroup was removed, or PSI is disabled (EOPNOTSUPP)
        finally:
            os.close(descriptor)
    return contents


type _Stream = io.BufferedReader[io.RawIOBase] | gzip.GzipFile


@frozen
class RecordingLimits:
    """Size limits that protect against decompression bombs.

    Attributes:
        size: The maximum uncompressed size, in bytes. A line is limited to 1/64 of this size.
        samples: The maximum number of samples.
    """

    size: int = 512 * 1024 * 1024
    samples: int = 200_000


_DEFAULT_LIMITS = RecordingLimits()


def read_history(
    name: str,
    limits: RecordingLimits = _DEFAULT_LIMITS,
    *,
    on_truncated: Callable[[str], None] | None = None,
) -> Iterator[Sample] | tuple[ActionRecord, ...]:
    """Read a recording, or an action log from memqos or Talos.

    Args:
        name: The file, or ``-`` for standard input.
        limits: The size limits for a recording.
        on_truncated: Receives a warning if the last sample is incomplete, as after a node crash.
            Without this callback, a truncated recording is an error.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The file is malformed or exceeds `limits`.
    """
    stack = ExitStack()
    try:
        file = _open(stack, name)
        head = file.peek(1024)[:1024]
    except (OSError, EOFError, zlib.error) as error:
        stack.close()
        raise HostIOError(name, f"cannot be read: {error}") from None
    # A line of memqos' action log starts with its ID. talosctl prints the resource type,
    # OOMAction.
    start = as_utf8(head)
    if start.startswith(b'{"id"') or b"OOMAction" in start:
        with stack:
            return _read_actions(file, name)
    if head.startswith(UTF16_MARKS):  # The samples are split into lines before they are decoded.
        with stack:
            converted = io.BytesIO(_read_whole(file, name, "the recording in UTF-16"))
        return _stream_samples(stack, converted, name, limits, on_truncated)
    return _stream_samples(stack, file, name, limits, on_truncated)


def _read_whole(file: _Stream, name: str, noun: str) -> bytes:
    """Return the content as UTF-8. `noun` says in an error what the file is."""
    try:
        data = file.read(MAX_INPUT_BYTES + 1)
    except (OSError, EOFError, zlib.error) as error:
        raise HostIOError(name, f"the file is truncated or corrupt: {error}") from None
    if len(data) > MAX_INPUT_BYTES:
        raise HostIOError(name, f"{noun} is larger than {MAX_INPUT_BYTES} bytes")
    return convert_to_utf8(data, name)


def _read_actions(file: _Stream, name: str) -> tuple[ActionRecord, ...]:
    data = _read_whole(file, name, "the action log")
    try:
        return parse_actions(data)
    except InputError as error:
        raise error.locate(source=name) from None


def _stream_samples(
    stack: ExitStack,
    file: _Stream | io.BytesIO,
    name: str,
    limits: RecordingLimits,
    on_truncated: Callable[[str], None] | None,
) -> Iterator[Sample]:
    size = line_number = samples = 0
    max_line_bytes = limits.size // 64
    with stack:
        while True:
            try:
                line = file.readline(max_line_bytes + 1)
            except (OSError, EOFError, zlib.error) as error:
                if on_truncated is not None and samples and isinstance(error, EOFError):
                    on_truncated(f"{name}: {_TRUNCATED}")
                    return
                raise HostIOError(name, f"the file is truncated or corrupt: {error}") from None
            if not line:
                return
            line_number += 1
            size += len(line)
            problem = None
            needs = MissingInput.HIGHER_SIZE_LIMIT
            if len(line) > max_line_bytes:
                problem = f"the line is longer than {max_line_bytes} bytes"
            elif size > limits.size:
                problem = f"the recording is larger than {limits.size} bytes"
            elif line_number > limits.samples:  # blank lines also cost time
                problem = f"the recording has more than {limits.samples} samples"
                needs = MissingInput.HIGHER_SAMPLE_LIMIT
            if problem is not None:
                raise MissingInputError(needs, problem).locate(source=name, line=line_number)
            if line.isspace():
                continue
            samples += 1
            try:
                yield _parse_line(line, is_first=samples == 1)
            except InputError as error:
                raise error.locate(source=name, line=line_number) from None
            except ValueError, RecursionError:
                if on_truncated is not None and samples > 1 and not line.endswith(b"\n"):
                    on_truncated(f"{name}: {_TRUNCATED}")
                    return
                problem = "the line is not valid JSON" if samples > 1 else _NO_RECORDING
                raise InputError(problem, source=name, line=line_number) from None


def _parse_line(line: bytes, *, is_first: bool) -> Sample:
    document = json.loads(line)
    if is_first and not (isinstance(document, dict) and "tree" in document):
        raise ValueError  # valid JSON, but not a recording
    return parse_sample(document)


def _open(stack: ExitStack, name: str) -> _Stream:
    """Open a recording, and decompress it if it starts with the gzip magic number."""
    if name != "-":
        raw: IO[bytes] = stack.enter_context(open_file(name))
    else:
        raw = standard_input()
    stream = io.BufferedReader(cast("io.RawIOBase", raw), _BUFFER_BYTES)
    stack.callback(stream.detach)  # leave standard input open
    is_compressed = stream.peek(2).startswith(GZIP_MAGIC)
    return gzip.GzipFile(fileobj=stream) if is_compressed else stream
