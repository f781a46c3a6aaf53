"""Map findings to source lines in manifests, Helm charts, kustomizations and kubelet config."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence

from attrs import evolve, field, frozen

from memqos.adapters.fs.files import read_file
from memqos.adapters.manifests import KUSTOMIZATIONS, read_manifests
from memqos.adapters.node.kubelet_config import find_last_flag, find_last_key
from memqos.errors import HostIOError, MemqosError
from memqos.findings import Finding, Location, Note, Report, expand_findings
from memqos.manifests.pod import NO_RESOURCES
from memqos.manifests.reader import ManifestReader
from memqos.manifests.workload import Workload
from memqos.results import MissingInput


@frozen(kw_only=True)
class SourceMap:
    """A lookup from the subjects of findings to lines in the input files.

    Attributes:
        workloads: The workloads by ``Kind/namespace/name``, parsed with line numbers.
        config: The text of each kubelet configuration file, in merge order.
        config_by_code: Configuration files to search instead of `config`, keyed by finding code.
        root: The directory that the paths in Helm and kustomize output are relative to.
    """

    workloads: Mapping[str, Workload] = field(factory=dict)
    config: Mapping[str, str] = field(factory=dict)
    config_by_code: Mapping[str, Mapping[str, str]] = field(factory=dict)
    root: str = "."
    # The workloads of each source file that has been parsed.
    _cache: dict[str, list[Workload]] = field(factory=dict, init=False, repr=False, eq=False)

    def add_locations(self, report: Report) -> Report:
        """Return the report with the location of each finding filled in."""
        findings = expand_findings(report.findings)
        return evolve(
            report, findings=(evolve(item, location=self.locate(item)) for item in findings)
        )

    def locate(self, finding: Finding) -> Location | None:
        """Return the line to change for a finding, or None if it is unknown."""
        fields = [name for edit in finding.advice.edits for name in edit.fields]
        config = self.config_by_code.get(finding.code, self.config)
        if finding.pod is None and config:
            return _locate_in_config(config, [*filter(None, [finding.setting]), *fields])
        # A pod-level finding points at the container that its fix changes.
        edited = re.match(r"containers\[(.+?)\]", next(iter(fields), ""))
        return self.locate_pod(finding.pod, finding.container or (edited[1] if edited else None))

    def locate_pod(self, pod: str | None, container: str | None = None) -> Location | None:
        """Return the file and line that define a pod or container.

        If `pod` is None, return line 1 of the first kubelet configuration file.
        """
        if pod is None:
            return Location(next(iter(self.config)), 1) if self.config else None
        workload = self.workloads.get(pod)
        if workload is None:
            return None
        if workload.origin is None:
            return Location(workload.source, _line(workload, container))
        origin = self._resolve(workload.origin)
        for name in self._patches():
            patch = self._find_workload(name, workload)
            if name != origin and patch is not None and _sets_resources(patch, container):
                return Location(name, _line(patch, container))
        original = self._find_workload(origin, workload)
        if original is None:
            return _locate_in_template(origin, workload.pod.kind, container)
        return Location(origin, _line(original, container))

    def _patches(self) -> list[str]:
        """Return the YAML files that the root kustomization refers to, including its patches."""
        text = "\n".join(_read_or_empty(os.path.join(self.root, name)) for name in KUSTOMIZATIONS)
        names = re.findall(r"[\w./-]+\.ya?ml\b", text)
        return [os.path.normpath(os.path.join(self.root, name)) for name in names]

    def _find_workload(self, name: str, workload: Workload) -> Workload | None:
        """Find a workload in a source file, allowing for a kustomize name prefix or suffix."""
        if name not in self._cache:
            reader = ManifestReader(lines=True)
            try:
                read_manifests([name], reader, directories=False)
                self._cache[name] = list(reader.workloads())
            except MemqosError:  # a template, a JSON patch, or a missing file
                self._cache[name] = []
        # prod-webhook contains both web and webhook, so the longest match wins.
        matches = [
            item
            for item in self._cache[name]
            if item.pod.kind == workload.pod.kind and item.pod.name in workload.pod.name
        ]
        return max(matches, key=lambda item: len(item.pod.name), default=None)

    def notes(self) -> Iterator[Note]:
        """Explain why findings cannot point to their source files."""
        names = (workload.origin for workload in self.workloads.values())
        missing = (name for name in names if name and not os.path.isfile(self._resolve(name)))
        if name := next(missing, None):
            message = f"{name} is not in {self.root}, so findings have no line numbers"
            yield Note(message, MissingInput.SOURCE_DIRECTORY)
        if any(item.source == "-" and not item.origin for item in self.workloads.values()):
            yield Note(
                "findings have no file names because the manifests come from standard input; "
                "with kustomize, set buildMetadata: [originAnnotations]"
            )

    def _resolve(self, name: str) -> str:
        """Return the path of a source file under `root`.

        If the file does not exist, try again without the first directory in `name`. In Helm
        output, that directory is the chart's name.
        """
        candidates = [os.path.normpath(os.path.join(self.root, name))]
        candidates.append(os.path.normpath(os.path.join(self.root, name.partition("/")[2])))
        return next((path for path in candidates if os.path.isfile(path)), candidates[0])


def _line(workload: Workload, container: str | None) -> int:
    return workload.lines.get(container or "", workload.line)


def _sets_resources(workload: Workload, container: str | None) -> bool:
    return any(
        item.name == container and (item.requests, item.limits) != (NO_RESOURCES, NO_RESOURCES)
        for item in workload.pod.containers
    )


def _locate_in_config(texts: Mapping[str, str], settings: Sequence[str]) -> Location:
    """Find the configuration line that sets one of `settings`, which are paths of fields.

    If several lines set the field, return the one that takes precedence. If no line does, return
    line 1 of the first file.
    """
    keys = [key for setting in settings for key in reversed(setting.split("."))]
    for key in sorted(keys, key=lambda key: key == "featureGates"):  # the least specific goes last
        if location := find_last_flag(key, texts) or find_last_key(key, texts):
            return Location(*location)
    return Location(next(iter(texts)), 1)


def _locate_in_template(name: str, kind: str, container: str | None) -> Location:
    """Estimate the line of a Helm template that a finding refers to, without rendering it."""
    lines = _read_or_empty(name).split("\n")
    if container and (line := _resources_line(lines, container)):
        return Location(name, line)
    patterns = [r"\s*resources:"] if container else []
    patterns.append(rf"kind:\s*{re.escape(kind)}\b")
    for pattern in patterns:
        matches = [number for number, text in enumerate(lines, 1) if re.match(pattern, text)]
        if len(matches) == 1:
            return Location(name, matches[0])
    return Location(name, 1)


def _resources_line(lines: list[str], container: str) -> int | None:
    """Return the line of the ``resources`` key that follows a container's ``name`` key."""
    name_key = re.compile(rf"([\s-]*)name:\s*[\"']?{re.escape(container)}[\"']?\s*$")
    column: int | None = None
    for number, text in enumerate(lines, 1):
        if match := name_key.match(text):
            column = len(match[1])
        elif column is not None and text.lstrip()[:2] not in ("", "{{"):
            indent = len(text) - len(text.lstrip())
            if indent == column and text.startswith("resources:", column):
                return number
            column = column if indent >= column else None  # the container has ended
    return None


def _read_or_empty(name: str) -> str:
    try:
        return read_file(name).decode("utf-8", "replace")
    except HostIOError:
        return ""
