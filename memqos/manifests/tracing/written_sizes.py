"""Find the line on which the user wrote a size that a release passes to Helm.

Kustomize prints a HelmRelease with its patches applied, and a chart can generate an Application
from its own values. Neither says where a value came from. It is in one of their source files,
though, with the same text, and at a path that ends like its path in the values.
"""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from memqos.formats.helm_values import Path, spell, value_at
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.documents.wrong_keys import SIDES, amount_text
from memqos.manifests.pods.amounts import ResourcesBlock


class Whereabouts(NamedTuple):
    """What is known about where the values of a release are written.

    Attributes:
        name: The name of the release's object, or an empty string if it has none.
        files: The files that it uses by name. The first declares it.
        possible_files: The source files of each target that has rendered it or its ConfigMaps.
    """

    name: str
    files: Sequence[str]
    possible_files: Sequence[Collection[str]] = ()

    def includes(self, file: str) -> bool:
        """Return whether a value can come from a file."""
        return any(file in files for files in (self.files, *self.possible_files))


class WrittenSizes:
    """The memory requests and limits in the source files of a repository."""

    def __init__(self, blocks: Iterable[ResourcesBlock]) -> None:
        self._blocks_by_size: dict[tuple[str, str], list[ResourcesBlock]] = defaultdict(list)
        for block in blocks:
            for (side, resource), amount in block.amounts.items():
                if resource == "memory" and not block.is_in_built_in_workload:
                    self._blocks_by_size[side, amount.text].append(block)

    @property
    def ambiguous_files(self) -> set[str]:
        """The files that have a size which is written more than once."""
        groups = (blocks for blocks in self._blocks_by_size.values() if len(blocks) > 1)
        return {block.source for blocks in groups for block in blocks}

    def find(
        self, values: Mapping[str, Any], path: Path, place: Whereabouts, texts: Mapping[str, str]
    ) -> list[ResourcesBlock]:
        """Return the blocks that state the request and the limit of the block at a path.

        `texts` has the content of the `ambiguous_files`.
        """
        found: list[ResourcesBlock] = []
        for side in SIDES:
            text = amount_text(value_at(values, (*path, side, "memory"))) or ""
            equal = self._blocks_by_size.get((side, text), ())
            candidates = _candidates(
                [item for item in equal if place.includes(item.source)], path, place
            )
            if len(candidates) > 1:
                candidates = [
                    max(candidates, key=lambda block: _likeness(block, place, texts[block.source]))
                ]
            found += [block for block in candidates if block not in found]
        return found


def _likeness(block: ResourcesBlock, place: Whereabouts, text: str) -> tuple[int, ...]:
    """Score a candidate. Each item of the score only breaks a tie of those before it."""
    # In a file of many releases, the values of each follow its name.
    lines = text.split("\n")[: block.line]
    name = re.compile(rf"(?<![\w.-]){re.escape(place.name)}(?![\w.-])")
    mentions = [number for number, line in enumerate(lines) if place.name and name.search(line)]
    directories = [file.split("/")[:-1] for file in (block.source, place.files[0])]
    owner = block.owner
    is_in_other_object = owner and owner.kind not in DATA_KINDS and owner.name != place.name
    return (
        block.source in place.files,
        not is_in_other_object,
        bool(mentions),
        len(posixpath.commonprefix(directories)),
        -len(_keys(block.field)),  # "db.resources" also ends in "resources".
        mentions[-1] - len(lines) if mentions else 0,
    )


def _candidates(
    blocks: Sequence[ResourcesBlock], path: Path, place: Whereabouts
) -> list[ResourcesBlock]:
    """Return those of some blocks with the right size that can have put it at a path."""
    keys = _keys(spell(path))
    # The field "spec.values.db.resources" has the path "db.resources".
    if at_path := [item for item in blocks if not keys or _keys(item.field)[-len(keys) :] == keys]:
        return at_path
    # The path of a JSON patch is not part of its field, and nor is that of a YAML alias.
    in_patches = [block for block in blocks if block.is_in_json_patch]
    return in_patches or [block for block in blocks if block.source in place.files]


def _keys(field: str) -> list[str]:
    """Split a field. The name of a parameter has no brackets around a key such as log-agent."""
    return re.findall(r"[^.\[\]']+", field)
