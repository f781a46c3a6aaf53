"""Name a run of Helm or Kustomize after all that decides its output.

That is the program, its arguments, and the files in its workspaces. It has no network, and the
version of memqos stands for its fixed environment.
"""

from __future__ import annotations

import json
import os
import zlib
from collections.abc import Iterator, Sequence
from functools import cached_property, lru_cache, partial
from hashlib import blake2b
from typing import NamedTuple

from memqos import __version__
from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.workspace import MAX_BYTES, Workspace
from memqos.repository.outcomes.cache_rules import has_plain_secret, reads_clock


# Go records the main package of a program. A wrapper has none of these, even if it is compiled, as
# the shims of mise and aqua are. Its bytes do not change with the version that it starts.
_MAIN_PACKAGES = {
    "helm": b"path\thelm.sh/helm/",
    "kustomize": b"path\tsigs.k8s.io/kustomize/kustomize/",
    "kubectl": b"path\tk8s.io/kubernetes/cmd/kubectl",
}
_CHUNK_BYTES = 1 << 20


class ToolFiles:
    """What a tool can read in a workspace, which must no longer change.

    The properties raise OSError or HostIOError if they cannot read a file.
    """

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace

    @cached_property
    def digest(self) -> str:
        """A hash of the names and the content of all files and directories."""
        digest = blake2b(digest_size=32)
        for name, content in self._read():
            digest.update(b"%b\0%d\0%b" % (os.fsencode(name), len(content), content))
        return digest.hexdigest()

    @cached_property
    def has_secret(self) -> bool:
        """Whether a file has a Secret in plain text. Only the output shows that of a template."""
        return any(has_plain_secret(content, if_invalid=False) for _, content in self._read())

    @cached_property
    def reads_clock(self) -> bool:
        """Whether a template asks for the time, which no key can have."""
        return any(reads_clock(content) for _, content in self._read())

    def _read(self) -> Iterator[tuple[str, bytes]]:
        """Yield each name with its content. The name of a directory ends with a slash."""
        pending = [""]
        while pending:
            directory = pending.pop()
            yield directory, b""
            entries = os.scandir(os.path.join(self.workspace.scratch, directory))
            for entry in sorted(entries, key=lambda item: item.name):
                if entry.is_dir():  # This follows the link to a downloaded dependency.
                    pending.append(f"{directory}{entry.name}/")
                else:
                    yield directory + entry.name, read_file(entry.path, limit=MAX_BYTES)


def run_key(argv: Sequence[str], inputs: Sequence[ToolFiles]) -> str | None:
    """Return the key for a run, or None if the program is a wrapper.

    Raises:
        OSError, HostIOError: The program or an input cannot be read.
    """
    program, *arguments = argv
    status = os.stat(program)
    revision = _Revision(status.st_dev, status.st_ino, status.st_size, status.st_ctime_ns)
    checksum = _program_checksum(program, revision)
    if checksum is None:
        return None
    for number, files in enumerate(inputs):
        # Each temporary directory has another name. No real argument can have a NUL.
        arguments = [item.replace(files.workspace.scratch, f"\0{number}") for item in arguments]
    digests = [files.digest for files in inputs]
    parts = [__version__, os.path.basename(program), revision.size, checksum, arguments, digests]
    return blake2b(json.dumps(parts).encode(), digest_size=32).hexdigest()


class _Revision(NamedTuple):
    """What changes if a file is replaced or written to."""

    device: int
    inode: int
    size: int
    changed_ns: int


@lru_cache
def _program_checksum(program: str, _revision: _Revision) -> int | None:
    """Return the CRC of the real Helm, Kustomize or kubectl, and None for any other program.

    A hash of its 60 MB would slow down a small scan, and whoever can forge the program needs no
    cache to change a result.
    """
    package = _MAIN_PACKAGES[os.path.basename(program)]
    checksum, is_real, previous = 0, False, b""
    with open(program, "rb") as file:
        if file.peek().startswith(b"#!"):
            return None
        for chunk in iter(partial(file.read, _CHUNK_BYTES), b""):
            checksum = zlib.crc32(chunk, checksum)
            is_real = is_real or package in previous[-len(package) :] + chunk
            previous = chunk
    return checksum if is_real else None
