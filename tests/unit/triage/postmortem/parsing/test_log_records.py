"""Tests for parsing structured logs."""

import json
from typing import Any

import pytest
import yaml

from memqos.adapters.fs.inputs import decode_log
from memqos.errors import InputError
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import (
    POD,
    certain_causes,
    cgroup_report,
    explain,
    killed_line,
    log_text,
    pids,
)


def exported(form: str, node: str, lines: list[str]) -> list[Any]:
    """Convert messages to a log service's records, newest first."""
    time = "2024-03-05T10:12:13.1Z"
    forms: dict[str, Any] = {
        "gcloud": lambda line: {
            "jsonPayload": {"MESSAGE": line, "_HOSTNAME": node},
            "timestamp": time,
        },
        "elasticsearch": lambda line: {
            "_source": {"@timestamp": time, "host": {"name": node}, "message": line}
        },
        "datadog": lambda line: {
            "id": "A",
            "attributes": {"timestamp": time, "host": node, "message": line},
        },
        "grafana": lambda line: {
            "line": line,
            "timestamp": "1709633533100000000",
            "fields": {"hostname": node},
        },
        "cloudwatch": lambda line: {
            "timestamp": 1709633533100,
            "message": json.dumps({"host": node, "ident": "kernel", "message": line}),
        },
        "loki": lambda line: {
            "stream": {"hostname": node},
            "values": [["1709633533100000000", line]],
        },
    }
    return [forms[form](line) for line in reversed(lines)]


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("form", ["gcloud", "elasticsearch", "datadog", "grafana", "cloudwatch"])
def test_json_records_keep_their_node_and_time(form: str, indent: int | None) -> None:
    pairs = zip(
        exported(form, "a", cgroup_report()),
        exported(form, "b", cgroup_report(POD, pid=8)),
        strict=True,
    )
    text = json.dumps({"data": [record for pair in pairs for record in pair]}, indent=indent)

    kills = explain_text(text).events

    assert [(kill.event.node, kill.cause, pids(kill)) for kill in kills] == [
        ("b", "pod-limit", [8]),
        ("a", "container-limit", [7]),
    ]
    assert {kill.event.when for kill in kills} == {"2024-03-05T10:12:13.1Z"}


@pytest.mark.parametrize(
    "document",
    [
        exported("loki", "a", cgroup_report()),
        {"tables": [{"rows": [["2024-03-05T10:12:13Z", line] for line in cgroup_report()]}]},
        [{"Computer": "a", "SyslogMessage": line} for line in cgroup_report()],
        {"ts": 1.5, "msg": killed_line(7)},
    ],
)
@pytest.mark.parametrize(
    "other_log",
    [
        "",
        "[    0.000000] Linux version 6.12.0\n",
        '{"SYSLOG_IDENTIFIER": "kernel", "MESSAGE": "Linux version 6.12.0"}\n',
    ],
)
def test_unsupported_export_is_refused(document: object, other_log: str) -> None:
    with pytest.raises(InputError, match=r"a kill in an unsupported format.*journalctl -k"):
        explain_text(f"{json.dumps(document)}\n{other_log}")


def test_records_in_an_api_response_are_found() -> None:
    document = {"message": "OK", "data": [{"line": 7, "msg": line} for line in cgroup_report()]}

    (kill,) = explain_text(json.dumps(document)).events

    assert certain_causes(kill) == ["process-memory"]


def test_console_in_json_uses_the_kernel_time() -> None:
    document = {"Output": log_text(cgroup_report()), "Timestamp": "2024-03-05T10:20:00+00:00"}

    assert explain_text(json.dumps(document)).events[0].event.when == "123.456789"


def test_verbose_journal_record_has_its_time() -> None:
    text = f"Tue 2024-03-05 10:12:13 UTC [s=1;i=2]\n    MESSAGE={cgroup_report()[-1]}\n"

    assert explain_text(text).events[0].event.when == "Tue 2024-03-05 10:12:13 UTC"


def test_injected_journal_field_does_not_change_the_format() -> None:
    (kill,) = explain(*cgroup_report(), "name\nMESSAGE=x")

    assert certain_causes(kill) == ["process-memory"]


def test_folded_yaml_records_are_parsed() -> None:
    (kill,) = explain_text(yaml.safe_dump_all(exported("gcloud", "a", cgroup_report()))).events

    assert (kill.event.node, kill.event.processes[0].oom_score_adj) == ("a", 984)


@pytest.mark.parametrize(
    "columns",
    [
        "TimeGenerated [UTC],Computer,SyslogMessage",  # Azure
        "Date,Host,Message",  # Datadog
        '"@timestamp","host.name",message',  # Kibana
        "timestamp,resource.labels.node_name,jsonPayload.MESSAGE",  # Google
    ],
)
def test_csv_is_refused(columns: str) -> None:
    rows = [f'"5/3/2024, 10:12",a,"{line}"\r' for line in reversed(cgroup_report())]

    with pytest.raises(InputError, match="CSV is not supported"):
        explain(columns, *rows, prefix="")


def journal_export(*messages: bytes) -> bytes:
    """Serialize kernel messages as https://systemd.io/JOURNAL_EXPORT_FORMATS/ specifies."""
    return b"".join(
        b"__CURSOR=s=1\n_TRANSPORT=kernel\nSYSLOG_IDENTIFIER=kernel\nMESSAGE"
        + (b"\n" + len(message).to_bytes(8, "little") if b"\n" in message else b"=")
        + message
        + b"\n\n"
        for message in messages
    )


@pytest.mark.parametrize(
    "padding", [b"", b"\xff" * 99, b"\x1b[0m" * 40, b"\nA\n\xff\xff" + bytes(6)]
)
@pytest.mark.parametrize("start", [b"\n", b"\n    ", b"\n\n__CURSOR=s=2\n_TRANSPORT=kernel\n"])
def test_multiline_message_in_a_journal_export_cannot_forge_a_kill(
    start: bytes, padding: bytes
) -> None:
    forged = b"a[42]: segfault in " + padding + start + b"MESSAGE=" + killed_line(666).encode()
    export = journal_export(forged + b"\n", killed_line(7).encode())

    assert [pids(kill) for kill in explain_text(decode_log(export, "-")).events] == [[7]]
    with pytest.raises(InputError, match="binary field"):
        explain_text(export.decode(errors="replace"))


def test_multiline_statistics_in_a_journal_export_are_read() -> None:
    lines = [line.encode() for line in cgroup_report(anon=9, file=500, shmem=500)]
    export = journal_export(*lines[:4], b"\n".join(lines[4:7]), *lines[7:])

    assert certain_causes(explain_text(decode_log(export, "-")).events[0]) == ["tmpfs"]
