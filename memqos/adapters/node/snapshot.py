"""Save the files that memqos reads from a node, so that commands can run elsewhere.

A snapshot contains the files that the other commands would read on the node. To keep secrets out,
it includes only the kubelet configuration fields that memqos uses. Its mount table lists only
cgroup mounts. The contents of pod logs are never saved.
"""

from __future__ import annotations

import fcntl
import io
import json
import os
import stat
import tarfile
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any, BinaryIO, TypeVar

from attrs import define, evolve, field, frozen

from memqos.adapters.fs.archive import ArchiveLimits, TooLargeError
from memqos.adapters.fs.files import MAX_INPUT_BYTES, atomic_writer, host_io_error
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import compression_of
from memqos.adapters.node.capture_time import encode_capture_time, read_uptime
from memqos.adapters.node.cgroup.mount import (
    CGROUP_MARKERS,
    CGROUP_MOUNT,
    MOUNT_TABLES,
    read_cgroup_version,
    read_mount,
)
from memqos.adapters.node.cgroup.tree import LOG_DIRECTORIES, TREE_FILES, read_mglru, read_tree
from memqos.adapters.node.cpus import ONLINE_CPUS, read_cpu_checkpoint
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.flags import find_root_dir, read_recorded_root_dir
from memqos.adapters.node.kubelet.node_name import read_node_name
from memqos.adapters.node.kubelet.sources import (
    SourceFinder,
    find_node_config,
    find_overrides,
    may_hide_config_dir,
    next_sources,
    read_next_start,
    running_sources,
)
from memqos.adapters.node.kubelet.state import REBASELINED, is_rebaselined, read_kubelet_state
from memqos.adapters.node.kubelet.version import read_kubelet_version
from memqos.adapters.node.memory import (
    CHECKPOINT,
    IOMEM,
    KUBELET_CONFIG,
    locate_checkpoint,
    read_capacity,
    read_checkpoint,
    read_image,
    read_kernel,
    read_machine,
)
from memqos.adapters.node.page_size import SMAPS, read_page_size
from memqos.adapters.node.records import (
    AGE_RECORD,
    CAPTURE_TIME_RECORD,
    DISTRIBUTION_RECORD,
    FAULTS_RECORD,
    FLAGS_SOURCE_RECORD,
    HIERARCHY_RECORD,
    NEXT_START_RECORD,
    NO_CONFIG_DIR_RECORD,
    NODE_NAME_RECORD,
    OVERRIDES_RECORD,
    ROOT_DIR_RECORD,
    RUNNING_PREFIX,
    RUNNING_RECORD,
    VERSION_RECORD,
)
from memqos.adapters.node.swap import SWAPS
from memqos.base.distributions import OPENSHIFT, UPSTREAM
from memqos.core import parse_iomem
from memqos.errors import HostIOError, InputError, MemqosError
from memqos.kubelet.faults import DecodeFault, EditedFlag, FlagFault, encode_faults
from memqos.kubelet.sources.distribution_formats import openshift_reservations
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.overrides import Overrides, encode_overrides, used_fields
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT
from memqos.placement.site import site_of
from memqos.reporting.findings import Note, Report
from memqos.reporting.serialize import document, pick


_Fault = TypeVar("_Fault", DecodeFault, FlagFault, EditedFlag)

_STAGING_PREFIX = ".memqos-"


@define
class Snapshot:
    """The files collected from a node.

    Attributes:
        files: The content of each file, by its path relative to the root.
        directories: The directories that were listed. An unreadable file is also saved as a
            directory, so that readers fail instead of treating it as absent.
        missing: A message for each optional input that is absent.
        needed: A message for each absent input that some command requires.
    """

    files: dict[str, bytes] = field(factory=dict)
    directories: set[str] = field(factory=set)
    missing: list[str] = field(factory=list)
    needed: list[str] = field(factory=list)

    @property
    def notes(self) -> tuple[Note, ...]:
        """The inputs that are not in the snapshot, required ones first."""
        return tuple(Note(f"not saved: {text}") for text in (*self.needed, *self.missing))


@frozen
class SavedSnapshot:
    """A snapshot and the path that it was saved to."""

    snapshot: Snapshot
    path: str

    @property
    def report(self) -> Report:
        """A note for each input that was not saved."""
        return Report(notes=self.snapshot.notes)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``Snapshot`` document. See `Report.failures` for `fail_on`."""
        fields = {
            "path": self.path,
            "files": sorted(self.snapshot.files),
            "missing": [*self.snapshot.needed, *self.snapshot.missing],
        }
        return document("Snapshot", self.report.to_dict(fail_on), fields)


class _Recorder(Host):
    """A `Host` wrapper that copies each file into a snapshot as the file is read."""

    def __init__(self, host: Host, snapshot: Snapshot) -> None:
        super().__init__(host.root)
        self._host = host
        self._snapshot = snapshot

    def read(self, path: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
        data = self._host.read(path, limit=limit)
        self._snapshot.files[path] = data
        return data

    def list(self, path: str) -> list[str]:
        names = self._host.list(path)
        self._snapshot.directories.add(path)
        return names

    def exists(self, path: str) -> bool:
        exists = self._host.exists(path)
        if exists:  # the readers ask for directories only
            self._snapshot.directories.add(path)
        return exists


def take_snapshot(host: Host, *, cgroups: bool = True, iomem: bytes | None = None) -> Snapshot:
    """Collect every input that the commands read. Problems are recorded in the result.

    Args:
        host: The node.
        cgroups: Whether to include the cgroup tree, its mounts and the pod names.
        iomem: Content to save instead of the node's own ``/proc/iomem``.
    """
    snapshot = Snapshot()
    recorder = _Recorder(host, snapshot)
    try:
        read_machine(recorder)
    except HostIOError as error:
        snapshot.needed.append(str(error))
        # A partial topology would look like a different machine.
        snapshot.files, snapshot.directories = {}, set()
    except InputError as error:
        snapshot.missing.append(f"{error}; the snapshot includes the malformed file anyway")
    _add_iomem(recorder, snapshot, iomem)
    _add_checkpoint(host, snapshot)
    _add_kubelet(host, snapshot)
    _add_next_start(host, snapshot)
    read_kernel(recorder)  # optional, like the reads below
    recorder.find_text(SWAPS)
    if node_name := read_node_name(host):
        snapshot.files[NODE_NAME_RECORD] = f"{node_name}\n".encode()
    is_running, age = read_kubelet_state(host)
    if is_running is not None:
        snapshot.files[RUNNING_RECORD] = f"{json.dumps(is_running)}\n".encode()
    if age is not None:
        snapshot.files[AGE_RECORD] = f"{age}\n".encode()
    if page_size := read_page_size(host):
        snapshot.files[SMAPS] = f"KernelPageSize: {page_size // 1024} kB\n".encode()
    if cgroups:
        read_capacity(recorder)
        read_mglru(recorder)
        read_uptime(recorder)
        _add_cgroups(host, snapshot)
    elif cgroup_version := read_cgroup_version(host):
        snapshot.files[HIERARCHY_RECORD] = f"{cgroup_version}\n".encode()
    return snapshot


def _add_iomem(recorder: _Recorder, snapshot: Snapshot, iomem: bytes | None) -> None:
    if iomem is not None:
        snapshot.files[IOMEM] = iomem
    try:
        image = (
            read_image(recorder)
            if iomem is None
            else parse_iomem(iomem.decode("utf-8", "replace"))
        )
    except HostIOError as error:
        snapshot.needed.append(str(error))
        return
    if image.is_inconclusive:
        location = recorder.display(IOMEM) if iomem is None else "the supplied iomem file"
        snapshot.needed.append(f"{location}: {image.warning}")


def _add_checkpoint(host: Host, snapshot: Snapshot) -> None:
    """Add the node's checkpoint to the snapshot, always under /var/lib/kubelet.

    If kubelet uses a different ``--root-dir``, record that path in the snapshot too.
    """
    root_dir = None
    try:
        root_dir = find_root_dir(host)
        checkpoint = read_checkpoint(host, location=locate_checkpoint(root_dir))
    except MemqosError as error:
        snapshot.needed.append(str(error))
        if root_dir != DEFAULT_ROOT_DIR or host.has_file(CHECKPOINT):
            snapshot.directories.add(CHECKPOINT)
        return
    if checkpoint is None:
        snapshot.directories.add(os.path.dirname(CHECKPOINT))
    else:
        snapshot.files[CHECKPOINT] = checkpoint
    try:
        if (cpu_checkpoint := read_cpu_checkpoint(host, root_dir)) is not None:
            snapshot.files[f"{os.path.dirname(CHECKPOINT)}/{CPU_CHECKPOINT}"] = cpu_checkpoint
    except MemqosError as error:
        snapshot.needed.append(str(error))
    if online_cpus := host.find_text(ONLINE_CPUS):
        snapshot.files[ONLINE_CPUS] = online_cpus.encode()
    root_dir = read_recorded_root_dir(host) or root_dir
    if root_dir != DEFAULT_ROOT_DIR:
        snapshot.files[ROOT_DIR_RECORD] = f"{root_dir}\n".encode()


def _add_kubelet(host: Host, snapshot: Snapshot) -> None:
    """Add kubelet's configuration, distribution and version, and whether the boot service runs."""
    start, running = _save_sources(host, next_sources), _save_sources(host, running_sources)
    if KUBELET_CONFIG in running.files and running.files != start.files:
        for path, data in running.files.items():
            is_shared = path in (DISTRIBUTION_RECORD, FLAGS_SOURCE_RECORD)
            snapshot.files[path if is_shared else RUNNING_PREFIX + path] = data
        if start.needed:  # An edit that memqos cannot read does not stop the snapshot.
            start = Snapshot(start.files, {KUBELET_CONFIG}, missing=start.needed)
    snapshot.files |= start.files
    snapshot.directories |= start.directories
    snapshot.missing += start.missing
    snapshot.needed += start.needed
    if is_rebaselined(host):
        snapshot.files[REBASELINED] = b""
    version = read_kubelet_version(host)
    if version is not None:
        snapshot.files[VERSION_RECORD] = f"Kubernetes v1.{version[0]}.0\n".encode()


def _save_sources(host: Host, find: SourceFinder) -> Snapshot:
    """Return a snapshot of only kubelet's configuration and distribution."""
    snapshot, distribution = Snapshot(), read_distribution(host)
    try:
        overrides = find_overrides(host, find)
        if overrides is not None:
            faults = tuple(_on_node(host, fault) for fault in overrides.command.flag_faults)
            overrides = overrides._replace(command=evolve(overrides.command, flag_faults=faults))
            snapshot.files[OVERRIDES_RECORD] = encode_overrides(overrides)
            distribution = site_of(None, overrides.command.distribution, distribution).distribution
        node_config = find_node_config(host, find)
        if node_config is None:
            snapshot.missing.append(
                f"{host.display(KUBELET_CONFIG)}: no kubelet configuration found"
            )
        else:
            _add_config(host, snapshot, *node_config, overrides or Overrides())
    except MemqosError as error:
        snapshot.needed.append(str(error))
        if isinstance(error, InputError) or host.has_file(KUBELET_CONFIG):
            snapshot.directories.add(KUBELET_CONFIG)
    if distribution != UPSTREAM:
        snapshot.files[DISTRIBUTION_RECORD] = f"{distribution.key}\n".encode()
    return snapshot


def _add_next_start(host: Host, snapshot: Snapshot) -> None:
    with suppress(MemqosError):  # `_add_kubelet` reports it.
        if start := read_next_start(host):
            record = {
                "isWhole": start.has_full_command,
                "mayNeedReload": start.may_need_reload,
                "computesFlags": start.computes_flags,
                "edits": [
                    pick(_on_node(host, edit), "flag values file line is_deleted")
                    for edit in start.edits
                ],
                "missingFile": _node_path(host, start.missing_file),
                "unreadFile": _node_path(host, start.unread_file),
                "rejectedFile": _node_path(host, start.rejected_file),
                "maskingFile": _node_path(host, start.masking_file),
                "clearingFile": _node_path(host, start.clearing_file),
                "malformedFile": _node_path(host, start.malformed_file),
                "replacingFile": _node_path(host, start.replacing_file),
            }
            snapshot.files[NEXT_START_RECORD] = json.dumps(record, indent=2).encode() + b"\n"
            # The record names a malformed file, so that file does not stop the snapshot.
            known = {
                text for text in snapshot.needed if text.startswith(f"{start.malformed_file}:")
            }
            snapshot.needed = [text for text in snapshot.needed if text not in known]
            snapshot.missing += sorted(known)


def _add_config(
    host: Host, snapshot: Snapshot, source: str, config: ConfigFragment, overrides: Overrides
) -> None:
    """Add the reduced configuration, unless that would hide why memqos cannot read it."""
    try:
        faults = config.parse(source).source.faults
    except InputError as error:
        snapshot.missing.append(str(error))
        if config.unread:
            snapshot.files.pop(OVERRIDES_RECORD, None)  # It would claim to hold all flags.
        else:
            snapshot.directories.add(KUBELET_CONFIG)  # This marks the file as unreadable.
        return
    snapshot.files[KUBELET_CONFIG] = _reduced_config(config)
    if config.distribution.flags_file:
        on_node = source.replace(host.display(""), "/", 1)
        snapshot.files[FLAGS_SOURCE_RECORD] = os.fsencode(f"{on_node}\n")
    if config.missing_config_dir and not may_hide_config_dir(host):
        snapshot.files[NO_CONFIG_DIR_RECORD] = b""
    if faults:
        snapshot.files[FAULTS_RECORD] = _faults_record(host, faults, overrides)
    if config.unread:  # The record must not claim to hold all flags.
        command = evolve(overrides.command, shows_flags=False)
        snapshot.files[OVERRIDES_RECORD] = encode_overrides(overrides._replace(command=command))


def _add_cgroups(host: Host, snapshot: Snapshot) -> None:
    for table in MOUNT_TABLES:
        with suppress(HostIOError):
            # The options of other mounts can contain credentials.
            lines = host.read(table).splitlines(keepends=True)
            mounts = b"".join(line for line in lines if _is_cgroup(line))
            if mounts:  # An empty file counts as damaged.
                snapshot.files[table] = mounts
            break
    version = read_mount(host).version
    if version is None:
        location = host.display(CGROUP_MOUNT)
        snapshot.missing.append(f"{location}: no cgroup2 mount or saved cgroup tree found")
    if version == 2:
        if capture_time := encode_capture_time(host):
            snapshot.files[CAPTURE_TIME_RECORD] = capture_time
        try:
            _add_tree(host, snapshot)
        except HostIOError as error:
            snapshot.needed.append(str(error))
    for marker in (f"{CGROUP_MOUNT}/{name}" for name in CGROUP_MARKERS):
        if host.exists(marker) and marker not in snapshot.directories:
            snapshot.files[marker] = b""  # only its existence matters
    for directory in LOG_DIRECTORIES:
        with suppress(HostIOError):
            snapshot.directories |= {f"{directory}/{name}" for name in host.list(directory)}
            snapshot.directories.add(directory)  # An empty one shows that the pods are gone.


def _is_cgroup(line: bytes) -> bool:
    return line.split(b" ")[2:3] in ([b"cgroup"], [b"cgroup2"])


def _add_tree(host: Host, snapshot: Snapshot) -> None:
    problems: list[str] = []

    def mark_unreadable(path: str, error: HostIOError) -> None:
        """Mark a file as unreadable by saving a directory in its place."""
        problems.append(str(error))
        is_file = path.rpartition("/")[2] in TREE_FILES
        paths = [path] if is_file else [f"{path.rstrip('/')}/{name}" for name in TREE_FILES]
        snapshot.directories |= {f"{CGROUP_MOUNT}{location}" for location in paths}

    for cgroup in read_tree(host, TREE_FILES, unreadable=mark_unreadable):
        directory = f"{CGROUP_MOUNT}{cgroup.path}".rstrip("/")
        snapshot.directories.add(directory)
        for name, text in cgroup.files.items():
            snapshot.files[f"{directory}/{name}"] = text.encode()
    if problems:
        suffix = f", and {len(problems) - 1} more cgroup errors" if len(problems) > 1 else ""
        snapshot.needed.append(f"{problems[0]}{suffix}")


def _reduced_config(config: ConfigFragment) -> bytes:
    """Strip the configuration down to the fields that memqos uses, to keep secrets out."""
    document = config.document()
    fields = used_fields(document)
    if openshift_reservations(document):  # a missing reservation is not zero
        fields["authentication"] = {"x509": {"clientCAFile": OPENSHIFT.client_ca}}
    return json.dumps(fields, indent=2).encode() + b"\n"


def _faults_record(host: Host, faults: tuple[DecodeFault, ...], overrides: Overrides) -> bytes:
    """Record the faults that the reduced configuration hides, with their paths on the node."""
    drop_ins = {fault.file for fault in overrides.merge(None).faults}
    return encode_faults(
        main=[_on_node(host, fault) for fault in faults if fault.file not in drop_ins],
        drop_ins=[_on_node(host, fault) for fault in faults if fault.file in drop_ins],
    )


def _on_node(host: Host, fault: _Fault) -> _Fault:
    return evolve(fault, file=_node_path(host, fault.file))


def _node_path(host: Host, name: str) -> str:
    path = name.removeprefix(host.display("")).lstrip("/")
    return path and f"/{path}"


def save_snapshot(snapshot: Snapshot, target: str) -> None:
    """Write a snapshot as a tar archive or a new directory, depending on the target's suffix.

    Only the owner can read the snapshot, because ``/proc/iomem`` reveals the kernel's address.

    Raises:
        HostIOError: The write failed, the archive would be too large, or the directory is not
            empty.
    """
    compression = compression_of(target)
    if compression is not None:
        with atomic_writer(target, mode=0o600) as file:
            write_archive(snapshot, file, target, compression=compression)
        return
    try:
        os.makedirs(target, mode=0o700, exist_ok=True)
        with _locked(target) as (location, has_lock):
            _clear(target, location, has_lock=has_lock)
            _save_directory(snapshot, location)
    except OSError as error:
        raise host_io_error(target, error) from error


@contextmanager
def _locked(target: str) -> Iterator[tuple[str, bool]]:
    """Lock a directory that only this user can write to.

    Yields a path to the directory, and whether the lock was acquired. The path stays valid even if
    the directory is renamed. Some network file systems do not support locks.
    """
    flags = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
    descriptor = os.open(target.rstrip("/") or "/", flags)
    try:
        status = os.fstat(descriptor)
        if status.st_uid != os.geteuid() or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            raise HostIOError(
                target, "other users can write to the directory; pass a new directory"
            )
        has_lock = True
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise HostIOError(target, "another process has locked this directory") from None
        except OSError:
            has_lock = False
        yield f"/proc/self/fd/{descriptor}", has_lock
    finally:
        os.close(descriptor)


def _clear(target: str, location: str, *, has_lock: bool) -> None:
    """Remove leftovers of interrupted runs, then verify that the directory is empty."""
    names = os.listdir(location)
    if names and not (has_lock and all(name.startswith(_STAGING_PREFIX) for name in names)):
        raise HostIOError(target, "the directory is not empty; pass a new directory")
    for name in names:
        rmtree(os.path.join(location, name))


def _save_directory(snapshot: Snapshot, target: str) -> None:
    """Write a snapshot to a temporary directory, then move its contents into `target`.

    This keeps a partly written snapshot from being mistaken for a complete one.
    """
    stage = mkdtemp(prefix=_STAGING_PREFIX, dir=target)
    created = [stage]
    try:
        for path in sorted(snapshot.directories):
            os.makedirs(os.path.join(stage, path), exist_ok=True)
        for path, data in sorted(snapshot.files.items()):
            location = os.path.join(stage, path)
            os.makedirs(os.path.dirname(location), exist_ok=True)
            with open(location, "xb", opener=_open_private) as file:
                file.write(data)
        # var/ sorts last, so an interrupted run leaves no checkpoint to validate.
        for name in sorted(os.listdir(stage)):
            created.append(os.path.join(target, name))
            os.rename(os.path.join(stage, name), created[-1])
        os.rmdir(stage)
    except BaseException:
        for location in created:
            rmtree(location, ignore_errors=True)
        raise


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_CLOEXEC, 0o600)


def write_archive(
    snapshot: Snapshot, file: BinaryIO, target: str, *, compression: str = ""
) -> None:
    """Write a snapshot as a tar archive.

    Args:
        snapshot: The files to write.
        file: The output stream.
        target: The name of the output, for error messages.
        compression: A tarfile compression mode, such as ``gz``; empty for none.

    Raises:
        HostIOError: The archive would be too large for memqos to read.
    """
    now = int(time.time())  # a fractional mtime needs an extended header per file
    limits = ArchiveLimits()
    try:
        with tarfile.open(fileobj=file, mode=f"w:{compression}") as tar:  # type: ignore[call-overload]  # one of four
            directories = ((path, None) for path in sorted(_all_directories(snapshot)))
            for path, data in chain(directories, sorted(snapshot.files.items())):
                limits.add_entry(path, data or b"")
                entry = tarfile.TarInfo(path)
                entry.mtime = now
                if data is None:
                    entry.type, entry.mode = tarfile.DIRTYPE, 0o700
                else:
                    entry.size, entry.mode = len(data), 0o600
                tar.format = _format(entry)
                tar.addfile(entry, io.BytesIO(data or b""))
                tar.members.clear()  # tarfile caches every member
                limits.check_offset(tar.offset)
    except TooLargeError:
        raise HostIOError(
            target, "the snapshot is too large for an archive; save a directory instead"
        ) from None


def _format(entry: tarfile.TarInfo) -> int:
    """Choose the tar format for a member. USTAR is preferred for its smaller headers."""
    try:
        entry.tobuf(tarfile.USTAR_FORMAT, "ascii", "strict")
    except ValueError:  # the name is too long, or is not ASCII
        return tarfile.PAX_FORMAT
    return tarfile.USTAR_FORMAT


def _all_directories(snapshot: Snapshot) -> set[str]:
    """Return all directories in a snapshot, including implied ancestors."""
    directories = set(snapshot.directories)
    for path in (*snapshot.directories, *snapshot.files):
        parent = path.rpartition("/")[0]
        while parent and parent not in directories:
            directories.add(parent)
            parent = parent.rpartition("/")[0]
    return directories
