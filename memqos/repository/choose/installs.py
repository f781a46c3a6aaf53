"""Make a target for each release that a deployer or an entry of ``helmCharts`` installs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial

from attrs import evolve

from memqos.errors import InputError
from memqos.manifests.tracing.patches import Patch
from memqos.repository.charts.chart import Chart
from memqos.repository.choose.history import History, Round
from memqos.repository.files.facts import Facts, for_each
from memqos.repository.releases.declarations import DEPLOYERS
from memqos.repository.releases.helm_charts import chart_entries
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.references import References
from memqos.repository.requests import Request, read_requests
from memqos.repository.search.inventory import Inventory
from memqos.repository.state import Followed, Rendering
from memqos.repository.targets import Target, release_target


# A chart can generate Applications, even one for itself with other values each time.
_MAX_DEPTH = 5
_MAX_RELEASES = 10_000
_TOO_MANY = (
    f"there are more than {_MAX_RELEASES} releases, or more than {_MAX_DEPTH} generate one another"
)


def next_releases(state: Rendering, history: History, facts: Facts) -> Round | None:
    """Follow the deployers that have turned up since the last time, and choose their releases."""
    new = (item for item in state.declarations if item not in history.asked_for_releases)
    deployers = [item for item in new if item.qualified_kind in DEPLOYERS]
    if not deployers:
        return None
    inventory = state.inventory
    read = partial(read_requests, references=state.references, inventory=inventory, facts=facts)
    earlier = [item for item in state.requests if item.declaration.qualified_kind in DEPLOYERS]
    known = {item.fingerprint for item in earlier if item.fingerprint}
    steps = [
        Followed(deployer, requests=list(_distinct(requests, known)), is_resolved=bool(requests))
        for deployer, requests in zip(deployers, for_each(read, deployers), strict=True)
    ]

    counts = Counter(item.declaration.subject for item in earlier if item.chart)
    with_chart = (item for step in steps for item in step.requests if item.chart)
    numbered = (
        evolve(item, declaration=_numbered(item.declaration, counts)) for item in with_chart
    )
    targets = (_target(item, item.patches, inventory) for item in numbered)
    history = evolve(history, asked_for_releases=history.asked_for_releases.union(deployers))
    return Round(history, steps, list(filter(None, targets)))


def _distinct(requests: Sequence[Request], known: set[bytes]) -> Iterator[Request]:
    """Skip the `known` releases, and add the others to them.

    Several overlays, or a chart and its own output, can declare the same release.
    """
    for request in requests:
        if request.fingerprint is None:
            yield request
        elif request.fingerprint not in known:
            known.add(request.fingerprint)
            item = request.declaration
            is_excess = item.provenance.depth > _MAX_DEPTH or len(known) > _MAX_RELEASES
            yield Request(item).with_errors(InputError(_TOO_MANY)) if is_excess else request


def ready_to_build(chosen: Round, inventory: Inventory, facts: Facts) -> Round:
    """Tell each kustomization what it may load, and give it the targets of its ``helmCharts``.

    Those need no round of their own, because Kustomize edits their output.
    """
    lists = for_each(partial(_chart_requests, inventory, facts), chosen.targets)
    steps, targets = list(chosen.steps), []
    for target, requests in zip(chosen.targets, lists, strict=True):
        steps += (Followed(item.declaration, requests=[item]) for item in requests)
        charts = [_target(item, target.patches, inventory) for item in requests]
        targets.append(evolve(target, charts=charts, loads_any_file=chosen.history.loads_any_file))
    return Round(chosen.history, steps, targets)


def _chart_requests(inventory: Inventory, facts: Facts, target: Target) -> list[Request]:
    """Return one request for each entry of ``helmCharts``."""
    if isinstance(target.tool_input, Chart) or target.tool_input.error:
        return []

    def request_for(item: Declaration) -> Request:
        return next(iter(read_requests(item, References(()), inventory, facts)), Request(item))

    entries = chart_entries(target.tool_input, target.provenance, target.default_namespace)
    counts: Counter[str] = Counter()
    return for_each(request_for, [_numbered(item, counts) for item in entries])


def _numbered(item: Declaration, counts: Counter[str]) -> Declaration:
    counts[item.subject] += 1
    return evolve(item, number=counts[item.subject])


def _target(request: Request, patches: Sequence[Patch], inventory: Inventory) -> Target | None:
    if request.release is None or request.chart is None:
        return None
    return release_target(request.declaration, request.release, request.chart, patches, inventory)
