"""Tests for logs that are inconclusive, unsupported or hostile."""

import json
from contextlib import suppress

import pytest

from memqos.errors import InputError
from memqos.triage.postmortem.parsing.parser import parse_log
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import (
    ID,
    certain_causes,
    cgroup_report,
    explain,
    killed_line,
    log_text,
    talos_kill_line,
)


@pytest.mark.parametrize(
    "text",
    [
        "    Last State:  Terminated\n      Reason:  OOMKilled\n      Exit Code:  137\n",
        "  Warning  SystemOOM  17m  kubelet  System OOM encountered, victim process: java, pid: 7",
        '2020-05-20 12:00:00.1 +0000 UTC default /tasks/oom {"container_id":"foo"}',
        'containerd[910]: level=info msg="TaskOOM event container_id:\\"4bcb\\""',
        f"2019-05-04T18:05:45.01-05:00 container oom {ID} (image=a)",
        "systemd[1]: a.service: A process of this unit has been killed by the OOM killer.",
        'kubelet[4]: I1 oom_watcher_linux.go:79] "Got sys oom event" event={"Pid":1234}',
        'kubelet[4]: I1 manager.go:1] Created an OOM event in container "/" at 2017-10-10 17:41',
    ],
)
def test_kill_notice_asks_for_pods_and_events_and_then_the_kernel_log(text: str) -> None:
    with pytest.raises(InputError, match=r"get pods,events -A.* -n NAMESPACE.*journalctl -k"):
        explain_text(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"lastState": {"terminated": {"exitCode": 137, "reason": "Error"}}}', "any SIGKILL"),
        ("container died 0201 (name=a, containerExitCode=137)\n", "any SIGKILL"),
        ("exited with exit code 137(SIGKILL, possible container OOM)\n", "any SIGKILL"),
        ('"OOMKilled": false,\n"ExitCode": 137\n', "any SIGKILL"),
        ("shop   web-1   0/1   Evicted   0   5m\n", "kubectl get pods,events"),
        ("5m  Warning  EvictionThresholdMet  node/a  Attempting to reclaim memory", "pressure"),
        ("java.lang.OutOfMemoryError: Java heap space\n\tat a.b(c.java:1)\n", "its own limit"),
        ("FATAL ERROR: Reached heap limit - JavaScript heap out of memory\n", "its own limit"),
        ("fatal error: runtime: out of memory\n", "its own limit"),
    ],
)
def test_symptom_that_resembles_a_kill_is_explained(text: str, message: str) -> None:
    with pytest.raises(InputError, match=message):
        explain_text(text)


@pytest.mark.parametrize(
    "text",
    [
        *("", "hello\n", '{"MESSAGE": 1}\n', "{", "-- No entries --\n"),
        json.dumps(
            {
                "metadata": {"namespace": "shop", "name": "web-0"},
                "spec": {"nodeName": "node-a"},
                "status": {"conditions": [{"message": "containers are not ready"}]},
            }
        ),
    ],
)
def test_text_that_is_not_a_log_is_rejected(text: str) -> None:
    with pytest.raises(InputError, match="dmesg or journalctl -k"):
        explain_text(text)


def test_kill_with_an_unknown_prefix_is_never_dropped_silently() -> None:
    unknown = f"[host=a] {killed_line(9)}"

    with pytest.raises(InputError, match="unsupported format"):
        explain(unknown)
    assert (
        "could not read 1 line"
        in explain_text(log_text([killed_line(), unknown])).report.unchecked[0].message
    )


DESCRIBED = "Name:       web\nNamespace:  shop\nContainers:\n  app:\n    Args:\n      {}\n"
MANIFEST = "# Notes\napiVersion: v1\nkind: Pod\nstatus:\n  message: |\n    a\n\n    {}\n"


@pytest.mark.parametrize("notes", [DESCRIBED, MANIFEST])
@pytest.mark.parametrize("prefix", ["[ 1.0] ", "Mar 04 10:00:00 n1 kernel: "])
def test_report_among_notes_is_read_but_a_quoted_object_is_not(notes: str, prefix: str) -> None:
    quoted = notes.format(prefix + killed_line(666, "forged"))

    (kill,) = explain_text(f"{quoted}{log_text(cgroup_report(), prefix)}\n{quoted}").events

    assert (kill.workload, certain_causes(kill)) == ("app", ["process-memory"])
    assert kill.event.line == quoted.count("\n") + len(cgroup_report()) - 1


def test_report_after_os_release_is_read() -> None:
    (kill,) = explain_text(f'NAME="Ubuntu"\nID=ubuntu\n\n{log_text(cgroup_report())}').events

    assert certain_causes(kill) == ["process-memory"]


@pytest.mark.parametrize("notes", [DESCRIBED, MANIFEST + "]"])
def test_quoted_object_without_a_report_is_rejected(notes: str) -> None:
    with pytest.raises(InputError):
        explain_text(notes.format(f"[ 1.0] {killed_line()}"))


def test_reversed_talos_log_is_reported_oldest_first() -> None:
    kills = explain(*(f"[ {time}.0] {talos_kill_line()}" for time in (4, 3, 2, 1)), prefix="")

    assert [kill.event.when for kill in kills] == ["1.0", "2.0", "3.0", "4.0"]


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    "part",
    [
        *(" ", "x: ", "=)", "Jan  1 00:00:00 a kernel: ", "pod", "[ 1.000000] "),
        *("Killed process 1 (", ",task_memcg=/", "Memory cgroup stats for /", "anon-rss:1"),
        *("oom-kill:constraint=CONSTRAINT_MEMCG,mems_allowed=0,oom_memcg=/", "Killed /a due to "),
        *(
            "message: a\n  ",
            "message,a\n",
            "apiVersion: ",
            "Name:  a\n",
            "eviction manager: pods a_",
            "attempting to reclaim ",
            '{"log":"',
            "Usage of EmptyDir volume ",
        ),
    ],
)
def test_megabyte_line_does_not_hang_a_pattern(part: str) -> None:
    repeats = 10_000 if "\n" in part else 1_000_000 // len(part)
    with suppress(InputError):
        assert len(explain(part * repeats, "x")) <= 1


@pytest.mark.sweep
@pytest.mark.parametrize(
    "text",
    [
        f"[ 1.000000] eviction manager: pod {'_(' * 200}{')' * 1_000_000}",
        json.dumps({"n" * 500_000: dict.fromkeys(map(str, range(50_000)), 0)}),
        json.dumps({f"{'TimeGenerated.' * 50_000}\n": 0}),
        f"{'[' * 500}{json.dumps('n' * 500_000)}{',0]' * 500}",
        "Tasks in /a are going to be killed due to memory.oom.group set\n"
        + "".join(f"Killed process {pid} (a)\n" for pid in range(50_000)),
        '{"MESSAGE": [65.0]}',
        "apiVersion: v1\n1: x\n",
    ],
    ids=["eviction", "keys", "key", "lists", "group", "number", "yaml"],
)
def test_hostile_record_does_not_hang_or_crash(text: str) -> None:
    with suppress(InputError):
        assert len(explain_text(text).events) <= 1


STARTED_POD = {"kind": "Pod", "metadata": {"name": "a"}, "status": {"containerStatuses": [{}]}}
KUBECTL_LIST = json.dumps({"apiVersion": "v1", "items": [STARTED_POD], "kind": "List"}, indent=4)
API_LIST = json.dumps({"kind": "PodList", "apiVersion": "v1", "items": [STARTED_POD]})
OWN_LIST = json.dumps({"apiVersion": "v1", "kind": "List", "items": [STARTED_POD]})


@pytest.mark.parametrize("text", [KUBECTL_LIST, API_LIST, OWN_LIST], ids=["kubectl", "api", "own"])
@pytest.mark.parametrize(
    "before", ["", f"{KUBECTL_LIST}\n", "[1.000000] eth0: up\n"], ids=["alone", "list", "log"]
)
def test_truncated_list_is_refused_whatever_precedes_it(before: str, text: str) -> None:
    assert parse_log(before + text).events == ()
    with pytest.raises(InputError, match="truncated"):
        parse_log(before + text[:-5])


def test_truncated_pod_is_refused_after_a_log() -> None:
    log = "[1.000000] eth0: up\n" + json.dumps({"apiVersion": "v1", **STARTED_POD}, indent=4)

    assert parse_log(log).events == ()
    with pytest.raises(InputError, match="truncated"):
        parse_log(log[:-5])


def test_name_of_a_process_is_not_a_truncated_list() -> None:
    prefix = "10.0.0.2: kern:    info: [2026-03-11T08:14:07.1Z]: "
    name = '\n{"kind":"List"'
    log = f"{prefix}{killed_line()}\n{prefix}oom-kill:constraint=CONSTRAINT_NONE,task={name},pid=7"

    assert parse_log(log).events


@pytest.mark.parametrize(
    ("before", "starts_at_boot"),
    [
        ("", True),
        ("Dec 20 03:12:41 node kernel: Booting Linux on physical CPU 0x0\n", True),
        ("Dec 20 03:02:00 node kernel: eth0: link up\n", False),
        ("Dec 19 03:12:41 node kernel: eth0: link up\n", False),
        ("Dec 20 01:00:00 node kernel: Linux version 6.12.9\n", False),
    ],
)
def test_log_starts_at_boot_unless_it_has_the_previous_boot(
    before: str, starts_at_boot: bool
) -> None:
    log = parse_log(f"{before}Dec 20 03:12:41 node kernel: Linux version 6.12.9\n")

    assert log.starts_at_boot is starts_at_boot
