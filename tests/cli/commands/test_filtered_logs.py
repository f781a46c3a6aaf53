"""Test explain-oom with logs that show only a part of what happened."""

import json

from tests.support.cases import CASES
from tests.support.program import memqos


LOGS = CASES / "explain-oom"
LARGE_THEN_SMALL = (LOGS / "same-name-hides-the-large-victim" / "node.log").read_text()


def test_stray_task_row_does_not_hide_that_a_larger_process_was_killed_next() -> None:
    log = (LOGS / "stray-task-row-blames-the-victim" / "filtered.log").read_text()

    result = memqos("explain-oom", "-", "-o", "json", stdin=(log + LARGE_THEN_SMALL).encode())

    codes = {item["evidence"]["workload"]: item["code"] for item in result.json["findings"]}
    assert codes["indexer"] == "bystander"


def test_largest_victim_stands_for_other_programs_with_the_same_problem() -> None:
    lines = LARGE_THEN_SMALL.splitlines(keepends=True)
    large, small = "".join(lines[:3]), "".join(lines[3:])
    earlier = small.replace("python3", "ruby").replace("09:12", "08:12")

    assert "12Gi" in memqos("explain-oom", "-", stdin=(earlier + large).encode()).out


def test_eviction_under_a_launcher_is_read_in_the_format_that_the_refusal_asks_for() -> None:
    lines = (LOGS / "eviction-under-a-launcher" / "kubelet.log").read_text().splitlines()
    source = {"SYSLOG_IDENTIFIER": "podman", "_PID": "911", "_SYSTEMD_UNIT": "kubelet.service"}
    records = [json.dumps({**source, "MESSAGE": line.partition("]: ")[2]}) for line in lines]

    result = memqos("explain-oom", "-", "-o", "json", stdin="\n".join(records).encode())

    assert [item["code"] for item in result.json["findings"]] == ["eviction"]
