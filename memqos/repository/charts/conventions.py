"""Use a chart's templates to judge the values that would be mistakes in a pod.

A chart can call a value ``limit``, or expect ``memory: 512`` and add the unit itself. To correct
either would break the chart.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.formats.fields import split_path
from memqos.manifests.documents.wrong_keys import Mistake, WrongKey
from memqos.manifests.pods.amounts import RawQuantity, ResourcesBlock
from memqos.manifests.tracing.templates import NamedPaths
from memqos.repository.charts.contents import ChartContents
from memqos.repository.charts.references import ROOT, References


# The keys of the values in a HelmRelease, an Application or a HelmChart start after this, also in
# an inline patch for one.
_VALUES_FIELD = re.compile(
    r"^(?:spec\.|patches|helmCharts).*?\b(?:values(?:Object|Content|Inline)?|parameters|set)\b\.?"
)


def may_be_chart_convention(block: ResourcesBlock) -> bool:
    """Return whether a block has anything that `as_read_by_chart` could change."""
    return bool(block.wrong_keys) or any(item.is_plain_number for item in block.amounts.values())


def as_read_by_chart(
    block: ResourcesBlock, chart: ChartContents, rendered: Sequence[ResourcesBlock] | None
) -> ResourcesBlock:
    """Return a block of a chart's values without the suspicions that the chart clears.

    Args:
        block: The block.
        chart: The chart.
        rendered: The blocks in the chart's output, or None if it did not render.
    """
    wrong_keys = tuple(
        key
        for key in block.wrong_keys
        if not any(
            _is_read(key, paths, references.used)
            for references, paths in _spellings(block, key.path, chart)
        )
    )
    amounts = {}
    for (side, resource), amount in block.amounts.items():
        readers = list(_spellings(block, f".{side}.{resource}", chart))
        if not amount.is_plain_number:
            amounts[side, resource] = amount
        elif not any(each.with_unit.includes(paths[0]) for each, paths in readers):
            has_hint = any(any(map(each.with_unit.includes, paths)) for each, paths in readers)
            may_get_unit = _may_get_unit(amount, (side, resource), rendered, has_hint=has_hint)
            amounts[side, resource] = evolve(amount, may_get_unit=may_get_unit)
        # Otherwise, the number gets its unit. It is left out, and checked in the output.
    return evolve(block, wrong_keys=wrong_keys, amounts=amounts)


def _is_read(key: WrongKey, spellings: Sequence[str], used: NamedPaths) -> bool:
    """Return whether a template probably reads a key where it is."""
    *longer_paths, name = spellings
    if any(map(used.reaches, longer_paths)):
        return True
    if not used.reaches(name):
        return False
    # A template can read the key by its name alone only after taking something above it as a
    # whole. The name in $rule.resource, for example, can belong to other data.
    if key.mistake in (Mistake.MISSPELLED, Mistake.MISSPELLED_MEMORY):
        sections = (section for path in longer_paths for section in _sections_above(path))
        return any(map(used.includes, sections))
    # A misplaced key has a usual name. The .memory in "with .Values.resources.limits" does not
    # read resources.memory, so only the key's parent counts.
    parents = (path.rpartition(".")[0] for path in longer_paths)
    return any(map(used.includes, parents))


def _sections_above(path: str) -> Iterator[str]:
    """Yield ``Values.db`` and ``Values`` for ``Values.db.limit``."""
    while path := path.rpartition(".")[0]:
        yield path


def _may_get_unit(
    amount: RawQuantity,
    key: tuple[str, str],
    rendered: Sequence[ResourcesBlock] | None,
    *,
    has_hint: bool,
) -> bool:
    """Return whether the output leaves it possible that the chart adds a unit to a number."""
    if rendered is None:
        return True
    texts = {block.amounts[key].text for block in rendered if key in block.amounts}
    if amount.text in texts:
        return False
    return has_hint or any(text.rstrip("KMGTim") == amount.text for text in texts)


def path_in_values(block: ResourcesBlock, below: str = "") -> tuple[str, ...]:
    """Return the keys that lead to a block in a chart's values, and then those `below` it."""
    is_in_values_file = block.owner is None and not block.is_in_string
    field = block.field
    if not is_in_values_file or field.startswith("helmCharts["):
        field = _VALUES_FIELD.sub("", field)
    return tuple(key for key in split_path(f"$.{field}{below}") if isinstance(key, str))


def _spellings(
    block: ResourcesBlock, below: str, chart: ChartContents
) -> Iterator[tuple[References, list[str]]]:
    """Yield the references of each chart that sees a key of a block, and its ways to name the key.

    Those are ``Values.db.limit``, ``db.limit`` and ``limit``, for example.
    """
    path = path_in_values(block, below)
    for reader, rest in chart.readers_of(path):
        keys = [ROOT, *map(str, rest)]
        yield reader.references, [".".join(keys[start:]) for start in range(len(keys))]
