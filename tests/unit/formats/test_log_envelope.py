"""Tests for the decoder of JSON logs, through the two readers that share it."""

import json
import textwrap
from collections.abc import Callable, Iterator

import pytest
import yaml

from memqos.errors import InputError
from memqos.memory_manager.policy.machine import find_logged_machine
from memqos.memory_manager.reports.kubelet_log import explain_startup_log
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import assert_no_event, killed_line, pids


KLOG = "E0311 08:14:07.551647    9120 policy_static.go:718] "
ERROR = "[memorymanager] you should specify the system reserved memory"
FAILURE = f'{KLOG}"Failed to start ContainerManager" err="{ERROR}"'
EVICTED = "Eviction manager: pod is evicted successfully"
EVICTION = f'{KLOG}"{EVICTED}" pod="shop/db"'
JOURNAL = "Mar 11 08:14:07 w7 kubelet[9120]: "


def record(message: str, /, **values: object) -> dict[str, object]:
    """Build a record of kubelet's --logging-format=json."""
    return {"ts": 1700000000000.5, "caller": "a/b.go:1", "msg": message, "v": 0, **values}


def carriers(text: str) -> Iterator[object]:
    """Yield the records and objects into which kubelet copies a pod's text."""
    yield record("Probe failed", output=text)
    yield record("Event occurred", apiVersion="v1", reason="Unhealthy", message=text)
    yield record("", err=text, statuses=[{"message": text}])
    yield {"involvedObject": {"name": "a"}, "reason": "Unhealthy", "message": text}
    status = {"name": "a", "state": {"terminated": {"exitCode": 1, "message": text}}}
    yield status
    yield {"apiVersion": "v1", "kind": "Pod", "status": {"containerStatuses": [status]}}


COMPLETE: dict[str, Callable[[object], str]] = {
    "line": json.dumps,
    "indented": lambda item: json.dumps(item, indent=2),
    "sorted": lambda item: json.dumps(item, indent=0, sort_keys=True),
    "array": lambda item: json.dumps([item], indent="\t"),
    "after-text": lambda item: f"-- Logs begin --\n{json.dumps(item, indent=2)}",
    "after-fragment": lambda item: f'{{"ts": 1, "ms\n{json.dumps(item)}',
    "journal": lambda item: JOURNAL + json.dumps(item),
    "talos": lambda item: f"10.0.0.1: {json.dumps(item)}",
    "cri": lambda item: f"2026-03-11T08:14:07.1Z stderr F {json.dumps(item)}",
    "docker": lambda item: json.dumps({"log": json.dumps(item) + "\n", "stream": "stderr"}),
    "journald": lambda item: json.dumps({"_TRANSPORT": "stdout", "MESSAGE": json.dumps(item)}),
    "syslog": lambda item: json.dumps({"host": "w7", "message": JOURNAL + json.dumps(item)}),
    "gcloud": lambda item: json.dumps({"jsonPayload": item}),
}
DAMAGED: dict[str, Callable[[object], str]] = {
    "prefixed": lambda item: textwrap.indent(json.dumps(item, indent=1), "w7: "),
    "head": lambda item: json.dumps(item).rstrip('"]}'),
    "tail": lambda item: json.dumps(item)[9:],
    "indented-head": lambda item: json.dumps(item, indent=2)[:-1],
    "indented-tail": lambda item: json.dumps(item, indent=2)[1:],
    "grep": lambda item: max(json.dumps(item, indent=2).split("\n"), key=len),
    "nested-head": lambda item: json.dumps({"log": json.dumps(item)[:-2]}),
    "envelope-head": lambda item: json.dumps({"log": json.dumps(item)})[:-2],
}
FORGED = (
    *(FAILURE, ERROR, EVICTION, killed_line(), "a invoked oom-killer: order=0"),
    *(f"x{space}[ 100.000001] {killed_line()}" for space in " \n"),
    json.dumps(record("command failed", err=ERROR)),
)


def assert_nothing_is_found(log: str) -> None:
    assert_no_event(log)
    with pytest.raises(InputError):
        explain_startup_log(log)


@pytest.mark.parametrize("form", COMPLETE | DAMAGED)
def test_text_of_a_pod_is_never_a_log_line(form: str) -> None:
    for forged in FORGED:
        for item in carriers(forged):
            assert_nothing_is_found((COMPLETE | DAMAGED)[form](item))


@pytest.mark.slow
@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("forged", FORGED)
def test_log_that_starts_at_any_byte_is_not_forged(forged: str, indent: int | None) -> None:
    for item in (*carriers(forged), record("Probe failed", output=forged, pod="a")):
        log = json.dumps(item, indent=indent)
        for start in range(len(log)):
            assert_nothing_is_found(log[start:])


@pytest.mark.parametrize("forged", [FAILURE, f"x\n{FAILURE}\n{killed_line()}\ny"])
def test_text_of_a_pod_in_yaml_is_not_a_log_line(forged: str) -> None:
    for item in carriers(forged):
        for document in (item, {"insertId": "a", "jsonPayload": item}):
            assert_nothing_is_found(yaml.safe_dump(document, width=999))


@pytest.mark.parametrize("prefix", ["", JOURNAL, "2026-03-11T08:14:07.1Z stderr P "])
def test_record_that_is_split_into_lines_is_not_forged(prefix: str) -> None:
    for forged in FORGED:
        for item in carriers(f"CUT{forged}CUT"):
            assert_nothing_is_found(prefix + json.dumps(item).replace("CUT", f"\n{prefix}"))


def test_truncated_record_does_not_hide_the_next_lines() -> None:
    line = JOURNAL + json.dumps(record("Probe failed", output="timeout"))
    log = f"{line[:-4]}\nMar 11 08:14:07 w7 kernel: {killed_line()}\n{line}"

    assert [kill.event.line for kill in explain_text(log).events] == [2]


@pytest.mark.parametrize("forged", [ERROR, killed_line()])
def test_line_that_docker_has_split_is_not_forged(forged: str) -> None:
    start = json.dumps(record("Probe failed", output=""))[:-2]
    pieces = (start.ljust(16384), forged.ljust(16384), forged + '"}\n', f"{EVICTION}\n")
    lines = [json.dumps({"log": piece, "stream": "stderr"}) for piece in pieces]

    assert_nothing_is_found("\n".join(lines[:3]))
    assert_nothing_is_found(lines[2])
    assert [item.event.line for item in explain_text("\n".join(lines)).events] == [4]


@pytest.mark.parametrize("name", ["k8s_app_kubelet-0_shop_5f0c_0", "kernel", "user"])
def test_name_of_a_container_does_not_make_it_trusted(name: str) -> None:
    for forged in FORGED:
        assert_nothing_is_found(json.dumps({"container_name": name, "log": forged}))


def test_log_of_a_pod_from_fluent_bit_is_not_trusted() -> None:
    pod = {"container_name": "app"}
    for forged in FORGED:
        assert_nothing_is_found(json.dumps({"kubernetes": pod, "log": forged}))


@pytest.mark.parametrize("form", COMPLETE)
def test_both_readers_use_the_values_of_a_kubelet_record(form: str) -> None:
    failure = COMPLETE[form](record("command failed", err=ERROR))
    eviction = COMPLETE[form](record(EVICTED, pod={"name": "db", "namespace": "shop"}))

    assert explain_startup_log(failure).decision.reason == "no-system-reserved-memory"
    assert [item.event.pod for item in explain_text(eviction).events] == ["shop/db"]


@pytest.mark.parametrize("key", ["MESSAGE", "message", "msg", "log", "textPayload"])
@pytest.mark.parametrize("name", ["SYSLOG_IDENTIFIER", "ident", "CONTAINER_NAME", "_COMM"])
def test_record_of_another_program_is_not_from_kubelet(key: str, name: str) -> None:
    def log(program: str) -> str:
        nested = json.dumps({name: "kubelet", key: FAILURE})
        lines = (EVICTION, FAILURE, nested)
        return "\n".join(json.dumps({name: program, key: line}, indent=1) for line in lines)

    assert explain_startup_log(log("kubelet")).decision.log_line == 9
    assert explain_text(log("kubelet")).events[0].event.line == 1
    assert_nothing_is_found(log("app"))


@pytest.mark.parametrize("form", ["line", "array", "gcloud"])
def test_oom_killing_event_is_read(form: str) -> None:
    event = {"involvedObject": {"name": "w7"}, "reason": "OOMKilling", "message": killed_line(7)}

    (kill,) = explain_text(COMPLETE[form](event)).events

    assert (kill.event.node, pids(kill)) == ("w7", [7])


@pytest.mark.parametrize("keys", [("Reason", "Message"), ("event.reason", "event.message")])
def test_event_with_renamed_fields_is_not_an_envelope(keys: tuple[str, str]) -> None:
    reason, message = keys

    assert explain_text(json.dumps({reason: "OOMKilling", message: killed_line()})).events
    for forged in FORGED:
        assert_nothing_is_found(json.dumps({reason: "Unhealthy", message: forged}))


def test_host_of_a_probe_is_not_a_second_node() -> None:
    records = (record("HTTP-Probe", host="w8"), record("command failed", err=ERROR))
    log = json.dumps([{"_HOSTNAME": "w7", "MESSAGE": json.dumps(item)} for item in records])

    assert explain_startup_log(log).node == "w7"


def test_incomplete_record_is_not_dropped_silently() -> None:
    with pytest.raises(InputError, match="incomplete JSON"):
        explain_startup_log(json.dumps({"MESSAGE": FAILURE})[:-1])
    with pytest.raises(InputError, match="mentions a kill"):
        explain_text(json.dumps({"MESSAGE": killed_line()})[:-1])


def test_probe_output_is_not_a_topology() -> None:
    line = "Machine: {NumCores:1 MemoryCapacity:9 MachineID:a Topology:[{Id:0}] CloudProvider:a}"

    assert find_logged_machine(json.dumps(record(line))) is not None
    assert find_logged_machine(JOURNAL + KLOG + line) is not None
    assert not any(find_logged_machine(json.dumps(item)) for item in carriers(KLOG + line))


@pytest.mark.parametrize("prefix", [" ", "[  12.345678] ", "Mar 11 08:14:07 w7 kernel: [1.5] "])
def test_kill_is_read_from_a_syslog_collector(prefix: str) -> None:
    log = json.dumps({"appname": "kernel", "message": prefix + killed_line(7)})

    assert [pids(kill) for kill in explain_text(log).events] == [[7]]


@pytest.mark.parametrize(
    ("fields", "prefix"),
    [
        ({"program": "kubelet"}, JOURNAL),
        ({"appname": "kubelet"}, " "),
        ({"SYSLOG_IDENTIFIER": "docker", "_SYSTEMD_UNIT": "kubelet.service"}, ""),
        ({"container_name": "/k3d-dev-server-0"}, ""),
    ],
)
def test_kubelet_is_read_from_a_collector(fields: dict[str, str], prefix: str) -> None:
    def log(message: str) -> str:
        return json.dumps({**fields, "message": prefix + message})

    assert explain_text(log(EVICTION)).events
    assert explain_startup_log(log(FAILURE)).decision.reason == "no-system-reserved-memory"
    assert_no_event(log(f"\t{EVICTION}"))  # a line of a probe's output


def test_envelope_with_the_field_names_of_kubelet_does_not_hide_an_eviction() -> None:
    assert explain_text(json.dumps({"ts": 1700000000, "msg": EVICTION})).events


@pytest.mark.parametrize(
    "prefix",
    [
        "2026-03-11 08:14:07.551\t",
        '2026-03-11T08:14:07Z {job="journal", unit="kubelet.service"} ',
        "kubelet.log-12-",
        "apiVersion: v1\nkind: Pod\n\nLog:\n\n    ",
    ],
)
def test_failed_start_is_read_after_a_prefix(prefix: str) -> None:
    log = prefix + json.dumps(record("command failed", err=ERROR))

    assert explain_startup_log(log).decision.reason == "no-system-reserved-memory"
    for item in carriers(FAILURE):
        assert_nothing_is_found(prefix + json.dumps(item))


@pytest.mark.parametrize(
    "log",
    [json.dumps({"program": "messages", "message": EVICTION}), f"w7 start.sh[9]: {EVICTION}"],
)
def test_log_with_only_other_programs_is_not_ok(log: str) -> None:
    with pytest.raises(InputError, match="journalctl -o json"):
        explain_text(log)


@pytest.mark.parametrize(
    "prefix", ["", JOURNAL, "2026-03-11T08:14:07.1Z ", "2026-03-11T08:14:07.1Z\t"]
)
def test_kill_in_a_value_of_several_lines_is_not_an_unread_kill(prefix: str) -> None:
    lines = (f'{KLOG}"Probe failed" output=<', "\tx", "\t", f"\t{killed_line()}", " >")

    assert explain_text("".join(f"{prefix}{line}\n" for line in lines)).report.status() == "OK"


@pytest.mark.parametrize(
    "line",
    [
        "sudo[9]: ops : USER=root ; COMMAND=/usr/bin/grep 'invoked oom-killer' /var/log/kern.log",
        "sudo[9]: ops : COMMAND=/usr/bin/journalctl -g oom-kill:constraint=CONSTRAINT_MEMCG",
        "CRON[3]: (root) CMD (journalctl | grep -c 'is evicted successfully')",
        "sshd[4]: Invalid user Killed process 1 from 192.0.2.1",
        "monitor[3]: Killed process 12 after a timeout",
        f'start.sh[8]: {KLOG}"Probe failed" output="{killed_line()}"',
    ],
)
def test_healthy_journal_with_the_words_of_a_kill_is_ok(line: str) -> None:
    log = f"Mar 11 08:14:07 w7 kernel: eth0: up\nMar 11 08:14:08 w7 {line}\n"

    assert explain_text(log).report.status() == "OK"


@pytest.mark.parametrize(
    "message", [killed_line(), EVICTION, "dd invoked oom-killer: gfp_mask=0xcc0"]
)
def test_forwarded_kill_among_kernel_messages_is_not_ok(message: str) -> None:
    log = f"Mar 11 08:14:07 w7 kernel: eth0: up\nMar 11 08:14:08 w7 relay[7]: {message}\n"
    event = "an eviction" if message == EVICTION else "a kill"

    with pytest.raises(InputError, match=f"mentions {event}"):
        explain_text(log)


@pytest.mark.parametrize("forged", FORGED)
def test_fields_that_jq_has_selected_are_not_forged(forged: str) -> None:
    for item in (
        {"pod": "a", "output": forged},
        {"name": "a", "annotations": {"message": forged}},
        {"lastTimestamp": None, "message": forged},
        {"message": f"Liveness probe failed: {forged}"},
        ["Probe failed", forged],
    ):
        assert_nothing_is_found(json.dumps(item))


@pytest.mark.parametrize(
    "start",
    [
        "object:\n  metadata:\n    annotations:\n      a: |\n        ",
        "    finishedAt: null\n    message: |\n      x\n\n      ",
        "    message: ",
        "      Message:   ",
        "1m   Warning   Unhealthy   pod/a   Liveness probe failed: ",
    ],
)
def test_part_of_the_output_of_kubectl_is_not_forged(start: str) -> None:
    for forged in (FAILURE, ERROR, EVICTION, killed_line(), f"x [ 1.000001] {killed_line()}"):
        assert_nothing_is_found(start + forged)


def test_yaml_in_a_message_does_not_end_that_message() -> None:
    prefix = "Mar 11 08:14:07 w7 kernel: "
    for forged in (FAILURE, killed_line()):
        further = textwrap.indent(f"exitCode: 1\na: b\n{forged}", " " * len(prefix))
        assert_nothing_is_found(f"{prefix}segfault in a\n{further}")


@pytest.mark.parametrize(
    "mark",
    [
        {"_LINE_BREAK": "line-max"},
        {"_LINE_BREAK": "nul"},
        {"CONTAINER_PARTIAL_MESSAGE": "true"},
        {"logtag": "P"},
    ],
)
@pytest.mark.parametrize("forged", [FAILURE, killed_line()])
def test_record_that_is_marked_as_split_is_not_forged(mark: dict[str, str], forged: str) -> None:
    other = {"log": "a", "stream": "stdout"}
    records = ({"log": forged, **mark}, other, {"log": forged}, {"log": EVICTION})
    log = "\n".join(map(json.dumps, records))

    assert_nothing_is_found(log.rpartition("\n")[0])
    assert [item.event.line for item in explain_text(log).events] == [4]


def test_line_that_a_cri_runtime_has_split_is_not_forged() -> None:
    lines = [f"2026-03-11T08:14:07.1Z stderr {tag} {FAILURE}\n" for tag in "PPFF"]

    assert_nothing_is_found("".join(lines[:3]))
    assert explain_startup_log("".join(lines)).decision.log_line == 4


@pytest.mark.parametrize("prefix", ["Mar 11 08:14:07 w7 kernel: ", "[  12.345678] "])
def test_process_names_that_look_like_json_do_not_hide_a_kill(prefix: str) -> None:
    messages = ("eth0: up", '":"[5]: segfault at 0', killed_line(), '",[6]: segfault at 0')
    log = "".join(f"{prefix}{message}\n" for message in messages)

    assert [kill.event.line for kill in explain_text(log).events] == [3]


@pytest.mark.parametrize("prefix", ["Mar 11 08:14:07 w7 app[5]: ", " " * 27])
def test_kill_between_the_quotes_of_a_pod_is_not_ok(prefix: str) -> None:
    kernel = "Mar 11 08:14:07 w7 kernel: "
    log = f'{kernel}eth0: up\n{prefix}":"\n{kernel}{killed_line()}\n{prefix}",\n'

    with pytest.raises(InputError, match="journalctl -k"):
        explain_text(log)


LINE_BY_LINE: dict[str, Callable[[str], str]] = {
    "docker": lambda line: json.dumps({"log": f"{line}\n", "stream": "stderr"}),
    "docker-timestamps": lambda line: f"2026-03-11T08:14:07.1Z {line}",
    "loki": lambda line: json.dumps({"labels": {}, "line": line}),
    "grafana": lambda line: f"2026-03-11 08:14:07.551\t{line}",
    "rsyslog": lambda line: "Mar 11 08:14:07 w7 kubelet: " + line.replace("\t", "#011"),
    "rsyslog-json": lambda line: json.dumps(
        {"host": "w7", "message": " " + line.replace("\t", "#011")}
    ),
    "csv": lambda line: '2026-03-11T08:14:07.1Z,w7,"' + line.replace('"', '""') + '"',
    "export": lambda line: f"_HOSTNAME=w7\nSYSLOG_IDENTIFIER=kubelet\nMESSAGE={line}\n",
    "fluent-bit": lambda line: f'[0] host: [[1700000000.1, {{}}], {{"MESSAGE"=>"{line}"}}]',
}
PROBE = f'{KLOG}"Probe failed" pod="shop/web" output='


@pytest.mark.parametrize("form", LINE_BY_LINE)
def test_line_of_a_multi_line_value_is_not_forged(form: str) -> None:
    def log(*lines: str) -> str:
        return "\n".join(map(LINE_BY_LINE[form], lines))

    for forged in (FAILURE, JOURNAL + FAILURE, EVICTION, killed_line(), f" {FORGED[-1]}"):
        assert_nothing_is_found(log(f"{PROBE}<", "\tx", f"\t{forged}", " >"))
    assert explain_startup_log(log(FAILURE)).decision.reason == "no-system-reserved-memory"


def test_message_that_gcloud_has_folded_is_one_line() -> None:
    def log(message: str) -> str:
        entry = {"insertId": "a", "jsonPayload": {"MESSAGE": message}}
        return yaml.safe_dump(entry, explicit_start=True)

    for forged in FORGED:
        assert_nothing_is_found(log(PROBE + json.dumps(f"{'x' * 80} {forged}")))
    for message in (FAILURE, json.dumps(record("command failed", err=ERROR))):
        assert explain_startup_log(log(message)).decision.reason == "no-system-reserved-memory"


def test_fields_that_a_collector_has_added_do_not_hide_an_eviction() -> None:
    log = json.dumps({"date": 1700000000.5, **record(EVICTED, pod="shop/db")})

    assert [item.event.pod for item in explain_text(log).events] == ["shop/db"]


def test_fields_of_a_collector_do_not_hide_the_cause_of_an_eviction() -> None:
    def events(**fields: object) -> list[object]:
        records = (
            record("Eviction manager: must evict pod(s) to reclaim", resourceName="pids"),
            record(EVICTED, pod="shop/db"),
        )
        log = "\n".join(json.dumps({**fields, **each}) for each in records)
        return [item.event for item in explain_text(log).events]

    assert events(source="journald") == events()
