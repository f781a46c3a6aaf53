"""Tell the folders of this repository from those of others that have the same path.

No file says which URL is this repository's, and each fork and mirror has another. A path that
exists here is good evidence, except for the root, or a common one such as ``deploy``.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from functools import cached_property

from attrs import frozen

from memqos.repository.releases.model import Folder


#: The source that "flux bootstrap" and the Flux Operator create for the cluster's own repository.
BOOTSTRAP_SOURCE = "flux-system"


@frozen(slots=False)
class GitSources:
    """The sources of the deployers whose paths exist here, apart from the root.

    Attributes:
        repositories: Each `Folder.repository`.
        paths: Each path, after the name of the project at its URL.
    """

    repositories: frozenset[str] = frozenset()
    paths: frozenset[tuple[str, str]] = frozenset()

    def with_folders(self, folders: Iterable[Folder]) -> GitSources:
        """Add some folders whose paths exist here."""
        below_root = [folder for folder in folders if folder.path != "."]
        return GitSources(
            self.repositories.union(folder.repository for folder in below_root),
            self.paths.union((_project(item.url), item.path) for item in below_root if item.url),
        )

    def is_from_here(self, folder: Folder) -> bool:
        """Return whether a folder whose path exists here is probably this repository's."""
        if folder.repository == BOOTSTRAP_SOURCE:
            return True
        if folder.path == "." and folder.repository not in self.repositories:
            return False
        # One match can be a coincidence, if another URL explains more of the repository.
        matches = self._counts[_project(folder.url)]
        return not (folder.url and matches == 1 and max(self._counts.values()) > 1)

    @cached_property
    def _counts(self) -> Counter[str]:
        return Counter(project for project, _ in self.paths)


def project_name(url: str) -> str:
    """Return the name of a clone, in lowercase: ``fleet`` for ``shop/fleet.git``."""
    return _project(url).rpartition("/")[2]


def _project(url: str) -> str:
    """Return ``shop/fleet`` for ``git@example.com:shop/fleet.git``, and for its other URLs."""
    return "/".join(re.split("[/:]", url.lower().rstrip("/").removesuffix(".git"))[-2:])
