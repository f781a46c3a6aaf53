"""Trace each object in the output of Kustomize to its file."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from attrs import evolve

from memqos.formats.documents import Document, iterate_output
from memqos.manifests.pods.workload import pop_origin
from memqos.repository.files.paths import Paths
from memqos.repository.kustomizations.model import Kustomization


#: The directory that stands for the repository in the copy that a tool gets.
COPY = "repository"
#: Beside a kustomization in that copy, this has the files that it loads from other directories.
NEAR_FILES = ".memqos/files"
#: Likewise, this has a directory for the output of each Helm chart.
CHART_OUTPUTS = ".memqos/charts"


def split_objects(output: bytes) -> list[bytes]:
    """Return the text of each object. Kustomize indents any other line that starts with dashes."""
    return [text + b"\n" for text in output.removesuffix(b"\n").split(b"\n---\n") if text]


def kustomize_documents(
    source: Kustomization, output: bytes, paths: Paths, fallback: str
) -> Iterator[Document]:
    """Parse output with origin annotations. `Document.template` is the source, or `fallback`."""
    for document in iterate_output(output, "kustomize", allow_repeated_keys=False):
        origin = pop_origin(document.data) or ""
        path = origin.removeprefix(f"{COPY}/").rpartition(f"{NEAR_FILES}/")[2]
        opened = posixpath.normpath(posixpath.join(source.root, path))
        # A kustomization can forge the annotation, and memqos later opens the file to find lines.
        is_input = source.inputs.files.get(opened) in source.inputs.paths
        file = paths.shown(opened, source.directory) if is_input else fallback
        yield evolve(document, template=file)
