"""What memqos must know about a kind of object to follow it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from memqos.repository.files.facts import RepositoryFiles
from memqos.repository.releases.model import Declaration, Folder, Mistakes, Release
from memqos.repository.releases.references import References


#: Reads one release. It raises `OutOfScopeError` or `InputError`, so that each can fail by itself.
#: If it can go on after a mistake, it adds that to the list instead.
type ReadRelease = Callable[[Mistakes], Release]


type _Reader[Result] = Callable[[Declaration, References, RepositoryFiles], Sequence[Result]]


class Deployer(NamedTuple):
    """A kind of object that tells a controller what to deploy.

    Attributes:
        kind: The kind with its API group, such as ``Application.argoproj.io``.
        releases: Returns the releases of one object.
        folders: Returns the folders that it deploys.
        referenced_kinds: The kinds of the objects that those look up.
    """

    kind: str
    releases: _Reader[ReadRelease] | None = None
    folders: _Reader[Folder] | None = None
    referenced_kinds: Sequence[str] = ()


def failing(error: Exception) -> ReadRelease:
    """Return a reader that only raises an error."""

    def read(_mistakes: Mistakes) -> Release:
        raise error

    return read
