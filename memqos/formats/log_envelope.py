"""Decode the JSON records in a log of kubelet or of the kernel.

A pod writes its probe output and its termination message, which kubelet copies into its log and
into API objects. This module therefore tells three kinds of objects apart:

- An envelope wraps one log message. journald, container runtimes and log services write them.
- kubelet's own record (``--logging-format=json``) has ``msg``, and ``caller`` or ``ts``. Its other
  values belong to that one message.
- An API object, or a part of one, contains no log message.

Only a complete object shows its kind, so a fragment of JSON is never a message.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from memqos.base._util import parse_int
from memqos.formats.log_fragments import (
    CUT_STRING,
    split_record,
)
from memqos.formats.timestamps import format_timestamp


#: The fields that hold the message, in order of preference. kubelet's values can have the others.
MESSAGE_FIELDS = (
    *("msg", "message", "_msg", "short_message", "textpayload"),
    *("log", "_raw", "line", "output", "contents"),
)
#: The program of a record that shows only that the kernel did not write it.
USERSPACE = "user"
#: The names of the programs that are kubelet or embed it.
RUNS_KUBELET = re.compile(r"kubelet|kubelite|kubenswrapper|hyperkube|k3[sd]|rke2|k0s|microshift")
#: The words that precede a probe's output in an Event.
PROBE_EVENT = re.compile(r"[Pp]robe (?:failed|errored|warning)")

_TIME_FIELDS = (
    *("timestamp", "@timestamp", "__realtime_timestamp", "talos-time"),
    *("time", "_time", "date", "ts"),
)
_NODE_FIELDS = ("_hostname", "hostname", "host", "node_name", "nodename")
_PROGRAM_FIELDS = (
    *("container_name", "syslog_identifier", "ident", "appname", "program"),
    *("_comm", "_systemd_unit"),
)
_LAUNCHERS = ("sh", "bash", "docker", "podman", "ctr")
_FIELDS = frozenset(
    (*MESSAGE_FIELDS, *_TIME_FIELDS, *_NODE_FIELDS, *_PROGRAM_FIELDS, "_transport", "reason")
)
_API_FIELDS = frozenset(
    ("apiVersion", "spec", "involvedObject", "regarding", "reason", "lastTransitionTime")
) | {"containerStatuses", "terminated", "waiting", "exitCode", "probeType", "lastTimestamp"}
_EPOCH = re.compile(r"([0-9]{10}(?:[0-9]{3}){0,3})(?:\.[0-9]+)?")  # Seconds to nanoseconds.
_NANOSECOND_DIGITS = 19


class LogRecord(NamedTuple):
    """One message of a structured log. The node, time and program are empty if unknown."""

    text: str = ""
    node: str = ""
    when: str = ""
    program: str = ""
    #: The values that accompany a message in the field ``msg``.
    values: Mapping[str, object] = {}
    #: Whether this is kubelet's kind of record, whose text is not a log line with a prefix.
    is_structured: bool = False

    def as_klog(self) -> str:
        """Return the message and its values as kubelet's text format has them."""
        # A collector can add fields before those that kubelet writes first.
        subjects = ("pod", "pods", "object", "resourceName")
        keys = sorted(self.values, key=lambda key: (key != "err", key not in subjects))
        pairs = "".join(f" {key}={_format_value(self.values[key])}" for key in keys)
        return f'"{self.text}"{pairs}'


def unwrap(document: object) -> Iterator[LogRecord]:
    """Yield the log messages in a decoded document.

    A nested record inherits the node and the time of the records that contain it. It cannot
    replace their program, because that program may have written it.
    """
    return (item for item in _records_and_objects(document) if isinstance(item, LogRecord))


def find_api_objects(document: object) -> Iterator[Mapping[str, Any]]:
    """Yield the outermost API objects, or parts of them, that are not inside a log message."""
    return (item for item in _records_and_objects(document) if isinstance(item, dict))


def has_record_or_object(document: object) -> bool:
    """Return whether a decoded document has a log message or an API object."""
    return any(_records_and_objects(document))


def message_text(envelope: Mapping[str, object]) -> str:
    """Return the text in an envelope's own message field, without decoding it further."""
    return _message(_scalar_fields(envelope))


def _records_and_objects(document: object) -> Iterator[LogRecord | dict[str, Any]]:
    pending = [(document, LogRecord())]
    while pending:
        value, outer = pending.pop()
        if isinstance(value, list):
            pending += [(child, outer) for child in reversed(value)]
        elif not isinstance(value, dict):
            continue
        elif _is_structured_klog(value):
            yield _read_record(value, outer)
        elif _API_FIELDS.isdisjoint(value):
            record = _read_record(value, outer)
            children = [
                child
                for key, child in value.items()
                if key != "annotations" and not isinstance(child, str)
            ]
            if record.text:
                # An API response may have a status message next to its list of records.
                children = list(filter(_is_record_list, children))
                prefix, nested = split_record(record.text)
                if not prefix and _has_message(nested):
                    children.append(nested)
                elif record.program or not _continues_value(record.text):
                    yield record
            pending += [(child, record) for child in reversed(children)]
        elif not outer.text:
            yield value


def _continues_value(text: str) -> bool:
    """Return whether a text is a line of a multi-line value of klog, or ends a JSON string."""
    return text.startswith("\t") or bool(CUT_STRING.match(text))


def _is_structured_klog(record: Mapping[str, object]) -> bool:
    return "msg" in record and ("caller" in record or "ts" in record)


def _has_message(value: object) -> bool:
    return isinstance(value, dict) and bool(_first(_scalar_fields(value), MESSAGE_FIELDS))


def _is_record_list(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) for item in value)


def _read_record(record: Mapping[str, object], outer: LogRecord) -> LogRecord:
    fields = _scalar_fields(record)
    is_structured = _is_structured_klog(record)
    # A value of kubelet's that is named "host" can be the target of a probe.
    node = (
        fields.get("_hostname")
        if is_structured
        else _first(fields, _NODE_FIELDS) or _node_in_labels(record)
    )
    keys = (key for key in record if key not in ("msg", "caller", "ts", "v"))
    return LogRecord(
        text=field_text(record["msg"]) if is_structured else _message(fields),
        node=node or outer.node,
        when=_format_time(_first(fields, _TIME_FIELDS)) or outer.when,
        program=outer.program or _program(fields),
        values={key: record[key] for key in keys} if "msg" in record else {},
        is_structured=is_structured,
    )


def _message(fields: Mapping[str, str]) -> str:
    """Return the message, or "" for a probe's result or an Event other than OOMKilling."""
    message = _first(fields, MESSAGE_FIELDS)
    if message.startswith(("Liveness probe ", "Readiness probe ", "Startup probe ")):
        return ""
    # Log services rename the fields of an Event, for example to Reason or event.reason.
    is_event = "reason" in fields and "_transport" not in fields
    return "" if is_event and fields["reason"] != "OOMKilling" else message


def _program(fields: Mapping[str, str]) -> str:
    """Return the program that wrote a record, without letting a process pose as the kernel."""
    program = _first(fields, _PROGRAM_FIELDS)
    # A pod chooses the names of its containers. Docker's name for one also has the pod's name.
    if re.match(r"/?k8s_|(?:kernel|user)$", fields.get("container_name", "")):
        return "container"
    if program in _LAUNCHERS and fields.get("_systemd_unit") == "kubelet.service":
        return "kubelet"
    transport = fields.get("_transport", "kernel")
    # A process chooses its own identifier, but journald sets the transport.
    if program in ("", "kernel") and transport != "kernel":
        return transport if program else USERSPACE
    return program


def _node_in_labels(record: Mapping[str, object]) -> str:
    labels = (
        _scalar_fields(value)
        for value in record.values()
        if isinstance(value, dict) and not _is_structured_klog(value)
    )
    return next(filter(None, (_first(each, _NODE_FIELDS) for each in labels)), "")


def _scalar_fields(record: Mapping[str, object]) -> dict[str, str]:
    fields = {
        name: text
        for name, value in zip(map(field_name, record), record.values())
        if name in _FIELDS and (text := field_text(value))
    }
    if "output" in record:  # This is a probe's output. EC2 names that of a console "Output".
        fields.pop("output", None)
    if isinstance(host := record.get("host"), dict):
        fields["host"] = field_text(host.get("name"))
    if isinstance(pod := record.get("kubernetes"), dict):
        fields["container_name"] = field_text(pod.get("container_name"))
    return fields


@lru_cache(maxsize=256)  # Each record repeats the same names.
def field_name(key: str) -> str:
    """Normalize a name such as ``jsonPayload.MESSAGE`` or ``host.name``."""
    name = str(key).lower().removesuffix(".name")
    return name.rpartition(".")[2]


def _first(fields: Mapping[str, str], names: Sequence[str]) -> str:
    return next(filter(None, map(fields.get, names)), "")


def field_text(value: object) -> str:
    """Return the value of a field as text, or "" for null and objects."""
    if isinstance(value, list):  # journalctl prints a value with control characters as bytes.
        octets = (item for item in value if isinstance(item, int) and 0 < item < 256)
        return bytes(octets).decode("utf-8", "replace")
    return str(value) if isinstance(value, (str, int, float)) else ""


def _format_time(time: str) -> str:
    epoch = _EPOCH.fullmatch(time)
    return format_timestamp(parse_int(epoch[1].ljust(_NANOSECOND_DIGITS, "0"))) if epoch else time


def _format_value(value: object) -> str:
    plain = list(map(_object_name, value)) if isinstance(value, list) else _object_name(value)
    try:
        return json.dumps(plain)
    except (TypeError, ValueError, RecursionError):  # The record can also come from YAML.
        return '""'


def _object_name(value: object) -> object:
    """Write a reference to an object as ``namespace/name``. Return other values unchanged."""
    if isinstance(value, dict) and value.keys() == {"namespace", "name"}:
        return f"{field_text(value['namespace'])}/{field_text(value['name'])}"
    return value
