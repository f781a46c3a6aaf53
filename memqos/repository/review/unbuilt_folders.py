"""Decide whether it matters that a deployed folder of plain manifests could not be built.

Kustomize may be missing, or reject a file that the deployer skips. Without patches and components,
the bare files still show everything but the deployer's namespace and variables. Most of those
change no size, so the failure counts only if one of them can.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import filterfalse

from memqos.errors import InputError, MissingDependencyError
from memqos.formats.fields import lookup, strings_in
from memqos.repository.files.errors import Cause
from memqos.repository.files.facts import Facts, File, text_of
from memqos.repository.problems import Problem
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.placeholders import variables_in_sizes
from memqos.repository.releases.variables import Variables
from memqos.repository.state import Rendering
from memqos.repository.targets import Target


# A line that can decide a size, once its variables are replaced.
_SIZE_LINE = re.compile(
    r"""
    (?i:memory|heap|\bmem|\bresources)(?i:[_-]?(?:size|limit|request|preset|mb))?["']?\ *[:=]
    | \b(?:cpu|limits?|requests?|sizeLimit|enabled)["']?:   # "enabled" can add a pod
    | -Xm[sx] | -space-size
    | (?<![\w.-])[0-9.]+(?:[KMGT]i?B?|[kmg])(?![\w.-])      # 512m or 900MiB, but not web-5g.test
    """,
    re.VERBOSE,
)
# These have a unit like that of memory: "storage: 10Gi" or "interval: 5m".
_OTHER_QUANTITY = re.compile(r"""(?:storage|[iI]nterval|[tT]imeout)["']?:""")
_COMMENT = re.compile(r"(?<!\S)#.*")
# The fields with which a deployer in the folder selects other sizes.
_SELECTING_FIELDS = (("path",), ("components",), ("valuesFrom",), ("chart", "spec", "valuesFiles"))


def with_build_failures(problems: list[Problem], state: Rendering, facts: Facts) -> list[Problem]:
    """Add why folders were not built, if their bare files may not show their sizes."""
    failures = {item.target: item.build_failure for item in state.outcomes if item.build_failure}
    if not failures:
        return problems
    facts.require(file for target in failures for file in _files_of(target))
    namespaces = _namespaces_that_matter(state)
    failures = {
        target: problem
        for target, problem in failures.items()
        if target.namespace in namespaces or _variables_matter(target, namespaces, state, facts)
    }
    # A workload with a variable is no template once Kustomize is installed, so do not advise the
    # user to render and exclude it.
    waiting = {
        file
        for target, problem in failures.items()
        if isinstance(problem.error, MissingDependencyError)
        for file in target.manifest_files
    }

    def is_waiting(problem: Problem) -> bool:
        file = problem.subject.file if problem.subject else ""
        return problem.cause is Cause.TEMPLATE and state.inventory.paths.real(file) in waiting

    return [*filterfalse(is_waiting, problems), *failures.values()]


def _namespaces_that_matter(state: Rendering) -> set[str]:
    """Return those in which the objects of a folder can bring a policy and a pod together."""
    targets = (state.plain, *state.manifests.values())
    stated = {policy.namespace for target in targets for policy in target.policies}
    if not stated:
        return set()
    stated.update(item.pod.namespace for target in targets for item in target.definitions.values())
    return stated - {"default"}  # The bare objects are there already.


def _variables_matter(
    target: Target, namespaces: set[str], state: Rendering, facts: Facts
) -> bool:
    variables = target.provenance.route.variables
    if variables is None:
        return False
    texts = (_COMMENT.sub("", text_of(file, facts)) for file in _files_of(target))
    lines = {line for text in texts for line in text.split("\n") if "${" in line}
    real = state.inventory.paths.real
    own = (item for item in state.declarations if real(item.file) in target.manifest_files)
    try:
        return _selects_sizes(own, variables) or any(
            _changes_size(line, variables, namespaces) for line in lines
        )
    except InputError:  # A line grows too much to judge it.
        return True


def _changes_size(line: str, variables: Variables, namespaces: set[str]) -> bool:
    substituted = variables.substitute(line).text
    if any(map(variables.leaves_undefined, variables_in_sizes([substituted]))):
        return True
    if substituted == line:  # Only the cluster has its variables.
        return False
    key, _, value = substituted.partition(":")
    if key.lower().endswith("namespace"):
        return value.strip(" \r\"'") in namespaces
    return bool(_SIZE_LINE.search(substituted)) and not _OTHER_QUANTITY.search(line)


def _selects_sizes(deployers: Iterable[Declaration], variables: Variables) -> bool:
    fields = [lookup(item.body, "spec", *path) for item in deployers for path in _SELECTING_FIELDS]
    return any(variables.substitute(text).text != text for text in strings_in(fields))


def _files_of(target: Target) -> list[File]:
    source = target.deployment.source if target.deployment else None
    return [File(path, source.root) for path in source.inputs.files.values()] if source else []
