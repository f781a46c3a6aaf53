"""Open a node's root: a directory, a tar archive, or a listing of cgroup files."""

from __future__ import annotations

import os
import re

from memqos.adapters.fs.files import open_file
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import decode_log, read_input
from memqos.base.arguments import require_type
from memqos.errors import HostIOError, WrongFileError


#: The path of ``/``, a mounted host or a snapshot, or a `Host` that is already open.
Root = str | os.PathLike[str] | Host

#: The tarfile compression mode for each file name suffix.
ARCHIVES = {".tar": "", ".tar.gz": "gz", ".tgz": "gz", ".tar.bz2": "bz2", ".tar.xz": "xz"}

MAX_STREAM_BYTES = 256 * 1024 * 1024
# A cgroup file in the output of grep ("kubepods/memory.min:4096") or tail ("==> memory.min <==").
_LISTING_LINE = rb"(?m)^(?:==> )?\S*\b(?:cgroup|cpu|io|memory|pids)\.[\w.]{1,40}(?::| <==)"
# The header of talosctl cgroups: "NAME    MemCurrent   MemPeak    MemMax".
_TABLE_HEADER = rb"(?m)^NAME +(?:Mem|Cpu|Swap|Bytes|Pids)\w+ .*"


def compression_of(name: str) -> str | None:
    """Return the tarfile compression mode for a file name, or None if it is not an archive."""
    suffixes = (suffix for suffix in ARCHIVES if name.lower().endswith(suffix))
    return ARCHIVES.get(next(suffixes, ""))


def open_host(root: Root) -> Host:
    """Open a directory, tar archive or cgroup listing; ``-`` is standard input.

    A `Host` is returned unchanged.

    Raises:
        HostIOError: The file cannot be read, or is in none of these formats.
    """
    if isinstance(root, Host):
        return root
    if isinstance(root, os.PathLike):
        root = os.fspath(root)
    require_type(root, str, "root")
    if root == "-":
        return open_piped(read_input("-", limit=MAX_STREAM_BYTES))
    if os.path.isfile(root):
        return _open_file_root(root)
    return Host(root)


def _open_file_root(name: str) -> Host:
    """Open a file that contains a tar archive or a cgroup listing."""
    from memqos.adapters.fs.archive import Archive, Listing  # noqa: PLC0415  # slow to import
    from memqos.cgroup.listing import table_to_listing  # noqa: PLC0415  # slow to import

    with open_file(name) as file:
        head = file.read(1 << 16)
    table = re.search(_TABLE_HEADER, head)
    if b"\0" in head or not (table or re.search(_LISTING_LINE, head)):
        return Archive(name)
    if table and b"MemMax" not in table[0]:
        raise HostIOError(
            name,
            "the table has no MemMax column; use the output of 'talosctl cgroups --preset memory'",
        )
    text = decode_log(read_input(name, limit=MAX_STREAM_BYTES), name)
    listing = Listing(name, table_to_listing(text) if table else text)
    listing.is_rounded = table is not None
    return listing


def open_piped(data: bytes) -> Host:
    """Open the snapshot that was read from standard input."""
    from tempfile import NamedTemporaryFile  # noqa: PLC0415  # slow to import

    # An unnamed file could be reopened only through /proc, which macOS lacks.
    with NamedTemporaryFile() as file:
        file.write(data)
        file.flush()
        try:
            archive = _open_file_root(file.name)
        except HostIOError as error:
            from memqos.adapters.fs import file_kinds  # noqa: PLC0415  # rarely needed

            if kinds := file_kinds.recognize_file(file.name):
                raise WrongFileError(kinds[0], source="standard input") from None
            raise HostIOError("standard input", error.message) from None
    archive.root = "-"
    return archive
