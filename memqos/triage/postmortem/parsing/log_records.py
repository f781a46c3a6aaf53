"""Extract messages from structured logs: JSON records and journald's formats."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.log_documents import Decoded, LogPart, split_documents
from memqos.formats.log_envelope import (
    MESSAGE_FIELDS,
    RUNS_KUBELET,
    USERSPACE,
    LogRecord,
    field_name,
    unwrap,
)
from memqos.formats.log_fragments import split_record
from memqos.triage.postmortem.parsing.kernel_patterns import KILLED_PROCESS
from memqos.triage.postmortem.parsing.log_lines import KLOG_HEADER, LogLine, strip_syslog_prefix
from memqos.triage.postmortem.parsing.text_log import parse_text_log, split_message


# The normalized name of a column with messages, such as `message` or `syslogmessage`.
_CSV_MESSAGE = re.compile("|".join((r"@?\w*message", "logentry", *MESSAGE_FIELDS)))
# What talosctl and container runtimes put before a record: `10.0.0.1: ` or `stderr F `.
_RECORD_PREFIX = re.compile(r"(?:(?P<node>[\w.:-]{1,253}): |std(?:out|err) F )?")
# A key of an API object, of Cloud Logging or of Talos' OOM action, such as `apiVersion: v1`.
_YAML_KEY = re.compile(
    r"^(?:(?:- )?(?:apiVersion|insertId|jsonPayload)| {2,4}triggerContext):\s", re.MULTILINE
)
# `# Notes`, `---`, a list item, or a key such as `kind: `.
_YAML_START = re.compile(r"\s*(?:#|---|- |\w+:\s)")
# A kill that is not indented as a YAML value would be: `[ 1.0] app invoked oom-killer`.
_KERNEL_REPORT = re.compile(r"^\S.{0,300}(?:invoked oom-killer|Killed process )", re.MULTILINE)
# `_HOSTNAME=node-a`, which the verbose format indents.
_JOURNAL_FIELD = re.compile(r"(?: {4})?([A-Z0-9_]{1,64})=(.*)")
# A name without `=`, such as `MESSAGE`.
_BINARY_FIELD = re.compile(r"[A-Z_][A-Z0-9_]{0,63}")
# The first field, possibly after `-- Logs begin --` and `Tue 2024-03-05 10:12:13 UTC [s=1;i=2]`.
_JOURNAL_START = re.compile(r"\n*(?:-- .*\n)?(?:[^\n[]*\[s=.*\n)?(?: {4})?[A-Z_]{1,64}=")


def parse_records(text: str) -> Iterable[tuple[int | None, LogPart]]:
    """Decode JSON, YAML, or journalctl's verbose and export formats.

    Returns:
        The parts of the log, each with the number of its first line, if that is known.

    Raises:
        InputError: The text is CSV, malformed YAML, or a journal export with binary fields.
    """
    if _YAML_START.match(text) and _YAML_KEY.search(text):
        try:
            documents = parse_documents(text.encode(errors="replace"), "")
        except InputError:
            if _KERNEL_REPORT.search(text):  # These are notes that quote a manifest.
                return split_documents(text)
            raise
        return [(None, Decoded(each.data)) for each in documents if not isinstance(each.data, str)]
    is_journal = _JOURNAL_START.match(text) and "MESSAGE" in text  # Not /etc/os-release.
    if is_journal:
        return [(None, Decoded(record)) for record in _parse_journal_fields(text)]
    if _is_csv(text):  # As plain text, its quoted rows could hide a kill.
        raise InputError(
            "CSV is not supported; pass the log as plain text or JSON Lines, or the output of "
            "'journalctl -k'"
        )
    return split_documents(text)


def _parse_journal_fields(text: str) -> list[dict[str, str]]:
    records: list[dict[str, str]] = [{}]
    name = ""
    for line in text.split("\n"):
        if match := _JOURNAL_FIELD.fullmatch(line.rstrip()):
            name = match[1]
            if name in records[-1]:
                records.append({})
            records[-1][name] = match[2]
        elif line.startswith(" ") and name in records[-1]:
            records[-1][name] += f"\n{line}"
        elif _BINARY_FIELD.fullmatch(line):  # Its length is in bytes, so text hides its end.
            raise InputError(
                "the journal export has a binary field that cannot be decoded; pass the output of "
                "'journalctl -o json'"
            )
        else:
            # The verbose format starts each record with its time and its cursor.
            records.append({"time": line.partition(" [s=")[0]})
    return records


def _is_csv(text: str) -> bool:
    """Recognize a header such as ``TimeGenerated [UTC],Computer,SyslogMessage``."""
    columns = text.partition("\n")[0].replace('"', "").rstrip().split(",")
    is_header = all(re.fullmatch(r"[\w@. /[\]-]*", column) for column in columns)
    has_message = any(_CSV_MESSAGE.fullmatch(field_name(column)) for column in columns)
    return is_header and has_message and len(columns) > 1


def document_messages(document: object, number: int | None) -> list[LogLine]:
    """Return the log messages in a decoded document that starts on line `number`."""
    records = list(unwrap(document))
    number = number if len(records) == 1 else None
    return [evolve(line, number=number) for record in records for line in _parse_record(record)]


def text_messages(text: str, first_line: int = 1) -> Iterator[LogLine]:
    """Yield the messages of a text log, in which kubelet's JSON records can follow a prefix."""
    for line in parse_text_log(text, first_line):
        prefix, document = split_record(line.text)
        origin = _RECORD_PREFIX.fullmatch(prefix) if document else None
        record = next(unwrap(document), None) if origin else None
        if origin and record and record.is_structured and line.program != "kernel":
            node = line.node or origin["node"] or ""
            record = record._replace(
                node=node, when=line.when or record.when, program=line.program or record.program
            )
            yield evolve(_structured_message(record), number=line.number)
        else:
            yield line


def _parse_record(record: LogRecord) -> Iterator[LogLine]:
    if record.is_structured and record.program != "kernel":
        yield _structured_message(record)
    elif record.program:
        text = strip_syslog_prefix(record.text)
        yield from split_message(LogLine(text, record.node, record.when, _program(record)))
    else:
        # The record of a complete console carries the time of the download.
        is_console = "\n" in record.text.rstrip()
        for line in text_messages(record.text):
            when = (line.when or record.when) if is_console else (record.when or line.when)
            yield evolve(line, node=line.node or record.node, when=when)


def _structured_message(record: LogRecord) -> LogLine:
    """Rewrite a structured record as a klog line, and decide whether kubelet logged it."""
    if record.program in ("", USERSPACE) or RUNS_KUBELET.search(record.program):
        # A log service may use kubelet's field names. Its kills then count as unread lines.
        program = "" if KILLED_PROCESS.search(record.text) else "kubelet"
    else:
        program = _program(record)
    text = record.text if KLOG_HEADER.match(record.text) else record.as_klog()
    return LogLine(text, record.node, record.when, program)


def _program(record: LogRecord) -> str:
    """Name a record's program as the journal's text format does, but without a PID."""
    return record.program if record.program in ("kernel", USERSPACE) else f"{record.program}[]"
