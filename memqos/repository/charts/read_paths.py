"""Choose the paths to name for a block without effect, starting with the one that was meant.

A chart's defaults can have blocks that it never reads, and a general-purpose chart loops over the
user's containers, so it names no path at all. Where possible, Helm therefore tries the candidates.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any

from memqos.formats.helm_values import Path, merge, spell, walk
from memqos.repository.charts.contents import ChartContents
from memqos.repository.charts.expected_values import expected_blocks
from memqos.repository.charts.schema import ANY_KEY


_MAX_SUGGESTIONS = 3
_MAX_TRIALS = 50
_MAX_CANDIDATES = 2000


def candidate_paths(
    block: Path, chart: ChartContents, values: Mapping[str, Any]
) -> Iterator[frozenset[Path]]:
    """Yield the sets of paths to try, until a block at one of them reaches the output."""
    named = (path for path in expected_blocks(chart) if ANY_KEY not in path)
    for candidates in (named, _beside_images(merge(chart.defaults, values))):
        yield frozenset(_by_similarity(candidates, block)[:_MAX_TRIALS])


def closest_paths(paths: Iterable[Path], block: Path) -> list[str]:
    """Return a few of the paths, with dots."""
    return [".".join(map(str, path)) for path in _by_similarity(paths, block)[:_MAX_SUGGESTIONS]]


def named_paths(block: Path, chart: ChartContents) -> list[str]:
    """Return a few dotted paths at which the chart expects a block, without trying them."""
    return closest_paths(expected_blocks(chart), block)


def _beside_images(values: Mapping[str, Any]) -> Iterator[Path]:
    for path, value in walk(values):
        if isinstance(value, dict) and "image" in value:
            yield (*path, "resources")


def _by_similarity(candidates: Iterable[Path], block: Path) -> list[Path]:
    keys = {str(key).lower() for key in block}

    def distance(path: Path) -> tuple[int, int, str]:
        return -len(keys & {str(key).lower() for key in path}), len(path), spell(path)

    return sorted(set(islice(candidates, _MAX_CANDIDATES)) - {block}, key=distance)
