"""Reading a cgroup v2 tree: one pass, whatever vanishes meanwhile."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple, cast

from attrs import evolve

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.capture_time import read_capture_time
from memqos.cgroup import (
    DEFAULT_PAGE_SIZE,
    MGLRU,
    MOUNT,
    CgroupFiles,
    CgroupTree,
    has_mglru,
    meminfo_bytes,
)
from memqos.errors import HostIOError


if TYPE_CHECKING:
    from memqos.adapters.fs.archive import Archive
    from memqos.manifests import NodeFacts


CGROUP_MOUNT = "sys/fs/cgroup"
#: These files show that a directory is a cgroup tree, and of which version.
CGROUP_MARKERS = ("cgroup.controllers", "memory/cgroup.procs", "unified/cgroup.controllers")
#: Process 1 sees the host's mounts, if it may be seen.
MOUNT_TABLES = ("proc/1/mounts", "proc/mounts")
#: Its first KernelPageSize line has the page size. Snapshots store only that line.
SMAPS = "proc/self/smaps"
#: Of pods and of containers, named after them.
LOG_DIRECTORIES = ("var/log/pods", "var/log/containers")

#: What a cgroup's protection is computed from.
PROTECTION_FILES = ("memory.current", "memory.min", "memory.low")
#: What an audit compares and judges.
AUDIT_FILES = (
    *PROTECTION_FILES,
    "memory.high",
    "memory.max",
    "memory.swap.max",
    "memory.oom.group",
    "memory.pressure",
)
#: What changes under load.
EVENT_FILES = (
    "memory.current",
    "memory.events",
    "memory.events.local",
    "memory.pressure",
    "memory.stat",
    "memory.swap.max",
    "memory.max",
)
#: What the OOM policy works on.
OOM_FILES = ("memory.pressure", "memory.current", "memory.peak", "memory.max", "cgroup.events")
#: And where its expressions may use the variables of swap.
SWAP_FILES = ("memory.swap.current",)
#: All that any command reads of a cgroup.
TREE_FILES = frozenset({*AUDIT_FILES, *EVENT_FILES, *OOM_FILES, *SWAP_FILES})

_LARGEST = 256 * 1024
_CHUNK = 16 * 1024  # more than nearly all files; much larger buffers cost more than the read
_FILE = os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC
_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC

# What a cgroup that goes away under the reader answers with, and files that cannot be read. A path
# can be longer than Linux takes: whoever makes such cgroups must not end an audit.
_GONE = (
    errno.ENOENT,
    errno.ENODEV,
    errno.ENOTDIR,
    errno.EOPNOTSUPP,
    errno.EINVAL,
    errno.ENAMETOOLONG,
)


class Mount(NamedTuple):
    """How cgroups are mounted.

    Attributes:
        version: 1 or 2; None if it is not known.
        hybrid: cgroup v1 with a cgroup2 mount beside it.
        options: of the cgroup2 mount, None if they are not known.
    """

    version: int | None
    hybrid: bool
    options: tuple[str, ...] | None

    @property
    def recursive(self) -> bool | None:
        """Whether memory_recursiveprot is set, None if it is not known."""
        return None if self.options is None else "memory_recursiveprot" in self.options

    @property
    def is_local(self) -> bool:
        """Whether memory_localevents makes memory.events count a cgroup alone."""
        return "memory_localevents" in (self.options or ())


def _raise(_path: str, error: HostIOError) -> None:
    raise error


def read_tree(
    host: Host,
    names: Collection[str],
    *,
    root: str | None = None,
    top: str = "/",
    unreadable: Callable[[str, HostIOError], None] = _raise,
) -> Iterator[CgroupFiles]:
    """Walk a cgroup tree, parents before children, siblings by name.

    Links are not cgroups, and neither are directories with the name of one of `TREE_FILES`.

    Args:
        host: whose tree it is, unless `root` is given.
        names: the files to read; those that a cgroup lacks are left out.
        root: a directory that holds the tree.
        top: where to begin, absolute within the mount.
        unreadable: takes a file or cgroup that cannot be read for another reason than that it
            vanished meanwhile, absolute within the mount, and the error; by default raises it.

    Raises:
        HostIOError: there is no `top`, or as `unreadable` does.
    """
    if root is None and host.is_archive:
        yield from _walk_archive(cast("Archive", host), names, top, unreadable)
        return
    base = host.resolve(CGROUP_MOUNT) if root is None else root
    start = os.path.join(base, top.lstrip("/")) if top != "/" else base
    wanted = frozenset(names)
    try:
        inode = os.stat(start).st_ino
    except OSError as error:
        raise host_io_error(start, error) from error
    except ValueError as error:  # a NUL in the name
        raise HostIOError(start, str(error)) from error
    # A stack, not recursion: (path within the mount, directory, inode).
    todo = [(top, start, inode)]
    while todo:
        path, place, inode = todo.pop()
        stem = "" if path == "/" else path
        inner, files = [], []
        try:
            folder = os.open(place, _FOLDER)
            try:
                with os.scandir(folder) as entries:
                    for entry in entries:
                        name = entry.name
                        if name in wanted:
                            files.append(name)
                        elif name not in TREE_FILES and entry.is_dir(follow_symlinks=False):
                            inner.append((name, entry.inode()))
                texts = _read(folder, files, stem, place, unreadable)
            finally:
                os.close(folder)
        except OSError as error:
            if path == top or error.errno not in _GONE:
                unreadable(path, host_io_error(place, error))
            continue
        yield CgroupFiles(path, inode, texts)
        inner.sort(reverse=True)
        todo += [(f"{stem}/{name}", f"{place}/{name}", number) for name, number in inner]


def _read(
    folder: int,
    names: Iterable[str],
    stem: str,
    place: str,
    unreadable: Callable[[str, HostIOError], None],
) -> Mapping[str, str]:
    """Read files of an open directory: the kernel looks up its path once, not for each file."""
    texts = {}
    for name in names:
        try:
            descriptor = os.open(name, _FILE, dir_fd=folder)
            try:
                data = os.read(descriptor, _CHUNK)
                while len(data) % _CHUNK == 0 and data and len(data) < _LARGEST:
                    more = os.read(descriptor, _CHUNK)
                    if not more:
                        break
                    data += more
            finally:
                os.close(descriptor)
        except OSError as error:
            if error.errno not in _GONE:
                unreadable(f"{stem}/{name}", host_io_error(f"{place}/{name}", error))
            continue
        texts[name] = data.decode("ascii", "replace")
    return texts


def _walk_archive(
    host: Archive,
    names: Collection[str],
    top: str,
    unreadable: Callable[[str, HostIOError], None],
) -> Iterator[CgroupFiles]:
    todo = [top]
    while todo:
        path = todo.pop()
        stem = "" if path == "/" else path
        place = f"{CGROUP_MOUNT}{stem}"
        texts, inner = {}, []
        for name in host.list(place):
            if name in names:
                try:
                    texts[name] = host.read(f"{place}/{name}").decode("ascii", "replace")
                except HostIOError as error:
                    if error.errno not in _GONE:
                        unreadable(f"{stem}/{name}", error)
            elif name not in TREE_FILES and host.is_directory(f"{place}/{name}"):
                inner.append(f"{stem}/{name}")
        yield CgroupFiles(path, 0, texts)
        todo += reversed(inner)


def read_cgroups(
    host: Root = "/",
    names: Collection[str] = frozenset({*AUDIT_FILES, *EVENT_FILES}),
    *,
    root: str | os.PathLike[str] | None = None,
    tops: Iterable[str] = ("/",),
) -> CgroupTree:
    """Read a cgroup tree with what is known of its mount.

    Args:
        host: the node's root or snapshot; by default this machine.
        names: the files to read; by default all that `memqos.memory_qos` looks at.
        root: the directory of a copied tree, in place of the host's.
        tops: the cgroups to read, with all below them.

    Raises:
        HostIOError: there is no cgroup tree, or it cannot be read.
    """
    host = open_host(host)
    if host.is_rounded:
        raise HostIOError(
            host.root,
            "talosctl rounds sizes; give what 'grep -r . /sys/fs/cgroup' prints on the node",
        )
    root = None if root is None else os.fspath(root)
    mount = read_mount(host, root=root)
    if mount.version is None:
        _refuse_bare_tree(host)
        raise HostIOError(host.display(CGROUP_MOUNT), "no cgroup2 mount and no cgroup tree")
    cgroups: tuple[CgroupFiles, ...] = ()
    if mount.version == 2:
        cgroups = tuple(
            item for top in tops for item in read_tree(host, names, root=root, top=top)
        )
        place = root or host.display(CGROUP_MOUNT)
        _refuse_empty_copies(cgroups, place)
        if names:
            require_cgroups(cgroups, place)
    return CgroupTree(
        cgroups=cgroups,
        version=mount.version,
        hybrid=mount.hybrid,
        recursive=mount.recursive,
        local_events=mount.is_local,
        mglru=None if root is not None else read_mglru(host),
        swap_bytes=None if root is not None else read_meminfo(host, "SwapTotal"),
        page_size=None if root is not None else read_page_size(host),
        captured_at=read_capture_time(host, root),
        mount=_mount_point(host) if root is None else root,
    )


def _refuse_bare_tree(host: Host) -> None:
    """Refuse a copy of /sys/fs/cgroup that is given as a node's root."""
    if any(host.exists(name) for name in ("cgroup.controllers", "kubepods.slice", "kubepods")):
        what = "unpack it and " if host.is_archive else ""
        raise HostIOError(
            host.root, f"a cgroup tree, not a node's root; {what}give it as --cgroup-root"
        )


def _mount_point(host: Host) -> str:
    """Return where a tree can be written: as on its node, unless it is mounted below the root."""
    place = MOUNT if host.is_archive else host.resolve(CGROUP_MOUNT)
    return place if os.path.ismount(place) else MOUNT


def require_cgroups(cgroups: Iterable[CgroupFiles], place: str) -> None:
    """Refuse directories that are no cgroups.

    Raises:
        HostIOError: none has a file that was asked for, and none is kubelet's by its name.
    """
    if not any(cgroup.files or "kubepods" in cgroup.path for cgroup in cgroups):
        raise HostIOError(place, _NO_TREE)


def _refuse_empty_copies(cgroups: Iterable[CgroupFiles], place: str) -> None:
    """Refuse what tar makes of files that say they are empty: none of these ever is."""
    for cgroup in cgroups:
        for name in ("memory.current", "memory.min", "memory.low", "memory.high", "memory.max"):
            text = cgroup.files.get(name)
            if text is not None and not text.strip("\0\n "):
                raise HostIOError(
                    f"{place}{cgroup.path}/{name}",
                    "empty, as tar copies it; save the tree with 'memqos snapshot', or give what "
                    "'grep -r . /sys/fs/cgroup' prints",
                )


def read_capture(name: str) -> CgroupTree:
    """Read a capture: a snapshot with sys/fs/cgroup in it, or a directory that is such a tree.

    Raises:
        HostIOError: neither, or one of cgroup v1.
    """
    host = open_host(name)
    host.check()
    in_host = host.exists(CGROUP_MOUNT)
    if not in_host and host.is_archive:
        _refuse_bare_tree(host)
        raise HostIOError(name, _NO_TREE)
    root = None if in_host else name
    check_v2(host, root=root)
    tree = read_cgroups(host, EVENT_FILES, root=root)
    # The inodes are the copy's.
    return evolve(tree, cgroups=tuple(item._replace(inode=0) for item in tree.cgroups))


_NO_TREE = "no cgroup tree in it: nothing has a memory.current"


def read_mount(host: Host, *, root: str | None = None) -> Mount:
    """Return how cgroups are mounted, by the mount table and by what stands there.

    Raises:
        HostIOError: `root` is that of a node, not of a cgroup tree.
    """
    if root is not None:
        if os.path.isdir(os.path.join(root, CGROUP_MOUNT)):
            raise HostIOError(
                root, f"a node's files, not a cgroup tree; that is {CGROUP_MOUNT} in it"
            )
        is_v2 = os.path.exists(os.path.join(root, "cgroup.controllers"))
        # A captured tree may lack the root's own files; a v1 one has a directory a controller,
        # and a hybrid one a cgroup2 mount beside them.
        is_v1 = not is_v2 and any(
            os.path.exists(os.path.join(root, name))
            for name in ("memory/cgroup.procs", "memory.usage_in_bytes")
        )
        unified = os.path.exists(os.path.join(root, "unified", "cgroup.controllers"))
        if is_v1 or (unified and not is_v2):
            return Mount(1, hybrid=unified, options=None)
        return Mount(2, hybrid=False, options=None)
    v1 = v2 = hybrid = False
    options = None
    for line in _mounts(host):
        fields = line.split(" ")
        if len(fields) < 4:
            continue
        if fields[2] == "cgroup2" and fields[1].endswith(("/cgroup", "/unified")):
            v2 = v2 or fields[1].endswith("/cgroup")
            hybrid = hybrid or fields[1].endswith("/unified")
            options = tuple(fields[3].split(","))
        elif fields[2] == "cgroup":
            v1 = True
    if v2 or (not v1 and host.exists(f"{CGROUP_MOUNT}/cgroup.controllers")):
        return Mount(2, hybrid=False, options=options)
    if v1 or host.exists(f"{CGROUP_MOUNT}/memory/cgroup.procs"):
        hybrid = hybrid or host.exists(f"{CGROUP_MOUNT}/unified/cgroup.controllers")
        return Mount(1, hybrid=hybrid, options=options)
    return Mount(None, hybrid=False, options=None)


def check_v2(host: Host, *, root: str | None = None) -> None:
    """Make sure that cgroups are those of cgroup v2, as far as that is known.

    Raises:
        HostIOError: the memory controller is on cgroup v1, or the root is a tree of cgroups.
    """
    mount = read_mount(host, root=root)
    if mount.version is None:
        _refuse_bare_tree(host)
    if mount.version == 1:
        kind = "hybrid hierarchy" if mount.hybrid else "hierarchy"
        place = host.display(CGROUP_MOUNT) if root is None else root
        raise HostIOError(place, f"a cgroup v1 {kind}; this needs cgroup v2")


def _mounts(host: Host) -> list[str]:
    for table in MOUNT_TABLES:
        try:
            return host.read_text(table).splitlines()
        except HostIOError:
            continue
    return []


def read_log_names(host: Host) -> tuple[list[str], list[str]]:
    """List the log directories of pods, and the links to containers' logs.

    kubelet calls them ``NAMESPACE_NAME_UID`` and ``POD_NAMESPACE_CONTAINER-ID.log``; nothing in
    them is read.
    """
    pods, containers = LOG_DIRECTORIES
    return _list(host, pods), _list(host, containers)


def _list(host: Host, folder: str) -> list[str]:
    try:
        return host.list(folder)
    except HostIOError:
        return []


def read_facts(host: Host) -> NodeFacts:
    """Read what a root says of its node; None for what it does not say."""
    from memqos.adapters.node.kubelet_version import read_kubelet_version
    from memqos.manifests import NodeFacts

    kubelet = read_kubelet_version(host)
    return NodeFacts(
        capacity_bytes=read_meminfo(host, "MemTotal"),
        swap_bytes=read_meminfo(host, "SwapTotal"),
        page_size=read_page_size(host) or DEFAULT_PAGE_SIZE,
        hugepage_bytes=read_meminfo(host, "Hugetlb"),
        kernel=host.find_text("proc/sys/kernel/osrelease").strip() or None,
        kubelet_version=None if kubelet is None else f"v1.{kubelet[0]}",
    )


def read_meminfo(host: Host, name: str) -> int | None:
    """Read a line of ``/proc/meminfo``, such as SwapTotal, in bytes; None where there is none."""
    return meminfo_bytes(host.find_text("proc/meminfo"), name)


def read_page_size(host: Host) -> int | None:
    """Read the node's page size in bytes; return None if a copy does not record it."""
    if not host.is_archive and os.path.ismount(host.resolve("proc")):
        return os.sysconf("SC_PAGE_SIZE")
    return meminfo_bytes(host.find_text(SMAPS), "KernelPageSize") or None


def read_mglru(host: Host) -> bool | None:
    """Return whether the multi-generational LRU is on, None where it is not known."""
    return has_mglru(host.find_text(MGLRU))


def cgroup_of(host: Host, pid: int) -> str:
    """Return the cgroup v2 path of a process.

    Raises:
        HostIOError: there is no such process, or it has none.
    """
    for line in host.read_text(f"proc/{pid}/cgroup").splitlines():
        if line.startswith("0::/"):
            return line[3:].rstrip("/") or "/"
    raise HostIOError(host.display(f"proc/{pid}/cgroup"), "no cgroup v2 line")
