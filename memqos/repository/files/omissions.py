"""Count the files and documents of a directory that are not manifests."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import batched

from attrs import Factory, define

from memqos.base.wording import counted, format_names
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report


# A terminal truncates long messages, so a complete list is split into several notes.
_NAMES_PER_NOTE = 5


@define
class Omissions:
    """What the search of a directory has left out.

    Attributes:
        documents: The file of each document that is not a Kubernetes object.
        files: The files that are not manifests.
        unparsed: The files that cannot be parsed, and do not resemble manifests.
        marked: The manifests that have a mark which tells Argo CD to skip them.
        kustomizations: The kustomization files that were not applied.
    """

    documents: list[str] = Factory(list)
    files: list[str] = Factory(list)
    unparsed: list[str] = Factory(list)
    marked: list[str] = Factory(list)
    kustomizations: list[str] = Factory(list)

    def report(self, *, verbose: bool = False) -> Report:
        """Return `ManifestSet.omitted`. With `verbose`, it names all `unparsed` files."""
        notes, skipped = [], []
        if self.documents:
            documents = counted(len(self.documents), "document")
            files = format_names(set(self.documents))
            message = f"skipped {documents} without a Kubernetes object in {files}"
            notes.append(Note(message, is_detail=True))
        if self.files:
            message = (
                f"skipped {counted(len(self.files), 'file')} without Kubernetes "
                f"manifests: {format_names(self.files)}"
            )
            notes.append(Note(message, skipped=(len(self.files), "file"), is_detail=True))
        label = "skipped files that cannot be parsed"
        notes += list_paths(label, "unparsable file", self.unparsed, complete=verbose)
        label = "skipped files that are marked with +argocd:skip-file-rendering"
        notes += list_paths(label, None, self.marked, complete=verbose)
        if self.kustomizations:
            files = format_names(self.kustomizations)
            notes.append(
                Note(
                    f"the kustomization in {files} was not applied; pass the output of "
                    "'kustomize build' instead"
                )
            )
            skipped.append(SkippedCheck("kustomizations", MissingInput.RENDERED_MANIFESTS))
        return Report(skipped=skipped, notes=notes)


def list_paths(
    label: str, noun: str | None, paths: Iterable[str], *, complete: bool
) -> Iterator[Note]:
    """Yield the notes that name the first few skipped paths, or all of them.

    With a `noun`, brief output may count the paths instead of naming them.
    """
    names = sorted(paths)
    size = _NAMES_PER_NOTE if complete else len(names) or 1
    for part in batched(names, size, strict=False):
        skipped = (len(part), noun) if noun else None
        yield Note(f"{label}: {format_names(part, _NAMES_PER_NOTE)}", skipped=skipped)
