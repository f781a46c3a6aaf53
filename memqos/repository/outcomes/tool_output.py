"""Hold what Helm or Kustomize has printed for a target, and parse it into documents."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from memqos.errors import MemqosError
from memqos.formats.documents import Document
from memqos.manifests.documents.crds import without_schemas
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.helm_output import helm_documents
from memqos.repository.kustomizations.kustomize_output import kustomize_documents
from memqos.repository.kustomizations.missing_parts import MissingPart
from memqos.repository.kustomizations.patched_objects import PatchedObjects
from memqos.repository.releases.installed_objects import as_installed, without_crds
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Target


class ToolOutput(NamedTuple):
    """What a tool has printed.

    Attributes:
        text: The objects.
        files: The files in a chart that it may name as sources.
        charts: The result for each of the `Target.charts`.
        with_switches_off: What Helm prints if the placeholders that can be switches are false.
        before_patches: What Helm has printed, if Kustomize has then made `text` from it.
        missing: What patches state about the objects that `text` lacks.
        missing_keys: What its objects lack, because generators merge into missing ones.
    """

    text: bytes
    files: frozenset[str] = frozenset()
    charts: Sequence[ToolOutput | MemqosError | None] = ()
    with_switches_off: bytes | None = None
    before_patches: bytes | None = None
    missing: PatchedObjects = PatchedObjects()
    missing_keys: Sequence[MissingPart] = ()


def documents_of(target: Target, output: ToolOutput, inventory: Inventory) -> Iterator[Document]:
    """Parse the output of a target. `Document.template` names the source of each document."""
    source = target.tool_input
    if not isinstance(source, Chart):
        text = without_schemas(output.text)
        documents = kustomize_documents(source, text, inventory.paths, target.file)
        namespace = target.default_namespace
        yield from (
            as_installed(item, namespace) if target.deployment else item for item in documents
        )
    elif source.installation is None:
        yield from helm_documents(without_schemas(output.text), source, output.files, target.file)
    else:
        text = without_crds(output.text)
        for document in helm_documents(text, source, output.files, target.file):
            yield as_installed(document, source.installation.namespace)
