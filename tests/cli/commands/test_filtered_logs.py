"""Test explain-oom with logs that show only a part of what happened."""

import json

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


LOGS = CASES / "explain-oom"
LARGE_THEN_SMALL = (LOGS / "same-name-hides-the-large-victim" / "node.log").read_text()


def test_stray_task_row_does_not_hide_that_a_larger_process_was_killed_next() -> None:
    log = (LOGS / "stray-task-row-blames-the-victim" / "filtered.log").read_text()

    result = memqos("explain-oom", "-", "-o", "json", stdin=(log + LARGE_THEN_SMALL).encode())

    codes = {item["evidence"]["workload"]: item["code"] for item in result.json["findings"]}
    assert codes["indexer"] == "bystander"


@pytest.mark.parametrize(("pages", "code"), [(6000000, "undetermined"), (6000, "process-memory")])
def test_large_victim_is_not_blamed_beside_a_much_larger_task(pages: int, code: str) -> None:
    log = (
        "[102.330297] [  pid  ] uid tgid total_vm rss pgtables_bytes swapents oom_score_adj name\n"
        f"[102.330308] [    963] 0 963 7000000 {pages} 73728 0 -997 java\n"
        "[102.330309] [    265] 0 265 500000 400000 73728 0 1000 web\n"
        "[102.330337] Out of memory: Killed process 265 (web) total-vm:2000000kB, "
        "anon-rss:1600000kB, file-rss:0kB, shmem-rss:0kB, UID:0 pgtables:72kB oom_score_adj:1000\n"
    )

    result = memqos("explain-oom", "-", "-o", "json", stdin=log.encode())

    assert [item["code"] for item in result.json["findings"]] == [code]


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
