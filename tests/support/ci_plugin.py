"""A pytest plugin that selects the tests that can run, and fails a skipped one if CI=true."""

import os
from collections import defaultdict
from collections.abc import Generator
from typing import TypeVar

import pytest


Report = TypeVar("Report", pytest.TestReport, pytest.CollectReport)

_IN_CI = os.environ.get("CI") == "true"


@pytest.hookimpl(tryfirst=True)  # The option -m must see the new marks.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the slow cases of each sweep, and deselect the tests that cannot run here."""
    _mark_sweeps(items)
    deselected = [
        item
        for item in items
        if (os.geteuid() != 0 and item.get_closest_marker("root"))
        or (_IN_CI and item.get_closest_marker("source_build"))
    ]
    config.hook.pytest_deselected(items=deselected)
    items[:] = [item for item in items if item not in deselected]


def _mark_sweeps(items: list[pytest.Item]) -> None:
    """Mark the cases of each sweep as slow, except for `keep` evenly spaced ones."""
    sweeps = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker("sweep"):
            test = item.nodeid.partition("[")[0]
            sweeps[test, marker.kwargs.get("keep", 1)].append(item)
    for (_test, keep), cases in sweeps.items():
        kept = {number * len(cases) // keep for number in range(keep)}
        for index, case in enumerate(cases):
            if index not in kept:
                case.add_marker("slow")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Fail a skipped test."""
    return _fail_if_skipped((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Fail a skipped module."""
    return _fail_if_skipped((yield))


def _fail_if_skipped(report: Report) -> Report:
    # An expected failure also counts as skipped, but has a traceback instead of a tuple.
    if _IN_CI and report.skipped and isinstance(report.longrepr, tuple):
        _path, _line, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"{reason} (a skipped test fails when CI=true)"
    return report
