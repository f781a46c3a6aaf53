"""Choose among the charts and kustomizations that no deployer has replaced.

A base or a subchart is normally part of its parent's output, and must not be planned twice. If
the parent fails, or disables the subchart, nothing has checked it. Rendering therefore goes in
rounds, from the outside in, and each round takes what no earlier output has included.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence

from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import Contents
from memqos.repository.choose.history import History, Round
from memqos.repository.files.facts import Facts, File, text_of
from memqos.repository.files.paths import is_below
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.outcomes.outcome import Ending, Outcome
from memqos.repository.releases.declarations import may_declare_release, names_release_api
from memqos.repository.search.inventory import Inventory, Skipped, SkipReason
from memqos.repository.state import Rendering
from memqos.repository.targets import found_target


def round_of(
    sources: Iterable[Chart | Kustomization], state: Rendering, history: History
) -> Round | None:
    """Return the round that renders some sources as they were found, if there are any."""
    targets = [found_target(source, state.inventory) for source in sources]
    return Round(history, targets=targets) if targets else None


def next_overlays(state: Rendering, history: History) -> Round | None:
    """Choose the `waiting_overlays`, and the charts that the user lists."""
    inventory = state.inventory
    waiting = (chart for chart in inventory.charts if chart not in state.bare_charts)
    listed = (chart for chart in waiting if inventory.listed_values(chart.directory) is not None)
    return round_of([*listed, *waiting_overlays(state)], state, history)


def next_charts(state: Rendering, history: History) -> Round | None:
    """Choose the next chart that may generate releases for the others, or else all of them."""
    waiting = _untried_charts(state.inventory.charts, state)
    chosen = next(([chart] for chart in history.generators if chart in waiting), waiting)
    return round_of(chosen, state, history)


def next_subcharts(state: Rendering, history: History) -> Round | None:
    """Choose the least deeply nested subcharts that are left, which cannot contain each other."""
    waiting = [chart for chart, is_included in _untried_subcharts(state) if not is_included]
    depth = min((chart.file.count("/") for chart in waiting), default=0)
    return round_of((item for item in waiting if item.file.count("/") == depth), state, history)


def waiting_overlays(state: Rendering) -> list[Kustomization]:
    """Return the kustomizations that are left, and that none of the others includes."""
    included = {path for _, overlay in _settled_overlays(state) for path in overlay.inputs.paths}
    waiting = {path: item for path, item in _untried_overlays(state) if path not in included}
    return [waiting[directory] for directory in top_level_directories(waiting)]


def _untried_overlays(state: Rendering) -> Iterator[tuple[str, Kustomization]]:
    """Yield the kustomizations that were tried neither bare nor as they are deployed."""
    outcomes = (item for item in state.outcomes if item.ending is not Ending.FAILED_AS_DEPLOYED)
    sources = (outcome.target.tool_input for outcome in outcomes)
    tried = {source.extent for source in sources if isinstance(source, Kustomization)}
    return (pair for pair in state.inventory.kustomizations.items() if pair[1].real not in tried)


def _untried_charts(found: Sequence[Chart], state: Rendering) -> list[Chart]:
    """Return the charts that were tried neither bare nor for a release."""
    real = state.inventory.paths.real
    installed = {real(chart.directory) for chart in state.charts.values() if chart.installation}
    waiting = (chart for chart in found if chart not in state.bare_charts)
    return [chart for chart in waiting if real(chart.directory) not in installed]


def _settled_overlays(state: Rendering) -> Iterator[tuple[Outcome, Kustomization]]:
    """Yield the kustomizations whose bases need no rendering of their own."""
    for outcome in state.outcomes:
        source = outcome.target.tool_input
        if isinstance(source, Kustomization) and outcome.ending in (Ending.RENDERED, Ending.TRIAL):
            yield outcome, source


def as_trials(outcomes: Sequence[Outcome], state: Rendering) -> Sequence[Outcome]:
    """With `must_render`, keep only the problems of the parts that stand in for a failed target.

    That target may change their pods. Their problems would still appear once it is excluded.
    """
    inventory = state.inventory
    if not inventory.options.must_render:
        return outcomes
    failed = (item.target.tool_input for item in state.outcomes if item.ending is Ending.FAILED)
    parts = {file for source in failed for file in parts_of(source, inventory)}
    kept = []
    for outcome in outcomes:
        target = outcome.target
        is_bare = not (target.deployment or target.identity.release)
        if outcome.manifests and is_bare and target.tool_input.file in parts:
            kept.append(Outcome(target, Ending.TRIAL, problems=outcome.problems))
        else:
            kept.append(outcome)
    return kept


def parts_of(source: Chart | Kustomization, inventory: Inventory) -> set[str]:
    """Return the kustomization files of a source's bases, or the Chart.yaml of its subcharts."""
    if isinstance(source, Kustomization):
        bases = filter(None, map(inventory.kustomizations.get, source.inputs.paths))
        files = {base.file for base in bases}
    else:
        absolute = inventory.paths.absolute
        parent = {absolute(source.directory)}
        files = {
            item.file for item in inventory.subcharts if is_below(absolute(item.file), parent)
        }
    return files - {source.file}


def in_order_of_generation(inventory: Inventory, facts: Facts) -> list[Chart]:
    """Return the bare charts that may generate releases. One that another names comes last."""
    charts = [item for item in inventory.charts if inventory.listed_values(item.directory) is None]
    if len(charts) <= 1:
        return []
    facts.require(map(Contents, charts))
    facts.require(File(chart.path_of("values.yaml"), chart.root) for chart in charts)
    texts = {}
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


def _untried_subcharts(state: Rendering) -> Iterator[tuple[Chart, bool]]:
    """Yield each subchart that needs a check, and whether the output of a parent includes it."""
    used_files = {file for outcome in state.outcomes for file in outcome.used_files}
    for chart in _untried_charts(state.inventory.subcharts, state):
        yield chart, chart.file in used_files


def included_parts(state: Rendering) -> Iterator[Skipped]:
    """Yield the bases and subcharts that needed no rendering of their own."""
    waiting = dict(_untried_overlays(state))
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
