"""Rewrite the copy of a kustomization, so that Kustomize can build it with its restrictions on.

Kustomize must neither load a file from another directory nor run Helm. Such a file is therefore
copied next to the kustomization, and the output of a chart becomes a list of resources.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import Any

from memqos.base._util import parse_int
from memqos.formats.fields import map_strings
from memqos.repository.kustomizations.fields import key_in, with_items
from memqos.repository.kustomizations.kustomize_output import (
    CHART_OUTPUTS,
    NEAR_FILES,
    split_objects,
)
from memqos.repository.kustomizations.model import Original


# In the origin annotation of an object, the numbers of its chart and of its file there.
_CHART_ORIGIN = re.compile(
    rf"(?m)^ +path: .*{re.escape(CHART_OUTPUTS)}/([0-9]{{1,9}})/([0-9]{{1,9}})\.yaml".encode()
)
# A line such as "kind: ENC[AES256_GCM,data:djE=,iv:AAAA,tag:AAAA,type:str]".
_ENCRYPTED_IDENTITY = re.compile(rb"""(?m)^[ \t]*"?(?:kind|name|namespace)"?: "?ENC\[[^]\n]*""")


def without_commas_in_identities(manifest: bytes) -> bytes:
    """Replace the commas in the encrypted kinds, names and namespaces of a file.

    Kustomize records the earlier names of an object in lists with commas, and would panic as soon
    as it sets a namespace or a prefix. A deployer decrypts the file first.
    """
    return _ENCRYPTED_IDENTITY.sub(lambda match: match[0].replace(b",", b";"), manifest)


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
    return rewritten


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
