"""Keep several definitions of the same object apart.

In a cluster, a *path* such as ``Deployment/shop/web`` names one object. A repository can define
it several times, for example in ``staging/web.yaml`` and ``prod/web.yaml``. Each *definition* is
checked on its own, with the LimitRanges of its own environment.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import cache
from itertools import takewhile
from operator import eq
from typing import TypeVar

from attrs import evolve

from memqos.manifests.admission import parse_limit_range
from memqos.manifests.objects import APIObject
from memqos.manifests.pod import LimitRangeItem
from memqos.manifests.pod_spec import namespace_of
from memqos.manifests.workload import Workload


_T = TypeVar("_T")
#: The parts of a directory's path, such as ``("apps", "prod")``.
_Directory = tuple[str, ...]


class Definitions:
    """The workloads that have been read.

    Attributes:
        workloads: Each definition, under a unique `Pod.path`.
        superseded: The paths of the pods that a later entry with the same UID has replaced.
    """

    def __init__(self) -> None:
        self.workloads: dict[str, Workload] = {}
        self.superseded: list[str] = []
        self._repeated_paths: set[str] = set()
        self._repeated_paths_below: dict[_Directory, set[str]] = {}
        self._count_by_generated_path: Counter[str] = Counter()
        self._count_by_path_and_file: Counter[tuple[str, str]] = Counter()

    def add(self, workload: Workload) -> None:
        """Add a workload, and rename it if its path is taken."""
        pod = workload.pod
        if pod.name.endswith("*"):  # With generateName, each object is a different pod.
            workload = self._with_number_in_path(workload)
        elif pod.path in self._repeated_paths:
            workload = self._with_file_in_path(workload)
        elif earlier := self.workloads.get(pod.path):
            if pod.uid is not None and pod.uid == earlier.pod.uid:
                self.superseded.append(pod.path)
            elif workload != earlier:  # Otherwise, the same file was passed twice.
                # This is the second definition, so the first must now name its file too.
                self._repeated_paths.add(pod.path)
                earlier = self._with_file_in_path(self.workloads.pop(pod.path))
                self.workloads[earlier.pod.path] = earlier
                workload = self._with_file_in_path(workload)
        self.workloads[workload.pod.path] = workload

    def are_different_environments(self, first_file: str, second_file: str) -> bool:
        """Return whether two files are below sibling directories that define the same workload.

        If both ``apps/staging`` and ``apps/prod`` define it, they are not deployed together.
        """
        depth = _shared_depth(first_file, second_file)
        first, second = _directory_of(first_file), _directory_of(second_file)
        if len(first) <= depth or len(second) <= depth:
            return False  # One of the files is in the common directory itself.
        first_paths = self._repeated_paths_below.get(first[: depth + 1], set())
        second_paths = self._repeated_paths_below.get(second[: depth + 1], set())
        return not first_paths.isdisjoint(second_paths)

    def _with_number_in_path(self, workload: Workload) -> Workload:
        """Rename the second ``Job/shop/scan-*`` to ``Job/shop/scan-*#2``, and so on."""
        pod = workload.pod
        self._count_by_generated_path[pod.path] += 1
        number = self._count_by_generated_path[pod.path]
        if number == 1:
            return workload
        return evolve(workload, pod=evolve(pod, name=f"{pod.name}#{number}"))

    def _with_file_in_path(self, workload: Workload) -> Workload:
        """Record a repeated definition, and give it a path like ``Pod/shop/web@prod/web.yaml``."""
        path, directory = workload.pod.path, _directory_of(workload.source)
        for depth in range(len(directory)):
            self._repeated_paths_below.setdefault(directory[: depth + 1], set()).add(path)

        source = "stdin" if workload.source == "-" else workload.source
        file = workload.origin or source
        self._count_by_path_and_file[path, file] += 1
        number = self._count_by_path_and_file[path, file]
        definition = file if number == 1 else f"{file}#{number}"
        return evolve(workload, pod=evolve(workload.pod, definition=definition))


class LimitRanges:
    """The LimitRanges that have been read. One without a namespace counts as in ``default``."""

    def __init__(self) -> None:
        self.names_without_namespace: set[str] = set()
        # The keys are the namespace, the name of the LimitRange, and the file that defines it.
        self._items: dict[str, dict[str, dict[str, tuple[LimitRangeItem, ...]]]] = {}

    def add(self, limit_range: APIObject, source: str) -> None:
        """Add a LimitRange. It replaces an earlier one of the same name in the same file."""
        metadata, json_path = limit_range.metadata, limit_range.path
        by_name = self._items.setdefault(namespace_of(metadata, json_path), {})
        name = str(metadata.get("name") or f"#{len(by_name)}")  # An unnamed one replaces none.
        items = parse_limit_range(limit_range.body.get("spec"), f"{json_path}.spec")
        by_name.setdefault(name, {})[source] = items
        if items and not metadata.get("namespace"):
            self.names_without_namespace.add(name)

    def names_by_namespace(self) -> dict[str, list[str]]:
        """Return the names of the LimitRanges that have an item for pods or containers."""
        return {
            namespace: [name for name, by_file in by_name.items() if any(by_file.values())]
            for namespace, by_name in self._items.items()
        }

    def attach_to(self, definitions: Definitions) -> None:
        """Set `Pod.limit_ranges` of each workload. Call this after all files have been read."""

        @cache  # The pods of one namespace and file share a tuple, to save memory.
        def items_for(namespace: str, source: str) -> tuple[LimitRangeItem, ...]:
            items: list[LimitRangeItem] = []
            for by_file in self._items.get(namespace, {}).values():
                applicable = {
                    file: by_file[file]
                    for file in by_file
                    if not definitions.are_different_environments(file, source)
                }
                if applicable:
                    items += nearest_to(source, applicable)
            return tuple(items)

        workloads = definitions.workloads
        for path, workload in workloads.items():  # In place, so that no pod is kept twice.
            if items := items_for(workload.pod.namespace, workload.source):
                workloads[path] = evolve(workload, pod=evolve(workload.pod, limit_ranges=items))


def nearest_to(source: str, by_file: Mapping[str, _T]) -> _T:
    """Return the definition that is closest to a file. Among equally close ones, the last wins.

    With one directory per environment, this is the definition for the file's environment.
    """
    file = max(reversed(list(by_file)), key=lambda name: _shared_depth(name, source))
    return by_file[file]


def _shared_depth(first: str, second: str) -> int:
    """Return how many leading parts the paths of two files have in common."""
    return sum(takewhile(bool, map(eq, first.split("/"), second.split("/"))))


def _directory_of(file: str) -> _Directory:
    return tuple(file.split("/")[:-1])
