"""Choose the files that a hint tells the user to exclude, so that its problem ends at once.

Excluding an overlay is not enough, because its bases then take its place, and can have the same
problem. The same goes for a chart and its subcharts. An invalid object is therefore blamed on the
one file that causes it, and a failed build also names the parts that fail by themselves.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from memqos.base._util import group_by
from memqos.repository.choose.bare import parts_of
from memqos.repository.files.facts import Facts, File, for_each, text_of
from memqos.repository.outcomes.outcome import Ending, Outcome
from memqos.repository.problems import InvalidValue, Problem
from memqos.repository.search.inventory import Inventory
from memqos.repository.state import Rendering, Step
from memqos.repository.targets import Target


def problems_with_exclusions(state: Rendering, facts: Facts) -> list[Problem]:
    """Return all problems with their `Problem.exclusions`, except for those that are excluded."""
    failed = {
        item.target.tool_input.file for item in state.outcomes if item.ending is Ending.FAILED
    }
    lists = for_each(partial(_problems_of, failed, state.inventory, facts), state.steps)
    problems = [*_with_links(state.inventory), *(item for each in lists for item in each)]
    return _with_shared_exclusions(problems)


def _with_links(inventory: Inventory) -> Iterator[Problem]:
    """Yield the problems of the search. A link to an excluded file would be read in its place."""
    real = inventory.paths.real
    groups = group_by(inventory.files if inventory.problems else (), real)
    names = {real(group[0]): group for group in groups}
    for problem in inventory.problems:
        files = (name for file in problem.exclusions for name in names.get(real(file), [file]))
        yield problem._replace(exclusions=tuple(files))


def _problems_of(
    failed: set[str], inventory: Inventory, facts: Facts, step: Step
) -> Sequence[Problem]:
    if isinstance(step, Problem):
        return [step]
    if not isinstance(step, Outcome):
        return step.problems
    problems = []
    for problem in step.problems:
        if problem.invalid_value:
            file = _file_at_fault(problem.invalid_value, step.target, facts)
            # Excluding a whole directory, such as a vendored base, does not excuse its objects.
            if not inventory.is_excluded(file):
                problems.append(problem._replace(exclusions=(file,)))
        elif problem.subject and step.ending is Ending.FAILED:
            parts = sorted(failed & parts_of(step.target.tool_input, inventory))
            problems.append(problem._replace(exclusions=(problem.subject.file, *parts)))
        else:
            problems.append(problem)
    return problems


def _file_at_fault(value: InvalidValue, target: Target, facts: Facts) -> str:
    """Return the last patch that has a value, unless the file of its object has that too."""
    patches = (patch.location.file for patch in reversed(target.patches))
    for file in (value.file, *patches):
        text = text_of(File(file, target.tool_input.root), facts)
        if all(word in text for word in value.words):
            return file
    return value.file


def _with_shared_exclusions(problems: Sequence[Problem]) -> list[Problem]:
    """Give each problem the files of all others about its subject, since they share one finding.

    Two overlays can each patch a variable into the same file of their base.
    """
    files: dict[str, dict[str, None]] = {}
    for problem in problems:
        if problem.subject:
            files.setdefault(problem.subject.name, {}).update(dict.fromkeys(problem.exclusions))
    return [
        item._replace(exclusions=tuple(files[item.subject.name])) if item.subject else item
        for item in problems
    ]
