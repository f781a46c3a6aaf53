"""Follow a rendered object back to its template, its base, or a patch that has changed it.

If memqos rendered a source, its origins and patches are known. If the user did, they are looked up
in `Sources.root`.
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from functools import partial

from attrs import frozen

from memqos.formats.documents import Document
from memqos.formats.fields import lookup, member
from memqos.manifests.documents.objects import iterate_containers
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.workload import Workload
from memqos.manifests.tracing.patches import Patch, trace_patches
from memqos.manifests.tracing.pod_part import PodPart
from memqos.manifests.tracing.release_values import ReleaseValues
from memqos.manifests.tracing.template_lines import estimate_line
from memqos.manifests.tracing.templates import is_named_after
from memqos.reporting.findings import Location, Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.repository.charts.chart import CHART_FILE
from memqos.repository.files.facts import Facts, for_each
from memqos.repository.locations.sources import (
    KustomizationIn,
    MayRead,
    Sources,
    Text,
    object_name,
)


_STDIN = "-"


@frozen
class Origins:
    """Locates objects in the files that they were rendered from."""

    _sources: Sources
    _facts: Facts

    def locate_workload(self, workload: Workload, part: PodPart) -> Location | None:
        """Locate a part of a workload in Helm values, in a patch, or in its origin."""
        origin = self._find_origin(workload)
        if origin is None:
            if workload.origin and workload.source == _STDIN:
                return Location(self._below_root(workload.origin), 1)  # `notes` says why.
            return None
        # The templates of a packaged dependency are in an archive, so its origin is the chart.
        if posixpath.basename(origin) == CHART_FILE:
            fields = part.changed_fields or part.override_fields
            return self._locate_in_values(origin, workload.pod, fields[0])

        definition = _find_definition(self._documents_in(origin), workload.pod)
        name_in_origin = part.container
        if part.container and (kustomization := self._kustomization_file(workload.source)):
            patches = self._patches_of(workload.source)
            trace = trace_patches(
                workload, part.container, part.override_fields, definition, patches
            )
            if not trace.is_from_base():
                return trace.find_patch() or Location(kustomization, 1)
            name_in_origin = trace.name_in_base

        if definition is None:
            return self._locate_in_template(origin, workload.pod, part.container)
        return Location(origin, _container_line(definition, name_in_origin, part.manifest_field))

    def locate_block(self, block: ResourcesBlock, field_path: str) -> Location | None:
        """Locate a field of a subject without a pod in its origin."""
        origin = self._find_origin(block)
        if origin is None or block.owner is None:
            return None
        definition = _find_definition(self._documents_in(origin), block.owner)
        if definition is None:
            return self._locate_in_template(origin, block.owner, container=None)
        return Location(origin, definition.locate(f"$.{field_path}"))

    def locate_in_post_renderer(
        self, workload: Workload, part: PodPart, release: ReleaseValues
    ) -> Location | None:
        """Return where a patch of a release has set a size, if one has."""
        patches, name = self._patches_of(workload.source), part.container
        if not (patches and name):
            return None
        patch = trace_patches(workload, name, part.override_fields, None, patches).find_patch()
        if patch is None:
            return None
        exact = trace_patches(workload, name, part.changed_fields, None, patches).find_patch()
        # Baselines store the file, so only the line may depend on the fix.
        return exact if exact and exact.file == patch.file else release.start_in(patch.file)

    def notes(self) -> list[Note]:
        """Explain why findings about piped manifests cannot point to their files."""
        notes, root = [], self._sources.root
        piped = [item for item in self._sources.workloads.values() if item.source == _STDIN]
        for workload, origin in zip(piped, for_each(self._find_origin, piped), strict=True):
            if workload.origin and origin is None:
                message = f"{workload.origin} is not in {root}, so findings have no line numbers"
                notes.append(Note(message, MissingInput.SOURCE_DIRECTORY))
                break
        if not all(workload.origin for workload in piped):
            message = (
                "findings have no file names because the manifests come from standard input; "
                "with kustomize, set buildMetadata: [originAnnotations]"
            )
            notes.append(Note(message))
        return notes

    def _find_origin(self, item: Workload | ResourcesBlock) -> str | None:
        """Return the path of an object's origin, or None if it has none that memqos may read."""
        if not item.origin:
            return None
        if self._sources.is_rendered_by_memqos(item.source):
            return item.origin  # It was checked when the output was read.
        # Helm writes "shop/templates/web.yaml", where shop is the chart's name and no directory.
        _, _, without_chart_name = item.origin.partition("/")
        for name in (item.origin, without_chart_name):
            path = self._below_root(name)
            # A hostile manifest can name any file.
            if self._facts[MayRead(path, self._sources.root)]:
                return path
        return None

    def _kustomization_file(self, source: str) -> str | None:
        if self._sources.is_rendered_by_memqos(source):
            return self._sources.kustomizations.get(source)
        kustomization = self._facts[KustomizationIn(self._sources.root)]
        return kustomization.file if kustomization.document else None

    def _patches_of(self, source: str) -> list[tuple[Patch, Document]]:
        """Return each document of each patch, in the order in which Kustomize applies them."""
        if self._sources.is_rendered_by_memqos(source):
            patches = self._sources.patches[source]
        else:
            kustomization = self._facts[KustomizationIn(self._sources.root)]
            patches = list(kustomization.inputs.patches.values())
        contents = for_each(partial(self._sources.documents.in_patch, facts=self._facts), patches)
        return [
            (patch, document)
            for patch, documents in zip(patches, contents, strict=True)
            for document in documents
        ]

    def _locate_in_values(self, chart_file: str, pod: Pod, field_path: str) -> Location:
        """Find where a chart's values would set a field for a pod of one of its dependencies."""
        directory = posixpath.dirname(chart_file)
        values_file = posixpath.join(directory, "values.yaml")
        if not self._facts[MayRead(values_file, directory)]:
            return Location(chart_file, 1)
        for document in self._documents_in(values_file):
            # The values of a dependency are below its name, such as "db" for the pod "shop-db".
            sections = map(str, document.data) if isinstance(document.data, dict) else ()
            matches = [section for section in sections if is_named_after(pod.name, section)]
            if section := max(matches, key=len, default=None):
                json_path = f"{member('$', section)}.{field_path}"
                return Location(values_file, document.locate(json_path))
        return Location(values_file, 1)

    def _locate_in_template(self, file: str, pod: Pod, container: str | None) -> Location:
        template = self._facts[Text(file)]
        return Location(file, estimate_line(template, _kind_without_group(pod), container))

    def _documents_in(self, file: str) -> Sequence[Document]:
        return self._sources.documents.in_file(file, self._facts)

    def _below_root(self, name: str) -> str:
        return posixpath.normpath(posixpath.join(self._sources.root, name))


def _find_definition(documents: Sequence[Document], pod: Pod) -> Document | None:
    """Find a rendered object in its origin. Kustomize may have added a name prefix or suffix."""
    kind = _kind_without_group(pod)
    same_kind = [item for item in documents if lookup(item.data, "kind") == kind]
    matches = [item for item in same_kind if object_name(item) in pod.name]
    # prod-webhook contains both web and webhook, so the longest match wins.
    return max(matches, key=lambda item: len(object_name(item)), default=None)


def _container_line(definition: Document, name: str | None, field_path: str) -> int:
    """Return the line of a container's field, or else the first line of the workload."""
    for json_path, container in iterate_containers(definition.data):
        if container.get("name") == name:
            return definition.locate(f"{json_path}.{field_path}") or definition.line
    return definition.line


def _kind_without_group(pod: Pod) -> str:
    return pod.kind.partition(".")[0]
