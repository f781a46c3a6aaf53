"""Convert kubelet's log from any format to lines of plain text.

The log can be text, JSON records, text with a record on each line, or the YAML of Cloud Logging.
Each record is rewritten as journalctl would print kubelet's text format, so that one parser serves
them all: a *prefix* (``w7 kubelet[]: ``), the *header* of kubelet's logger klog, and the message.
Text that may come from inside a value is dropped, because a pod controls some of those values.

Formats can be nested: a line can hold a collector's record, whose message is again a line, perhaps
with kubelet's own JSON. So `_unwrap_line` and `_kubelet_messages` call each other, once per layer.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from memqos.formats.documents import parse_documents
from memqos.formats.line_numbers import numbered_lines
from memqos.formats.log_documents import Decoded, LogPart, PlainText, split_documents
from memqos.formats.log_envelope import RUNS_KUBELET, USERSPACE, LogRecord, unwrap
from memqos.formats.log_fragments import is_in_json_string, split_record
from memqos.formats.quoted_objects import blank_quoted_objects
from memqos.memory_manager.log_parsing.patterns import (
    JOURNAL_PREFIX,
    MESSAGE_START,
    STARTUP_MESSAGE,
)


# klog indents the lines of a multi-line value with a tab, which rsyslog writes as #011.
# A collector puts its own prefix before each of those lines.
_VALUE_AFTER_PREFIX = re.compile(
    r"(?:\S[ \t=]"  # `08:14:07.1Z <tab>` or `MESSAGE=<tab>`
    r'|,"?'  # CSV: `w7,"<tab>`
    r'|"=>")'  # Fluent Bit: `"MESSAGE"=>"<tab>`
    r"(?:\t|#011)"
    r"|^ #011"  # the message in a JSON record of rsyslog
)
# What talosctl prints before a record: `10.0.0.1: `.
_TALOS_PREFIX = re.compile(r"([^\s[]+): ")
# A record has no klog header. This is enough of one for `MESSAGE_START` to match.
_PLACEHOLDER_HEADER = "kubelet.go:0] "
# `\"` or `\\\"`, as in an error that quotes another error.
_ESCAPED_QUOTE = re.compile(r'(?<!\\)\\+"')
_TYPOGRAPHIC_QUOTES = str.maketrans("“”„", '"""')


def plain_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each line with its number. All records of a document get that of its first line."""
    for first_number, part in _split_log(text):
        if isinstance(part, PlainText):
            for number, raw in numbered_lines(blank_quoted_objects(part.text), first_number):
                for line in _unwrap_line(raw.removesuffix("\r")):
                    yield number, line
        elif isinstance(part, Decoded):
            for line in _kubelet_messages(part.data):
                yield first_number, line


def _split_log(text: str) -> Iterable[tuple[int, LogPart]]:
    if not is_cloud_logging_yaml(text):
        return split_documents(text)
    documents = parse_documents(text.encode(errors="replace"), "")
    # YAML also accepts loose text as a document. That is a string, and not a log entry.
    return [
        (each.line, Decoded(each.data)) for each in documents if not isinstance(each.data, str)
    ]


def _unwrap_line(line: str) -> Iterator[str]:
    """Yield a line as plain text. Drop it if it continues a value or has incomplete JSON."""
    has_tab = "\t" in line or "#011" in line
    if has_tab and _continues_value(line):
        return

    prefix, document = split_record(line)
    if document and not MESSAGE_START.search(prefix):  # After a header, JSON is only a value.
        yield from _kubelet_messages(document, prefix)
        return

    if not line.isascii():
        line = line.translate(_TYPOGRAPHIC_QUOTES)
    if not has_json(line):
        yield _ESCAPED_QUOTE.sub('"', line) if "\\" in line else line


def _continues_value(line: str) -> bool:
    """Return whether a line has the indentation of a multi-line value after its prefix."""
    indentation = _VALUE_AFTER_PREFIX.search(line)
    # After a header, a tab is only part of the message.
    return indentation is not None and not MESSAGE_START.search(line, 0, indentation.end())


def _kubelet_messages(document: object, prefix: str = "") -> Iterator[str]:
    """Yield kubelet's messages in a document. `prefix` is the text before it on its line."""
    if talos_node := _TALOS_PREFIX.fullmatch(prefix):
        prefix = f"{talos_node[1]} kubelet[]: "
    for record in unwrap(document):
        is_unnamed = record.program in ("", USERSPACE)
        if not is_unnamed and not RUNS_KUBELET.search(record.program):
            continue
        # A record has either a message with separate values, or a whole log line.
        lines: Iterable[str]
        if record.is_structured or (record.values and not MESSAGE_START.search(record.text)):
            lines = [_format_as_klog(record)]
        else:
            lines = _unwrap_line(_trusted_text(record))
        for line in lines:
            yield (prefix or _node_prefix(record, line)) + line


def _node_prefix(record: LogRecord, line: str) -> str:
    """Return the prefix that names a record's node, or an empty string if none is needed."""
    if not record.node:
        return ""
    if not record.program and JOURNAL_PREFIX.match(line):
        return ""  # The record wraps a line of syslog, which names its own node and program.
    return f"{record.node} kubelet[]: "


def _format_as_klog(record: LogRecord) -> str:
    """Join a message and its values, as in ``kubelet.go:0] "command failed" err="no runtime"``."""
    if error := record.values.get("err"):
        # An error can contain quotes, so the parser reads it up to the last quote of the line.
        # Any value after it would become part of the error.
        record = record._replace(values={"err": error})
    return _ESCAPED_QUOTE.sub('"', _PLACEHOLDER_HEADER + record.as_klog())


def _trusted_text(record: LogRecord) -> str:
    """Return a record's text, or only its first line if that has no header.

    A header on a later line belongs to a value, and must not count as the message's own.
    """
    first_line = record.text.partition("\n")[0]
    return record.text.rstrip() if MESSAGE_START.search(first_line) else first_line


def has_json(line: str) -> bool:
    """Return whether a line has JSON, or a fragment of it, outside a message in plain text."""
    if header := MESSAGE_START.search(line):
        message_start = header.start()
    elif STARTUP_MESSAGE.match(line):
        message_start = 0
    else:
        message_start = len(line)
    return is_in_json_string(line, message_start)


def has_json_fragment(text: str) -> bool:
    """Return whether a log has JSON that is not part of a complete record."""
    for _, part in split_documents(text):
        if not isinstance(part, PlainText):
            continue
        for _, line in numbered_lines(part.text):
            if has_json(line):
                _, record = split_record(line)
                if not record:
                    return True
    return False


def is_cloud_logging_yaml(text: str) -> bool:
    """Return whether a log is from ``gcloud logging read``, which folds long messages."""
    # Each entry starts like `---<newline>insertId: a`.
    return re.match(r"\s*(?:---\s+)?insertId: ", text) is not None
