"""Say which variable of Flux has supplied each size in the output of a target.

Round sizes such as 1Gi repeat, so the text alone would blame the variable of another service. In a
deployed folder, the field of the size decides. Helm does not say which value it has printed, so in
a release, the most similar block of the values does.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from attrs import evolve

from memqos.formats.documents import Document
from memqos.formats.fields import split_path, text_at
from memqos.formats.helm_values import Path, value_at
from memqos.manifests.documents.wrong_keys import SIDES
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import ResourcesBlock, Size, SizeOrigin, Sizes, find_resources
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.workload import Workload
from memqos.manifests.tracing.release_values import memory_in
from memqos.manifests.tracing.templates import is_named_after
from memqos.manifests.tracing.written_text import definition_search, use_search
from memqos.repository.charts.markers import memory_blocks
from memqos.repository.files.facts import Facts, find_line, for_each
from memqos.repository.releases.variables import SubstitutedSize
from memqos.repository.targets import Target


#: A block in the output, and a size in it.
type _Place = tuple[ResourcesBlock, Size]
#: The blocks in the output, each with its object.
type _Owners = Mapping[ResourcesBlock, Pod]


class _Given(NamedTuple):
    """A size that a release gets. It has no `variable` if it is written out."""

    size: Size
    path: Path  # that of its block in the values
    block: Sizes
    variable: SubstitutedSize | None


def with_places(sizes: Sequence[SubstitutedSize], document: Document) -> list[SubstitutedSize]:
    """Add the object and the field to the sizes in a document."""
    if not sizes:
        return []
    blocks = find_resources(document.data, document.locate, "")
    fields = {
        (item.line, item.text): item.field for each in blocks for item in each.amounts.values()
    }
    namespace, name = (text_at(document.data, "metadata", key) for key in ("namespace", "name"))
    owner = namespace or "default", name
    return [
        item._replace(owner=owner, field=fields.get((item.line, item.size), "")) for item in sizes
    ]


def with_size_origins(
    manifests: ManifestSet, target: Target, sizes: Sequence[SubstitutedSize], facts: Facts
) -> ManifestSet:
    """Set `RawQuantity.origin` in the output of a target."""
    if not sizes:
        return manifests
    owners = {block: block.owner for block in manifests.amounts if block.owner}
    partial = [item.workload for item in manifests.partial_objects]
    for item in (*manifests.definitions.values(), *partial):
        owners |= dict.fromkeys(item.amounts, item.pod)
    if target.chart:
        variables = _in_release(list(_given(target.chart.merged_values or {}, sizes)), owners)
    else:
        variables = _in_folder(sizes, owners)
    found = for_each(lambda item: _origin(item, target, facts), variables.values())
    origins = dict(zip(variables, found, strict=True))

    def with_origins(block: ResourcesBlock) -> ResourcesBlock:
        amounts = {
            key: evolve(amount, origin=origins.get((block, (key, amount.text))))
            for key, amount in block.amounts.items()
        }
        return evolve(block, amounts=amounts)

    def annotated(item: Workload) -> Workload:
        return evolve(item, amounts=tuple(map(with_origins, item.amounts)))

    return evolve(
        manifests,
        definitions={path: annotated(item) for path, item in manifests.definitions.items()},
        amounts=tuple(map(with_origins, manifests.amounts)),
        partial_objects=tuple(
            evolve(item, workload=annotated(item.workload)) for item in manifests.partial_objects
        ),
    )


def _in_folder(sizes: Sequence[SubstitutedSize], owners: _Owners) -> dict[_Place, SubstitutedSize]:
    by_field = {(item.owner, item.field, item.size): item for item in sizes}
    return {
        (block, (key, amount.text)): variable
        for block, owner in owners.items()
        for key, amount in block.amounts.items()
        if (variable := by_field.get(((owner.namespace, owner.name), amount.field, amount.text)))
    }


def _given(values: Mapping[str, Any], sizes: Sequence[SubstitutedSize]) -> Iterator[_Given]:
    """Yield the sizes in the blocks of the values, and then those of the other variables."""
    # The values start two keys down, as in "spec.values" and in "data['values.yaml']".
    others = {(split_path(f"$.{item.field}")[2:] or item.line, item.size): item for item in sizes}
    for path in memory_blocks(values):
        block = memory_in(value_at(values, path))
        for key, text in block:
            yield _Given((key, text), path, block, others.pop(((*path, *key), text), None))
    for item in others.values():  # such as those in a post-renderer, or under a key of the chart
        yield from (_Given(((side, "memory"), item.size), (), frozenset(), item) for side in SIDES)


def _in_release(given: Sequence[_Given], owners: _Owners) -> dict[_Place, SubstitutedSize]:
    """Give each size to the blocks that are most like its own. A tie names no variable."""
    by_size = defaultdict(list)
    for block in owners:
        for size in block.sizes:
            by_size[size].append(block)
    claims: dict[_Place, dict[tuple[int, ...], list[_Given]]] = defaultdict(dict)
    for item in given:
        scores = {block: _likeness(item, block, owners[block]) for block in by_size[item.size]}
        best = max(scores.values(), default=())
        for block in (block for block, score in scores.items() if score == best):
            claims[block, item.size].setdefault(best, []).append(item)

    variables = {}
    for place, by_score in claims.items():
        likeliest = [item.variable for item in by_score[max(by_score)]]
        if likeliest[0] and len({item.variable if item else "" for item in likeliest}) == 1:
            variables[place] = likeliest[0]
    return variables


def _likeness(given: _Given, block: ResourcesBlock, owner: Pod) -> tuple[int, ...]:
    """Score a block in the output. Each item of the score only breaks a tie of those before it."""
    names = f"{owner.name}-{block.container}"
    named = [is_named_after(names, str(key).lower()) for key in given.path]
    return given.block <= block.sizes, named.count(True), len(given.block), -len(given.path)


def _origin(size: SubstitutedSize, target: Target, facts: Facts) -> SizeOrigin:
    name, value, root = size.variable, size.value, target.provenance.root
    sentence = f"The size {size.size} is the default of the variable {name}."
    if value:
        found = find_line(definition_search(name, value.text), value.files, root, facts)
        place = f"{found.file}:{found.line}" if found else min(value.files[0])
        sentence = f"The size {size.size} comes from the variable {name}, which is set in {place}."
    release = target.identity.release
    use = find_line(use_search(name), release.files, root, facts) if release else None
    return SizeOrigin(sentence, use)
