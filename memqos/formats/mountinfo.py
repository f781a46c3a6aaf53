"""Find the bind mounts that no longer show their node's file, in /proc/self/mountinfo.

A bind mount holds on to a file, and not to its name. ``sed -i``, Ansible and package managers
write a new file and rename it over the old one, so a pod that has mounted the old file goes on
reading that. The kernel's table of mounts shows what became of it:

    412 398 8:1 /etc/default/kubelet//deleted /host/etc/default/kubelet ro - ext4 /dev/sda1 rw

Source: proc_pid_mountinfo(5).
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable
from typing import Final


#: A file without links, or one that was renamed to a backup, as "sed -i.bak" does.
_REPLACED_SOURCE: Final = r"(?://deleted|~|\.(?:bak|backup|old|orig|dpkg-old|rpmsave))$"
#: A character that the kernel escapes, such as \040 for a space.
_ESCAPE: Final = r"\\[0-3][0-7]{2}"


def replaced_mounts(
    table: str,
    root: str,
    *,
    is_whole_node: bool,
    may_be_renamed: Callable[[str], bool] = lambda _path: False,
) -> list[str]:
    """Return the mounts below the directory `root` whose source was replaced, relative to it.

    A mount inside a mounted directory is left out. It is the node's own, such as the ``subPath``
    of another pod, so the node sees the same file. If `is_whole_node`, that includes `root`.

    A backup can have any suffix, as with ``sed -i.20270109``. But so can the target of a symbolic
    link, such as kubelet-1.37, so `may_be_renamed` decides, which gets the mount point.
    """
    top = root.rstrip("/") + "/"
    sources: dict[str, str] = {}  # by mount point, with a trailing slash
    for line in table.split("\n"):
        columns = line.split(" ")
        if len(columns) < 5:
            continue
        path = re.sub(_ESCAPE, _unescape, columns[4]).rstrip("/") + "/"
        if path.startswith(top) and (is_whole_node or path != top):
            sources[path] = columns[3]  # A later mount covers an earlier one.
    replaced = []
    for path, source in sources.items():
        mount_point = path.rstrip("/")
        name = posixpath.basename(mount_point)
        source_name = posixpath.basename(re.sub(_ESCAPE, _unescape, source))
        has_suffix = source_name != name and source_name.startswith(name)
        is_backup = has_suffix and may_be_renamed(mount_point)
        if not is_backup and not re.search(_REPLACED_SOURCE, source):
            continue
        is_nested = any(path.startswith(other) for other in sources if other != path)
        if not is_nested:
            replaced.append(path.removeprefix(top).rstrip("/"))
    return replaced


def _unescape(escape: re.Match[str]) -> str:
    return escape[0].encode().decode("unicode_escape")
