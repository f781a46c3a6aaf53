"""A kustomization, with every file that Kustomize would read for it.

An *opened* path is the absolute one that Kustomize opens, which can have symbolic links.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import NamedTuple

from attrs import Factory, define

from memqos.formats.documents import Document
from memqos.formats.fields import list_at
from memqos.manifests.tracing.patches import Patch
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.files.paths import Paths
from memqos.repository.kustomizations.fields import Use, is_component, key_in
from memqos.repository.kustomizations.missing_parts import MissingPart


class Original(NamedTuple):
    """A kustomization file that Kustomize may not get as it is written.

    Attributes:
        file: Its shown path.
        document: Its content, with the edits of a deployer.
        distant_files: The opened path for each of its references to a file in another directory.
        is_edited: Whether the repository lacks the file, or has other content in it.
    """

    file: str
    document: Document
    distant_files: Mapping[str, str]
    is_edited: bool = False

    @property
    def charts(self) -> list[object]:
        """The items of its ``helmCharts``."""
        return list_at(self.document.data, key_in(self.document.data, "helmCharts"))


@define
class Inputs:
    """What a kustomization refers to, directly or through its bases.

    Attributes:
        paths: The real paths of the files and directories.
        manifests: Those of `paths` that are files with resources or patches.
        files: The real path of each file to copy, including kustomizations, by its opened path.
        missing: The opened paths that do not exist, each with its use.
        missing_parts: What was left out, so that the rest can be built. The values are unused.
        linked_bases: The bases that Kustomize reaches through a link, by their opened paths.
        patches: The patches, in the order in which they are applied, by the file and JSON path of
            their entries. Several entries can name one patch file.
        originals: The kustomization files that may have to be rewritten, by their opened paths.
    """

    paths: set[str] = Factory(set)
    manifests: set[str] = Factory(set)
    files: dict[str, str] = Factory(dict)
    missing: set[tuple[str, Use]] = Factory(set)
    missing_parts: dict[MissingPart, None] = Factory(dict)
    linked_bases: dict[str, Kustomization] = Factory(dict)
    patches: dict[tuple[str, str], Patch] = Factory(dict)
    originals: dict[str, Original] = Factory(dict)

    def update(self, other: Inputs) -> None:
        """Add the inputs of a base."""
        self.paths |= other.paths
        self.manifests |= other.manifests
        self.files |= other.files
        self.missing |= other.missing
        self.missing_parts |= other.missing_parts
        self.linked_bases |= other.linked_bases
        self.patches |= other.patches
        self.originals |= other.originals


@define
class Kustomization:
    """A directory that Kustomize can be asked to build.

    Attributes:
        directory: Its shown path.
        real: The real path of that directory.
        root: The real path of its repository.
        file: The shown path of the kustomization file.
        data: The content of that file, as it is built.
        document: The written content with its lines, or None if the file cannot be parsed.
        inputs: What it refers to.
        bases: The bases and components that it lists itself, by their real directories.
        problems: Why it or a base must not be rendered, by message, in the order of discovery.
        distant_files: See `Original`.
        is_listing: Whether memqos has made it, to list the manifests in the directory.
        selection: The `FolderListing.selection`, if it lists only a part of them.
        changes_resources: Whether it or a base does more than list resources.
        needs_helm: Whether it or a base has a Helm chart.
        lists_remote_objects: Whether it lists a remote resource or base itself.
        replaces_sizes: Whether it or one of its components has a replacement for a size.
    """

    directory: str
    real: str
    root: str
    file: str
    data: object = None
    document: Document | None = None
    inputs: Inputs = Factory(Inputs)
    bases: dict[str, Kustomization] = Factory(dict)
    problems: dict[str, Cause] = Factory(dict)
    distant_files: dict[str, str] = Factory(dict)
    is_listing: bool = False
    selection: str = ""
    changes_resources: bool = False
    needs_helm: bool = False
    lists_remote_objects: bool = False
    replaces_sizes: bool = False

    @property
    def extent(self) -> str:
        """What it stands for: the path `real`, or else the selected part of that directory."""
        return self.real + self.selection

    @property
    def listed_paths(self) -> set[str]:
        """The opened paths in its own ``resources``."""
        locations = map(str, list_at(self.data, "resources"))
        return {posixpath.normpath(posixpath.join(self.real, item)) for item in locations}

    @property
    def error(self) -> RenderError | None:
        """The problem to report. A remote base must not excuse an unsafe or invalid file."""
        problems = self.problems
        problem = min(problems, key=lambda item: problems[item] is not Cause.REFUSED, default=None)
        return None if problem is None else RenderError(problem, problems[problem])

    def family(self) -> dict[str, Kustomization]:
        """Return it and its bases at any depth, by their real directories."""
        found, pending = {self.real: self}, [self]
        while pending:
            new = {real: item for real, item in pending.pop().bases.items() if real not in found}
            found |= new
            pending += new.values()
        return found

    def lacks_objects(self, lacking_charts: set[str]) -> bool:
        """Return whether any objects of it or of a base are left out.

        `lacking_charts` are the opened paths of the kustomizations with a chart that is missing.
        """
        has_remote = any(part.has_any_objects for part in self.inputs.missing_parts)
        return has_remote or not lacking_charts.isdisjoint(self.inputs.originals)

    def input_files(self, paths: Paths) -> set[str]:
        """Return its files, as a search names them."""
        return {paths.shown(file, self.directory) for file in self.inputs.files.values()}

    def add_problem(self, message: str, cause: Cause = Cause.REFUSED) -> None:
        """Forbid rendering it."""
        self.problems[message] = cause

    def include(self, base: Kustomization) -> None:
        """Take over what was found in a base."""
        self.bases[base.real] = base
        self.replaces_sizes |= base.replaces_sizes and is_component(base.data)
        self.inputs.update(base.inputs)
        self.problems |= base.problems
        self.changes_resources |= base.changes_resources
        self.needs_helm |= base.needs_helm
