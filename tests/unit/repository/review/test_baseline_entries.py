"""An entry of a baseline goes only if a run has looked at its place.

These are the rules of checked_part and kept_entries.
"""

import pytest
from attrs import evolve

from memqos.reporting.advice import fix
from memqos.reporting.baseline import baseline_of, entry_for
from memqos.reporting.findings import Finding, Location, Pipe
from memqos.reporting.report import Report
from memqos.reporting.rules.memory_qos import LIMIT_TOO_SMALL
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.review.checked_part import Absence, CheckedPart, Run
from memqos.repository.review.kept_entries import sort_entries, still_needed
from memqos.repository.search.inventory import SkipReason
from tests.support.repository.states import Repository, workload


def mistake_in(file):
    return Finding(
        rule=LIMIT_TOO_SMALL,
        message="The limit is too small.",
        advice=fix("Correct it."),
        pod="Deployment/shop/web",
        location=Location(file),
    )


def entry_in(file):
    return entry_for(mistake_in(file))


def run_on(repository, *files_with_mistake, missing=None):
    for file in files_with_mistake:
        repository.add_plain(file, workload())
    part = CheckedPart(
        scan=repository.scan(),
        start=".",
        pipes=(),
        job=Pipe(),
        missing_files=missing or {},
        is_sparse=False,
        has_exclusions=False,
        has_files=True,
    )
    return Run(part, Report(findings=map(mistake_in, files_with_mistake)))


@pytest.mark.parametrize(
    ("file", "absence", "expected"),
    [
        ("apps/web.yaml", None, True),
        ("tools/web.yaml", None, False),
        ("tools/web.yaml", Absence.GONE, True),
        ("apps/web.yaml", Absence.ELSEWHERE, False),
    ],
)
def test_run_covers_its_own_paths_and_the_files_that_are_gone(file, absence, expected):
    run = run_on(Repository("apps"), missing={file: absence} if absence else {})

    assert run.part.covers(entry_in(file)) is expected


def test_run_does_not_cover_what_it_skipped_or_could_not_build():
    repository = Repository()
    repository.inventory.skipped.append(("old", SkipReason.EXCLUDED))
    repository.add_plain("plain/web.yaml", workload(name="db"))
    error = RenderError("kustomize failed", Cause.KUSTOMIZE)
    repository.render(repository.add_kustomization("apps", workload()), error=error)
    files = ("old/web.yaml", "apps/objects.yaml", "plain/web.yaml")

    part = run_on(repository).part

    assert [part.covers(entry_in(file)) for file in files] == [False, False, True]


def test_entries_are_renewed_unchecked_or_doubtful():
    renewed, fixed, outside = map(entry_in, ("apps/web.yaml", "apps/old.yaml", "tools/web.yaml"))
    baseline, run = (
        baseline_of([renewed, fixed, outside]),
        run_on(Repository("apps"), renewed.file),
    )

    assert sort_entries(baseline, run, (), has_pods=True) == ({outside}, {fixed})
    assert sort_entries(baseline, run, [fixed.code], has_pods=True) == ({outside, fixed}, set())


@pytest.mark.parametrize("is_still_wrong", [False, True])
def test_run_on_the_whole_repository_decides_about_a_doubtful_entry(is_still_wrong):
    entry = entry_in("apps/web.yaml")
    run = run_on(Repository("apps"))
    whole = run_on(Repository(), *[entry.file] * is_still_wrong)

    needed = still_needed({entry}, run, whole)

    assert needed == ({entry} if is_still_wrong else set())


def test_job_that_pipes_its_manifests_covers_only_its_own_entries():
    run = run_on(Repository("-"), "-")
    part = evolve(run.part, pipes={"-"}, job=Pipe("prod"))

    (finding,) = part.with_pipes(run.report).findings

    entry = entry_for(finding)._replace(file="")
    assert (entry.source, part.covers(entry)) == ("prod", True)
    assert not part.covers(entry._replace(source="test"))
    assert not part.covers(entry._replace(pod="Deployment/shop/db"))
