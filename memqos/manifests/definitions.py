"""Keep the definitions of an object apart."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from itertools import takewhile
from operator import eq
from typing import TypeVar

from attrs import Factory, define, evolve

from memqos.manifests.workload import Workload


_T = TypeVar("_T")


@define
class Definitions:
    """The workloads that have been read, each under a unique `Pod.path`."""

    workloads: dict[str, Workload] = Factory(dict)
    repeated: set[str] = Factory(set)
    repeated_in: dict[tuple[str, ...], set[str]] = Factory(dict)
    name_counts: Counter[tuple[str, str | None]] = Factory(Counter)
    superseded: list[str] = Factory(list)

    def add(self, workload: Workload) -> None:
        """Add a workload, and rename it if its path is taken."""
        pod = workload.pod
        if pod.name.endswith("*"):  # With generateName, each object is a different pod.
            self.name_counts[pod.path, None] += 1
            if (number := self.name_counts[pod.path, None]) > 1:
                workload = evolve(workload, pod=evolve(pod, name=f"{pod.name}#{number}"))
        elif pod.path in self.repeated:
            workload = self._label_definition(workload)
        elif earlier := self.workloads.get(pod.path):
            if pod.uid is not None and pod.uid == earlier.pod.uid:
                self.superseded.append(pod.path)
            elif workload != earlier:  # Otherwise, the same file was passed twice.
                self.repeated.add(pod.path)
                earlier = self._label_definition(self.workloads.pop(pod.path))
                self.workloads[earlier.pod.path] = earlier
                workload = self._label_definition(workload)
        self.workloads[workload.pod.path] = workload

    def are_alternatives(self, first: str, second: str) -> bool:
        """Return whether two files are in sibling directories that define the same workload.

        Such directories are different environments, so they do not share LimitRanges.
        """
        depth = shared_depth(first, second)
        one, other = (tuple(file.split("/")[:-1][: depth + 1]) for file in (first, second))
        if not len(one) == len(other) == depth + 1:
            return False
        return not self.repeated_in.get(one, set()).isdisjoint(self.repeated_in.get(other, ()))

    def _label_definition(self, workload: Workload) -> Workload:
        """Give one of several definitions of an object a unique path, which names its file."""
        parts = tuple(workload.source.split("/"))
        for depth in range(1, len(parts)):
            self.repeated_in.setdefault(parts[:depth], set()).add(workload.pod.path)
        file = workload.origin or ("stdin" if workload.source == "-" else workload.source)
        self.name_counts[workload.pod.path, file] += 1
        number = self.name_counts[workload.pod.path, file]
        definition = file if number == 1 else f"{file}#{number}"
        return evolve(workload, pod=evolve(workload.pod, definition=definition))


def nearest_to(source: str, by_file: Mapping[str, _T]) -> _T:
    """Return the definition that is closest to a file. Among equally close ones, the last wins.

    With one directory per environment, this is the definition for the file's environment.
    """
    file = max(reversed(list(by_file)), key=lambda name: shared_depth(name, source))
    return by_file[file]


def shared_depth(first: str, second: str) -> int:
    """Return how many leading parts two paths have in common."""
    return sum(takewhile(bool, map(eq, first.split("/"), second.split("/"))))
