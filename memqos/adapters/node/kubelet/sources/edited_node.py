"""Read a node as if the user's files of flags had been copied over those of the same name.

Only kubelet's unit knows what such a file does. It decides which variables are used, in which
order, and which of them another file overrides. So memqos reads the node again with the new text,
instead of merging flags, and gets the answer that it would get after the real edit.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Sequence
from contextlib import suppress

from memqos.adapters.fs.files import MAX_INPUT_BYTES
from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.sources.selection import next_sources
from memqos.errors import HostIOError, MemqosError
from memqos.kubelet.sources.node.preview import require_effect
from memqos.kubelet.sources.node.sources import NodeSources
from memqos.kubelet.sources.settings.fragment import KIND
from memqos.kubelet.sources.settings.passed_files import Part, PassedFile, select_files


def sources_with_flag_files(host: Host, files: Sequence[PassedFile]) -> NodeSources | None:
    """Return the sources of kubelet's next start, with the files of flags among `files` in place.

    Return None unless each of them replaces one of the node's, and names no new file to read.

    Raises:
        MemqosError: The node cannot be read with these files, or kubelet would not use one.
    """
    with_flags = [file for file in files if file.has_flags]
    if not with_flags or not all(map(_can_be_copied, with_flags)):
        return None

    edited = _EditedHost(host)
    before = None
    with suppress(MemqosError):  # The user may pass a file in order to correct the node's.
        before = next_sources(edited)
    for file in with_flags:
        paths = _find_original(host, file, edited.known_paths)
        if not paths or not edited.copies.keys().isdisjoint(paths):
            return None
        edited.copies |= dict.fromkeys(paths, file)

    try:
        after = next_sources(edited)
    except MemqosError:
        if not edited.has_denied_read:
            raise
        return None
    if after is None or edited.has_denied_read:
        return None
    old_main_file = before.file if before else None
    if after.file not in (None, old_main_file) and not select_files(files, Part.MAIN_FILE):
        return None
    require_effect(files, after, old_main_file)
    return after


def _can_be_copied(file: PassedFile) -> bool:
    """Return whether a node can have such a file. Only a unit holds a whole command line there."""
    is_unit = file.name.endswith((".service", ".conf"))
    return file.part is Part.FLAGS or (file.part is Part.COMMAND_LINE and is_unit)


def _find_original(host: Host, file: PassedFile, known_paths: Collection[str]) -> list[str]:
    """Return the paths of the one file that `file` replaces, such as below /lib and /usr/lib."""
    # A process can make a read of its own files block, and they are not for editing anyway.
    candidates = (path for path in known_paths if not path.startswith("proc/"))
    texts = {path: host.find_text(path) for path in candidates if host.has_file(path)}
    named = [path for path in texts if posixpath.basename(path) == file.name]
    paths = [path for path in named if KIND not in texts[path]]  # kubeadm has a config.yaml too.
    if not paths and file.fragment.is_pool:  # Under any name, this is the list of k3s or RKE2.
        documents = [path for path in texts if path.endswith((".yaml", ".yml"))]
        paths = [path for path in documents if "kubelet-arg" in texts[path]]
    return paths if len({texts[path] for path in paths}) == 1 else []


class _EditedHost(Host):
    """A node that has `copies` in place of its own files.

    A copy may come from a pull request, and can name any file, as in ``--config-dir=/root``. So
    once there are copies, memqos can read only the `known_paths`, which it had read without them.
    """

    def __init__(self, host: Host) -> None:
        super().__init__(host.root)
        self._host = host
        self.is_archive = host.is_archive
        self.copies: dict[str, PassedFile] = {}
        self.known_paths: set[str] = set()
        self.has_denied_read = False
        self._listings: dict[str, list[str]] = {}

    def _require_known(self, path: str) -> None:
        if not self.copies:
            self.known_paths.add(path)
        elif path not in self.known_paths and self._host.exists(path):
            self.has_denied_read = True
            raise HostIOError(self.display(path), "only a passed file names this path")

    def read(self, path: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
        if path in self.copies:
            return self.copies[path].data
        self._require_known(path)
        return self._host.read(path, limit=limit)

    def list(self, path: str) -> list[str]:
        self._require_known(path)
        # A process that has started since the first listing of /proc would have unknown paths.
        if path not in self._listings:
            self._listings[path] = self._host.list(path)
        return self._listings[path]

    def display(self, path: str) -> str:
        return self.copies[path].path if path in self.copies else self._host.display(path)

    def exists(self, path: str) -> bool:
        return self._host.exists(path)

    def link_target(self, path: str) -> str | None:
        return self._host.link_target(path)
