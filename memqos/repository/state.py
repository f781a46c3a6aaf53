"""What the check of a repository has done so far: one list of steps, and views of that list."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cached_property

from attrs import evolve, frozen

from memqos.manifests.manifest_set import ManifestSet
from memqos.repository.charts.chart import Chart
from memqos.repository.outcomes.outcome import Outcome
from memqos.repository.problems import Problem
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.references import References
from memqos.repository.requests import Request
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Deployment, Target


@frozen(eq=False)
class Followed:
    """The folders or the releases that a deployer asks for.

    Attributes:
        deployer: The deployer, or an entry of ``helmCharts``.
        deployments: Its folders.
        requests: Its releases, except those that an earlier step has too.
        is_resolved: Whether it has releases, or all its folders are in the repository.
    """

    deployer: Declaration
    deployments: Sequence[Deployment] = ()
    requests: Sequence[Request] = ()
    is_resolved: bool = False

    @property
    def problems(self) -> list[Problem]:
        """Those of the `requests`."""
        return [problem for request in self.requests for problem in request.problems]


#: A `Problem` is a step only if it concerns the whole repository.
type Step = Followed | Outcome | Problem


@frozen(slots=False, eq=False)
class Rendering:
    """The result of the search, and of the rounds so far.

    Attributes:
        inventory: What the search has found.
        plain: The manifests that need no rendering.
        plain_declarations: The deployers among those, and the objects that they can refer to.
        steps: Everything since. Their order decides names, and which of two equal results counts.
        bare: If deployed folders have taken files from `plain`, what that was before.
    """

    inventory: Inventory
    plain: ManifestSet
    plain_declarations: tuple[Declaration, ...]
    steps: tuple[Step, ...] = ()
    bare: ManifestSet | None = None

    def with_steps(self, steps: Iterable[Step]) -> Rendering:
        """Return it after some more steps."""
        return evolve(self, steps=(*self.steps, *steps))

    @cached_property
    def outcomes(self) -> list[Outcome]:
        """What became of each target that was tried."""
        return [step for step in self.steps if isinstance(step, Outcome)]

    @cached_property
    def followed(self) -> list[Followed]:
        """What each deployer asks for."""
        return [step for step in self.steps if isinstance(step, Followed)]

    @property
    def problems(self) -> list[Problem]:
        """Those of all steps."""
        lists = ([step] if isinstance(step, Problem) else step.problems for step in self.steps)
        return [problem for each in lists for problem in each]

    @cached_property
    def requests(self) -> list[Request]:
        """The distinct releases."""
        return [item for step in self.followed for item in step.requests]

    @cached_property
    def deployments(self) -> list[Deployment]:
        """The folders of the deployers."""
        return [item for step in self.followed for item in step.deployments]

    @cached_property
    def deployed_folders(self) -> set[str]:
        """The real paths of those `deployments` that are in the repository."""
        return {item.source.real for item in self.deployments if item.source}

    @cached_property
    def unchanged(self) -> list[Deployment]:
        """The `deployments` that were not built, because their bare files stand for them."""
        built = {outcome.target.deployment for outcome in self.outcomes}
        return [item for item in self.deployments if item.is_followed and item not in built]

    @cached_property
    def deployed_paths(self) -> set[str]:
        """The real paths of the files and kustomizations that deployed folders have replaced."""
        return {path for outcome in self.outcomes for path in outcome.deployed_paths}

    @cached_property
    def declarations(self) -> list[Declaration]:
        """The deployers so far, and the objects that those can refer to."""
        bare = self.plain_declarations
        return [
            *(item for item in bare if item.provenance.route.origin not in self.deployed_paths),
            *(item for outcome in self.outcomes for item in outcome.declarations),
        ]

    @cached_property
    def without_namespace(self) -> set[str]:
        """The real paths of the plain manifests with an object whose namespace is still open."""
        files = {item.source for item in self.plain.definitions.values() if not item.has_namespace}
        files.update(item.source for item in self.plain.policies if not item.has_namespace)
        files.update(item.file for item in self.plain_declarations if not item.namespace)
        return set(map(self.inventory.paths.real, files))

    @cached_property
    def references(self) -> References:
        """What a deployer can refer to."""
        deployers = defaultdict(list)
        for item in self.unchanged:
            for file in item.listed_paths:
                deployers[file].append(item.deployer)
        return References(self.declarations, deployers)

    @cached_property
    def manifests(self) -> dict[Target, ManifestSet]:
        """The targets that have rendered, with their objects."""
        return {item.target: item.manifests for item in self.outcomes if item.manifests}

    @cached_property
    def bare_charts(self) -> dict[Chart, Target]:
        """The charts and subcharts that were tried without a release."""
        targets = (outcome.target for outcome in self.outcomes)
        return {item.chart: item for item in targets if item.chart and not item.identity.release}

    @cached_property
    def charts(self) -> dict[Target, Chart]:
        """The charts of the repository, once for each set of values that they were tried with."""
        bare = self.bare_charts
        found = {bare[chart]: chart for chart in self.inventory.charts if chart in bare}
        releases = (item.target for item in self.outcomes if item.target.identity.release)
        return found | {
            item: item.chart for item in releases if item.chart and not item.chart.remote
        }

    @property
    def all_charts(self) -> list[Chart]:
        """The `charts`, and the subcharts."""
        return [*self.charts.values(), *self.inventory.subcharts]

    @property
    def release_values(self) -> dict[str, str]:
        """The values files of releases, each with the real path of its repository."""
        return {
            file: each.declaration.provenance.root
            for each in self.requests
            for file in each.values_files
        }

    @cached_property
    def used_real_paths(self) -> set[str]:
        """The real paths of the files that an object in some output came from."""
        files = {file for outcome in self.outcomes for file in outcome.used_files}
        return set(map(self.inventory.paths.real, files))

    @cached_property
    def failed_sources(self) -> set[str]:
        """The files of the targets that did not render."""
        failed = (outcome.target for outcome in self.outcomes if outcome.manifests is None)
        return {file for target in failed for file in target.source_files}
