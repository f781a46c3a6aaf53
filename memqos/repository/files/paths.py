"""Compare the paths in a repository, without asking the file system.

Paths keep the style in which the user named the directory, because reports show them. A *real*
path is absolute and has no symbolic links, so it tells whether two paths lead to the same file.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from collections.abc import Set as AbstractSet

from attrs import Factory, frozen


@frozen
class Paths:
    """What resolves a path.

    Attributes:
        working_directory: Its real path.
        links: The real path of each known link, by its absolute path.
    """

    working_directory: str
    links: dict[str, str] = Factory(dict)

    def absolute(self, path: str) -> str:
        """Return a normalized absolute path, which can still have links."""
        return posixpath.normpath(posixpath.join(self.working_directory, path))

    def relative(self, path: str, start: str = ".") -> str:
        """Return the path from a directory. It starts with ".." for a file outside."""
        return posixpath.relpath(self.absolute(path), self.absolute(start))

    def shown(self, path: str, like: str) -> str:
        """Return a path in the style of another: absolute or relative."""
        return self.absolute(path) if posixpath.isabs(like) else self.relative(path)

    def real(self, path: str) -> str:
        """Return the real path."""
        absolute = self.absolute(path)
        for start in (absolute, *parents_of(absolute)) if self.links else ():
            if start in self.links:
                return self.links[start] + absolute.removeprefix(start)
        return absolute


def is_below(path: str, directories: AbstractSet[str]) -> bool:
    """Return whether one of the directories contains a path. All paths must be normalized."""
    return not directories.isdisjoint(parents_of(path))


def parents_of(path: str) -> Iterator[str]:
    """Yield the directories that contain a normalized path, from the innermost one."""
    while (parent := posixpath.dirname(path)) != path:
        yield parent
        path = parent


def is_inside(path: str, root: str) -> bool:
    """Return whether a normalized path is in `root` and not in ``.git``, without following links.

    CI systems keep credentials in ``.git``.
    """
    prefix = posixpath.join(root, "")
    below = f"{path}/".removeprefix(prefix)
    # The file system may ignore case.
    return f"{path}/".startswith(prefix) and ".git" not in below.lower().split("/")
