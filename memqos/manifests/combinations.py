"""Split files into the sets that one cluster can get, given the folders that exclude each other.

With ``web/test``, ``web/prod``, ``api/test`` and ``api/prod``, those are the two for test and the
two for production. Trying every choice would take exponential time, and comparing every pair of
files quadratic time, so this walks the tree of folders once for each set.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence

from memqos.manifests.definitions import Environments


def combinations(environments: Environments, given: str, files: Iterable[str]) -> list[list[str]]:
    """Return lists of the files that can be deployed with a given one. Each is in some list.

    No two files in a list are in different `environments`. A list has as many others as it can.
    """
    possible = [file for file in files if not environments.are_different(given, file)]
    root = _Folder(frozenset())
    for file in possible:
        root.add(file, 0, environments)
    position = {file: index for index, file in enumerate(possible)}
    results: list[list[str]] = []
    covered: set[str] = set()
    for file in possible:
        if file not in covered:
            results.append(sorted(root.choose(file.split("/"), 0), key=position.__getitem__))
            covered.update(results[-1])
    return results or [[]]


class _Folder:
    """A directory, with the `paths` of the objects in it that have several definitions."""

    def __init__(self, paths: frozenset[str]) -> None:
        self.paths = paths
        self._files: list[str] = []
        self._children: dict[str, _Folder] = {}
        # Children that define the same objects exclude each other, so they take turns.
        self._turns: dict[frozenset[str] | str, deque[_Folder]] = {}

    def add(self, file: str, depth: int, environments: Environments) -> None:
        """Add a file, in whose path this directory has `depth` parts."""
        names = tuple(file.split("/")[:-1])
        if len(names) == depth:
            self._files.append(file)
            return
        name = names[depth]
        if name not in self._children:
            child = self._children[name] = _Folder(environments.paths_below(names[: depth + 1]))
            self._turns.setdefault(child.paths or name, deque()).append(child)
        self._children[name].add(file, depth + 1, environments)

    def choose(self, wanted: Sequence[str], depth: int) -> Iterator[str]:
        """Yield files that fit together, including the one with the `wanted` parts in its path."""
        yield from self._files
        taken: set[str] = set()
        # The folder of that file comes first. Elsewhere, web/prod then prefers api/prod.
        for child in self._candidates([*wanted[depth : depth + 1], *wanted]):
            if taken.isdisjoint(child.paths):
                taken |= child.paths
                yield from child.choose(wanted, depth + 1)

    def _candidates(self, names: Iterable[str]) -> Collection[_Folder]:
        """Return the children with these names, and then those whose turn it is."""
        candidates = [self._children[name] for name in names if name in self._children]
        for rivals in self._turns.values():
            candidates.append(rivals[0])
            rivals.rotate(-1)
        return dict.fromkeys(candidates)
