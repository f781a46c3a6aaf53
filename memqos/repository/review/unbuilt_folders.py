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


# A field that can decide a size, once its variables are replaced.
_SIZE_FIELD = re.compile(
    r"""
    (?i:memory|heap|\bmem|\bresources)(?i:[_-]?(?:size|limit|request|mb))?["']?\ *[:=]
    | \b(?:cpu|limits?|requests?|sizeLimit|enabled)["']?:   # "enabled" can add a pod
    | (?i:size|preset)["']?:\ *["']?[a-z]                   # size: large
    | -Xm[sx] | -space-size
    """,
    re.VERBOSE,
)
# 512m or 900MiB, but not web-5g.test
_QUANTITY = re.compile(r"(?<![\w.-])[0-9.]+(?:[KMGT]i?B?|[kmg])(?![\w.-])")
# These have a unit like that of memory: "storage: 10Gi", "body-size: 50m" or "interval: 5m".
_OTHER_QUANTITY = re.compile(r"""(?:storage|\bsize|[iI]nterval|[tT]imeout)["']?:""")
# A line can have several fields, as in {enabled: true, host: "${HOST}"}.
_FIELD_END = re.compile(r"\n|, ")
_COMMENT = re.compile(r"(?<!\S)#.*")
# The fields with which a deployer in the folder selects other sizes.
_SELECTING_FIELDS = (
    ("path",),
    ("components",),
    ("valuesFrom",),
    ("chart", "spec", "chart"),
    ("chart", "spec", "valuesFiles"),
)


def with_build_failures(problems: list[Problem], state: Rendering, facts: Facts) -> list[Problem]:
    """Add why folders were not built, if their bare files may not show their sizes."""
    failures = {item.target: item.build_failure for item in state.outcomes if item.build_failure}
    if not failures:
        return problems
    facts.require(file for target in failures for file in _files_of(target))
    namespaces = _namespaces_that_matter(state)
    real = state.inventory.paths.real
    # In these files, a variable has kept a pod from being checked.
    blocked = (
        item.subject for item in problems if item.cause in (Cause.TEMPLATE, Cause.UNKNOWN_SIZE)
    )
    blocked_files = {real(subject.file) for subject in blocked if subject}
    reported = []
    waiting: set[str] = set()
    for target, failure in failures.items():
        lacks_program = isinstance(failure.error, MissingDependencyError)
        variables = target.provenance.route.variables
        has_values = variables is not None and any(variables.values.values())
        if (
            (has_values and not blocked_files.isdisjoint(target.manifest_files))
            or target.namespace in namespaces
            or _variables_matter(target, namespaces, state, facts)
        ):
            reported.append(failure)
            waiting.update(target.manifest_files if lacks_program else ())

    def is_waiting(problem: Problem) -> bool:
        """Do not advise excluding a workload that is no template once Kustomize is installed."""
        file = problem.subject.file if problem.subject else ""
        return problem.cause is Cause.TEMPLATE and real(file) in waiting

    return [*filterfalse(is_waiting, problems), *reported]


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
    fields = {field for text in texts for field in _FIELD_END.split(text) if "${" in field}
    real = state.inventory.paths.real
    own = (item for item in state.declarations if real(item.file) in target.manifest_files)
    try:
        return _selects_sizes(own, variables) or any(
            _changes_size(field, variables, namespaces) for field in fields
        )
    except InputError:  # A field grows too much to judge it.
        return True


def _changes_size(field: str, variables: Variables, namespaces: set[str]) -> bool:
    substituted = variables.substitute(field).text
    if any(map(variables.leaves_undefined, variables_in_sizes([substituted]))):
        return True
    if substituted == field:  # Only the cluster has its variables.
        return False
    key, _, value = substituted.partition(":")
    if key.lower().endswith("namespace"):
        return value.strip(" \r\"'}") in namespaces
    has_quantity = _QUANTITY.search(substituted) and not _OTHER_QUANTITY.search(field)
    return bool(has_quantity or _SIZE_FIELD.search(substituted))


def _selects_sizes(deployers: Iterable[Declaration], variables: Variables) -> bool:
    fields = [lookup(item.body, "spec", *path) for item in deployers for path in _SELECTING_FIELDS]
    return any(variables.substitute(text).text != text for text in strings_in(fields))


def _files_of(target: Target) -> list[File]:
    source = target.deployment.source if target.deployment else None
    return [File(path, source.root) for path in source.inputs.files.values()] if source else []
