"""Rewrite the copy of a kustomization, so that Kustomize can build it with its restrictions on.

Kustomize must neither load a file from another directory nor run Helm. Such a file is therefore
copied next to the kustomization, and the output of a chart becomes a list of resources.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from memqos.base._util import parse_int
from memqos.formats.documents import Document
from memqos.formats.fields import list_at, lookup, map_strings, text_at
from memqos.repository.kustomizations.fields import is_inline, key_in, with_items
from memqos.repository.kustomizations.model import Original
from memqos.repository.kustomizations.output import CHART_OUTPUTS, NEAR_FILES, split_objects


# In the origin annotation of an object, the numbers of its chart and of its file there.
_CHART_ORIGIN = re.compile(
    rf"(?m)^ +path: .*{re.escape(CHART_OUTPUTS)}/([0-9]{{1,9}})/([0-9]{{1,9}})\.yaml".encode()
)


def near_locations(original: Original, root: str) -> dict[str, str]:
    """Return the new location for each of the `Original.distant_files`."""
    return {
        location: f"{NEAR_FILES}/{posixpath.relpath(opened, root)}"
        for location, opened in original.distant_files.items()
    }


def with_locations(data: object, locations: Mapping[str, str]) -> Any:
    """Return a kustomization that refers to other files."""

    def moved(text: str) -> str:
        key, separator, location = text.partition("=")  # as in the files of a generator
        if text not in locations and location in locations:
            return key + separator + locations[location]
        return locations.get(text, text)

    return map_strings(data, moved)


def chart_files(number: int, objects: Sequence[bytes]) -> dict[str, bytes]:
    """Return the objects of one of a build's charts, by their location."""
    return {f"{CHART_OUTPUTS}/{number}/{index}.yaml": text for index, text in enumerate(objects)}


def with_charts_as_resources(data: object, locations: Sequence[str]) -> dict[str, object]:
    """Return a kustomization that lists the `chart_files` in place of its ``helmCharts``."""
    rewritten = with_items(data, "resources", locations)
    for field in ("helmCharts", "helmGlobals"):
        rewritten.pop(key_in(data, field), None)
    return rewritten or {"resources": []}


def split_by_chart(output: bytes, count: int) -> tuple[bytes, list[list[tuple[int, bytes]]]]:
    """Return the output without the objects of `count` charts, and then those of each chart.

    Each of those objects follows the index that it had in `chart_files`.
    """
    own = []
    charts: list[list[tuple[int, bytes]]] = [[] for _ in range(count)]
    for text in split_objects(output):
        match = _CHART_ORIGIN.search(text)
        if match and parse_int(match[1].decode()) < count:
            charts[parse_int(match[1].decode())].append((parse_int(match[2].decode()), text))
        else:
            own.append(text)
    return b"---\n".join(own), charts


def patches_without_target(data: object) -> Iterator[str]:
    """Yield the location or the text of each patch that fails if its object is missing."""
    for entry in _patches(data):
        if not entry.get("target"):
            yield text_at(entry, "path") or text_at(entry, "patch")


def with_optional_patches(
    data: dict[str, object], contents: Mapping[str, Sequence[Document]]
) -> dict[str, object]:
    """Give some of the `patches_without_target` a target, so that they may match nothing."""
    patches: list[object] = []
    for entry in _patches(data):
        source = text_at(entry, "path") or text_at(entry, "patch")
        if entry.get("target") or source not in contents:
            patches.append(entry)
            continue
        for patch in (document.data for document in contents[source]):
            target = {"kind": lookup(patch, "kind"), "name": lookup(patch, "metadata", "name")}
            patches.append({**entry, "path": "", "patch": json.dumps(patch), "target": target})
    rewritten = {**data, key_in(data, "patches"): patches}
    rewritten.pop(key_in(data, "patchesStrategicMerge"), None)
    return rewritten


def _patches(data: object) -> Iterator[dict[str, Any]]:
    """Yield the patches in the form of the field ``patches``, in the order of their use."""
    for text in map(str, list_at(data, key_in(data, "patchesStrategicMerge"))):
        yield {"patch" if is_inline(text) else "path": text}
    yield from (item for item in list_at(data, key_in(data, "patches")) if isinstance(item, dict))
