"""Make the runs that tell which entries of a baseline ``plan-cgroups`` must keep."""

from __future__ import annotations

import os

from attrs import evolve

from memqos.adapters.repository.boundary import work_tree
from memqos.adapters.repository.scan import read_repository, render_repository
from memqos.adapters.repository_plan import PlanRun
from memqos.errors import MemqosError
from memqos.memory_qos.plan.pipeline import checked_codes
from memqos.reporting.baseline import Baseline, BaselineEntry
from memqos.reporting.rules.kubelet import REJECTED
from memqos.reporting.rules.memory_qos import CODES
from memqos.reporting.suppressions import Suppressions
from memqos.repository.review.kept_entries import Run, sort_entries, still_needed


def entries_outside_plan(run: PlanRun, baseline: Baseline) -> set[BaselineEntry]:
    """Return the entries that a run cannot show to be fixed, apart from those that it renews."""
    own = Run(run.checked_part(baseline), run.plan.report)
    unchecked, doubtful = sort_entries(baseline, own, _unchecked_codes(run))
    if not doubtful or (own.part.is_whole and not run.options.exclude):
        return unchecked
    return unchecked | still_needed(doubtful, own, _run_on_repository(run, baseline))


def _unchecked_codes(run: PlanRun) -> set[str]:
    """Return the codes of an audit, and of the checks that lacked an input."""
    codes = set(CODES - checked_codes(run.plan))
    if run.inputs.kubelet.config is not None:
        codes.difference_update(rule.code for rule in REJECTED)
    return codes


def _run_on_repository(run: PlanRun, baseline: Baseline) -> Run | None:
    """Repeat a run for the whole repository, with only the exclusions of its settings."""
    settings, inventory, progress = run.settings, run.scan.inventory, run.options.progress
    if not (os.path.lexists(settings.file) or work_tree(settings.directory)):
        return None  # The working directory can be a home directory, or the root of a node.
    # A search skips a directory such as "vendor", unless it is named.
    paths = [settings.directory, *filter(os.path.isdir, inventory.named)]
    options = evolve(inventory.options, exclude=settings.exclude)
    try:
        found = read_repository(paths, options, progress, allow_empty=True)
        whole = run._replace(scan=render_repository(found, progress, run.inputs.kube_version))
        return Run(whole.checked_part(baseline), whole.plan_with(Suppressions()).report)
    except MemqosError:  # A fault in another folder must not keep this one from its baseline.
        return None
