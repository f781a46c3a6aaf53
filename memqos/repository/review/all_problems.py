"""Choose the problems of a scan that the report has, and complete each for its hint."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from memqos.manifests.tracing.written_text import name_search
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import Contents
from memqos.repository.files.facts import Facts, find_line, for_each
from memqos.repository.problems import Problem
from memqos.repository.releases.model import WrittenError
from memqos.repository.review.clusters import distinct_problems
from memqos.repository.review.exclusions import problems_with_exclusions
from memqos.repository.review.harmless_files import without_harmless_files
from memqos.repository.review.unapplied_edits import (
    patched_namespaces,
)
from memqos.repository.review.unbuilt_folders import with_build_failures
from memqos.repository.search.inventory import Inventory, Skipped, SkipReason
from memqos.repository.state import Rendering


def review_problems(state: Rendering, facts: Facts) -> tuple[list[Problem], list[Skipped]]:
    """Return the problems, and the files that are only skipped although they have one."""
    unloaded, loaded_templates = _without_templates_of_charts(state, facts)
    # This needs the file of each problem, which is the first of its exclusions.
    harmful, harmless_files = without_harmless_files(unloaded, state, facts)
    # Whether a failed build matters depends on the problems that the bare files still have.
    problems = [*with_build_failures(harmful, state, facts), *patched_namespaces(state)]
    # Finding a line reads files, so it is done only for what is reported.
    located = for_each(partial(_with_line, facts), distinct_problems(problems))
    return located, [*loaded_templates, *harmless_files]


def _without_templates_of_charts(
    state: Rendering, facts: Facts
) -> tuple[list[Problem], list[Skipped]]:
    """Do not report a template as not rendered if its chart probably loads it.

    Helm does not say what it has loaded, so a note still names the file, and `must_render` does
    not accept this evidence.
    """
    inventory = state.inventory
    problems, loaded = [], []
    for problem in problems_with_exclusions(state, facts):
        file = problem.subject.name if problem.subject else ""
        is_template = file in inventory.files and not inventory.options.must_render
        if is_template and is_loaded(file, state.charts.values(), inventory, facts):
            loaded.append((file, SkipReason.UNPLANNED))
        else:
            problems.append(problem)
    return problems, loaded


def is_loaded(file: str, charts: Iterable[Chart], inventory: Inventory, facts: Facts) -> bool:
    """Return whether a template of one of the charts probably loads a file."""
    entries = ((chart, chart.entry_for(file, inventory.paths)) for chart in charts)
    return any(name != ".." and facts[Contents(chart)].may_load(name) for chart, name in entries)


def _with_line(facts: Facts, problem: Problem) -> Problem:
    item, error = problem.release, problem.error
    if item is None or problem.is_scope:
        return problem
    root, location = item.provenance.root, None
    if isinstance(error, WrittenError) and error.search:
        location = find_line(error.search, item.files, root, facts)
    if location is None and item.line is None and not item.provenance.is_chart:
        location = find_line(name_search(item.name), [[item.file]], root, facts)
    return problem._replace(location=location)
