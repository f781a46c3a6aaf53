"""Report the blocks of Helm values that have no effect, each once and where it is written."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.base.wording import join_words
from memqos.formats.helm_values import Path, spell
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.resize import Move, ResizeChange
from memqos.reporting.rules.manifests import UNREAD_VALUE
from memqos.repository.charts.markers import UnreadBlock


class ValuesUse(NamedTuple):
    """The blocks in the values of one rendering.

    Attributes:
        release: The name of the release, if it is one.
        fallback: Where to report a block whose source was not found.
        sources: For the path of each block, the blocks in source files that state its sizes.
        unread: Those without effect.
    """

    release: str | None
    fallback: Location | None
    sources: Mapping[Path, Sequence[ResourcesBlock]]
    unread: Sequence[UnreadBlock]


def unread_findings(
    uses: Sequence[ValuesUse], judged: Sequence[ResourcesBlock], is_excluded: Callable[[str], bool]
) -> Iterator[Finding]:
    """Yield a finding for each written block that has no effect on any chart that gets it.

    `judged` are all blocks, with only the wrong keys that no chart's templates seem to read.
    """
    with_wrong_key = {(block.source, block.line) for block in judged if block.wrong_keys}
    # Several charts can share a file of values, of which each reads only its own part.
    settled: set[tuple[ResourcesBlock, Path]] = set()
    for use in uses:
        unread_paths = {block.path for block in use.unread}
        for path in use.sources.keys() - unread_paths:
            settled.update((source, path) for source in use.sources[path])

    for use in uses:
        for block in use.unread:
            sources = use.sources[block.path]
            if sources and all((source, block.path) in settled for source in sources):
                continue
            if any((source.source, source.line) in with_wrong_key for source in sources):
                continue  # The misspelled or misplaced key has a finding of its own.
            settled.update((source, block.path) for source in sources)
            location = Location(sources[0].source, sources[0].line) if sources else use.fallback
            if location and not is_excluded(location.file):
                yield _finding(block, sources, use.release or location.file, location)


def ignored_size(path: Path, release: str, location: Location) -> Finding:
    """Return the finding for a size in an Application's ``values``, beside a ``valuesObject``."""
    field = spell(path)
    return Finding(
        rule=UNREAD_VALUE,
        message="Argo CD ignores helm.values if there is a helm.valuesObject, so no pod gets "
        f"the {field} that it states.",
        summary=f"Argo CD ignores {field}",
        predicate="sets memory in values that Argo CD ignores",
        advice=fix("Move the size to helm.valuesObject.", changes=[_change_of({str(path[-2])})]),
        pod=release,
        location=location,
        evidence={"field": field, "read_paths": []},
    )


def _finding(
    block: UnreadBlock, sources: Sequence[ResourcesBlock], subject: str, location: Location
) -> Finding:
    field = spell(block.path)
    path = f".Values.{field}".removesuffix(".")
    explanation = UNREAD_VALUE.fix
    if block.path[-2:] == ("resources", "memory"):
        explanation = "Move memory under requests or limits."
    elif block.read_paths:
        read_paths = join_words([f".Values.{item}" for item in block.read_paths])
        explanation += f" It reads {read_paths}."
    return Finding(
        rule=UNREAD_VALUE,
        message=f"The chart does not read the memory request or limit in {path}, so no pod "
        "gets it.",
        summary=f"a chart ignores the memory in {path}",
        predicate=UNREAD_VALUE.predicate,
        advice=fix(explanation, changes=[_change_if_read(sources)]),
        pod=subject,
        location=location,
        evidence={"field": field, "read_paths": list(block.read_paths)},
    )


def _change_if_read(sources: Sequence[ResourcesBlock]) -> ResizeChange:
    """Return what the pod gets once the chart reads the block. Assume both sizes if unsure."""
    sides = {side for source in sources for side, name in source.amounts if name == "memory"}
    return _change_of(sides)


def _change_of(sides: set[str]) -> ResizeChange:
    return ResizeChange(
        request=Move.KEEP if sides == {"limits"} else Move.ADD,
        limit=Move.KEEP if sides == {"requests"} else Move.ADD,
    )
