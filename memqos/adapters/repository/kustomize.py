"""Check and render kustomizations."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from io import BytesIO
from tempfile import TemporaryDirectory, gettempdir
from typing import Any, NamedTuple

from attrs import Factory, define, evolve

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import require_inside
from memqos.adapters.repository.tools import find_tool, run_tool
from memqos.errors import InputError, MemqosError
from memqos.findings import Location
from memqos.formats.documents import Document, iterate_documents, parse_documents
from memqos.manifests.kustomization import (
    KUSTOMIZATIONS,
    Reference,
    Use,
    inline_patches,
    is_empty,
    is_inline,
    is_remote,
    only_lists_resources,
    plugin_references,
    references,
)
from memqos.manifests.workload import pop_origin
from memqos.results import Command


_MAX_DEPTH = 50
_PLAN_STDIN = ("memqos", "plan-cgroups", "-")
# memqos drops every byte order mark, and Kustomize takes the others for line breaks even in JSON.
_AMBIGUOUS_CHARACTER = "[\ufeff\x85\u2028\u2029]"
# An error of Kustomize repeats this for each base on the way to its cause.
_ACCUMULATING = (
    r"accumulating resources: accumulation err='accumulating resources from '[^']*': "
    r"'[^']*' must resolve to a file': (recursed accumulation of path '[^']*': )?"
)


class Patch(NamedTuple):
    """A patch file or an inline patch.

    Attributes:
        location: The file. For an inline patch, the kustomization and the line of the entry.
        selector: The ``target`` of its entry.
        text: An inline patch, or None for a file.
    """

    location: Location
    selector: Mapping[str, Any]
    text: str | None = None


@define
class Kustomization:
    """A kustomization with everything that it refers to, directly or through its bases.

    Attributes:
        directory: Its directory.
        root: The real path of its repository.
        file: The kustomization file.
        data: The content of that file.
        paths: The real paths of the files and directories that it refers to.
        patches: Its patches and those of its bases, in the order in which they are applied.
        problems: Why it must not be rendered.
        changes_resources: Whether it or a base does more than list resources.
    """

    directory: str
    root: str
    file: str
    data: object = None
    paths: set[str] = Factory(set)
    patches: dict[Location, Patch] = Factory(dict)
    problems: dict[str, None] = Factory(dict)
    changes_resources: bool = False

    @property
    def name(self) -> str:
        """The name of the target."""
        return self.directory

    def render(self) -> bytes:
        """Return the output of ``kustomize build``, with the origin of each object.

        Raises:
            MemqosError: The kustomization is unsafe or invalid, or Kustomize is missing.
        """
        if self.problems:
            directory = f"./{self.directory}" if self.directory[0] == "-" else self.directory
            build = Command(("kustomize", "build", directory), pipe_to=_PLAN_STDIN)
            raise InputError(f"{next(iter(self.problems))}; run {build} if you trust it")
        if is_empty(self.data):  # Kustomize would report an error.
            return b""
        program = find_tool("kustomize", "kubectl")
        verb = "build" if os.path.basename(program) == "kustomize" else "kustomize"
        with TemporaryDirectory(prefix="memqos-") as scratch:
            # An overlay outside the repository requests the origins, so that no file changes.
            base = os.path.relpath(os.path.realpath(self.directory), os.path.realpath(scratch))
            wrapper = {"resources": [base], "buildMetadata": ["originAnnotations"]}
            with open(os.path.join(scratch, KUSTOMIZATIONS[0]), "w", encoding="utf-8") as file:
                json.dump(wrapper, file, ensure_ascii=False)
            noise = f"{_ACCUMULATING}|{re.escape(self.root + os.sep)}"
            return run_tool([program, verb, "."], scratch, noise=noise)

    def documents(self, output: bytes) -> Iterator[Document]:
        """Parse the rendered output. `Document.template` is the path of the source file."""
        # Origins are relative to the wrapper, and all wrappers are in the same directory.
        wrapper = os.path.join(os.path.realpath(gettempdir()), "wrapper")
        for document in iterate_documents(BytesIO(output), "the output of kustomize"):
            origin = pop_origin(document.data)
            source = self.file if origin is None else self.shown(os.path.join(wrapper, origin))
            # A kustomization can forge the annotation, and the source is read to find lines.
            if not source.isprintable() or os.path.realpath(source) not in self.paths:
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
            files = [os.path.normpath(os.path.join(directory, name)) for name in KUSTOMIZATIONS]
            file = next(filter(os.path.lexists, files), files[0])
            item = Kustomization(directory, self.root, file)
            self._loading.append(real)
            try:
                self._read(item)
            except MemqosError as error:
                item.problems[str(error)] = None
            self._loaded[self._loading.pop()] = item
        return self._loaded[real]

    def _read(self, item: Kustomization) -> None:
        require_inside(item.file, self.root)
        for document in _parse(read_file(item.file), item.file):
            item.data = item.data or document.data
            item.changes_resources |= not only_lists_resources(document.data)
            # Bases are built before patches are applied, wherever the fields are in the file.
            for entry in sorted(references(document.data), key=lambda ref: ref.use is Use.PATCH):
                self._follow(item, entry)
            for path, text, selector in inline_patches(document.data):
                location = Location(item.file, document.locate(path))
                item.patches[location] = Patch(location, selector, text)

    def _follow(self, item: Kustomization, reference: Reference) -> None:
        """Add a reference to `item`. After a problem, the other references are still followed."""
        location, use, selector = reference
        # Kustomize starts from the real directory, and resolves ".." before links.
        path = os.path.normpath(os.path.join(os.path.realpath(item.directory), location))
        try:
            if use is Use.PLUGIN and is_inline(location):
                self._add_plugins(item, location.encode("utf-8", "replace"), item.file)
            # A file can have a name that looks like YAML, and Kustomize then reads it.
            if use is not Use.RESOURCE and is_inline(location) and not os.path.lexists(path):
                return
            if is_remote(location):
                raise InputError(f"{item.file} refers to {location}, which is remote")
            path = item.shown(path)
            real = require_inside(path, self.root)
            item.paths.add(real)
            if os.path.isdir(real) and use in (Use.RESOURCE, Use.PLUGIN):
                self._add_base(item, item.shown(real), use)
            elif use is Use.PLUGIN:
                self._add_plugins(item, read_file(path), path)
            elif use is Use.PATCH:
                item.patches[Location(path)] = Patch(Location(path), selector)
        except MemqosError as error:
            item.problems[str(error)] = None

    def _add_base(self, item: Kustomization, directory: str, use: Use) -> None:
        if os.path.realpath(directory) in self._loading or len(self._loading) > _MAX_DEPTH:
            raise InputError(f"the bases of {item.file} form a cycle, or are nested too deeply")
        base = self.load(directory)
        item.paths |= base.paths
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
        for document in _parse(content, source):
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
