"""Find the folder of the repository behind a path in the output of Flux's ArtifactGenerator.

Only an artifact that is a selection from one folder is followed, as in Flux's own example:

    copy:
    - {from: "@repo/apps/base/**", to: "@artifact/base/"}
    - {from: "@repo/apps/production/**", to: "@artifact/production/"}

The copies lie to each other as the originals do, so ``./production`` is ``apps/production``.

Source: ``applyCopyOperation`` in the package ``builder`` of fluxcd/source-watcher.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from memqos.formats.fields import list_at, lookup, text_at
from memqos.repository.files.paths import is_inside
from memqos.repository.releases.git_sources import BOOTSTRAP_SOURCE
from memqos.repository.releases.model import Declaration


GENERATOR = "ArtifactGenerator.source.extensions.fluxcd.io"
# "/apps/base", without a glob, a variable, "." or ".."
_FOLDER = r"(?:/(?!\.\.?(?:/|$))[\w.-]+)"
# @repo/apps/base/**
_FROM = re.compile(rf"@(?P<alias>[^/]+)(?P<folder>{_FOLDER}+)/\*\*")
# @artifact/base/
_TO = re.compile(rf"@artifact(?=/)(?P<folder>{_FOLDER}*)/?")


class Original(NamedTuple):
    """Where a folder of an artifact comes from. The paths start at the root of the repository."""

    path: str
    copied_folders: tuple[str, ...]  # The artifact has nothing else.


class _Copy(NamedTuple):
    folder: str  # "/apps/base"
    artifact_root: str  # "/apps", if that folder is copied to "/base"


def original_of(
    path: str, deployer: Declaration, generators: Iterable[Declaration]
) -> Original | None:
    """Return the original of a path in a deployer's artifact, if the generators show it."""
    definitions = list(_definitions(deployer, generators))
    if len(definitions) != 1:
        return None
    ((spec, artifact),) = definitions
    entries = list_at(artifact, "copy")
    copies = [copy for entry in entries if (copy := _plain_copy(entry, spec))]
    roots = {copy.artifact_root for copy in copies}
    if len(copies) != len(entries) or len(roots) != 1 or lookup(spec, "pathPattern"):
        return None
    original = posixpath.normpath(f"{roots.pop()}/{path}")
    if not any(is_inside(original, copy.folder) for copy in copies):
        return None
    return Original(original[1:], tuple(copy.folder[1:] for copy in copies))


def _definitions(
    deployer: Declaration, generators: Iterable[Declaration]
) -> Iterator[tuple[object, object]]:
    """Yield each entry of ``artifacts`` that a deployer names, after the spec that has it."""
    reference = lookup(deployer.body, "spec", "sourceRef")
    wanted = text_at(reference, "namespace") or deployer.namespace, text_at(reference, "name")
    for generator in generators:
        spec = generator.body.get("spec")
        for artifact in list_at(spec, "artifacts"):
            namespace = text_at(artifact, "namespace") or generator.namespace
            if (namespace, text_at(artifact, "name")) == wanted:
                yield spec, artifact


def _plain_copy(entry: object, spec: object) -> _Copy | None:
    """Read an entry of ``copy``, if it takes a whole folder of this repository under its name."""
    source, to = _FROM.fullmatch(text_at(entry, "from")), _TO.fullmatch(text_at(entry, "to"))
    if not (source and to and source["folder"].endswith(to["folder"])):
        return None
    if lookup(entry, "exclude") or text_at(entry, "strategy") not in ("", "Overwrite"):
        return None
    sources = [
        (text_at(item, "kind"), text_at(item, "name"))
        for item in list_at(spec, "sources")
        if text_at(item, "alias") == source["alias"]
    ]
    if sources != [("GitRepository", BOOTSTRAP_SOURCE)]:
        return None
    return _Copy(source["folder"], source["folder"].removesuffix(to["folder"]))
