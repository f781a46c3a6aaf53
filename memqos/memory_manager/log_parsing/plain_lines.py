"""Convert kubelet's log to plain text."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from memqos.formats.documents import parse_documents
from memqos.formats.log_documents import split_documents
from memqos.formats.log_envelope import RUNS_KUBELET, USERSPACE, LogRecord, unwrap
from memqos.formats.log_fragments import is_in_json_string, split_record
from memqos.formats.long_logs import (
    numbered_lines,
)
from memqos.formats.quoted_objects import blank_quoted_objects
from memqos.memory_manager.log_parsing.patterns import (
    JOURNAL_PREFIX,
    MESSAGE_START,
    STARTUP_MESSAGE,
)


# klog indents the lines of a value with a tab, which then follows the separator of any prefix.
_VALUE_AFTER_PREFIX = re.compile(r"""(?:\S[ \t=]|,"?|"=>")(?:\t|#011)|^ #011""")
_ESCAPED_QUOTE = re.compile(r'(?<!\\)\\+"')
_TYPOGRAPHIC_QUOTES = str.maketrans("“”„", '"""')


def plain_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each line with its number, after converting JSON records to text."""
    for first, part in _split_log(text):
        if isinstance(part, str):
            for number, raw in numbered_lines(blank_quoted_objects(part), first):
                yield from ((number, line) for line in _convert_line(raw.removesuffix("\r")))
        else:
            yield from ((first, line) for line in _convert_records("", part))


def _split_log(text: str) -> Iterable[tuple[int, object]]:
    if not is_cloud_logging_yaml(text):
        return split_documents(text)
    documents = parse_documents(text.encode(errors="replace"), "")
    return [(each.line, each.data) for each in documents if not isinstance(each.data, str)]


def _convert_line(line: str) -> Iterator[str]:
    """Yield a line as plain text. Drop it if it continues a value or only quotes JSON."""
    value = _VALUE_AFTER_PREFIX.search(line) if "\t" in line or "#011" in line else None
    if value and not MESSAGE_START.search(line, 0, value.end()):
        return
    prefix, document = split_record(line)
    if document and not MESSAGE_START.search(prefix):
        yield from _convert_records(prefix, document)
        return
    line = line if line.isascii() else line.translate(_TYPOGRAPHIC_QUOTES)
    if not has_json(line):
        yield _ESCAPED_QUOTE.sub('"', line) if "\\" in line else line


def _convert_records(prefix: str, document: object) -> Iterator[str]:
    if talos_node := re.fullmatch(r"([^\s[]+): ", prefix):
        prefix = f"{talos_node[1]} kubelet[]: "
    for record in unwrap(document):
        if record.program in ("", USERSPACE) or RUNS_KUBELET.search(record.program):
            for line in _convert_message(record):
                # A line of syslog names its own node and program.
                needs_node = record.node and (record.program or not JOURNAL_PREFIX.match(line))
                yield (prefix or (f"{record.node} kubelet[]: " if needs_node else "")) + line


def _convert_message(record: LogRecord) -> Iterator[str]:
    if record.is_structured or (record.values and not MESSAGE_START.search(record.text)):
        if error := record.values.get("err"):
            record = record._replace(values={"err": error})
        yield _ESCAPED_QUOTE.sub('"', f"kubelet.go:0] {record.as_klog()}")
    else:
        # A header on a later line belongs to a value.
        first = record.text.partition("\n")[0]
        yield from _convert_line(record.text.rstrip() if MESSAGE_START.search(first) else first)


def has_json(line: str) -> bool:
    """Return whether a line has JSON, or a fragment of it, outside a message in plain text."""
    header = MESSAGE_START.search(line)
    if header is None and STARTUP_MESSAGE.match(line):
        return is_in_json_string(line, 0)
    return is_in_json_string(line, header.start() if header else len(line))


def has_json_fragment(text: str) -> bool:
    """Return whether a log has JSON that is not part of a complete record."""
    parts = (part for _, part in split_documents(text) if isinstance(part, str))
    lines = (line for part in parts for _, line in numbered_lines(part))
    return any(has_json(line) and not split_record(line)[1] for line in lines)


def is_cloud_logging_yaml(text: str) -> bool:
    """Return whether a log is from ``gcloud logging read``, which folds long messages."""
    return re.match(r"\s*(?:---\s+)?insertId: ", text) is not None
