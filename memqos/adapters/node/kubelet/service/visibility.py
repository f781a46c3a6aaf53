"""Tell a file that is missing from one that memqos only cannot see.

memqos does not always see what systemd sees. It can run without root, in a container, in the
sandbox of its own units, or on a partial copy of a node. So a file that is *absent* here counts
as *missing* only if systemd will not find it either. Paths are relative to the node's root.
"""

from __future__ import annotations

import os
import posixpath
from itertools import accumulate

from memqos.adapters.fs.host import MAX_LINKS, Host, list_or_empty
from memqos.formats.mountinfo import replaced_mounts
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR


#: memqos' own units set ProtectHome= and PrivateTmp=, which hide the files in these places.
_HOME_DIRECTORIES = ("home/", "root/", "run/user/", "var/home/")
_HIDDEN_DIRECTORIES = (*_HOME_DIRECTORIES, "tmp/", "var/tmp/")
#: These directories still exist in that sandbox, but without all of their files. On GKE, the units
#: see only kubelet's program and configuration in /home/kubernetes.
_PARTLY_VISIBLE = ("home", "home/kubernetes", "root", "run/user", "var/home", "tmp", "var/tmp")
#: The files below these directories are generated at each boot.
RUNTIME_DIRECTORIES = ("run/", "var/run/")


def is_hidden(host: Host, path: str) -> bool:
    """Return whether a path leads to a place of which memqos may see less than systemd does."""
    if host.exists(path):
        return False
    target = follow_links(host, path)
    if may_be_hidden(target):
        return not (is_missing(host, target, is_running=False) or _sees_home_of(host, target))
    # A copy of a node, or a container, can have a link without the directory that it leads to.
    is_place_visible = _sees_whole_node(host) or host.exists(posixpath.dirname(target))
    return host.is_link(path) and target != "dev/null" and not is_place_visible


def is_missing(host: Host, file: str, *, is_running: bool) -> bool:
    """Return whether systemd will also fail to find an environment file that is absent here.

    If in doubt, return False. A missing optional file (``EnvironmentFile=-PATH``) is taken to set
    nothing.
    """
    if file.startswith(RUNTIME_DIRECTORIES) and not is_running:
        return False  # At boot, it may not have been generated yet.
    directory = posixpath.dirname(file)
    if host.exists(directory):  # memqos sees the place where the file would be.
        return "%" not in file and directory not in _PARTLY_VISIBLE

    # The whole directory is absent, which proves nothing if only parts of the node are visible.
    if not _sees_whole_node(host) or may_be_hidden(file):
        return False
    # The file is ruled out only in the usual places, and once the service has started.
    return is_running and file.startswith(("etc/", "run/"))


def may_be_hidden(file: str) -> bool:
    """Return whether systemd may find a file at a path at which memqos finds none."""
    has_specifier = "%" in file  # such as %H, which stands for the host name
    return has_specifier or file.startswith(_HIDDEN_DIRECTORIES)


def _sees_home_of(host: Host, path: str) -> bool:
    """Return whether a path is among home directories that no sandbox has emptied."""
    homes = (home for home in _HOME_DIRECTORIES if path.startswith(home))
    names = {name for home in homes for name in list_or_empty(host, home.removesuffix("/"))}
    return _sees_whole_node(host) and bool(names - {"kubernetes"})


def is_partly_mounted(host: Host) -> bool:
    """Return whether the root has only those paths of a running node that a pod mounts."""
    is_running_node = host.exists(f"{DEFAULT_ROOT_DIR}/pods".lstrip("/"))
    return is_running_node and not _sees_whole_node(host)


def find_replaced_mounts(host: Host) -> list[str]:
    """Return the mounted files and directories that the node has since replaced or deleted."""
    if host.is_local or host.is_archive:
        return []
    table = Host().find_text("proc/self/mountinfo")  # memqos' own mounts, and not the node's
    root = os.path.realpath(host.root)
    return replaced_mounts(
        table, root, is_whole_node=_sees_whole_node(host), may_be_renamed=_may_be_renamed
    )


def _may_be_renamed(mount_point: str) -> bool:
    """Return whether a mounted file has changed since it was mounted, other than by a write.

    A rename moves only its ctime. The runtime creates the mount point just before it mounts the
    file, so the ctime of the directory around it shows when that was.
    """
    try:
        file, directory = os.stat(mount_point), os.stat(os.path.dirname(mount_point))
    except OSError:
        return False
    return file.st_ctime_ns > max(file.st_mtime_ns, directory.st_ctime_ns)


def _sees_whole_node(host: Host) -> bool:
    return host.exists("etc/passwd")  # It is taken as the sign of a whole root.


def follow_links(host: Host, path: str) -> str:
    """Follow every link in a path, including in its directories, until it may be hidden."""
    for _ in range(MAX_LINKS):
        prefixes = accumulate(path.split("/"), posixpath.join)
        link = next(filter(host.is_link, prefixes), None)
        if link is None or may_be_hidden(path):
            break
        path = follow_link(host, link) + path.removeprefix(link)
    return path


def follow_link(host: Host, path: str) -> str:
    """Return the path that a symbolic link names, or `path` if it is no link."""
    target = host.link_target(path)
    if target is None:
        return path
    return posixpath.normpath(posixpath.join("/", posixpath.dirname(path), target)).lstrip("/")
