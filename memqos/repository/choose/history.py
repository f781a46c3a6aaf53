"""What a chooser returns: the work of one round, and what to remember for the next."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import Factory, frozen

from memqos.repository.charts.chart import Chart
from memqos.repository.releases.git_sources import GitSources
from memqos.repository.releases.model import Declaration
from memqos.repository.state import Step
from memqos.repository.targets import Target


@frozen(kw_only=True)
class History:
    """What only the choosers need. Unlike a step, none of it is taken back, so the loop ends.

    Attributes:
        generators: The bare charts that may generate releases, in the order in which to try them.
        loads_any_file: Whether its deployer builds without Kustomize's load restrictor.
        asked_for_folders: The deployers whose folders have been followed.
        asked_for_releases: Those whose releases have been followed.
        git_sources: Which repositories the folders are from.
        folder_count: How many folders have been chosen.
    """

    generators: Sequence[Chart] = ()
    loads_any_file: bool = False
    asked_for_folders: frozenset[Declaration] = frozenset()
    asked_for_releases: frozenset[Declaration] = frozenset()
    git_sources: GitSources = Factory(GitSources)
    folder_count: int = 0


@frozen
class Round:
    """The choice of a chooser.

    Attributes:
        history: What the next chooser gets.
        steps: Those that need no tool.
        targets: What to render. Their outcomes follow the `steps`.
    """

    history: History
    steps: Sequence[Step] = ()
    targets: Sequence[Target] = ()
