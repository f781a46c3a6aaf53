"""Tell where a chart expects requests and limits in its values, without running its templates.

A path starts at the outermost chart's values, so one for a subchart starts with its key.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from memqos.formats.helm_values import Path, value_at, walk
from memqos.manifests.documents.wrong_keys import SIDES
from memqos.repository.charts.contents import ChartContents


_SWITCHES = ("enabled", "enable", "create", "install")


def expects(chart: ChartContents, path: Path) -> bool:
    """Return whether the defaults, a schema or a template has a block, or a side of one, there."""
    if never_reads(chart, path):
        return False  # If the defaults have it, they have the same mistake.
    if any(_declares(owner, rest) for owner, rest in chart.along(path)):
        return True
    return any(_dotted(rest) in reader.named_paths for reader, rest in chart.readers_of(path))


def _declares(chart: ChartContents, path: Path) -> bool:
    if not path:
        return False
    parent = value_at(chart.own_defaults, path[:-1])
    if isinstance(parent, dict) and path[-1] in parent:
        default = parent[path[-1]]
        # With the default {operator: ..., webhook: ...}, the blocks belong one level deeper.
        has_sections = isinstance(default, dict) and bool(default) and not _has_sides(default)
        if path[-1] in SIDES or not has_sections:
            return True
    return chart.schema.declares(path)


def never_reads(chart: ChartContents, path: Path) -> bool:
    """Return whether the templates are so plain that they prove a value to be unused."""
    for reader, rest in chart.readers_of(path):
        if not (rest and reader.reads_only_named_paths):
            return False
        dotted = f"{_dotted(rest)}."
        named_paths = (f"{named}." for named in reader.named_paths)
        if any(dotted.startswith(named) or named.startswith(dotted) for named in named_paths):
            return False
    return True


def has_section(chart: ChartContents, key: str | int) -> bool:
    """Return whether a chart has a use for a top-level key."""
    is_listed = key in chart.own_defaults or key in chart.subcharts
    return is_listed and not never_reads(chart, (key,))


def switches_off(chart: ChartContents, path: Path, values: Mapping[str, Any]) -> list[Path]:
    """Return the switches with which `values` or the defaults turn off anything above a path."""
    switches: list[Path] = [("enabled",)]
    switches += [(*path[:end], key) for end in range(1, len(path) + 1) for key in _SWITCHES]
    for owner, rest in chart.along(path):
        prefix = path[: len(path) - len(rest)]
        for dependency in owner.dependencies:
            if rest[:1] == (dependency.key,):
                switches += [(*prefix, *item.split(".")) for item in dependency.switches]
    return [switch for switch in switches if _final_value(chart, switch, values) is False]


def _final_value(chart: ChartContents, path: Path, values: Mapping[str, Any]) -> object:
    value = value_at(values, path)
    return chart.default_at(path) if value is None else value


def expected_blocks(chart: ChartContents) -> Iterator[Path]:
    """Yield the paths at which a chart expects a ``resources`` block. ``*`` stands for any key."""
    declared = (path for path, _ in walk(chart.own_defaults) if path)
    named = (tuple(path.split(".")) for path in sorted(chart.named_paths))
    for path in (*declared, *named, *chart.schema.paths_ending_in("resources")):
        default = value_at(chart.defaults, path)
        is_block = _has_sides(default) or (is_for_resources(path) and default in (None, {}))
        if is_block and not never_reads(chart, path):
            yield path
    for key, subchart in chart.subcharts.items():
        if not subchart.is_library:
            yield from ((key, *path) for path in expected_blocks(subchart))


def is_for_resources(path: Path) -> bool:
    """Return whether a path ends in a key such as ``resources`` or ``initResources``."""
    return bool(path) and str(path[-1]).lower().endswith("resources")


def _has_sides(value: object) -> bool:
    return isinstance(value, dict) and any(side in value for side in SIDES)


def _dotted(path: Path) -> str:
    """Write a path like `ChartContents.named_paths`, which stop at ``requests`` or ``limits``."""
    has_side = len(path) > 1 and path[-1] in SIDES
    return ".".join(map(str, path[:-1] if has_side else path))
