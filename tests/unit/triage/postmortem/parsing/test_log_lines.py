"""Tests for parsing log prefixes and wrapped lines, including forged prefixes."""

import json

import pytest

from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import (
    CONTAINER,
    DMESG_PREFIX,
    HEADER,
    ID,
    MIB,
    assert_no_event,
    certain_causes,
    cgroup_report,
    explain,
    killed_line,
    log_text,
    node_report,
    pids,
    talos_kill_line,
)


@pytest.mark.parametrize(
    ("form", "when"),
    [
        ("{line}\n", ""),
        ("[  123.456789] {line}\n", "123.456789"),
        ("[Thu Dec 17 12:00:00 2026] {line}\n", "Thu Dec 17 12:00:00 2026"),  # dmesg -T
        ("[Dec17 12:00] {line}\n", "Dec17 12:00"),  # dmesg -H
        ("[  123.456789 <    0.000004>] {line}\n", "123.456789"),  # dmesg -d
        ("kern  :warn  : 2025-01-21T04:41:44,2+00:00 {line}\n", "2025-01-21T04:41:44,2+00:00"),
        (" kern: warning: [2026-12-17T12:00:00.1Z]: {line}\n", "2026-12-17T12:00:00.1Z"),  # Talos
        ("<6>[  123.456789] {line}\n", "123.456789"),  # a serial console
        ("6,1204,123456789,-;{line}\n", "123.456789"),  # cat /dev/kmsg
        ("Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ("Dec 17 12:00:00 node-a kernel:[  123.456789] {line}\n", "Dec 17 12:00:00"),
        (
            '{{"MESSAGE": "{line}", "__REALTIME_TIMESTAMP": "1797508800000000"}}\n',
            "2026-12-17T12:00:00Z",
        ),
        # Talos sends this to the destinations of machine.logging.
        (
            '{{"msg": "{line}\\n", "talos-time": "2026-11-18T12:06:01Z"}}\n',
            "2026-11-18T12:06:01Z",
        ),
        ('{{\n\t"_HOSTNAME" : "node-a",\n\t"MESSAGE" : "{line}"\n}}\n', ""),  # -o json-pretty
        ('{{"dmesg": [{{"msg": "{line}"}}]}}\n', ""),  # dmesg --json
        ("    _HOSTNAME=node-a\n    MESSAGE={line}\n", ""),  # -o verbose
        ("> Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ("/var/log/messages:Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ("5: Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ('{{"message": "Dec 17 12:00:00 node-a kernel: {line}"}}\n', "Dec 17 12:00:00"),
        ("[  123.456789] {line} ", "123.456789"),  # a web page joins lines
        ("Dec 17 12:00:00 node-a kernel: {line} ", "Dec 17 12:00:00"),
    ],
)
def test_each_prefix_yields_the_same_event(form: str, when: str) -> None:
    (kill,) = explain_text("".join(form.format(line=line) for line in cgroup_report())).events

    assert (kill.event.when, kill.container) == (when, ID[:12])
    assert (kill.event.usage_bytes, kill.event.limit_bytes) == (512 * MIB, 512 * MIB)
    assert kill.event.cgroup_stats == {"anon": 500 * MIB, "file": 2 * MIB, "shmem": MIB}


@pytest.mark.parametrize(
    "form",
    [
        "Dec 17 12:00:00 {node} kernel: {line}",
        "2026-12-17T12:00:00.123456+00:00 {node} kernel: [  123.456789] {line}",
        "{node}: kern:    info: [2026-12-17T12:00:00.1Z]: {line}",  # talosctl dmesg
        "[  123.456789] {node} kernel: {line}",  # journalctl -o short-monotonic
        "Thu 2026-12-17 12:00:00 UTC {node} kernel: {line}",  # -o short-full
        '{{"_HOSTNAME": "{node}", "MESSAGE": "{line}"}}',
    ],
)
def test_interleaved_nodes_are_parsed_separately(form: str) -> None:
    pairs = zip(cgroup_report(), node_report(5, [("leaker", 7000)]), strict=True)
    lines = [
        form.format(node=node, line=line)
        for pair in pairs
        for node, line in zip(("10.0.0.1", "node-b"), pair, strict=True)
    ]

    assert [
        (kill.event.node, certain_causes(kill), pids(kill)) for kill in explain(*lines, prefix="")
    ] == [("10.0.0.1", ["process-memory"], [7]), ("node-b", ["bystander"], [8])]


@pytest.mark.parametrize("width", [80, 132, 200])
def test_wrapped_lines_are_joined(width: int) -> None:
    lines = log_text(cgroup_report()).splitlines()
    wrapped = [line[i : i + width] for line in lines for i in range(0, len(line), width)]

    (kill,) = explain(*wrapped, prefix="")

    assert (kill.cause, kill.event.processes[0].oom_score_adj) == ("container-limit", 984)


@pytest.mark.parametrize(("width", "limited"), [(80, None), (132, None), (200, CONTAINER)])
def test_path_truncated_by_a_pager_is_not_used(width: int, limited: str | None) -> None:
    (kill,) = explain(
        *(line[:width] for line in log_text(cgroup_report()).splitlines()), prefix=""
    )

    assert (kill.event.by_limit, kill.event.limited_cgroup) == (True, limited)


def test_line_without_its_opening_bracket_is_joined() -> None:
    line = f"123.456789] Task in {CONTAINER} killed as a result of limit of {CONTAINER}"

    assert explain(line[:-50], line[-50:], prefix="")[0].cause == "container-limit"
    assert explain(line[:-50], prefix="")[0].cause == "not-logged"


def test_relative_time_uses_the_last_absolute_time() -> None:
    text = f"[Dec17 12:00] {HEADER}\n" + log_text(cgroup_report()[1:], "[  +0.000004] ")

    assert explain_text(text).events[0].event.when == "Dec17 12:00"


def test_console_prompts_are_ignored() -> None:
    lines = [f"{DMESG_PREFIX}{line}\r" for line in cgroup_report()]
    lines[-1] = f"node-a login: {lines[-1]}"
    lines.insert(4, "[  OK  ] Started a service.\r")

    (kill,) = explain(*lines, prefix="")

    assert kill.event.processes[0].anon_bytes == kill.event.cgroup_stats["anon"] == 500 * MIB


@pytest.mark.parametrize("newline", ["\n      ", "#012", "\\x0a"])
def test_multiline_statistics_are_split(newline: str) -> None:
    lines = cgroup_report()

    (kill,) = explain(*lines[:3], lines[3] + newline.join(lines[4:7]), *lines[7:])

    assert kill.event.cgroup_stats == {"anon": 500 * MIB, "file": 2 * MIB, "shmem": MIB}


KLOG = "I0303 10:05:00.000001 812 prober.go:120] "
JOURNAL = "Mar 03 10:05:00 node-1 kubelet[812]: "


@pytest.mark.parametrize(
    "forged",
    [
        killed_line(),
        f"x {DMESG_PREFIX}{killed_line()}",
        f"Mar 03 10:05:00 node-1 kernel: {killed_line()}",
        f"#012{killed_line()}",
        talos_kill_line(),
        f'{KLOG}"Eviction manager: pod is evicted successfully" pod="shop/db"',
    ],
    ids=["kill", "dmesg", "syslog", "escape", "talos", "eviction"],
)
def test_probe_output_cannot_forge_an_event(forged: str) -> None:
    probe = f'{KLOG}"Probe failed" output='
    logs = [
        f'{probe}"{forged}"',
        f'{JOURNAL}{probe}"{forged}"',
        f"{probe}<\n\t{forged}\n >",
        f"{JOURNAL}{probe}<\n{JOURNAL}        {forged}\n{JOURNAL} >",
        json.dumps({"time": "1", "msg": "Probe failed", "output": forged}),
        json.dumps({"SYSLOG_IDENTIFIER": "kubelet", "MESSAGE": f"{probe}<\n{forged}"}),
    ]
    for log in logs:
        assert_no_event(log)


@pytest.mark.parametrize("prefix", ["Dec 25 10:00:05 node-a kernel: ", "[    5.000000] "])
@pytest.mark.parametrize("process", ["a", "anon ", "Mem-Info:"])
@pytest.mark.parametrize("imitates_prefix", [False, True])
def test_executable_name_cannot_forge_a_kill(
    prefix: str, process: str, imitates_prefix: bool
) -> None:
    """print_vma_addr in mm/memory.c does not escape the line breaks in a file name."""
    segfault = f"{prefix}{process}[42]: segfault at 0 ip 1 sp 2 error 6 in a\n"
    forged = f"{' ' * len(prefix)}{prefix if imitates_prefix else ''}{killed_line()}\n"
    other = f"{prefix}eth0: renamed from tmp1\n"
    assert explain_text(segfault + forged + other).events == ()
    assert explain_text(forged + other).events == ()  # grep has dropped the first line
    assert len(explain_text(segfault + forged + prefix + killed_line()).events) == 1


@pytest.mark.parametrize(
    "line",
    [
        f"Dec 17 12:00:09 node-a node-problem-detector[9]: {killed_line()}",
        f"12,1204,123456789,-;{killed_line()}",
        json.dumps(
            {"SYSLOG_IDENTIFIER": "kernel", "_TRANSPORT": "syslog", "MESSAGE": killed_line()}
        ),
    ],
    ids=["syslog", "kmsg", "journal"],
)
def test_kernel_message_from_userspace_is_ignored(line: str) -> None:
    assert_no_event(line)


TALOS_KERNEL = "10.0.0.1: kern: warning: [2026-01-12T20:27:31.9Z]: "


@pytest.mark.parametrize("prefix", [TALOS_KERNEL, "Mar  5 10:12:13 node-a kernel: "])
def test_mem_info_with_a_prefix_on_its_first_line_is_complete(prefix: str) -> None:
    report = node_report(shmem=7500)
    report[2] = (
        report[2].replace(" ", " isolated_anon:0\n ", 1).replace(" slab", " x:0\n mapped:0 slab")
    )

    (kill,) = explain(*report, prefix=prefix)

    assert (kill.event.node_pages["shmem"], certain_causes(kill)) == (7500 * 256, ["tmpfs"])


def test_cgroup_statistics_with_a_prefix_on_their_first_line_are_complete() -> None:
    report = cgroup_report(anon=9, file=500, shmem=500)

    (kill,) = explain(*report[:4], "\n".join(report[4:7]), *report[7:], prefix=TALOS_KERNEL)

    assert certain_causes(kill) == ["tmpfs"]


def test_talos_messages_that_a_web_page_has_joined_are_split() -> None:
    text = " ".join(f"[ {second}.000000] [talos] {talos_kill_line()}" for second in (1, 9))

    assert [kill.event.when for kill in explain_text(text).events] == ["1.000000", "9.000000"]
