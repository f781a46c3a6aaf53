"""Decide what to do next. Whatever can replace, include or supply something else comes first."""

from __future__ import annotations

from memqos.repository.choose import bare
from memqos.repository.choose.folders import loads_any_file, next_folders
from memqos.repository.choose.history import History, Round
from memqos.repository.choose.installs import next_releases
from memqos.repository.files.facts import Facts
from memqos.repository.state import Rendering


def first_history(found: Rendering, facts: Facts) -> History:
    """Return what the choosers know after the search."""
    generators = bare.in_order_of_generation(found.inventory, facts)
    return History(generators=generators, loads_any_file=loads_any_file(found, facts))


def next_round(state: Rendering, history: History, facts: Facts) -> Round | None:
    """Return the next round, or None if nothing is left."""
    return (
        next_folders(state, history, facts)  # A deployed folder replaces its bare files.
        or bare.next_overlays(state, history)  # These can have the source of a release.
        or next_releases(state, history, facts)  # A release replaces its bare chart.
        or bare.next_charts(state, history)  # A chart includes its subcharts.
        or bare.next_subcharts(state, history)
    )
