"""Extract messages from structured logs: JSON records and journald's formats."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from attrs import evolve

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.timestamps import format_timestamp
from memqos.postmortem.log_lines import LogLine, parse_text_log, split_message


# Field names in order of preference. "output" is late: kubelet logs a probe's output under it.
_MESSAGE_FIELDS = (
    *("message", "msg", "_msg", "short_message", "textpayload"),
    *("log", "_raw", "line", "output", "contents"),
)
_TIME_FIELDS = (
    *("timestamp", "@timestamp", "__realtime_timestamp", "talos-time"),
    *("time", "_time", "date"),
)
_NODE_FIELDS = ("_hostname", "hostname", "host", "node_name", "nodename")
_CSV_MESSAGE = re.compile("|".join((r"@?\w*message", "logentry", *_MESSAGE_FIELDS)))
_EPOCH = re.compile(r"[0-9]{10}(?:[0-9]{3}){0,3}")  # Seconds to nanoseconds.
_NANOSECOND_DIGITS = 19
_YAML_KEY = re.compile(
    r"^(?:(?:- )?(?:apiVersion|insertId|jsonPayload)| {2,4}triggerContext):\s", re.MULTILINE
)
_YAML_START = re.compile(r"\s*(?:#|---|- |\w+:\s)")
_KERNEL_REPORT = re.compile(r"^\S.{0,300}(?:invoked oom-killer|Killed process )", re.MULTILINE)
_JSON_START = re.compile(r'[\s\x1e]*(?=\{\s*"|\[\s*[\[{])')
_JOURNAL_FIELD = re.compile(r"(?: {4})?([A-Z0-9_]{1,64})=(.*)")
_BINARY_FIELD = re.compile(r"[A-Z_][A-Z0-9_]{0,63}")
_JOURNAL_START = re.compile(r"\n*(?:-- .*\n)?(?:[^\n[]*\[s=.*\n)?(?: {4})?[A-Z_]{1,64}=")


def parse_records(text: str) -> tuple[list[Any], str]:
    """Decode JSON, YAML, or journalctl's verbose and export formats.

    Returns:
        The decoded documents, and the text that follows them. For a plain text log, there are no
        documents and the whole input is returned as text.

    Raises:
        InputError: The text is CSV, malformed YAML, or a journal export with binary fields.
    """
    if _JSON_START.match(text):
        return _parse_json_stream(text)
    if _YAML_START.match(text) and _YAML_KEY.search(text):
        try:
            documents = parse_documents(text.encode(errors="replace"), "")
        except InputError:
            if _KERNEL_REPORT.search(text):  # These are notes that quote a manifest.
                return [], text
            raise
        return [document.data for document in documents], ""
    is_journal = _JOURNAL_START.match(text) and "MESSAGE" in text  # Not /etc/os-release.
    if is_journal:
        return _parse_journal_fields(text), ""
    if _is_csv(text):  # As plain text, its quoted rows could hide a kill.
        raise InputError(
            "CSV is not supported; pass the log as plain text or JSON Lines, or the output of "
            "'journalctl -k'"
        )
    return [], text


def _parse_json_stream(text: str) -> tuple[list[Any], str]:
    decoder = json.JSONDecoder()
    documents = []
    offset = 0
    with suppress(ValueError, RecursionError):
        while start := _JSON_START.match(text, offset):
            document, offset = decoder.raw_decode(text, start.end())
            documents.append(document)
    return documents, text[offset:]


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
    columns = text.partition("\n")[0].replace('"', "").rstrip().split(",")
    is_header = all(re.fullmatch(r"[\w@. /[\]-]*", column) for column in columns)
    has_message = any(_CSV_MESSAGE.fullmatch(_field_name(column)) for column in columns)
    return is_header and has_message and len(columns) > 1


def extract_messages(document: object) -> Iterator[LogLine]:
    """Yield the log messages in a structured document.

    A nested record inherits the node name and timestamp of the records that contain it.
    """
    pending = [(document, "", "")]
    while pending:
        value, node, when = pending.pop()
        if isinstance(value, list):
            pending += [(child, node, when) for child in reversed(value)]
        elif isinstance(value, dict):
            fields = _scalar_fields(value)
            node = _find_node(value) or node
            when = _format_time(_first(fields, _TIME_FIELDS)) or when
            children = list(value.values())
            if message := _first(fields, _MESSAGE_FIELDS):
                yield from _parse_message(LogLine(message, node, when, _program(fields)))
                # An API response may have a status message next to its list of records.
                children = [child for child in children if _is_record_list(child)]
            pending += [(child, node, when) for child in reversed(children)]


def _is_record_list(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) for item in value)


def _program(fields: Mapping[str, str]) -> str:
    program = _first(fields, ("syslog_identifier", "ident"))
    transport = fields.get("_transport", "kernel")
    # A process chooses its own identifier, but journald sets the transport.
    if program in ("", "kernel") and transport != "kernel":
        return transport
    return program


def _parse_message(message: LogLine) -> Iterator[LogLine]:
    if message.program or _JSON_START.match(message.text):
        yield from split_message(message)
        return
    # The record of a complete console carries the time of the download.
    is_console = "\n" in message.text.rstrip()
    for line in parse_text_log(message.text):
        when = (line.when or message.when) if is_console else (message.when or line.when)
        yield evolve(line, node=line.node or message.node, when=when)


def _find_node(record: Mapping[object, object]) -> str:
    for candidate in (record, *record.values()):
        if isinstance(candidate, dict) and (
            node := _first(_scalar_fields(candidate), _NODE_FIELDS)
        ):
            return node
    return ""


def _scalar_fields(record: Mapping[object, object]) -> dict[str, str]:
    fields = {_field_name(key): text for key, value in record.items() if (text := _as_text(value))}
    host = record.get("host")
    if isinstance(host, dict):
        fields["host"] = _as_text(host.get("name"))
    return fields


def _field_name(key: object) -> str:
    """Normalize a name such as ``jsonPayload.MESSAGE`` or ``host.name``."""
    name = str(key).lower().removesuffix(".name")
    return name.rpartition(".")[2]


def _first(fields: Mapping[str, str], names: Sequence[str]) -> str:
    return next((fields[name] for name in names if fields.get(name)), "")


def _as_text(value: object) -> str:
    if isinstance(value, list):  # journalctl prints a value with control characters as bytes.
        return "".join(chr(byte) for byte in value if isinstance(byte, int) and 0 < byte < 128)
    return str(value) if isinstance(value, (str, int)) else ""


def _format_time(time: str) -> str:
    if not _EPOCH.fullmatch(time):
        return time
    return format_timestamp(parse_int(time.ljust(_NANOSECOND_DIGITS, "0")))
