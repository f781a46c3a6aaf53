"""Restore the lines of a kubelet log that was copied from a terminal, an email or a web page.

Those wrap long lines and escape quotes, so that kubelet's messages no longer match their patterns.
"""

from __future__ import annotations

import re
from html import unescape

from memqos.formats.log_fragments import is_in_json_string
from memqos.formats.long_logs import numbered_lines
from memqos.formats.quoted_objects import blank_quoted_objects
from memqos.memory_manager.log_parsing.patterns import BOOT_MARKERS
from memqos.memory_manager.log_parsing.plain_lines import has_json, is_cloud_logging_yaml


RECORD_HEADER = re.compile(
    r"[IWEF]\d{4} \d\d:\d\d:\d\d\.\d+ |\b\w+\.go:\d+\] |\bkubelet\[\d+\]: "
    r"|\"MESSAGE\"\s*:|\"msg\":"
)
# Messages that print the recorded and the expected memory table.
TABLE_MESSAGES = (
    "Memory states for the NUMA node and resource are different",
    "NUMA node and resource had different memory states",
)
_MAX_EMAIL_WIDTH = 78  # columns; RFC 5322


def unwrap_lines(text: str) -> str:
    """Rejoin wrapped lines, and undo HTML and CSV escaping."""
    lines = [line.removesuffix("\r") for _, line in numbered_lines(blank_quoted_objects(text))]
    # Joining or unescaping these lines could turn a pod's text into a message of its own.
    is_structured = is_in_json_string(text, 0) or is_cloud_logging_yaml(text)
    if is_structured or any(line.endswith("=<") or has_json(line) for line in lines):
        return text.strip()
    lines = [unescape(line).replace("\n", " ").replace('""', '"') for line in lines]
    widest = max(map(len, lines), default=0)
    pieces = []
    previous_length = 0
    for line in lines:
        starts_record = (
            RECORD_HEADER.search(line)
            or line.startswith(BOOT_MARKERS)
            or any(phrase in line for phrase in TABLE_MESSAGES)  # never join two memory tables
        )
        # Terminals wrap in the middle of a word; email clients wrap at spaces.
        in_word = previous_length == widest > _MAX_EMAIL_WIDTH
        if starts_record:
            pieces.append("\n")
        elif not in_word:
            pieces.append(" ")
        pieces.append(line)
        previous_length = len(line)
    return "".join(pieces).strip()
