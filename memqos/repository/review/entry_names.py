"""Recognize the object or the file of a baseline's entry under the name that this run gives it.

A name depends on what a run sees. One file gives ``Deployment/default/web`` in a run on its
folder, and ``Deployment/shop/web`` in a run that also has its deployer. A file can also have two
objects with such names, and the entry of one must never accept the mistake of the other.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cached_property
from typing import NamedTuple

from attrs import frozen

from memqos.base.subjects import Subject
from memqos.reporting.baseline import BaselineEntry
from memqos.reporting.rules.manifests import INVALID_WORKLOAD
from memqos.repository.files.paths import is_below
from memqos.repository.review.checked_part import Absence, CheckedPart, subjects_in


# What stands in for a parameter of a template, and for the name of a release.
_STAND_IN = re.compile("anyvalue|release-name")
_UNSTATED_NAMESPACE = "default"


class _Source(NamedTuple):
    """A rendered target, a plain manifest or a pipe."""

    files: set[str]  # real paths
    objects: set[Subject]


@frozen(slots=False)
class EntryNames:
    """The `Names` of one scan."""

    part: CheckedPart

    def is_other_name(self, entry: BaselineEntry, current: BaselineEntry) -> bool:
        """Return whether two entries in one file are for one object."""
        if entry.container != current.container:
            return False
        old, new = _object(entry.pod), _object(current.pod)
        if old == new:  # An ApplicationSet has an entry for each element.
            return old.has_api_group and current.pod.startswith(f"{entry.pod}:")

        file = self.part.real_path(current.file)
        if not _may_stand_for(old, new) or self._has_better_match(old, new, file):
            return False
        if _fits(new.namespace, old.namespace):
            return True
        may_be_replaced = old.name == new.name or old.namespace == _UNSTATED_NAMESPACE
        return may_be_replaced and not self._is_final_namespace(new.namespace, file)

    def is_other_path(self, entry: BaselineEntry, current: BaselineEntry) -> bool:
        """Return whether two entries in different files are for one mistake that has not moved."""
        return self._is_earlier_copy(entry, current) or self._is_part_of_same_mistake(
            entry, current
        )

    def is_gone(self, entry: BaselineEntry) -> bool:
        """Return whether the file of an entry was deleted or renamed."""
        return self.part.missing_files.get(entry.file) not in (None, Absence.ELSEWHERE)

    def _is_earlier_copy(self, entry: BaselineEntry, current: BaselineEntry) -> bool:
        """Return whether the file of `current` had another path in the run that wrote an entry.

        That is so for a temporary file or directory, and for a checkout on another machine.
        """
        if self.part.missing_files.get(entry.file) is not Absence.OUTSIDE or not current.file:
            return False
        file = self.part.real_path(current.file)
        inputs = self.part.named | self.part.configs
        for directory in (self.part.real_path("."), *sorted(inputs)):
            if is_below(file, {directory}):
                return entry.file.endswith(file.removeprefix(directory))
        return file in inputs or posixpath.basename(entry.file) == posixpath.basename(file)

    def _is_part_of_same_mistake(self, entry: BaselineEntry, current: BaselineEntry) -> bool:
        """Return whether two files of one chart or kustomization make an object invalid together.

        If a base has the request and a patch the limit, memqos chooses one, and older baselines
        have the other. A file outside the named paths can also serve an overlay that is not seen.
        """
        if entry.code != INVALID_WORKLOAD.code or entry.pod != current.pod:
            return False
        old, new = self.part.real_path(entry.file), self.part.real_path(current.file)
        sources = [item for item in self._sources.get(_object(entry.pod), ()) if old in item.files]
        is_exclusive = bool(sources) and all(new in source.files for source in sources)
        return is_exclusive and is_below(old, self.part.named)

    def _has_better_match(self, old: Subject, new: Subject, file: str) -> bool:
        """Return whether the scan has the object of an entry, and that is not `new`."""
        if any(file in source.files for source in self._sources.get(old, ())):
            return True
        # "release-name" fits "web-worker" too, but stands for "web" if the chart has both.
        others = (item for source in self._sources.get(new, ()) for item in source.objects)
        return any(
            item == old or (item.name != new.name and item.name in new.name)
            for item in others
            if _may_stand_for(old, item)
        )

    def _is_final_namespace(self, namespace: str | None, file: str) -> bool:
        """Return whether a file states a namespace, and no other run can see it replaced."""
        if namespace == _UNSTATED_NAMESPACE or not self.part.has_all_folders:
            return False
        return (file, namespace) in self._written_namespaces

    @cached_property
    def _written_namespaces(self) -> set[tuple[str, str | None]]:
        real, written = self.part.scan.inventory.paths.real, subjects_in(self.part.scan.plain)
        return {(real(file), Subject.parse(name).namespace) for name, file in written}

    @cached_property
    def _sources(self) -> dict[Subject, list[_Source]]:
        """The sources that define each object."""
        sources: dict[Subject, list[_Source]] = {}
        for source in (*self._plain_sources(), *self._rendered_sources()):
            for item in source.objects:
                sources.setdefault(item, []).append(source)
        return sources

    def _plain_sources(self) -> Iterator[_Source]:
        objects: dict[str, set[Subject]] = {}
        for name, file in subjects_in(self.part.scan.plain):
            objects.setdefault(self.part.scan.inventory.paths.real(file), set()).add(_object(name))
        # The blocks in the source files of a target are among the plain manifests too.
        for file in objects.keys() - self.part.source_files:
            yield _Source({file}, objects[file])

    def _rendered_sources(self) -> Iterator[_Source]:
        scan = self.part.scan
        for manifests in scan.targets.values():
            if manifests is scan.plain:
                continue
            files = set(manifests.source_files)
            if manifests.release:
                files.add(manifests.release.location.file)
            objects = {_object(name) for name, _ in subjects_in(manifests)}
            yield _Source(set(map(scan.inventory.paths.real, files)), objects)


def _object(name: str) -> Subject:
    return Subject.parse(name)._replace(definition=None)


def _may_stand_for(old: Subject, new: Subject) -> bool:
    """Return whether two objects can be one, if their namespaces are disregarded."""
    return old.kind is not None and old.kind == new.kind and _fits(new.name, old.name)


def _fits(name: str | None, stored: str | None) -> bool:
    return name == stored or fnmatchcase(name or "", _STAND_IN.sub("*", stored or ""))
