"""Ask Git which files of a work tree are not part of the repository."""

from __future__ import annotations

import os
import subprocess
from contextlib import suppress

from memqos.adapters.repository.boundary import work_tree
from memqos.adapters.repository.tools import MAX_SECONDS, find_tool
from memqos.errors import MissingDependencyError
from memqos.repository.files.paths import is_below


# A hook inherits these, and they would make Git look at the repository that is being committed.
_REPOSITORY_VARIABLES = ("GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE")


class IgnoredPaths:
    """Asks Git once for each work tree, and only when the answer is needed."""

    def __init__(self) -> None:
        self._by_root: dict[str, set[str] | None] = {}

    def includes(self, path: str, root: str) -> bool:
        """Return whether a path is in the work tree at `root`, but not in its repository."""
        directory, name = os.path.split(path)
        real = os.path.join(os.path.realpath(directory), name)
        ignored = self._in(root) or set()
        return real in ignored or is_below(real, ignored)

    def may_include(self, real: str, root: str) -> bool:
        """Like `includes`, but also ask a submodule, and return True if Git gives no answer."""
        trees = [root]
        if (nearest := work_tree(os.path.dirname(real))) and is_below(nearest, {root}):
            trees.append(nearest)
        return any(self._in(tree) is None or self.includes(real, tree) for tree in trees)

    def _in(self, root: str) -> set[str] | None:
        if root not in self._by_root:
            self._by_root[root] = _ignored_paths(root)
        return self._by_root[root]


def _ignored_paths(root: str) -> set[str] | None:
    """Return the real paths of the untracked files and directories that Git ignores.

    A committed file is never among them, so a pull request cannot hide one with ``.gitignore``.
    There are none if `root` is no work tree. The result is None if Git fails or is missing.
    """
    if not os.path.lexists(os.path.join(root, ".git")):
        return set()
    # The user's own environment leads Git to their global list of ignored files.
    environment = {
        name: value for name, value in os.environ.items() if name not in _REPOSITORY_VARIABLES
    }
    # core.fsmonitor can name a program to run.
    arguments = "-c core.fsmonitor= ls-files -z --others --ignored --exclude-standard --directory"
    with suppress(MissingDependencyError, OSError, subprocess.SubprocessError):
        output = subprocess.run(  # noqa: S603 - no shell, and the path is absolute
            [find_tool("git"), *arguments.split()],
            cwd=root,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=MAX_SECONDS,
            check=True,
        ).stdout
        names = filter(None, os.fsdecode(output).split("\0"))
        return {os.path.normpath(os.path.join(root, name)) for name in names}
    return None
