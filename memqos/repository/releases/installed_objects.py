"""Turn Helm's output for a release into the objects that the cluster gets."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.formats.documents import Document
from memqos.formats.fields import lookup, split_path
from memqos.formats.helm_values import Path, value_at, with_value
from memqos.manifests.documents.crds import has_only_crds
from memqos.manifests.documents.objects import iterate_containers
from memqos.manifests.documents.wrong_keys import SIDES
from memqos.manifests.pods.counts import UNKNOWN_COUNT
from memqos.repository.charts.helm_output import MARKER_FILE, SEPARATOR
from memqos.repository.releases.placeholders import has_placeholder


def without_crds(output: bytes) -> bytes:
    """Remove what has only CustomResourceDefinitions from the output of Helm."""
    start, *files = (b"\n" + output.removesuffix(b"\n")).split(SEPARATOR)
    # Helm prints each file in crds/ as it is, so one name can precede several documents.
    kept = (file for file in files if not has_only_crds(SEPARATOR + file))
    return SEPARATOR.join([start, *kept]).removeprefix(b"\n") + b"\n"


class HelmObjects(NamedTuple):
    """The output of Helm, taken apart for Kustomize, which drops the comments.

    Attributes:
        templates: The name in the comment of each of the `texts`.
        texts: What Kustomize gets.
        markers: The documents that only memqos has added.
    """

    templates: Sequence[bytes]
    texts: Sequence[bytes]
    markers: Sequence[bytes]

    @classmethod
    def of(cls, output: bytes) -> HelmObjects:
        """Split the output, without its CustomResourceDefinitions."""
        templates, texts, markers = [], [], []
        for document in (b"\n" + without_crds(output)).split(SEPARATOR)[1:]:
            template, _, text = document.partition(b"\n")
            if template.endswith(MARKER_FILE.encode()):
                markers.append(document)
            else:
                templates.append(template)
                texts.append(text + b"\n")
        return cls(templates, texts, markers)

    def replaced_by(self, edited: Sequence[tuple[int, bytes]]) -> bytes:
        """Return output like that of Helm, given objects and the index of the text of each."""
        documents = [
            b"".join(self.templates[index : index + 1]) + b"\n" + text for index, text in edited
        ]
        return SEPARATOR.join([b"", *documents, *self.markers])


def as_installed(document: Document, namespace: str) -> Document:
    """Give an object the deployer's namespace if it has none, and drop unknown counts.

    Those are numbers of pods or of devices, on which no pod's memory depends.
    """
    data = document.data
    metadata = lookup(data, "metadata")
    if namespace and isinstance(metadata, dict) and not metadata.get("namespace"):
        data = with_value(data, ("metadata", "namespace"), namespace)
    if has_placeholder(lookup(data, "spec", "replicas")):
        data = with_value(data, ("spec", "replicas"), UNKNOWN_COUNT)
    for path in _unknown_device_counts(document.data):
        side = value_at(data, path[:-1])
        data = with_value(data, path[:-1], {key: side[key] for key in side if key != path[-1]})
    return evolve(document, data=data)


def _unknown_device_counts(data: object) -> Iterator[Path]:
    """Yield the path of each request or limit such as ``nvidia.com/gpu`` that is a placeholder."""
    for field, container in iterate_containers(data):
        for side in SIDES:
            amounts = lookup(container, "resources", side)
            for name, amount in amounts.items() if isinstance(amounts, dict) else ():
                if "/" in str(name) and has_placeholder(amount):
                    yield *split_path(field), "resources", side, name
