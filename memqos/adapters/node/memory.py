"""Read a node's NUMA topology, kernel image and Memory Manager checkpoint."""

from __future__ import annotations

import errno
import os
import re
from contextlib import suppress

from memqos.adapters.fs.files import read_file
from memqos.adapters.fs.host import Host, explain_placeholder
from memqos.adapters.fs.inputs import read_input
from memqos.adapters.fs.roots import ARCHIVES, MAX_STREAM_BYTES, Root, open_host, open_piped
from memqos.adapters.node.records import NOT_COLLECTED_RECORD
from memqos.base._util import parse_int
from memqos.core import KernelImage, parse_iomem
from memqos.core.iomem import strip_line_prefixes
from memqos.errors import FileKind, HostIOError, InputError, WrongFileError
from memqos.formats.compression import is_tar
from memqos.memory_manager.policy.machine import (
    Machine,
    NUMANode,
    parse_mem_total,
    parse_numa_node,
)
from memqos.reporting.missing_inputs import MissingFileError, MissingInput


CHECKPOINT = "var/lib/kubelet/memory_manager_state"
# kubelet's directories with k0s and MicroK8s
_OTHER_ROOT_DIRS = ("var/lib/k0s/kubelet", "var/snap/microk8s/common/var/lib/kubelet")
KUBELET_CONFIG = "var/lib/kubelet/config.yaml"
IOMEM = "proc/iomem"
NOT_A_NODE = "no kubelet has run on this machine"
_NODES = "sys/devices/system/node"
# Part of a line of /proc/iomem, such as "01000000-02ffffff : Kernel code".
_IOMEM_RANGE = rb"[0-9a-fA-F]-[0-9a-fA-F]{1,16} : "
_NODE = re.compile(r"node(0|[1-9][0-9]{0,8})")  # "node0" or "node12", but not "node01"
_MAX_NODES = 1024  # the highest MAX_NUMNODES of Linux

#: A thousand pinned containers need a tenth of this.
CHECKPOINT_LIMIT = 4 * 1024 * 1024

_GONE = (errno.ENOENT, errno.ENODEV, errno.ENOTDIR)


class _NoKubeletError(MissingFileError):
    """This machine lacks kubelet's directory."""

    def __str__(self) -> str:
        # `memqos doctor` also runs the cgroup audit, which raises NOT_A_NODE without a path.
        # Omitting the path here makes the two texts equal, so the problem is reported once.
        return self.message


def is_live_node(host: Host, root_dir: str) -> bool:
    """Return whether `root_dir` is kubelet's own directory, and not a copy of some files."""
    return host.is_local or host.exists(f"{root_dir}/pods".lstrip("/"))


def locate_checkpoint(root_dir: str) -> str:
    """Return the path of the checkpoint in `root_dir`, which is kubelet's ``--root-dir``.

    The path is relative to the node's root directory.
    """
    return os.path.join(root_dir, os.path.basename(CHECKPOINT)).lstrip("/")


def read_checkpoint(
    host: Host,
    path: str | None = None,
    *,
    location: str = CHECKPOINT,
    directory_required: bool = True,
    limit: int = CHECKPOINT_LIMIT,
) -> bytes | None:
    """Return the content of a checkpoint, or None if the file does not exist.

    Args:
        host: The node.
        path: A local file to read instead of the node's checkpoint.
        location: The node's checkpoint, relative to the root. See `locate_checkpoint`.
        directory_required: Whether a missing directory, which suggests a wrong mount, is an
            error. If `location` is not the default, it is always an error.
        limit: The maximum size, in bytes.

    Raises:
        HostIOError: The file cannot be read, or a required directory does not exist.
    """
    try:
        if path is None:
            return _read_node_checkpoint(host, location, limit)
        return read_file(path, limit=limit)
    except HostIOError as error:
        # An empty path names no file, but below it would pass for an absent checkpoint in ".".
        if error.errno != errno.ENOENT or path == "":
            raise

    # The file is absent. That is normal if its directory exists.
    if path is None:
        directory = os.path.dirname(location)
        has_directory = host.exists(directory)
    else:
        directory = os.path.dirname(path)
        has_directory = os.path.isdir(directory or ".")
    if has_directory:
        return None
    # kubelet has a custom --root-dir that is not visible here, as in a container that mounts
    # only /var/lib/kubelet. A checkpoint may exist there, so it must not be reported as absent.
    if location != CHECKPOINT:
        message = (
            "kubelet's --root-dir does not exist; mount that directory, "
            "or pass the checkpoint's path"
        )
        raise HostIOError(host.display(directory), message)
    if not directory_required:
        return None
    if path is not None:
        raise HostIOError(directory, "no such directory")
    raise _missing_default_directory(host, directory)


def _read_node_checkpoint(host: Host, location: str, limit: int) -> bytes:
    try:
        return host.read(location, limit=limit)
    except HostIOError as error:
        if error.errno != errno.EISDIR:
            raise
        # A snapshot has a directory in the place of a file that could not be copied.
        if host.exists(NOT_COLLECTED_RECORD):
            message = (
                "the file was not collected; run collect.sh as root, and pass it kubelet's "
                "--root-dir"
            )
            raise HostIOError(error.path, message) from None
        raise explain_placeholder(host, error) from None


def _missing_default_directory(host: Host, directory: str) -> HostIOError:
    shown = host.display(directory)
    if hint := _suggest_location(host):
        return HostIOError(shown, f"no such directory: {hint}")
    return _NoKubeletError(MissingInput.NODE_ROOT, shown, NOT_A_NODE)


def _suggest_location(host: Host) -> str | None:
    """Suggest where to find the checkpoint if the default directory does not exist."""
    directory, name = os.path.split(CHECKPOINT)
    if other := next(filter(host.exists, _OTHER_ROOT_DIRS), None):
        return f"this node's checkpoint is at {host.display(f'{other}/{name}')}; pass that file"
    with suppress(HostIOError):  # the root may be one level too high
        for inner in host.list(""):
            if host.exists(f"{inner}/{directory}"):
                return f"the node's files are below {inner}/; pass that directory"
    if host.is_local:
        return None
    return "check that kubelet has run on the node; use 'memqos snapshot' to copy the node's files"


def read_image(host: Host) -> KernelImage:
    """Read the kernel image's size and addresses from the node's ``/proc/iomem``.

    Raises:
        HostIOError: The file cannot be read.
    """
    return parse_iomem(host.read_text(IOMEM))


def read_image_file(name: str) -> KernelImage:
    """Read the kernel image's size and addresses from a copy of ``/proc/iomem``.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The file is not in ``/proc/iomem`` format.
    """
    return _parse_image_file(read_input(name), name)


def open_image_source(name: str) -> Host | KernelImage:
    """Open a node's root or snapshot, or else read a copy of ``/proc/iomem``.

    Raises:
        HostIOError: The file cannot be read, or is neither of these.
    """
    if os.path.isdir(name) or (os.path.isfile(name) and name.endswith(tuple(ARCHIVES))):
        return open_host(name)
    data = read_input(name, limit=MAX_STREAM_BYTES)  # a pipe can be read only once
    if not is_tar(data) and re.search(_IOMEM_RANGE, data):
        return _parse_image_file(data, name)
    return open_piped(data) if name == "-" else open_host(name)


def _parse_image_file(data: bytes, name: str) -> KernelImage:
    if is_tar(data):  # it contains the lines of /proc/iomem, among others
        raise WrongFileError(FileKind.SNAPSHOT, source=name)
    text = strip_line_prefixes(data.decode("utf-8", "replace"))
    image = parse_iomem(text)
    if image.is_incomplete and not image.segments and text.strip("\0 \t\r\n"):
        raise InputError(
            "the file is not a copy of /proc/iomem, which has lines such as '01000000-02ffffff : "
            "Kernel code'",
            source=name,
        )
    return image


def has_topology(host: Host) -> bool:
    """Return whether the root has the directory that `read_machine` reads."""
    return host.exists(_NODES)


def read_numa_sizes(root: Root = "/") -> dict[int, int]:
    """Read the current size of each NUMA node, for `compare_drift`. This needs no kubelet.

    Args:
        root: The node's root directory or snapshot; this machine by default.

    Returns:
        MemTotal in bytes, by NUMA node ID. It includes hugepages, as in kubelet's checkpoint.

    Raises:
        HostIOError: There are no NUMA nodes, or permission is denied.
        InputError: A kernel file is malformed.
    """
    machine, _ = read_machine(open_host(root))
    return {node.id: node.memory_bytes for node in machine.nodes}


def read_machine(host: Host) -> tuple[Machine, tuple[str, ...]]:
    """Read the NUMA nodes as cAdvisor does; return the machine and any warnings.

    A NUMA node that disappears during the read is omitted. If a NUMA node's meminfo file is
    unreadable, its memory is counted as 0 bytes, unless the root is a copy.

    Raises:
        HostIOError: There are no NUMA nodes, or permission is denied.
        InputError: A kernel file is malformed, or there are too many NUMA nodes.
    """
    try:
        names = host.list(_NODES)
    except HostIOError as error:
        if error.errno not in _GONE:
            raise
        raise MissingFileError(
            MissingInput.MATCHING_MACHINE, host.display(_NODES), "no such directory", error.errno
        ) from None
    matches = list(filter(None, map(_NODE.fullmatch, names)))
    if len(matches) > _MAX_NODES:
        raise InputError(
            f"the directory lists more than the {_MAX_NODES} NUMA nodes that Linux supports; "
            "take a new snapshot",
            source=host.display(_NODES),
        )
    nodes = []
    warnings: list[str] = []
    for match in matches:
        node = _read_node(host, parse_int(match[1]), f"{_NODES}/{match[0]}", warnings)
        if node is not None:
            nodes.append(node)
    if not nodes:
        raise MissingFileError(
            MissingInput.MATCHING_MACHINE, host.display(_NODES), "has no NUMA nodes"
        )
    nodes.sort(key=lambda node: node.id)
    return Machine(tuple(nodes), _read_capacity(host, nodes)), tuple(warnings)


def _read_node(host: Host, node_id: int, path: str, warnings: list[str]) -> NUMANode | None:
    try:
        meminfo = host.read_text(f"{path}/meminfo")
    except HostIOError as error:
        if error.errno in (errno.EACCES, errno.EPERM):
            raise
        if not host.exists(path):
            warnings.append(f"NUMA node {node_id} disappeared while it was being read")
            return None
        if not host.is_local:  # A gap in a copy does not show that kubelet cannot read the file.
            raise
        warnings.append(f"{error}; kubelet counts NUMA node {node_id} as 0 bytes")
        meminfo = "MemTotal: 0 kB"
    cpus = host.find_text(f"{path}/cpulist")
    try:
        return parse_numa_node(node_id, meminfo, _read_pages(host, f"{path}/hugepages"), cpus)
    except InputError as error:
        raise error.locate(source=host.display(path)) from None


def _read_pages(host: Host, path: str) -> dict[str, str] | None:
    """Read ``nr_hugepages`` for each page size.

    Return None if the hugepages directory was not copied from the node.
    """
    try:
        names = host.list(path)
    except HostIOError as error:
        if error.errno not in _GONE:
            raise
        # Distinguish a kernel without hugepage support from an incomplete copy.
        mm_directory = "sys/kernel/mm"
        return (
            {}
            if host.exists(mm_directory) and not host.exists(f"{mm_directory}/hugepages")
            else None
        )
    return {name: host.read_text(f"{path}/{name}/nr_hugepages") for name in names}


def read_kernel(host: Host) -> str | None:
    """Return the kernel release, or None if it is unknown."""
    return host.find_text("proc/sys/kernel/osrelease").strip() or None


def read_capacity(host: Host) -> int | None:
    """Return the machine's MemTotal in bytes, or None if it is unknown."""
    try:
        return parse_mem_total(host.find_text("proc/meminfo"))
    except InputError:
        return None


def _read_capacity(host: Host, nodes: list[NUMANode]) -> int:
    """Return the machine's MemTotal in bytes. If it is unknown, sum the NUMA nodes' memory."""
    capacity = read_capacity(host)
    return sum(node.memory_bytes for node in nodes) if capacity is None else capacity
