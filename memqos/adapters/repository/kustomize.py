"""Check and render kustomizations."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from io import BytesIO
from threading import Event
from typing import Any, NamedTuple

from attrs import Factory, define, evolve

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import is_file_inside, is_inside, require_inside
from memqos.adapters.repository.tools import find_tool, run_tool
from memqos.adapters.repository.workspace import COPY, Workspace, open_workspace
from memqos.errors import InputError, MemqosError, redact_urls
from memqos.formats.documents import Document, iterate_documents, parse_documents
from memqos.manifests.kustomization import (
    KUSTOMIZATIONS,
    Reference,
    Use,
    forward_to,
    inline_patches,
    is_empty,
    is_inline,
    is_remote,
    only_lists_resources,
    plugin_references,
    references,
    replaceable_files,
)
from memqos.manifests.rendering import (
    PIPE_TO_PLAN,
    Cause,
    RenderError,
    build_command,
    is_template_error,
)
from memqos.manifests.workload import pop_origin
from memqos.reporting.findings import Location


_MAX_DEPTH = 50
# memqos can drop a byte order mark, and Kustomize takes the others for line breaks even in JSON.
_AMBIGUOUS_CHARACTER = "[\ufeff\x85\u2028\u2029]"
# An error of Kustomize repeats this for each base on the way to its cause.
_ACCUMULATING = (
    r"accumulating resources: accumulation err='accumulating resources from '[^']*': "
    r"'[^']*' must resolve to a file': (recursed accumulation of path '[^']*': )?"
)


class Patch(NamedTuple):
    """A patch file or an inline patch.

    Attributes:
        location: The file. For an inline patch, the kustomization and the line of its key.
        selector: The ``target`` of its entry.
        text: An inline patch, or None for a file.
        is_block: Whether `text` is a literal block, whose lines follow `location`.
    """

    location: Location
    selector: Mapping[str, Any]
    text: str | None = None
    is_block: bool = False

    def locate(self, line: int) -> Location:
        """Return where a line of the patch is written."""
        if self.text is not None and not self.is_block:
            return self.location
        return Location(self.location.file, (self.location.line or 0) + line)


@define
class Kustomization:
    """A kustomization with everything that it refers to, directly or through its bases.

    Attributes:
        directory: Its directory.
        root: The real path of its repository.
        file: The kustomization file.
        data: The content of that file.
        document: That content with its lines, or None if the file cannot be parsed.
        paths: The real paths of the files and directories that it refers to.
        files: The real path of each file that Kustomize needs, by the path that it opens.
        missing: The paths that it refers to but that do not exist, each with its use.
        linked_bases: The bases that Kustomize reaches through a link, by the path that it opens.
        patches: Its patches and those of its bases, in the order in which they are applied.
        manifests: The real paths of the resources and patches among its files.
        problems: Why it must not be rendered. A problem has a cause unless it is a fault or a
            threat.
        changes_resources: Whether it or a base does more than list resources.
    """

    directory: str
    root: str
    file: str
    data: object = None
    document: Document | None = None
    paths: set[str] = Factory(set)
    files: dict[str, str] = Factory(dict)
    missing: set[tuple[str, Use]] = Factory(set)
    linked_bases: dict[str, Kustomization] = Factory(dict)
    patches: dict[Location, Patch] = Factory(dict)
    manifests: set[str] = Factory(set)
    problems: dict[str, Cause | None] = Factory(dict)
    changes_resources: bool = False

    @property
    def name(self) -> str:
        """The name of the target."""
        return self.directory

    def render(self, stop: Event) -> bytes:
        """Return the output of ``kustomize build`` for a copy, with the origin of each object.

        Raises:
            RenderError: It needs a download or is a template, or Kustomize rejects it.
            MemqosError: The kustomization is unsafe or invalid, Kustomize is missing, or `stop`
                was set.
        """
        self._refuse(self.problems)
        if is_empty(self.data):  # Kustomize would report an error.
            return b""
        with open_workspace(self.root, stop) as workspace:
            directory = self._copy(workspace)
            # Kustomize can still follow ".." and URLs, so check the files that it will see.
            problems = KustomizationLoader(workspace.copy).load(directory).problems
            self._refuse({text.replace(workspace.copy + os.sep, ""): None for text in problems})
            # An overlay outside the copy requests the origins, so that no file changes.
            base = os.path.relpath(directory, workspace.scratch)
            wrapper = {"resources": [base], "buildMetadata": ["originAnnotations"]}
            wrapper_file = os.path.join(workspace.scratch, KUSTOMIZATIONS[0])
            with open(wrapper_file, "w", encoding="utf-8") as file:
                json.dump(wrapper, file, ensure_ascii=False)
            program = find_tool("kustomize", "kubectl")
            verb = "build" if os.path.basename(program) == "kustomize" else "kustomize"
            noise = f"{_ACCUMULATING}|{re.escape(workspace.copy + os.sep)}"
            return run_tool([program, verb, "."], workspace.scratch, stop, noise=noise)

    def _refuse(self, problems: Mapping[str, Cause | None]) -> None:
        """Raise an error for the first of the most serious problems, if there is one."""
        if problems:
            problem = min(problems, key=lambda text: problems[text] is not None)
            build = build_command(self.directory)
            message = f"{problem}; if you trust it, run {build} and {PIPE_TO_PLAN}"
            cause = problems[problem]
            raise InputError(message) if cause is None else RenderError(message, cause)

    def _copy(self, workspace: Workspace) -> str:
        """Copy the files that it refers to, and return its directory in the copy."""
        for path, real in self.files.items():
            workspace.add_file(path, real)
        # A base stays in its real directory, because Kustomize resolves its paths from there.
        for path, base in self.linked_bases.items():
            location = os.path.relpath(os.path.realpath(base.directory), path)
            text = json.dumps(forward_to(location, base.data), ensure_ascii=False)
            workspace.add_text(os.path.join(path, KUSTOMIZATIONS[0]), text)
        for path in replaceable_files(self.missing):
            workspace.add_text(path, "")
        return workspace.locate(os.path.realpath(self.directory))

    def documents(self, output: bytes) -> Iterator[Document]:
        """Parse the rendered output. `Document.template` is the path of the source file."""
        for document in iterate_documents(BytesIO(output), "the output of kustomize"):
            source = self.file
            if origin := pop_origin(document.data):
                source = self.shown(os.path.join(self.root, origin.removeprefix(f"{COPY}/")))
            # A kustomization can forge the annotation, and the source is read to find lines.
            if not is_file_inside(source, self.root) or os.path.realpath(source) not in self.paths:
                source = self.file
            yield evolve(document, template=source)

    def shown(self, path: str) -> str:
        """Return a path in the style of `directory`: absolute or relative."""
        return os.path.abspath(path) if os.path.isabs(self.directory) else os.path.relpath(path)


@define
class KustomizationLoader:
    """Loads the kustomizations of the repository at `root`, each of them once."""

    root: str
    _loaded: dict[str, Kustomization] = Factory(dict)
    _loading: list[str] = Factory(list)

    def load(self, directory: str) -> Kustomization:
        """Follow the references of a directory's kustomization. Errors become its `problems`."""
        real = os.path.realpath(directory)
        if real not in self._loaded:
            paths = [os.path.normpath(os.path.join(directory, name)) for name in KUSTOMIZATIONS]
            files = [path for path in paths if os.path.lexists(path) and not os.path.isdir(path)]
            item = Kustomization(directory, self.root, (files or paths)[0])
            if len(files) > 1:
                item.problems[f"{directory} has several kustomization files"] = None
            self._loading.append(real)
            try:
                self._read(item)
            except MemqosError as error:
                item.problems[str(error)] = None
            self._loaded[self._loading.pop()] = item
        return self._loaded[real]

    def _read(self, item: Kustomization) -> None:
        real = require_inside(item.file, self.root)
        item.files[os.path.join(self._loading[-1], os.path.basename(item.file))] = real
        content = read_file(real)
        try:
            documents = _parse(content, item.file)
        except InputError as error:
            item.problems[str(error)] = (
                Cause.TEMPLATE if is_template_error(error, content) else None
            )
            return
        if len(documents) > 1:
            item.problems[f"{item.file} has several documents"] = None
        for document in documents:
            item.data = item.data or document.data
            item.document = item.document or document
            item.changes_resources |= not only_lists_resources(document.data)
            # Bases are built before patches are applied, wherever the fields are in the file.
            for entry in sorted(references(document.data), key=lambda ref: ref.use is Use.PATCH):
                self._follow(item, entry)
            for path, text, selector in inline_patches(document.data):
                location = Location(item.file, document.locate(path))
                is_block = document.locate(f"{path}[1]") != location.line
                item.patches[location] = Patch(location, selector, text, is_block)

    def _follow(self, item: Kustomization, reference: Reference) -> None:
        """Add a reference to `item`. After a problem, the other references are still followed."""
        location, use, selector = reference
        try:
            if not isinstance(location, str):  # Kustomize converts it, for example y to "true".
                raise InputError(f"{item.file} has a path that is not a string")
            # Kustomize starts from the real directory, and resolves ".." before links.
            path = os.path.normpath(os.path.join(self._loading[-1], location))
            exists = os.path.lexists(path)
            if use is Use.PLUGIN:  # Kustomize first tries to parse any entry as YAML.
                self._add_plugins(item, location.encode("utf-8", "replace"), item.file)
            # A file can have a name that looks like YAML, and Kustomize then reads it.
            if use is not Use.RESOURCE and is_inline(location) and not exists:
                return
            if is_remote(location):
                problem = redact_urls(f"{item.file} refers to {location}, which is remote")
                is_local = "file://" in location.lower()  # It leaves the repository.
                item.problems[problem] = None if is_local else Cause.REMOTE
                return
            shown = item.shown(path)
            if not is_inside(path, self.root):
                raise InputError(f"{shown} leads outside the repository")
            if not exists:  # Kustomize reports this if it needs the file.
                item.missing.add((path, use))
                return
            real = require_inside(shown, self.root)
            item.paths.add(real)
            if not os.path.isdir(real):
                item.files[path] = real
                if use in (Use.RESOURCE, Use.PATCH):
                    item.manifests.add(real)
                if use is Use.PLUGIN:
                    self._add_plugins(item, read_file(real), shown)
                elif use is Use.PATCH:
                    item.patches[Location(shown)] = Patch(Location(shown), selector)
            elif use in (Use.RESOURCE, Use.PLUGIN):
                self._add_base(item, path, real, use)
        except MemqosError as error:
            item.problems[str(error)] = None

    def _add_base(self, item: Kustomization, path: str, real: str, use: Use) -> None:
        if real in self._loading or len(self._loading) > _MAX_DEPTH:
            raise InputError(f"the bases of {item.file} form a cycle, or are nested too deeply")
        base = self.load(item.shown(real))
        if path != real:
            item.linked_bases[path] = base
        item.paths |= base.paths
        item.files |= base.files
        item.missing |= base.missing
        item.manifests |= base.manifests
        item.linked_bases |= base.linked_bases
        item.patches |= base.patches
        item.problems |= base.problems
        item.changes_resources |= base.changes_resources
        if use is not Use.PLUGIN:
            return
        if base.changes_resources:  # A patch could put a URL into a plugin's configuration.
            raise InputError(f"{base.file} computes the configuration of a plugin")
        for file in sorted(filter(os.path.isfile, base.paths)):
            self._add_plugins(item, read_file(file), file)

    def _add_plugins(self, item: Kustomization, content: bytes, source: str) -> None:
        from memqos.formats.goyaml import is_portable  # noqa: PLC0415 - slow to import

        documents = _parse(content, source)
        # Kustomize splits this text at any "---" that starts a line, and uses another parser.
        text = content.decode("utf-8-sig")
        if re.search(r"\n---\S", text) or not is_portable(text):
            problem = "a plugin's configuration has a merge key, a tag or an unclear '---' line"
            raise InputError(problem, source=source)
        for document in documents:
            for reference in plugin_references(document.data):
                self._follow(item, reference)


def _parse(content: bytes, source: str) -> list[Document]:
    """Parse a file with references, unless Kustomize could read other paths from it."""
    text = content.decode("utf-8-sig", "replace")
    if match := re.search(_AMBIGUOUS_CHARACTER, text):
        line = text.count("\n", 0, match.start()) + 1
        message = f"contains the invisible character U+{ord(match[0]):04X}"
        raise InputError(message, source=source, line=line)
    return parse_documents(content, source)
