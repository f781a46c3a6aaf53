"""What a deployer adds to a kustomization before it is built.

Flux and Argo CD write into the folder's own kustomization. An overlay around it would apply the
patches and components in another order.
"""

from __future__ import annotations

import json
from collections.abc import Generator, Iterable
from typing import Any

from attrs import evolve, frozen

from memqos.formats.documents import wrap_mapping
from memqos.formats.fields import list_at, text_at
from memqos.repository.files.facts import Question
from memqos.repository.kustomizations.fields import key_in, with_items
from memqos.repository.kustomizations.listing import FolderListing
from memqos.repository.kustomizations.model import Inputs, Kustomization, Original


@frozen
class Edits:
    """The changes of a deployer that can affect a pod's memory or name.

    Attributes:
        namespace: Replaces the namespace of every object.
        patches: Each item for the field ``patches``, as JSON.
        components: The paths of the components, from the folder.
    """

    namespace: str = ""
    patches: tuple[str, ...] = ()
    components: tuple[str, ...] = ()

    @classmethod
    def of(
        cls, namespace: str = "", patches: Iterable[object] = (), components: Iterable[object] = ()
    ) -> Edits:
        """Take the fields of a deployer."""
        return cls(namespace, tuple(map(json.dumps, patches)), tuple(map(str, components)))

    def __bool__(self) -> bool:
        return bool(self.namespace or self.patches or self.components)

    @property
    def entries(self) -> list[Any]:
        """The `patches` as data."""
        return list(map(json.loads, self.patches))

    def apply(self, data: object) -> dict[str, object]:
        """Return the content of a kustomization with these changes."""
        edited = with_items(data, "patches", self.entries)
        edited = with_items(edited, "components", self.components)
        if self.namespace:
            edited[key_in(edited, "namespace")] = self.namespace
        return edited


NO_EDITS = Edits()


@frozen
class Edited(Question["Kustomization | None"]):
    """Asks for a folder as it is deployed. The answer is None if the repository lacks the folder.

    A folder gets a kustomization with the files of the `listing` if it has none, or if that has a
    glob.
    """

    directory: str
    root: str
    edits: Edits
    listing: FolderListing


def mentions_size(patch: str) -> bool:
    """Return whether the text of a patch can set or remove a request or limit."""
    return "resources" in patch or "memory" in patch


def inline_patches(settings: object) -> list[object]:
    """Return the patches in a spec of Flux. Unlike those of Kustomize, they cannot name files."""
    patches: list[object] = [
        {"patch": json.dumps(patch)} for patch in list_at(settings, "patchesStrategicMerge")
    ]
    for entry in (*list_at(settings, "patches"), *list_at(settings, "patchesJson6902")):
        if isinstance(entry, dict):
            text = text_at(entry, "patch") or json.dumps(entry.get("patch"))
            patches.append({"patch": text, "target": entry.get("target")})
    return patches


def post_renderer(edits: Edits, file: str) -> Kustomization:
    """Return a kustomization that patches the output of one chart, and has no other input."""
    data = edits.apply({"helmCharts": [{}]})
    original = Original(file, wrap_mapping(data, file), {}, is_edited=True)
    inputs = Inputs(originals={"/release/kustomization.yaml": original})
    return Kustomization(".", "/release", "/release", file, data, inputs=inputs)


def failing_patch(edits: Edits) -> Generator[Edits, bool, object]:
    """Return the first patch with which a build fails, or None if it fails without any.

    The generator yields some of the edits, and must be sent whether those build.
    """
    fewest, most = 0, len(edits.patches)  # The shortest list that fails has so many patches.
    while fewest < most:
        count = (fewest + most) // 2
        if (yield evolve(edits, patches=edits.patches[:count])):
            fewest = count + 1
        else:
            most = count
    return edits.entries[most - 1] if most else None
