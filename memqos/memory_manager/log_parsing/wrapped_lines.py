"""Restore the lines of a kubelet log that was copied from a terminal, an email or a web page.

Those wrap long lines and escape quotes, so that kubelet's messages no longer match their patterns.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from html import unescape

from memqos.formats.k0s_logs import K0S_HEADER
from memqos.formats.line_numbers import numbered_lines
from memqos.formats.log_fragments import is_in_json_string
from memqos.formats.quoted_objects import blank_quoted_objects
from memqos.formats.timestamps import KLOG_TIME
from memqos.memory_manager.log_parsing.patterns import BOOT_MARKERS
from memqos.memory_manager.log_parsing.plain_lines import has_json, is_cloud_logging_yaml


# A sign that a line begins a log record, instead of continuing one.
RECORD_HEADER = re.compile(
    rf"[IWEF]{KLOG_TIME} "  # klog's time: E0303 10:30:00.000001
    r"|\b\w+\.go:\d+\] "  # klog's source line: run.go:72]
    r"|\bkubelet\[\d+\]: "  # the journal's prefix: kubelet[990]:
    r"|\"MESSAGE\"\s*:|\"msg\":"  # the JSON formats of the journal and of kubelet
    rf"|{K0S_HEADER.pattern}"
)
# Messages that print the recorded and the expected memory table.
TABLE_MESSAGES = (
    "Memory states for the NUMA node and resource are different",
    "NUMA node and resource had different memory states",
)
_MAX_EMAIL_WIDTH = 78  # columns; RFC 5322


def unwrap_lines(text: str) -> str:
    """Rejoin wrapped lines, and undo HTML and CSV escaping.

    A structured log is only stripped. Its values can hold a pod's text, which joining or
    unescaping could turn into a message of its own.
    """
    # A pasted manifest or the output of 'kubectl describe' can hold a pod's text, too.
    lines = [line.removesuffix("\r") for _, line in numbered_lines(blank_quoted_objects(text))]
    if _is_structured(text, lines):
        return text.strip()
    return _join_records([_unescape_line(line) for line in lines])


def _is_structured(text: str, lines: Sequence[str]) -> bool:
    """Return whether a log has JSON, YAML, or a multi-line value, which klog opens with ``=<``."""
    starts_inside_json = is_in_json_string(text, 0)  # The paste lacks the start of its record.
    if starts_inside_json or is_cloud_logging_yaml(text):
        return True
    return any(line.endswith("=<") or has_json(line) for line in lines)


def _unescape_line(line: str) -> str:
    without_html = unescape(line).replace("\n", " ")  # "&#10;" must not begin a new line.
    return without_html.replace('""', '"')  # CSV doubles each quote.


def _join_records(lines: Sequence[str]) -> str:
    # A terminal fills each line and breaks it within a word. An email client breaks at a space.
    width = max(map(len, lines), default=0)
    is_terminal = width > _MAX_EMAIL_WIDTH
    pieces = []
    continues_word = False
    for line in lines:
        if _starts_record(line):
            pieces.append("\n")
        elif not continues_word:
            pieces.append(" ")
        pieces.append(line)
        continues_word = is_terminal and len(line) == width
    return "".join(pieces).strip()


def _starts_record(line: str) -> bool:
    if RECORD_HEADER.search(line) or line.startswith(BOOT_MARKERS):
        return True
    # Two of these messages have the same keys, so joining them would mix their values.
    return any(phrase in line for phrase in TABLE_MESSAGES)
