"""Trigger OOM kills on a real kernel, and check that explain-oom finds their causes."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from memqos.triage.postmortem.report import explain_text
from tests.support.guest.machine import Guest
from tests.support.oom.logs import PROVOKED_CAUSES, certain_causes


SCRIPT = Path(__file__).parent / "scripts" / "oom_causes.sh"


@pytest.fixture(scope="module")
def logs(guest: Guest) -> Mapping[str, bytes]:
    result = guest.run(SCRIPT.read_text(), nodes=1, memory_mib=512, scratch_mib=320, timeout=480)
    assert result.status == 0, result.stderr
    return result.files


@pytest.mark.parametrize("scenario", PROVOKED_CAUSES)
def test_provoked_cause_is_named_from_dmesg(logs: Mapping[str, bytes], scenario: str) -> None:
    report = explain_text(logs[f"{scenario}.log"].decode())

    assert certain_causes(report.events[0]) == PROVOKED_CAUSES[scenario]


@pytest.mark.parametrize("scenario", ["shared-mapping", "swapped-leak"])
def test_leak_is_named_although_others_have_more_rss(
    logs: Mapping[str, bytes], scenario: str
) -> None:
    kill = explain_text(logs[f"{scenario}.log"].decode()).events[0]
    leak_rss = sum(task.rss_pages for task in kill.event.tasks if task.name == "worker")

    assert sum(task.rss_pages for task in kill.event.tasks) > 2 * leak_rss
    assert kill.workload == kill.memory.consumers[0].name == "worker"
