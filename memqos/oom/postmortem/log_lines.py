"""The lines of a log, in the forms in which people have one.

dmesg, journalctl (text or JSON), syslog, ``talosctl dmesg`` and serial consoles begin a line in
their own way. What is copied from a terminal is wrapped. Services for logs export JSON and CSV.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats.documents import read_documents
from memqos.formats.terminal import uncoloured
from memqos.formats.timestamps import format_timestamp


class LogLine(NamedTuple):
    """One line.

    Attributes:
        node: whose log it is, empty where the line does not say.
        when: the time as the log has it, empty without one.
        program: who wrote it, ``kernel`` or the like; empty where the line does not say.
        text: the message.
        pod: its ``namespace/name`` where the message is of a pod's status or event.
    """

    node: str
    when: str
    program: str
    text: str
    pod: str = ""


_TIMES = (
    r"[0-9]+\.[0-9]+"  # dmesg, and journalctl -o short-monotonic
    r"|[^]\"]{3,20} [0-9:]{8} [0-9]{4}"  # dmesg -T
    r"|[A-Z][a-z]{2} ?[0-9]+ [0-9:]{5}|\+[0-9.]+"  # dmesg -H
    r"|[0-9-]{10}T[0-9:.,+Z-]+"  # talosctl dmesg
)
# Who copies a log often misses its first bracket.
# dmesg -x puts "kern  :warn  : " first, and talosctl the node before that.
_STAMP = re.compile(
    r"\s*(?:<[0-9]+>)?(?:(\S+): )?(?:\w+ *: *\w+ *: )?"
    rf"(?:\[ *)?({_TIMES})(?: <[^>]{{1,20}}>)?\]:? ?(?:\[ *[TC][0-9]+\] ?)?"
)
# On a serial console a line can follow a login prompt.
_LATE_STAMP = re.compile(r"\[ *([0-9]+\.[0-9]{6})\] ")
# And talosctl logs, which begins with the node.
_ISO_STAMP = re.compile(r"(?:\w+ *: *\w+ *: |(\S+): )?([0-9-]{10}T[0-9:.,+Z-]+)\s")
# syslog and journalctl: "node kernel: " after any time; --no-hostname leaves out the node.
_ORIGIN = re.compile(
    r"(?<!\S)(?:(?!\S*[0-9]:[0-9]{2}[\s:.,+Z])(\S{1,253}) )?"
    r"(kernel(?=:)|[^\s:[\]]{1,64}\[[0-9]+\](?=: )): ?"
)
# Of /dev/kmsg, with the time in microseconds.
_KMSG = re.compile(r"[0-9]{1,9},[0-9]{1,20},([0-9]{1,14})([0-9]{6}),[^;]{1,99};")
# What services for logs call the message, its time and its node.
_MESSAGE = re.compile(
    r"@?message|_?msg|short_message|line|log(?:entry|message)?|textpayload|syslogmessage|_raw"
    r"|output|contents"
)
_TIME = re.compile(
    r"@?timestamp|__realtime_timestamp|lasttimestamp|(?:_|talos-)?time|date|timegenerated"
)
_NODE = re.compile(r"_?hostname|host|computer|node_?name")
_EPOCH = re.compile(r"[0-9]{10}(?:[0-9]{3}){0,3}", re.ASCII)  # in seconds to nanoseconds
# Of kubectl and gcloud with -o yaml, or the like.
_YAML = re.compile(r"\s*(?:---\s+)?(?:- )?(?:apiVersion|insertId|jsonPayload):\s")
# The message alone, in the JSON of journalctl and dmesg with a field a line, or of -o verbose.
_FIELD = re.compile(r"\s*(?:\"(?:MESSAGE|msg)\"\s*:\s*(\".*\")\s*,?|MESSAGE=(.*))")
# What stands before the time: a quotation, a frame, the name of a file from grep.
_BEFORE_TIME = re.compile(r"\W{0,99}(?:[^\s:]{0,255}:\W{0,9})?(?=[A-Z]|[0-9]{4}-)")
# kubectl and gcloud fold a long message in YAML.
_FOLDED = re.compile(r"^( *)(message: .*(?:\n\1 +\S.*)+)", re.IGNORECASE | re.MULTILINE)
# Between two lines.
_JOINT = re.compile(
    r"(?<=\S) +(?=\[ *[0-9]+\.[0-9]{6}\] |[A-Z][a-z]{2} [ 0-9][0-9] [0-9:]{8} \S{1,253} kernel: )"
)
# Of one message, as rsyslog and /dev/kmsg write it.
_LINE_END = re.compile(r"\n|#012|\\x0a")
# Columns of a terminal; copying may lose a space at the end.
_NARROWEST = 79


def read_lines(text: str) -> Iterator[LogLine]:
    """Yield the lines of a log, of several nodes as well."""
    last: LogLine | None = None
    pieces: list[str] = []
    width = 0
    text = uncoloured(text)
    if exported := _read_export(text):
        for line in exported:
            yield from _split(line, [line.text])
        return
    text = _FOLDED.sub(lambda folded: re.sub(r"\n +", " ", folded[0]), text)
    for raw in _raw_lines(text):
        line = _read_line(raw.rstrip())
        if last is not None and line.when.startswith("+"):  # dmesg -H: since the line before
            line = line._replace(when=last.when)
        if last is not None and _has_head(last) and not _has_head(line):
            # A message of several lines is indented; what a terminal wrapped is not.
            is_indented = raw.startswith("  ")
            if is_indented or width >= _NARROWEST:
                pieces.append(f"\n{raw.strip()}" if is_indented else raw.rstrip("\r"))
                width = len(raw)
                continue
        yield from _split(last, pieces)
        last, pieces, width = line, [line.text], len(raw)
    yield from _split(last, pieces)


def _raw_lines(text: str) -> list[str]:
    if "\n" in text.strip():
        return text.split("\n")
    with suppress(ValueError, RecursionError):
        return json.dumps(json.loads(text), indent=0, ensure_ascii=False).split("\n")
    return _JOINT.split(text)  # what a web page has joined


def _has_head(line: LogLine) -> bool:
    return any(line[:3])


def _split(line: LogLine | None, pieces: list[str]) -> Iterator[LogLine]:
    if line is not None:
        for text in _LINE_END.split("".join(pieces)):
            yield line if text == line.text else line._replace(text=text)


def _read_line(raw: str) -> LogLine:
    if raw.lstrip("\x1e").startswith("{"):
        return _read_entry(raw)
    node = when = program = ""
    text = raw
    if kmsg := _KMSG.match(raw):
        return LogLine("", f"{kmsg[1]}.{kmsg[2]}", "kernel", raw[kmsg.end() :])
    if stamp := _STAMP.match(raw):
        node, when, text = stamp[1] or "", stamp[2], raw[stamp.end() :]
        origin = _ORIGIN.match(text)
    else:
        origin = _ORIGIN.search(raw)
        if origin is not None:
            when = raw[: origin.start()].strip()
            if before := _BEFORE_TIME.match(when):
                when = when[before.end() :]
        elif iso := _ISO_STAMP.match(raw):
            node, when, text = iso[1] or "", iso[2], raw[iso.end() :]
        elif late := _LATE_STAMP.search(raw):
            when, text = late[1], raw[late.end() :]
        elif field := _FIELD.fullmatch(raw):
            with suppress(ValueError):
                text = json.loads(field[1]) if field[1] else field[2]
    if origin is not None:
        node, program, text = origin[1] or node, origin[2], text[origin.end() :]
        if program == "kernel" and (stamp := _STAMP.match(text)):
            text = text[stamp.end() :]
    return LogLine(node, when, program, text)


def _read_entry(raw: str) -> LogLine:
    """Read a line of ``journalctl -o json`` or the like; other JSON is searched as it stands."""
    with suppress(ValueError, RecursionError):
        if lines := [*_records(json.loads(raw.lstrip("\x1e")))]:
            return lines[0]._replace(text="\n".join(line.text for line in lines))
    return LogLine("", "", "", raw)


def _read_export(text: str) -> list[LogLine]:
    """Read a whole text that is JSON, YAML, or CSV whose first line names the columns."""
    with suppress(ValueError, RecursionError):
        return [*_records(json.loads(text))]
    if _YAML.match(text):
        with suppress(InputError):
            documents = read_documents(text.encode(errors="replace"), "")
            return [*_records([document.data for document in documents])]
    columns = text[: text.find("\n")].replace('"', "").rstrip().split(",")
    if len(columns) < 2 or not _pick(_texts({name: name for name in columns}), _MESSAGE):
        return []
    import csv

    with suppress(csv.Error):  # a field that is too long for it
        return [*_records([*csv.DictReader(text.splitlines(keepends=True), restkey="")])]
    return []


def _records(document: object) -> Iterator[LogLine]:
    """Yield each message with the time and the node that stand beside or around it."""
    left = [(document, "", "", "")]
    while left:
        value, node, when, pod = left.pop()
        if isinstance(value, list):
            if len(value) == 2 and _EPOCH.fullmatch(_plain_text(value[0])):
                value = {"time": value[0], "message": value[1]}  # of Loki
            else:
                left += [(each, node, when, pod) for each in reversed(value)]
        if not isinstance(value, dict):
            continue
        texts = _texts(value)
        parts = (_texts(part) for part in value.values() if isinstance(part, dict))
        node = _pick(texts, _NODE) or _pick(chain.from_iterable(parts), _NODE) or node
        when = _time_text(_pick(texts, _TIME)) or when
        about = value.get("involvedObject") or value.get("metadata")  # of an event, or of the pod
        if isinstance(about, dict) and {"namespace", "name"} <= about.keys():
            pod = f"{about['namespace']}/{about['name']}"
        if message := _pick(texts, _MESSAGE):
            program = str(value.get("SYSLOG_IDENTIFIER") or "")
            # A whole console has the time at which it was read.
            is_console = "\n" in message.rstrip()
            for text in message.splitlines():
                line = LogLine("", "", program, text) if program else _read_line(text)
                at = line.when if is_console and line.when else when or line.when
                yield LogLine(line.node or node, at, line.program, line.text, pod)
        left += [
            (part, node, when, pod)
            for part in reversed([*value.values()])
            if not message or isinstance(part, list)  # the records of a service that says "OK"
        ]


def _texts(record: Mapping[object, object]) -> list[tuple[str, str]]:
    """Return each text with the last part of its name: ``message`` of ``jsonPayload.MESSAGE``."""
    host = record.get("host")
    texts = [("host", _plain_text(host.get("name")))] if isinstance(host, dict) else []
    for key, value in record.items():
        if text := _plain_text(value):
            name = str(key).lower().removesuffix(" [utc]").removesuffix(".name")  # host.name
            texts.append((name.rpartition(".")[2], text))
    return texts


def _pick(texts: Iterable[tuple[str, str]], names: re.Pattern[str]) -> str:
    """Return the longest text that has one of the names; a ``line`` may be a number."""
    return max((text for name, text in texts if names.fullmatch(name)), key=len, default="")


def _plain_text(value: object) -> str:
    if isinstance(value, list):  # as journalctl writes what is not plain text
        return "".join(chr(each) for each in value if isinstance(each, int) and 0 < each < 128)
    return str(value) if isinstance(value, (str, int)) else ""


def _time_text(time: str) -> str:
    if not _EPOCH.fullmatch(time):
        return time
    return format_timestamp(parse_int(time) * 10 ** (19 - len(time)))
