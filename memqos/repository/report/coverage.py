"""Count how many of the releases, kustomizations and charts of a repository were rendered."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from memqos.repository.files.errors import Cause
from memqos.repository.files.facts import Facts, File, text_of
from memqos.repository.outcomes.outcome import Ending
from memqos.repository.problems import Identity, Problem
from memqos.repository.state import Rendering


#: The kind of everything that Flux or Argo CD installs with Helm.
RELEASE = "release"
_RELEASE_LINE = re.compile(r"""(?m)^kind: *["']?HelmRelease\b""")
# With these problems, the subject was still rendered.
_CAVEATS = (
    Cause.ASSUMED_LOCAL,
    Cause.VALUES_IN_CLUSTER,
    Cause.LEFT_OUT,
    Cause.UNKNOWN_SIZE,
    Cause.UNKNOWN_POLICY,
    Cause.INVALID_OUTPUT,
    Cause.UNDEFINED_VARIABLE,
)
# A release with one of these problems has no chart to render.
_WITHOUT_CHART = (Cause.NOT_DOWNLOADED, Cause.ELSEWHERE, Cause.MISSING_CHART)


class Coverage(NamedTuple):
    """How many things of one kind were rendered, and how many were found."""

    kind: str  # `RELEASE`, or an `Identity.kind`
    rendered: int
    found: int


def count_coverage(
    outputs: Iterable[Identity], problems: Iterable[Problem], hidden_releases: int
) -> list[Coverage]:
    """Return the counts for each kind that was found, with the releases first."""
    kinds_by_name = {item.name: _kind_of(item) for item in outputs}
    found = +Counter({RELEASE: hidden_releases})
    failed_names = set()
    for problem in problems:
        if problem.subject is None or problem.cause in _CAVEATS:
            continue
        if problem.release and problem.cause in _WITHOUT_CHART:
            # Such releases cannot be counted by name, because those of one Application share it.
            found[RELEASE] += 1
        else:
            kinds_by_name.setdefault(problem.subject.name, _kind_of(problem.subject))
            failed_names.add(problem.subject.name)
    found.update(kinds_by_name.values())
    rendered = Counter(kind for name, kind in kinds_by_name.items() if name not in failed_names)
    kinds = sorted(found, key=lambda kind: (kind != RELEASE, kind))
    return [Coverage(kind, rendered[kind], found[kind]) for kind in kinds]


def count_hidden_releases(state: Rendering, facts: Facts) -> int:
    """Count the HelmReleases that are written only in kustomizations that did not render."""
    failed = (item for item in state.outcomes if item.ending in (Ending.FAILED, Ending.TRIAL))
    files: set[File] = set()
    for target in (outcome.target for outcome in failed):
        patches = {state.inventory.paths.real(patch.location.file) for patch in target.patches}
        paths = set(target.manifest_files) - patches - state.used_real_paths
        files.update(File(path, target.tool_input.root) for path in paths)
    facts.require(files)
    return sum(len(_RELEASE_LINE.findall(text_of(file, facts))) for file in files)


def _kind_of(identity: Identity) -> str:
    return RELEASE if identity.is_release else identity.kind
