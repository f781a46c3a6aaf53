"""A pytest plugin that selects the tests that can run, and ends a module whose guest is stuck.

If CI=true, it also fails a skipped test, and lists the slowest tests. If SAMPLE_SWEEPS=true, it
runs only a fixed sample of each sweep's slow cases.
"""

import os
import zlib
from collections import defaultdict
from collections.abc import Generator
from subprocess import TimeoutExpired

import pytest

from tests.support.guest.machine import GuestError, kill_guest


_IN_CI = os.environ.get("CI") == "true"
_SAMPLES_SWEEPS = os.environ.get("SAMPLE_SWEEPS") == "true"
#: The sample has about one in this many cases.
_SAMPLE_STEP = 10
#: What a test raises if its guest or API server hangs or has crashed.
_NO_RESPONSE = (ConnectionError, GuestError, TimeoutError, TimeoutExpired)
#: The name of the test in which a module got stuck.
_STUCK_IN = pytest.StashKey[str]()


def pytest_configure(config: pytest.Config) -> None:
    """List the slowest tests in CI."""
    if _IN_CI and config.option.durations is None:
        config.option.durations = 10


@pytest.hookimpl(tryfirst=True)  # The option -m must see the new marks.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the slow cases of each sweep, and deselect the tests that do not run here."""
    slow_cases = _slow_cases(items)
    for case in slow_cases:
        case.add_marker("slow")
    deselected = {
        item
        for item in items
        if (os.geteuid() != 0 and item.get_closest_marker("root"))
        or (_IN_CI and item.get_closest_marker("source_build"))
    }
    if _SAMPLES_SWEEPS:
        deselected.update(case for case in slow_cases if not _is_in_sample(case))
    config.hook.pytest_deselected(items=list(deselected))
    items[:] = [item for item in items if item not in deselected]


def _slow_cases(items: list[pytest.Item]) -> list[pytest.Item]:
    """Return the cases of each sweep, except for `keep` evenly spaced ones."""
    sweeps = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker("sweep"):
            test = item.nodeid.partition("[")[0]
            sweeps[test, marker.kwargs.get("keep", 1)].append(item)
    slow_cases = []
    for (_test, keep), cases in sweeps.items():
        kept = {number * len(cases) // keep for number in range(keep)}
        slow_cases += [case for index, case in enumerate(cases) if index not in kept]
    return slow_cases


def _is_in_sample(case: pytest.Item) -> bool:
    """Choose by name. A sample that varied could reject a change for an older fault."""
    return zlib.crc32(case.nodeid.encode()) % _SAMPLE_STEP == 0


@pytest.hookimpl(tryfirst=True)  # before any fixture waits for the guest
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip the rest of a module that is stuck."""
    if test := _module_stash(item).get(_STUCK_IN, None):
        pytest.skip(f"the guest or API server stopped responding in {test}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Notice that a module is stuck. Fail a test that is skipped for any other reason."""
    report = yield
    stash = _module_stash(item)
    if _STUCK_IN in stash:
        return report
    has_machine = item.get_closest_marker("guest") or item.get_closest_marker("cluster")
    if has_machine and report.failed and call.excinfo and call.excinfo.errisinstance(_NO_RESPONSE):
        stash[_STUCK_IN] = item.name
        kill_guest()
    return _fail_if_skipped(report)


def _module_stash(item: pytest.Item) -> pytest.Stash:
    return (item.getparent(pytest.Module) or item).stash


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Fail a skipped module."""
    return _fail_if_skipped((yield))


def _fail_if_skipped[Report: (pytest.TestReport, pytest.CollectReport)](report: Report) -> Report:
    # An expected failure also counts as skipped, but has a traceback instead of a tuple.
    if _IN_CI and report.skipped and isinstance(report.longrepr, tuple):
        _path, _line, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"{reason} (a skipped test fails when CI=true)"
    return report
