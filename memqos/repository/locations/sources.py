"""What is known about the files behind the workloads, and the questions for the rest.

A workload's *source* is what memqos read: a file, standard input, or a chart or kustomization that
memqos rendered. Its *origin* is the template or base file that Helm or Kustomize made it from.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from attrs import Factory, field, frozen

from memqos.errors import InputError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.fields import lookup
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.pods.workload import Workload
from memqos.manifests.tracing.patches import Patch
from memqos.manifests.tracing.release_values import ReleaseValues
from memqos.repository.files.facts import Facts, Question
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.review.scan import Scan


@frozen
class Text(Question[str]):
    """Asks for the text of a file that memqos may read. That of an unreadable one is empty."""

    path: str


@frozen
class MayRead(Question[bool]):
    """Asks whether a path leads to a regular file in the repository that has `directory`."""

    path: str
    directory: str


@frozen
class KustomizationIn(Question[Kustomization]):
    """Asks for the kustomization of a directory. It has no document if there is none."""

    directory: str


@frozen
class DocumentCache:
    """Parses each file and inline patch once. One that is unreadable has no documents."""

    _by_file: dict[str, list[Document]] = Factory(dict)
    _by_text: dict[str, list[Document]] = Factory(dict)

    def in_file(self, file: str, facts: Facts) -> Sequence[Document]:
        """Return the documents of a file that memqos may read."""
        if file not in self._by_file:
            self._by_file[file] = _parse_or_empty(facts[Text(file)])
        return self._by_file[file]

    def in_patch(self, patch: Patch, facts: Facts) -> Sequence[Document]:
        """Return the documents of a patch file or an inline patch."""
        if patch.text is None:
            return self.in_file(patch.location.file, facts)
        if patch.text not in self._by_text:
            self._by_text[patch.text] = _parse_or_empty(patch.text)
        return self._by_text[patch.text]


@frozen(kw_only=True)
class Sources:
    """The subjects of findings, and the input files that they come from.

    Attributes:
        workloads: The workloads by ``Kind/namespace/name``, parsed with line numbers.
        amounts: A ``resources`` block of each subject that has no pod, such as a custom resource.
        config: The text of each kubelet configuration file, in merge order.
        current_config: The same for the current configuration, if `config` is a proposed one.
        patches: The patches of each source that memqos rendered, even if it has none.
        kustomizations: The file of each of those sources that is a kustomization.
        releases: Where each of those sources that is a release is written.
        source_files: The files that each of those sources was rendered from.
        root: If the user rendered the manifests, the directory of the chart or kustomization.
        documents: The files that are parsed so far.
    """

    workloads: Mapping[str, Workload] = field(factory=dict)
    amounts: Mapping[str, ResourcesBlock] = field(factory=dict)
    config: Mapping[str, str] = field(factory=dict)
    current_config: Mapping[str, str] = field(factory=dict)
    patches: Mapping[str, Sequence[Patch]] = field(factory=dict)
    kustomizations: Mapping[str, str] = field(factory=dict)
    releases: Mapping[str, ReleaseValues] = field(factory=dict)
    source_files: Mapping[str, Collection[str]] = field(factory=dict)
    root: str = "."
    documents: DocumentCache = field(factory=DocumentCache, repr=False, eq=False)

    @classmethod
    def from_scan(cls, scan: Scan) -> Sources:
        """Return the sources of the workloads of all targets."""
        targets = scan.targets.values()
        parsed = {file: items for file, items in scan.documents.items() if items}
        return cls(
            workloads={path: item for each in targets for path, item in each.definitions.items()},
            patches={item.name: item.patches for item in scan.rendered},
            kustomizations={item.name: item.file for item in scan.rendered if item.chart is None},
            releases={name: item.release for name, item in scan.targets.items() if item.release},
            source_files={name: item.source_files for name, item in scan.targets.items()},
            documents=DocumentCache(parsed),
        )

    def is_rendered_by_memqos(self, source: str) -> bool:
        """Return whether a source is a chart or a kustomization, and no file or pipe."""
        return source in self.patches  # Each rendered source has an entry, even without patches.


def object_name(document: Document) -> str:
    """Return the name of the object in a document, or an empty string."""
    return str(lookup(document.data, "metadata", "name") or "")


def _parse_or_empty(text: str) -> list[Document]:
    try:
        return parse_documents(text.encode("utf-8", "replace"), "source")
    except InputError:  # A Helm template is usually not YAML.
        return []
