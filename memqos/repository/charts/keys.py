"""Decide whether a file that no chart was rendered with has values that matter to a chart.

A repository does not say which chart a values file is for, and rendering every chart with every
file would take too long. These rules compare the keys of a file with those that a chart reads.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import takewhile

from memqos.formats.fields import lookup, split_path, strings_in
from memqos.formats.helm_values import Path
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import ResourcesBlock, Sizes
from memqos.repository.charts.contents import ChartContents
from memqos.repository.charts.references import ROOT


# YAML aliases can make a small file expand to any number of values.
_MAX_VALUES = 100_000


def reads_block(chart: ChartContents, block: ResourcesBlock) -> bool:
    """Return whether a chart probably reads a block of requests and limits at its path."""
    steps = split_path(f"$.{block.field}") or [side for side, _ in block.amounts][:1]
    keys = tuple(map(str, takewhile(lambda step: isinstance(step, str), steps)))
    if not keys:
        return False
    if keys[0] in chart.dependency_keys or lookup(chart.defaults, *keys) is not None:
        return True
    # In "range .Values.services", a template reads each service's block as ".resources".
    parents = [".".join([ROOT, *keys[:end]]) for end in range(1, len(keys))]
    return any(
        used.reaches(".".join([ROOT, *keys]))
        or (used.reaches(keys[-1]) and any(map(used.includes, parents)))
        for used in (reader.references.used for reader, _ in chart.readers_of(keys))
    )


def removes_or_misplaces_size(chart: ChartContents, values: Mapping[str, object]) -> bool:
    """Return whether values set a default's memory to null, or have ``resources.memory``."""
    for keys, value in _leaves(values):
        if keys[-2:] == ("resources", "memory"):
            return True
        default = chart.default_at(keys) if "resources" in keys else None
        if value is None and default and "memory" in (keys[-1], *strings_in(default)):
            return True
    return False


def deciding_values(
    chart: ChartContents, values: Mapping[str, object]
) -> Iterator[tuple[Path, object]]:
    """Yield the values that can change which pods there are, or their sizes, unlike a tag."""
    for keys, value in _leaves(values):
        default = chart.default_at(keys)
        if isinstance(value, (str, int)) and value == default:
            continue
        readers = chart.readers_of(keys)
        if any(_decides(reader, rest, is_new=default is None) for reader, rest in readers):
            yield keys, value


def _decides(chart: ChartContents, path: Path, *, is_new: bool) -> bool:
    if not path or path[0] not in chart.known_keys:
        return False
    if path in chart.switches or path[0] == "tags":  # Tags enable subcharts at any depth.
        return True
    # A new key can add an item to a loop, although no template names it.
    return path[0] in chart.deciding_words and (is_new or path[-1] in chart.deciding_words)


def _leaves(values: Mapping[str, object]) -> Iterator[tuple[tuple[str, ...], object]]:
    """Yield each value that is not a mapping, after its keys."""
    pending: list[tuple[tuple[str, ...], object]] = [
        ((str(key),), value) for key, value in values.items()
    ]
    for _ in range(_MAX_VALUES):
        if not pending:
            return
        keys, value = pending.pop()
        if isinstance(value, dict) and value:
            pending += [((*keys, str(key)), item) for key, item in value.items()]
        else:
            yield keys, value


def sizes_in(output: ManifestSet) -> set[Sizes]:
    """Return the distinct requests and limits in the output of a chart."""
    return {block.sizes for block in output.blocks}
