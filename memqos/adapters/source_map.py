"""Map findings to source lines in manifests, Helm charts, kustomizations and kubelet config.

A workload's *source* is what memqos read: a file, ``-`` for standard input, or a chart or
kustomization that memqos rendered. Its *origin* is the template or base that Helm or kustomize
made it from. The user must edit the origin or a patch, and not the rendered output.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property

from attrs import evolve, field, frozen

from memqos.adapters.fs.files import read_file
from memqos.adapters.node.kubelet.setting_lines import find_last_flag, find_last_key
from memqos.adapters.repository.boundary import is_file_inside, repository_root
from memqos.adapters.repository.helm import CHART_FILE
from memqos.adapters.repository.kustomize_loader import Kustomization, KustomizationLoader
from memqos.adapters.repository.scan import Scan
from memqos.errors import HostIOError, InputError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.fields import lookup, member
from memqos.manifests.amounts import ResourcesBlock, is_misplaced_amount
from memqos.manifests.chart import is_named_after
from memqos.manifests.kustomization import iterate_containers
from memqos.manifests.patches import Patch, PatchTrace
from memqos.manifests.pod import Pod
from memqos.manifests.workload import MEMORY_REQUEST, Workload
from memqos.memory_qos.plan.pod_edits import container_to_edit
from memqos.reporting.advice import MissingInput
from memqos.reporting.findings import Finding, Location, Note, Report, expand_findings
from memqos.reporting.rules.memory_qos import INIT_PEAK, REQUEST_ABOVE_ALLOCATABLE


# Matches the end of "containers[app].resources.requests.memory".
_AMOUNT_FIELD = re.compile(r"resources\.(requests|limits)\.(cpu|memory)$")
_MEMORY_FIELDS = (MEMORY_REQUEST, "resources.limits.memory")


@frozen(kw_only=True, slots=False)
class SourceMap:
    """A lookup from the subjects of findings to lines in the input files.

    Attributes:
        workloads: The workloads by ``Kind/namespace/name``, parsed with line numbers.
        amounts: A mapping of each other object that states amounts, by `Finding.pod`.
        config: The text of each kubelet configuration file, in merge order.
        current_config: The same for the current configuration, if `config` is a proposed one.
        patches: The patches of each target that memqos rendered, by `Workload.source`.
        kustomizations: The file of each of those targets that is a kustomization.
        root: The directory that the paths in other Helm and kustomize output are relative to.
        documents: The content of each source file that has been parsed.
    """

    workloads: Mapping[str, Workload] = field(factory=dict)
    amounts: Mapping[str, ResourcesBlock] = field(factory=dict)
    config: Mapping[str, str] = field(factory=dict)
    current_config: Mapping[str, str] = field(factory=dict)
    patches: Mapping[str, Sequence[Patch]] = field(factory=dict)
    kustomizations: Mapping[str, str] = field(factory=dict)
    root: str = "."
    documents: dict[str, list[Document]] = field(factory=dict, repr=False, eq=False)
    _inline_patches: dict[str, list[Document]] = field(factory=dict, init=False, eq=False)

    @classmethod
    def from_scan(cls, scan: Scan) -> SourceMap:
        """Return the lookup for the workloads of all targets."""
        targets = scan.targets.values()
        return cls(
            workloads={path: item for each in targets for path, item in each.definitions.items()},
            patches=scan.patches,
            kustomizations={
                name: item.file for name, item in scan.record.targets.items() if not item.is_chart
            },
            documents={file: items for file, items in scan.documents.items() if items},
        )

    def add_locations(self, report: Report) -> Report:
        """Return the report with the location of each finding filled in."""
        findings = expand_findings(report.findings)
        located = [evolve(item, location=self.locate(item)) for item in findings]
        return evolve(report, findings=located)

    def locate(self, finding: Finding) -> Location | None:
        """Return the line to change for a finding, or None if it is unknown."""
        workload = self.workloads.get(finding.pod or "")
        if workload is None and (stated := self.amounts.get(finding.pod or "")):
            # The subject has requests or limits but no pod, as a custom resource does.
            return (
                self._locate_field(stated, finding) or finding.location or Location(stated.source)
            )
        if finding.location and not _is_in_rendered_output(finding.location, workload):
            return finding.location
        fields = [name for edit in finding.advice.edits for name in edit.fields]
        is_current = finding.evidence.get("config") == "current"
        config = self.current_config if is_current else self.config
        if is_current and not config:  # from a node or a pipe; the proposed file is not at fault
            return None
        if finding.pod is None and config:
            return _locate_in_config(config, [*filter(None, [finding.setting]), *fields])
        # A pod-level finding points at the container that its fix changes.
        container = finding.container or container_to_edit(finding)
        amounts = _amount_fields([finding.evidence.get("field", ""), *fields])
        is_large_request = finding.rule in (REQUEST_ABOVE_ALLOCATABLE, INIT_PEAK)
        key = MEMORY_REQUEST if is_large_request else "resources"
        return self.locate_pod(finding.pod, container, amounts, key)

    def locate_pod(
        self,
        pod: str | None,
        container: str | None = None,
        fields: Sequence[str] = _MEMORY_FIELDS,
        key: str = "resources",
    ) -> Location | None:
        """Return the file and line that define a pod or container.

        If `pod` is None, return line 1 of the first kubelet configuration file. In a patch, return
        the line of the first of the container's `fields` that it sets. In a manifest, return the
        line of its `key`; see `Workload.lines`.
        """
        if pod is None:
            return Location(next(iter(self.config)), 1) if self.config else None
        workload = self.workloads.get(pod)
        if workload is None:
            return None
        if workload.origin is None:
            return Location(workload.source, _line(workload, container, key))
        origin = self._resolve(workload)
        if self._may_read(origin, workload.source):
            return self._locate_in_sources(workload, origin, container, fields, key)
        if workload.source == "-":
            return Location(origin, 1)
        return Location(workload.source, _line(workload, container, key))

    def locate_subjects(self, pods: Iterable[str | None]) -> dict[str, Location | None]:
        """Return where the node's configuration and each pod are defined, by name."""
        return {pod or "node": self.locate_pod(pod) for pod in dict.fromkeys([None, *pods])}

    def _locate_field(self, stated: ResourcesBlock, finding: Finding) -> Location | None:
        """Find the field of a finding in the file that its custom resource was rendered from."""
        origin = self._resolve(stated)
        if not (stated.origin and stated.owner) or not self._may_read(origin, stated.source):
            return None
        original = _nearest_name(self._read(origin), stated.owner)
        if original is None:
            return _locate_in_template(origin, stated.owner.kind.partition(".")[0], None)
        return Location(origin, original.locate(f"$.{finding.evidence.get('field', '')}"))

    def _locate_in_sources(
        self,
        workload: Workload,
        origin: str,
        container: str | None,
        fields: Sequence[str],
        key: str,
    ) -> Location:
        """Find the last patch that sets one of a container's `fields`, or else its definition."""
        pod = workload.pod
        if os.path.basename(origin) == CHART_FILE:
            return self._locate_dependency(origin, pod, fields[0])
        original = _nearest_name(self._read(origin), pod)
        old_name = container
        if container and (kustomization := self._kustomization_file(workload)):
            patches = [
                (patch, document)
                for patch in self._patches(workload)
                for document in self._patch_documents(patch)
            ]
            trace = PatchTrace(workload, container, fields, original, patches)
            if not trace.is_from_base():
                return trace.find_patch() or Location(kustomization, 1)
            old_name = trace.name_in_base
        if original is None:
            return _locate_in_template(origin, pod.kind.partition(".")[0], container)
        return Location(origin, _container_line(original, old_name, key) or original.line)

    def _locate_dependency(self, chart_file: str, pod: Pod, field: str) -> Location:
        """Find where a chart's values would set a field for a pod of a packaged dependency."""
        directory = os.path.dirname(chart_file)
        file = os.path.join(directory, "values.yaml")
        if not is_file_inside(file, repository_root(directory)):
            return Location(chart_file, 1)
        for document in self._read(file):
            keys = map(str, document.data) if isinstance(document.data, dict) else ()
            names = [key for key in keys if is_named_after(pod.name, key)]
            if name := max(names, key=len, default=None):
                return Location(file, document.locate(f"{member('$', name)}.{field}"))
        return Location(file, 1)

    def _is_rendered_by_memqos(self, source: str) -> bool:
        return source in self.patches  # Such a target has an entry even if it has no patches.

    def _patches(self, workload: Workload) -> Sequence[Patch]:
        if self._is_rendered_by_memqos(workload.source):
            return self.patches[workload.source]
        return tuple(self._piped_kustomization.inputs.patches.values())

    def _kustomization_file(self, workload: Workload) -> str | None:
        if self._is_rendered_by_memqos(workload.source):
            return self.kustomizations.get(workload.source)
        piped = self._piped_kustomization
        return piped.file if piped.document else None

    @cached_property
    def _piped_kustomization(self) -> Kustomization:
        return KustomizationLoader(self._repository).load(self.root)

    @cached_property
    def _repository(self) -> str:
        return repository_root(self.root)

    def _patch_documents(self, patch: Patch) -> Sequence[Document]:
        if patch.text is None:
            return self._read(patch.location.file)
        if patch.text not in self._inline_patches:
            self._inline_patches[patch.text] = _parse(patch.text)
        return self._inline_patches[patch.text]

    def _read(self, name: str) -> Sequence[Document]:
        if name not in self.documents:
            self.documents[name] = _parse(_read_or_empty(name))
        return self.documents[name]

    def notes(self) -> Iterator[Note]:
        """Explain why findings cannot point to their source files."""
        piped = (item for item in self.workloads.values() if item.source == "-" and item.origin)
        missing = (item.origin for item in piped if not self._may_read(self._resolve(item), "-"))
        if name := next(missing, None):
            message = f"{name} is not in {self.root}, so findings have no line numbers"
            yield Note(message, MissingInput.SOURCE_DIRECTORY)
        if any(item.source == "-" and not item.origin for item in self.workloads.values()):
            yield Note(
                "findings have no file names because the manifests come from standard input; "
                "with kustomize, set buildMetadata: [originAnnotations]"
            )

    def _resolve(self, workload: Workload | ResourcesBlock) -> str:
        """Return the path of the file that a workload was rendered from.

        In output that memqos did not render, the origin is relative to `root`. If that file does
        not exist, try again without the first directory, which in Helm output is the chart's name.
        """
        name = workload.origin or ""
        if self._is_rendered_by_memqos(workload.source):
            return name
        candidates = [os.path.normpath(os.path.join(self.root, name))]
        candidates.append(os.path.normpath(os.path.join(self.root, name.partition("/")[2])))
        found = (path for path in candidates if self._may_read(path, workload.source))
        return next(found, candidates[0])

    def _may_read(self, origin: str, source: str) -> bool:
        """Return whether an origin is a file in the repository. A manifest can name any file."""
        # The renderers have checked the origins in their output.
        return self._is_rendered_by_memqos(source) or is_file_inside(origin, self._repository)


def _is_in_rendered_output(location: Location, workload: Workload | None) -> bool:
    if workload is None or workload.origin is None:
        return False
    return location.file == workload.source


def _amount_fields(paths: Iterable[str]) -> Sequence[str]:
    """Return the first request or limit that `paths` name, followed by its counterpart."""
    for path in paths:
        if match := _AMOUNT_FIELD.search(path):
            other = "limits" if match[1] == "requests" else "requests"
            return match[0], f"resources.{other}.{match[2]}"
        if is_misplaced_amount(path):
            return [path[path.rindex("resources.") :]]
    return _MEMORY_FIELDS


def _line(workload: Workload, container: str | None, key: str) -> int:
    return workload.lines.get((container or "", key), workload.line)


def _parse(text: str) -> list[Document]:
    try:
        return parse_documents(text.encode("utf-8", "replace"), "source")
    except InputError:  # a template
        return []


def _name(document: Document) -> str:
    return str(lookup(document.data, "metadata", "name") or "")


def _kind(document: Document) -> object:
    return lookup(document.data, "kind")


def _nearest_name(documents: Sequence[Document], pod: Pod) -> Document | None:
    """Find an object in its source file, allowing for a kustomize name prefix or suffix."""
    kind = pod.kind.partition(".")[0]
    matches = [item for item in documents if _kind(item) == kind and _name(item) in pod.name]
    # prod-webhook contains both web and webhook, so the longest match wins.
    return max(matches, key=lambda item: len(_name(item)), default=None)


def _container_line(document: Document, container: str | None, key: str) -> int | None:
    """Return the line of a container's field in a workload."""
    for path, item in iterate_containers(document.data):
        if item.get("name") == container:
            return document.locate(f"{path}.{key}")
    return None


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
    # Several workloads in a template can have a container of that name.
    if container and len(found := list(_resources_lines(lines, container))) == 1:
        return Location(name, found[0])
    # Otherwise use the only "resources:" line, or else the only line like "kind: Deployment".
    patterns = [r"\s*resources:"] if container else []
    patterns.append(rf"kind:\s*{re.escape(kind)}\b")
    for pattern in patterns:
        matches = [number for number, text in enumerate(lines, 1) if re.match(pattern, text)]
        if len(matches) == 1:
            return Location(name, matches[0])
    return Location(name, 1)


def _resources_lines(lines: list[str], container: str) -> Iterator[int]:
    """Yield the line of the first ``resources`` key after each ``name`` key of a container."""
    # Matches "  - name: app", and captures what comes before the key.
    name_key = re.compile(rf"([\s-]*)name:\s*[\"']?{re.escape(container)}[\"']?\s*$")
    column: int | None = None
    for number, text in enumerate(lines, 1):
        if match := name_key.match(text):
            column = len(match[1])
        elif column is not None and text.lstrip()[:2] not in ("", "{{"):
            indent = len(text) - len(text.lstrip())
            if indent == column and text.startswith("resources:", column):
                yield number
                column = None
            elif indent < column:  # the container has ended
                column = None


def _read_or_empty(name: str) -> str:
    try:
        return read_file(name).decode("utf-8", "replace")
    except HostIOError:
        return ""
