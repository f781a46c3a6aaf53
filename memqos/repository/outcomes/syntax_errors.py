"""Blame a syntax error for the failure of a target, if one of its files has any.

A baseline can accept that Helm or Kustomize rejects a target, because a correct repository can
have that. It must not thereby accept a file that is not YAML.
"""

from __future__ import annotations

from attrs import evolve

from memqos.errors import MemqosError
from memqos.repository.charts.chart import Chart
from memqos.repository.outcomes.outcome import Outcome
from memqos.repository.problems import Problem, render_problem
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Target


def files_to_parse(outcome: Outcome, inventory: Inventory) -> list[str]:
    """Return the sources that must be valid YAML, if a warning could hide a syntax error."""
    source = outcome.target.tool_input
    is_listed = isinstance(source, Chart) and inventory.listed_values(source.directory) is not None
    if not any(_is_about(outcome.target, item, is_listed=is_listed) for item in outcome.problems):
        return []
    if isinstance(source, Chart):
        files = [source.path_of("values.yaml"), *source.values]
    else:
        files = sorted(
            inventory.paths.shown(path, source.directory) for path in source.inputs.manifests
        )
    return [file for file in files if not inventory.is_left_out(file)]


def with_syntax_error(outcome: Outcome, error: MemqosError) -> Outcome:
    """Blame an error in one of the `files_to_parse` for the problems of the whole target."""
    problems = (
        render_problem(item.subject, error)
        if item.subject and _is_subject(outcome.target, item)
        else item
        for item in outcome.problems
    )
    return evolve(outcome, problems=tuple(problems))


def _is_about(target: Target, problem: Problem, *, is_listed: bool) -> bool:
    is_failure = _is_subject(target, problem) and not problem.is_scope
    return is_failure and (problem.is_acceptable or is_listed)


def _is_subject(target: Target, problem: Problem) -> bool:
    """Return whether a problem is about a whole chart or kustomization."""
    subject = problem.subject
    return subject is not None and subject.release is None and subject.file == target.identity.file
