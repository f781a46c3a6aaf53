"""Save the files that memqos reads from a node, so that commands can run elsewhere.

A snapshot contains the files that the other commands would read on the node. To keep secrets out,
it includes only the kubelet configuration fields that memqos uses. Its mount table lists only
cgroup mounts. The contents of pod logs are never saved.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress

from memqos.adapters.fs.files import MAX_INPUT_BYTES
from memqos.adapters.fs.host import Host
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
from memqos.adapters.node.kubelet.flags import find_root_dir, read_recorded_root_dir
from memqos.adapters.node.kubelet.node_name import read_node_name
from memqos.adapters.node.kubelet.state import read_kubelet_state
from memqos.adapters.node.memory import (
    CHECKPOINT,
    IOMEM,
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
    HIERARCHY_RECORD,
    NODE_NAME_RECORD,
    ROOT_DIR_RECORD,
    RUNNING_RECORD,
)
from memqos.adapters.node.snapshot.contents import Snapshot
from memqos.adapters.node.snapshot.kubelet_config import add_kubelet, add_next_start
from memqos.adapters.node.swap import SWAPS
from memqos.core import parse_iomem
from memqos.errors import HostIOError, InputError, MemqosError
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT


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
    add_kubelet(host, snapshot)
    add_next_start(host, snapshot)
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
