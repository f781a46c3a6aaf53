"""A pytest plugin that selects the tests that can run, and fails a skipped one if CI=true."""

import os
from collections.abc import Generator
from typing import TypeVar

import pytest


Report = TypeVar("Report", pytest.TestReport, pytest.CollectReport)

_IN_CI = os.environ.get("CI") == "true"


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests that need root without it, and in CI, those that need a source build."""
    deselected = [
        item
        for item in items
        if (os.geteuid() != 0 and item.get_closest_marker("root"))
        or (_IN_CI and item.get_closest_marker("source_build"))
    ]
    config.hook.pytest_deselected(items=deselected)
    items[:] = [item for item in items if item not in deselected]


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
