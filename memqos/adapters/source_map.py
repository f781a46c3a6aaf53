"""Where a finding belongs: a line of a manifest, of its source, or of the configuration."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import NamedTuple

from attrs import field, frozen

from memqos.adapters.fs.files import read_file
from memqos.adapters.manifests import KUSTOMIZATIONS, read_manifests
from memqos.errors import MachineError, MemqosError
from memqos.manifests import ManifestReader, Workload
from memqos.manifests.pod import NOTHING
from memqos.memory_qos import Finding


class Place(NamedTuple):
    """A line, from 1 on, of a file; the file ``-`` is standard input."""

    file: str
    line: int


@frozen(kw_only=True)
class Sources:
    """What the findings of a plan are about.

    Attributes:
        workloads: by the name of their pod, read with their `lines`.
        config: the file with kubelet's configuration, None without one.
        root: the directory where the names of files begin that Helm and kustomize give.
    """

    workloads: Mapping[str, Workload]
    config: str | None = None
    root: str = "."
    # The workloads of each file, for the next finding.
    _read_before: dict[str, list[Workload]] = field(factory=dict, init=False, repr=False, eq=False)

    def place(self, finding: Finding) -> Place | None:
        """Return where a finding belongs, None where that is not known."""
        fields = [name for edit in finding.advice.edits for name in edit.fields]
        if finding.pod is None and self.config is not None:
            return _in_config(self.config, " ".join((finding.message, *fields)))
        # The line to change is that of the container which the next step names.
        named = re.match(r"containers\[(.+?)\]", next(iter(fields), ""))
        return self.of_pod(finding.pod, finding.container or (named[1] if named else None))

    def of_pod(self, pod: str | None, container: str | None = None) -> Place | None:
        """Return where a pod or a container of it stands; None for the node's configuration."""
        if pod is None:
            return None if self.config is None else Place(self.config, 1)
        workload = self.workloads.get(pod)
        if workload is None:
            return None
        if workload.origin is None:
            return Place(workload.source, _line(workload, container))
        origin = self._find(workload.origin)
        for name in self._patches():
            patch = self._same_object(name, workload)
            if name != origin and patch is not None and _sets_resources(patch, container):
                return Place(name, _line(patch, container))
        found = self._same_object(origin, workload)
        if found is None:
            return _in_template(origin, workload.pod.kind, container)
        return Place(origin, _line(found, container))

    def _patches(self) -> list[str]:
        """Return the files that a kustomization at the root names; the patches are among them."""
        text = "\n".join(_read(os.path.join(self.root, name)) for name in KUSTOMIZATIONS)
        names = re.findall(r"[\w./-]+\.ya?ml\b", text)
        return [os.path.normpath(os.path.join(self.root, name)) for name in names]

    def _same_object(self, name: str, workload: Workload) -> Workload | None:
        """Find an object in a file that it was made of; kustomize can have changed its name."""
        if name not in self._read_before:
            reader = ManifestReader(lines=True)
            try:
                read_manifests([name], reader, directories=False)
                self._read_before[name] = list(reader.workloads())
            except MemqosError:  # a template, a patch of another form, or not there
                self._read_before[name] = []
        # With a prefix, prod-webhook holds the names of webhook and of web: the longest is meant.
        same = [
            item
            for item in self._read_before[name]
            if item.pod.kind == workload.pod.kind and item.pod.name in workload.pod.name
        ]
        return max(same, key=lambda item: len(item.pod.name), default=None)

    def missing(self) -> str | None:
        """Return the first file that Helm or kustomize names and that is not there, or None."""
        names = (workload.origin for workload in self.workloads.values())
        return next(
            (name for name in names if name and not os.path.isfile(self._find(name))), None
        )

    def _find(self, name: str) -> str:
        """Find a file below the root. Helm puts the name of the chart before its folders."""
        found = [os.path.normpath(os.path.join(self.root, name))]
        found.append(os.path.normpath(os.path.join(self.root, name.partition("/")[2])))
        return next((path for path in found if os.path.isfile(path)), found[0])


def _line(workload: Workload, container: str | None) -> int:
    return workload.lines.get(container or "", workload.line)


def _sets_resources(workload: Workload, container: str | None) -> bool:
    return any(
        each.name == container and (each.requests, each.limits) != (NOTHING, NOTHING)
        for each in workload.pod.containers
    )


def _in_config(name: str, message: str) -> Place:
    """Find the first field that the message names, else the first line."""
    for number, line in enumerate(_read(name).split("\n"), 1):
        field = re.match(r'\s*"?(\w+)"?:', line)
        if field and re.search(rf"\b{field[1]}\b", message):
            return Place(name, number)
    return Place(name, 1)


def _in_template(name: str, kind: str, container: str | None) -> Place:
    """Find a container's resources, the only ones of a template, its kind, or the first line."""
    lines = _read(name).split("\n")
    if container and (line := _below_name(lines, container)):
        return Place(name, line)
    patterns = [rf"kind:\s*{kind}\b", *([r"\s*resources:"] if container else [])]
    found = [[n for n, text in enumerate(lines, 1) if re.match(it, text)] for it in patterns]
    line = next((numbers[0] for numbers in reversed(found) if len(numbers) == 1), 1)
    return Place(name, line)


def _below_name(lines: list[str], container: str) -> int | None:
    """Find the resources that stand below the name of a container, and in the same column."""
    named = re.compile(rf"([\s-]*)name:\s*[\"']?{re.escape(container)}[\"']?\s*$")
    column: int | None = None
    for number, text in enumerate(lines, 1):
        if match := named.match(text):
            column = len(match[1])
        elif column is not None and text.lstrip()[:2] not in ("", "{{"):
            found = len(text) - len(text.lstrip())
            if found == column and text.startswith("resources:", column):
                return number
            column = column if found >= column else None  # the container has ended
    return None


def _read(name: str) -> str:
    try:
        return read_file(name).decode("utf-8", "replace")
    except MachineError:
        return ""
