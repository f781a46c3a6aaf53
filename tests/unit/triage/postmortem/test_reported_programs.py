"""Every process that an Event says was killed must be named, whatever the Event is joined with."""

from typing import Any

import pytest

from memqos import explain_oom


def ended(name: str, reason: str, minute: int) -> dict[str, Any]:
    end = {"exitCode": 137, "reason": reason, "finishedAt": f"2027-01-04T02:{minute}:14Z"}
    container = {"name": "app", "resources": {"limits": {"memory": "512Mi"}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "shop", "uid": name},
        "spec": {"nodeName": "a", "containers": [container]},
        "status": {"containerStatuses": [{"name": "app", "lastState": {"terminated": end}}]},
    }


def event(reason: str, program: str, pid: int, minute: int) -> dict[str, Any]:
    component, message = (
        "kubelet",
        f"System OOM encountered, victim process: {program}, pid: {pid}",
    )
    if reason == "OOMKilling":
        component = "kernel-monitor"
        message = (
            f"Memory cgroup out of memory: Killed process {pid} ({program}) total-vm:9000kB, "
            "anon-rss:4000kB, file-rss:0kB, shmem-rss:0kB, UID:0 pgtables:40kB oom_score_adj:990"
        )
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": f"a.{pid}", "namespace": "default"},
        "involvedObject": {"kind": "Node", "name": "a"},
        "reason": reason,
        "message": message,
        "type": "Warning",
        "lastTimestamp": f"2027-01-04T02:{minute}:13Z",
        "source": {"component": component, "host": "a"},
    }


@pytest.mark.parametrize("reason", ["SystemOOM", "OOMKilling"])
@pytest.mark.parametrize("end", ["Error", "OOMKilled", None])
def test_findings_name_the_process_of_every_event(reason: str, end: str | None) -> None:
    programs = {"dump": 10, "gzip": 10, "indexer": 20, "mailer": 30}
    objects = [
        event(reason, program, pid, minute)
        for pid, (program, minute) in enumerate(programs.items(), start=100)
    ]
    if end:  # The kills of these replicas become one finding.
        objects += [ended(f"web-{minute}", end, minute) for minute in (10, 20, 30)]
    messages = " ".join(item.message for item in explain_oom(None, objects).report.findings)
    assert [program for program in programs if program not in messages] == []
