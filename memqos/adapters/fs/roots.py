"""What ``--root`` takes: a directory, a snapshot in a tar archive, or the listing of a tree."""

from __future__ import annotations

import os
import re
from typing import Union

from memqos.adapters.fs.files import decode_log, open_file, read_input
from memqos.adapters.fs.host import Host
from memqos.errors import MachineError, require_type


#: ``/``, a mounted host, a snapshot, or any of them opened.
Root = Union[str, "os.PathLike[str]", Host]

#: Endings of archives, and how tarfile calls what compresses them.
ARCHIVES = {".tar": "", ".tar.gz": "gz", ".tgz": "gz", ".tar.bz2": "bz2", ".tar.xz": "xz"}

_LARGEST_STREAM = 256 * 1024 * 1024
# A file of a cgroup as grep and tail name it, and the first line of talosctl cgroups.
_LISTED = rb"(?m)^(?:==> )?\S*\b(?:cgroup|cpu|io|memory|pids)\.[\w.]{1,40}(?::| <==)"
_TABLE = rb"(?m)^NAME +(?:Mem|Cpu|Swap|Bytes|Pids)\w+ .*"


def compression_of(name: str) -> str | None:
    """Tell by its name how an archive is compressed; None for what is no archive."""
    endings = (ending for ending in ARCHIVES if name.lower().endswith(ending))
    return ARCHIVES.get(next(endings, ""))


def open_host(root: Root) -> Host:
    """Open a root: a directory, or a snapshot in a tar archive; ``-`` is one on standard input.

    A host that is open already is returned as it is.

    Raises:
        MachineError: a file that is not a tar archive.
    """
    if isinstance(root, Host):
        return root
    root = os.fspath(root)
    require_type(root, str, "root")
    if root == "-":
        return _read_stdin()
    if os.path.isfile(root):
        return _read_packed(root)
    return Host(root)


def _read_packed(name: str) -> Host:
    """Read an archive, or the listing of a cgroup tree."""
    from memqos.adapters.fs.archive import Archive, Listing
    from memqos.cgroup import list_table

    with open_file(name) as file:
        start = file.read(1 << 16)
    table = re.search(_TABLE, start)
    if b"\0" in start or not (table or re.search(_LISTED, start)):
        return Archive(name)
    if table and b"MemMax" not in table[0]:
        raise MachineError(name, "lacks MemMax: run talosctl cgroups --preset memory")
    text = decode_log(read_input(name, limit=_LARGEST_STREAM), name)
    listing = Listing(name, list_table(text) if table else text)
    listing.is_rounded = table is not None
    return listing


def _read_stdin() -> Host:
    from tempfile import TemporaryFile

    with TemporaryFile() as file:
        file.write(read_input("-", limit=_LARGEST_STREAM))
        file.flush()
        try:
            archive = _read_packed(f"/proc/self/fd/{file.fileno()}")
        except MachineError as error:
            message = str(error).removeprefix(f"{error.path}: ")
            raise MachineError("standard input", message) from None
    archive.root = "-"
    return archive
