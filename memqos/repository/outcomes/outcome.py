"""Record what became of a target.

A correct repository can have targets that do not render, such as a chart with a required value,
so a problem is recorded instead of raised. The report later decides whether it is only a warning.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto

from attrs import frozen

from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import Sizes
from memqos.repository.problems import Problem
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.variables import SubstitutedSize
from memqos.repository.targets import Target


class Ending(Enum):
    """How the attempt to render a target has ended."""

    RENDERED = auto()
    TRIAL = auto()  # It has rendered, but only to show its problems. See `as_trials`.
    FAILED = auto()  # Its tool has rejected it, or would have.
    FAILED_AS_DEPLOYED = auto()  # Its deployer is the cause, so its bare files still count.


@frozen(eq=False)
class Outcome:
    """What became of a target.

    Attributes:
        target: The target.
        ending: Whether it has rendered.
        manifests: Its valid objects, if the ending is `Ending.RENDERED`.
        problems: Why it was not rendered, or what is wrong with single objects.
        declarations: The deployers in its output, and the objects that those can refer to.
        used_files: The files that an object in its output came from.
        build_failure: Why it failed as deployed, if its bare files lack at most the namespace and
            the variables. `with_build_failures` later decides whether that matters.
        sizes: The sizes in its output that variables have supplied.
        replaced_sizes: The sizes in the output of its chart that patches have removed.
        uncertain_files: The real paths of the patches with a value that a missing object may have,
            although its partial object lacks it.
    """

    target: Target
    ending: Ending
    manifests: ManifestSet | None = None
    problems: tuple[Problem, ...] = ()
    declarations: tuple[Declaration, ...] = ()
    used_files: frozenset[str] = frozenset()
    build_failure: Problem | None = None
    sizes: Sequence[SubstitutedSize] = ()
    replaced_sizes: Sizes = frozenset()
    uncertain_files: frozenset[str] = frozenset()

    @property
    def deployed_paths(self) -> set[str]:
        """The real paths of the bare files and kustomizations that it replaces."""
        source = self.target.deployment.source if self.target.deployment else None
        return {source.extent, *source.inputs.paths} if source and self.manifests else set()
