"""Let a deployed folder replace the bare files and kustomizations that it is built from.

Some of those have to be built before their deployer is known, because they have other deployers.
Their output is then forgotten, with everything that was rendered because of it.
"""

from __future__ import annotations

from collections import defaultdict

from attrs import evolve

from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.outcomes.outcome import Outcome
from memqos.repository.problems import Problem
from memqos.repository.state import Rendering, Step


def without_replaced(state: Rendering) -> Rendering:
    """Forget the steps that came from what a deployed folder has replaced."""
    replaced = _replaced_origins(state)
    kept = (item for item in state.outcomes if item.target.provenance.route.origin not in replaced)
    deployed = {path for outcome in kept for path in outcome.deployed_paths}

    def is_current(step: Step) -> bool:
        if isinstance(step, Problem):
            return True
        route = (step.target if isinstance(step, Outcome) else step.deployer).provenance.route
        # A cluster's root deploys its own file. What comes through that folder is not bare.
        is_bare = not route.folders
        return not (route.origin in replaced or (is_bare and route.origin in deployed))

    return evolve(state, steps=tuple(filter(is_current, state.steps)))


def files_taken_from_plain(state: Rendering) -> set[str]:
    """Return the real paths of the files that only a deployer lists, and no kustomization."""
    outcomes = (outcome for outcome in state.outcomes if outcome.deployed_paths)
    sources = (outcome.target.tool_input for outcome in outcomes)
    files = {
        file
        for item in sources
        if isinstance(item, Kustomization)
        for file in item.inputs.manifests
    }
    return files - state.inventory.claimed


def _replaced_origins(state: Rendering) -> set[str]:
    """Return the origins whose deployers were followed, although another origin deploys them."""
    outcomes = [outcome for outcome in state.outcomes if outcome.deployed_paths]
    origins = dict.fromkeys(outcome.target.provenance.route.origin for outcome in outcomes)
    parents: dict[str, set[str]] = defaultdict(set)
    for outcome in outcomes:
        for origin in origins.keys() & outcome.deployed_paths:
            parents[origin].add(outcome.target.provenance.route.origin)
    replaced: set[str] = set()
    for origin in reversed(list(origins)):  # If two deploy each other, the first one stays.
        if parents[origin] - replaced - {origin}:
            replaced.add(origin)
    return replaced
