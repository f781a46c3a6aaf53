"""Decide which targets to render next.

A base or a subchart is normally part of its parent's output, and must not be planned twice. If
the parent fails, or disables the subchart, nothing has checked it. Rendering therefore goes in
rounds, from the outside in, and each round takes what no earlier output has included.

Likewise, a chart is rendered with its bare defaults only if no release renders it. Such charts
therefore wait until every release is known, including those in the output of other targets.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from hashlib import sha256

from attrs import evolve

from memqos.errors import InputError
from memqos.manifests.charts.chart import Chart
from memqos.manifests.charts.contents import Contents
from memqos.manifests.files.facts import Facts, File, for_each, text_of
from memqos.manifests.files.paths import is_below
from memqos.manifests.kustomizations.model import Kustomization
from memqos.manifests.releases.declarations import (
    DEPLOYERS,
    may_declare_release,
    names_release_api,
)
from memqos.manifests.releases.helm_charts import chart_entries
from memqos.manifests.releases.model import Declaration
from memqos.manifests.releases.references import References
from memqos.manifests.repository.inventory import Inventory, Skipped, SkipReason
from memqos.manifests.repository.output import Outcome
from memqos.manifests.repository.requests import Request, read_requests
from memqos.manifests.repository.state import Rendering
from memqos.manifests.repository.targets import Target, found_target, release_target


# A chart can generate Applications, even one for itself with other values each time.
_MAX_DEPTH = 5
_MAX_RELEASES = 10_000


def unread_deployers(state: Rendering) -> list[Declaration]:
    """Return the new deployers, once every kustomization has had its chance to supply a source."""
    if _listed_charts_and_overlays(state):
        return []
    new = (item for item in state.declarations if id(item) not in state.read)
    return [item for item in new if item.qualified_kind in DEPLOYERS]


def with_requests(
    state: Rendering, deployers: Sequence[Declaration], lists: Sequence[Sequence[Request]]
) -> Rendering:
    """Add the releases of each of the `unread_deployers`, and the targets for the new ones."""
    if not lists:
        return state
    requests, declared, problems = dict(state.requests), list(state.declared), list(state.problems)
    counts = Counter(item.declaration.subject for item in requests.values() if item.chart)
    for request in (request for each in lists for request in each):
        item, release = request.declaration, request.release
        if release is None:
            problems += request.problems
            continue
        # Several overlays, or a chart and its own output, can declare the same release.
        text = repr((item.provenance.root, release))
        fingerprint = sha256(text.encode("utf-8", "replace")).digest()
        if fingerprint in requests:
            continue
        requests[fingerprint] = request
        if item.provenance.depth > _MAX_DEPTH or len(requests) > _MAX_RELEASES:
            requests[fingerprint] = Request(item).with_errors(_too_many_releases())
        problems += requests[fingerprint].problems
        if chart := requests[fingerprint].chart:
            counts[item.subject] += 1
            numbered = item._replace(number=counts[item.subject])
            declared.append(
                release_target(numbered, release, chart, request.patches, state.inventory)
            )
    return evolve(
        state,
        read={**state.read, **{id(item): item for item in deployers}},
        followed=(*state.followed, *(item for item, each in zip(deployers, lists) if each)),
        requests=requests,
        declared=tuple(declared),
        problems=tuple(problems),
    )


def _too_many_releases() -> InputError:
    return InputError(
        f"there are more than {_MAX_RELEASES} releases, or more than {_MAX_DEPTH} generate one "
        "another"
    )


def next_round(state: Rendering) -> list[Target]:
    """Return the targets that nothing else that is left can include or replace."""
    sources = _listed_charts_and_overlays(state)
    releases = [target for target in state.declared if not state.has_tried(target.source)]
    if releases and not sources:
        return releases
    sources = sources or _bare_charts(state) or _outermost_subcharts(state)
    return [found_target(source, state.inventory) for source in sources]


def _listed_charts_and_overlays(state: Rendering) -> Sequence[Chart | Kustomization]:
    inventory = state.inventory
    charts = [
        item for item in inventory.charts if inventory.listed_values(item.directory) is not None
    ]
    return [*(chart for chart in charts if not state.has_tried(chart)), *waiting_overlays(state)]


def waiting_overlays(state: Rendering) -> list[Kustomization]:
    """Return the kustomizations that are left, and that none of the others includes."""
    included = {path for _, overlay in _settled_overlays(state) for path in overlay.inputs.paths}
    waiting = {
        directory: item
        for directory, item in state.inventory.kustomizations.items()
        if not (state.has_tried(item) or directory in included)
    }
    return [waiting[directory] for directory in top_level_directories(waiting)]


def ready_to_build(
    state: Rendering, targets: Sequence[Target], facts: Facts
) -> tuple[Rendering, list[Target]]:
    """Give each kustomization among some targets its charts, and tell it what it may load."""
    lists = for_each(partial(_chart_requests, state, facts), targets)
    requests, problems, ready = dict(state.requests), list(state.problems), []
    for target, each in zip(targets, lists):
        charts: list[Target | None] = []
        for request in each:
            item, release, chart = request.declaration, request.release, request.chart
            requests[f"{target.name}:{len(charts)}".encode("utf-8", "replace")] = request
            problems += request.problems
            charts.append(
                release_target(item, release, chart, target.patches, state.inventory)
                if release and chart
                else None
            )
        ready.append(evolve(target, charts=charts, loads_any_file=state.has_flux))
    if any(lists):
        state = evolve(state, requests=requests, problems=tuple(problems))
    return state, ready


def _chart_requests(state: Rendering, facts: Facts, target: Target) -> list[Request]:
    """Return one request for each entry of ``helmCharts``."""
    if isinstance(target.source, Chart) or target.source.error:
        return []
    namespace = target.deployment.folder.default_namespace if target.deployment else ""
    counts: Counter[str] = Counter()
    entries = []
    for item in chart_entries(target.source, target.provenance, namespace):
        counts[item.subject] += 1
        entries.append(item._replace(number=counts[item.subject]))
    read = partial(
        read_requests, references=References(()), inventory=state.inventory, facts=facts
    )
    return [
        next(iter(each), Request(item)) for item, each in zip(entries, for_each(read, entries))
    ]


def _settled_overlays(state: Rendering) -> Iterator[tuple[Outcome, Kustomization]]:
    """Yield the kustomizations whose bases need no rendering of their own."""
    for outcome in state.outcomes:
        source = outcome.target.source
        is_settled = outcome.manifests or (
            _hides_parts(outcome, state) and not outcome.leaves_bare
        )
        if isinstance(source, Kustomization) and is_settled:
            yield outcome, source


def _hides_parts(outcome: Outcome, state: Rendering) -> bool:
    """Return whether a target has failed, and its bases or subcharts must not take its place."""
    return state.inventory.options.must_render and not outcome.manifests


def _bare_charts(state: Rendering) -> Sequence[Chart]:
    """Return the next chart that may generate releases for the others, or else all of them."""
    waiting = [
        chart
        for chart in state.inventory.charts
        if not (state.has_tried(chart) or state.is_replaced(chart))
    ]
    return next(([chart] for chart in state.generators if chart in waiting), waiting)


def in_order_of_generation(inventory: Inventory, facts: Facts) -> list[Chart]:
    """Return the bare charts that may generate releases. One that another names comes last."""
    charts = [item for item in inventory.charts if inventory.listed_values(item.directory) is None]
    if len(charts) <= 1:
        return []
    facts.require(map(Contents, charts))
    texts = {}
    facts.require(File(chart.path_of("values.yaml"), chart.root) for chart in charts)
    for chart in charts:
        text = "\n".join(facts[Contents(chart)].template_texts())
        if may_declare_release(text):
            texts[chart] = text + text_of(File(chart.path_of("values.yaml"), chart.root), facts)

    def is_named_by_another(chart: Chart) -> bool:
        name = posixpath.basename(inventory.paths.real(chart.directory))
        return any(name in text for other, text in texts.items() if other is not chart)

    return sorted(texts, key=is_named_by_another)


def values_name_release_api(chart: Chart, facts: Facts) -> bool:
    """Return whether a chart's values may have a deployer, which a template can print."""
    texts = [text_of(File(file, chart.root), facts) for file in chart.values]
    return any(map(names_release_api, (str(chart.merged_values), *texts)))


def _outermost_subcharts(state: Rendering) -> Sequence[Chart]:
    """Return the least deeply nested subcharts that are left, which cannot contain each other."""
    waiting = [chart for chart, is_included in _untried_subcharts(state) if not is_included]
    depth = min((chart.file.count("/") for chart in waiting), default=0)
    return [chart for chart in waiting if chart.file.count("/") == depth]


def _untried_subcharts(state: Rendering) -> Iterator[tuple[Chart, bool]]:
    """Yield each subchart that needs a check, and whether the output of a parent includes it."""
    absolute = state.inventory.paths.absolute
    used_files = {file for outcome in state.outcomes for file in outcome.used_files}
    failed = (item.target for item in state.outcomes if _hides_parts(item, state))
    failed_parents = {absolute(target.source.directory) for target in failed if target.chart}
    for chart in state.inventory.subcharts:
        is_settled = state.has_tried(chart) or is_below(absolute(chart.file), failed_parents)
        if not (is_settled or state.is_replaced(chart)):
            yield chart, chart.file in used_files


def included_parts(state: Rendering) -> Iterator[Skipped]:
    """Yield the bases and subcharts that needed no rendering of their own."""
    waiting = {
        path: item
        for path, item in state.inventory.kustomizations.items()
        if not state.has_tried(item)
    }
    top_level = set(top_level_directories(state.inventory.kustomizations))
    for outcome, overlay in _settled_overlays(state):
        # Any other overlay has only taken the place of a parent that did not render, so the
        # report must not say that its bases were rendered as part of their parents.
        is_top_level = overlay.real in top_level or outcome.target.deployment is not None
        for path in waiting.keys() & overlay.inputs.paths:
            base = waiting.pop(path)
            if outcome.manifests:
                yield base.directory, SkipReason.INCLUDED if is_top_level else SkipReason.UNPLANNED
    for chart, is_included in _untried_subcharts(state):
        if is_included:
            yield chart.directory, SkipReason.INCLUDED


def expected_count(inventory: Inventory) -> int:
    """Return the number of targets if none fails, and there are no releases."""
    return len(inventory.charts) + len(top_level_directories(inventory.kustomizations))


def top_level_directories(kustomizations: Mapping[str, Kustomization]) -> list[str]:
    """Given kustomizations by their real directories, return those that are no other's base.

    If there are none, the bases form a cycle. All are then returned, so that it gets reported.
    """
    referenced_paths: set[str] = set()
    for kustomization in kustomizations.values():
        referenced_paths |= kustomization.inputs.paths
    top_level = [directory for directory in kustomizations if directory not in referenced_paths]
    return top_level or list(kustomizations)
