"""Recognize the object or the file of a baseline's entry under the name that this run gives it.

A name depends on what a run sees. One file gives ``Deployment/default/web`` in a run on its
folder, and ``Deployment/shop/web`` in a run that also has its deployer. A file can also have two
objects with such names, and the entry of one must never accept the mistake of the other.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from attrs import frozen

from memqos.base.subjects import Subject
from memqos.formats.documents import Document
from memqos.formats.fields import strings_in, text_at
from memqos.reporting.baseline import BaselineEntry
from memqos.reporting.rules.manifests import INVALID_WORKLOAD
from memqos.repository.files.paths import is_below
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.placeholders import VARIABLE_PREFIX
from memqos.repository.review.checked_part import Absence, CheckedPart, subjects_in


# What stands in for a parameter of a template, and for the name of a release.
_STAND_IN = re.compile("anyvalue|release-name")
_UNSTATED_NAMESPACE = "default"
_DEFAULT_RELEASE = "release-name"
# Where a deployer or a workload states the namespace of its pods. The first that is set counts.
_NAMESPACE_FIELDS = (
    ("spec", "template", "spec", "destination", "namespace"),
    ("spec", "destination", "namespace"),
    ("spec", "targetNamespace"),
    ("metadata", "namespace"),
)


class _Source(NamedTuple):
    """A rendered target, a plain manifest or a pipe."""

    files: set[str]  # real paths
    objects: set[Subject]
    release: str = _DEFAULT_RELEASE  # what a chart has got as the name of its release
    deployer: Declaration | None = None  # of that release
    chart_files: frozenset[str] = frozenset()  # those of `files` that a local chart has itself


@frozen(slots=False)
class EntryNames:
    """The `Names` of one scan."""

    part: CheckedPart

    def is_other_name(
        self, entry: BaselineEntry, current: BaselineEntry, line: int | None
    ) -> bool:
        """Return whether two entries in one file are for one object, which has that line now."""
        if entry.container != current.container:
            return False
        old, new = _object(entry.pod), _object(current.pod)
        if old == new:  # An ApplicationSet has an entry for each element.
            return old.has_api_group and current.pod.startswith(f"{entry.pod}:")

        file = self.part.real_path(current.file)
        if not self._may_stand_for(old, new) or self._has_better_match(old, new, file):
            return False
        if _match(new.namespace, old.namespace):
            return True
        may_be_replaced = old.name == new.name or old.namespace == _UNSTATED_NAMESPACE
        if not may_be_replaced:
            return False

        namespace = old.namespace or _UNSTATED_NAMESPACE
        for source in self._sources.get(new, ()):
            if source.deployer and file in source.chart_files:
                # A chart serves any release, so either it or this release must give the namespace.
                deployer_file = self.part.scan.inventory.paths.real(source.deployer.file)
                return namespace in self._own_namespaces(source) or self._may_be_in_namespace(
                    namespace, deployer_file, source.deployer.line
                )
        return self._may_be_in_namespace(namespace, file, line)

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

    def _may_stand_for(self, old: Subject, new: Subject) -> bool:
        """Return whether two objects can be one, if their namespaces are disregarded."""
        match = _match(new.name, old.name)
        if old.kind is None or old.kind != new.kind or match is None:
            return False
        # In the release "web", "release-name" does not stand for "web-worker" or "db-web".
        for release in {source.release for source in self._sources.get(new, ())}:
            for text in match.groups():
                if text != release and f"-{release}-" in f"-{text}-":
                    return False
        return True

    def _has_better_match(self, old: Subject, new: Subject, file: str) -> bool:
        """Return whether the scan has the object of an entry, and that is not `new`."""
        if any(file in source.files for source in self._sources.get(old, ())):
            return True
        # Values can replace the release's name. "release-name" then fits "shop-worker" too, but
        # stands for "shop" if the chart has both.
        others = (item for source in self._sources.get(new, ()) for item in source.objects)
        return any(
            item == old or (item.name != new.name and item.name in new.name)
            for item in others
            if self._may_stand_for(old, item)
        )

    def _may_be_in_namespace(self, namespace: str, file: str, line: int | None) -> bool:
        """Return whether another run can put the object at a line of a file in a namespace.

        A run on a part can lack any deployer. Compared with a run on the whole repository, another
        can only stop earlier: at the namespace that is written, or at that of a kustomization.
        """
        scan = self.part.scan
        if not self.part.has_all_folders or VARIABLE_PREFIX in namespace:
            return True
        if file not in scan.reworked_files:
            return False
        written = set(map(_stated_namespace, self._documents_at(file, line)))
        # If a file states none, any base or chart can supply it.
        if not written or "" in written or namespace in written:
            return True
        return any(
            file in item.inputs.paths and text_at(item.data, "namespace") == namespace
            for item in scan.inventory.kustomizations.values()
        )

    def _own_namespaces(self, chart: _Source) -> set[str]:
        """Return those that a chart can give without a release. Any of its values can be one."""
        documents = (item for file in chart.chart_files for item in self._documents.get(file, ()))
        return {_UNSTATED_NAMESPACE, *strings_in([item.data for item in documents])}

    def _documents_at(self, file: str, line: int | None) -> list[Document]:
        """Return the document that has a line, or all of the file if the line is unknown."""
        documents = self._documents.get(file, [])
        if line is None:
            return documents
        for document in reversed(documents):
            if document.line <= line:
                return [document]
        return []

    @cached_property
    def _documents(self) -> dict[str, list[Document]]:
        scan = self.part.scan
        return {scan.inventory.paths.real(file): items for file, items in scan.documents.items()}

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
        scan, real = self.part.scan, self.part.scan.inventory.paths.real
        for target in scan.rendered:
            manifests, chart = scan.targets[target.name], target.chart
            files = set(map(real, manifests.source_files))
            if manifests.release:
                files.add(real(manifests.release.location.file))
            objects = {_object(name) for name, _ in subjects_in(manifests)}
            if chart and chart.installation:
                folder = {real(chart.directory)}
                own = frozenset(file for file in files if is_below(file, folder))
                yield _Source(
                    files, objects, chart.installation.name, target.identity.release, own
                )
            else:
                yield _Source(files, objects)


def _object(name: str) -> Subject:
    return Subject.parse(name)._replace(definition=None)


def _stated_namespace(document: Document) -> str:
    for path in _NAMESPACE_FIELDS:
        if namespace := text_at(document.data, *path):
            return namespace
    return ""


def _match(name: str | None, stored: str | None) -> re.Match[str] | None:
    """Match a name with a stored one, and capture what it has in place of each stand-in."""
    start, *rest = map(re.escape, _STAND_IN.split(f"{stored or ''}\n"))
    # Without atomic groups, a hostile name with many stand-ins would take exponential time. The
    # line break makes the last group reach the end.
    return re.match(start + "".join(f"(?>(.*?){text})" for text in rest), f"{name or ''}\n")
