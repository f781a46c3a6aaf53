"""Connect the pods of a rendered release with the lines of its values."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from attrs import evolve

from memqos.formats.helm_values import Path, spell, value_at
from memqos.manifests.amounts import ResourcesBlock, Sizes
from memqos.manifests.kinds import DATA_KINDS
from memqos.manifests.tracing.patches import Patch
from memqos.manifests.tracing.templates import NamedPaths, Template
from memqos.manifests.tracing.written_sizes import Whereabouts
from memqos.manifests.wrong_keys import SIDES, amount_text
from memqos.reporting.findings import Location


class ReleaseValues(NamedTuple):
    """Where a release and its memory sizes are written.

    Attributes:
        location: The object that declares it.
        place: Where its values can be written.
        blocks: The source of each block of its values, as if that were a file of values: it has
            no owner, and its field is its path in the values.
        computed: The sizes of each block that has no source, because a variable or a parameter
            has supplied them.
        patches: Those that change the output of its chart.
    """

    location: Location
    place: Whereabouts
    blocks: Sequence[ResourcesBlock]
    computed: Sequence[Sizes] = ()
    patches: Sequence[Patch] = ()

    @classmethod
    def from_sources(
        cls,
        location: Location,
        place: Whereabouts,
        values: Mapping[str, Any],
        sources: Mapping[Path, Sequence[ResourcesBlock]],
    ) -> ReleaseValues:
        """Take the blocks in source files that state the sizes at each path."""
        blocks = [
            evolve(block, owner=None, field=spell(path))
            for path, written in sources.items()
            for block in written
        ]
        computed = (memory_in(value_at(values, path)) for path in sources if not sources[path])
        return cls(location, place, blocks, list(filter(None, computed)))

    @property
    def files(self) -> list[str]:
        """The files of the blocks."""
        return list(dict.fromkeys(block.source for block in self.blocks))

    def states(self, source: ResourcesBlock) -> bool:
        """Return whether a block in a source file is part of the values, or of a patch."""
        if any(patch.includes(source.source, source.line) for patch in self.patches):
            return True
        if source.wrong_keys and source.line is None:
            # Its only size is under a wrong key, so it is not among the `blocks`.
            if source.owner is None or source.owner.kind in DATA_KINDS:
                return source.source in self.place.files
            return source.owner.name == self.place.name and self.place.includes(source.source)
        return any(
            (item.source, item.line) == (source.source, source.line) for item in self.blocks
        )

    def locate(self, rendered: Sequence[ResourcesBlock], origin: str | None) -> Location | None:
        """Return where to edit a rendered object, unless that is in a chart of the repository.

        `rendered` has the blocks of the object that matter, and `origin` is its template.
        """
        sizes = [block.sizes for block in rendered]
        in_effect = [item for item in self.blocks if any(item.sizes <= each for each in sizes)]
        if len({block.field for block in in_effect}) == 1:
            return Location(in_effect[0].source, in_effect[0].line)
        is_computed = any(item <= each for item in self.computed for each in sizes)
        return self.location if is_computed or origin == self.location.file else None

    def extend(self, template: Template) -> Template:
        """Return a template for which `files` override the values files that it already has."""
        named = next(reversed(list(template.values.values())), NamedPaths([]))
        return template._replace(values={**template.values, **dict.fromkeys(self.files, named)})


def memory_in(block: object) -> Sizes:
    """Return the memory request and limit in a block of values."""
    texts = {side: amount_text(value_at(block, (side, "memory"))) for side in SIDES}
    return frozenset(((side, "memory"), text) for side, text in texts.items() if text)
