"""Extract kubelet's startup messages from a log, ignoring text that pods control.

kubelet copies probe output, termination messages and object names into its log. They appear only
in the values of other messages, so a line is kept only if its message is a known startup message.

klog, kubelet's logger, starts a message with a *header*, and writes a *multi-line value* so::

    I0311 08:14:07.551647 9120 prober.go:120] "Probe failed" pod="shop/web" output=<
            any text of the pod, after a tab
     >
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.formats.k0s_logs import K0S_HEADER
from memqos.formats.log_envelope import LAUNCHERS, PROBE_EVENT, RUNS_KUBELET
from memqos.formats.terminal import strip_colors
from memqos.memory_manager.log_parsing.patterns import (
    BOOT_MARKERS,
    JOURNAL_PREFIX,
    MESSAGE_START,
    STARTUP_MESSAGE,
)
from memqos.memory_manager.log_parsing.plain_lines import plain_lines


# The keys of the values that a pod controls, as in `pod="shop/web"`.
_POD_VALUE = re.compile(r"\b(?:pod|output|containerName)=")
# How the further lines of a multi-line value start. journalctl expands the tab to spaces, and
# rsyslog writes it as #011.
_VALUE_LINE_STARTS = ("\t", "  ", " >", "#011")
# The same marks after an unknown prefix, where they can be anywhere in the line.
_VALUE_LINE_MARKS = ("\t", " " * 8, "#011", " > ")


def startup_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and plain text of kubelet's log lines.

    If a message is not about startup, yield only its header, whose time and PID still show which
    kubelet process was running.
    """
    kubelet_program = ""  # the program that wrote the last startup message
    follows_other_message = False
    for number, line, program, body in _candidate_lines(text):
        header = MESSAGE_START.search(line)
        header_start = header.start() if header else len(line)
        if PROBE_EVENT.search(line, 0, header_start):
            continue  # In an Event about a probe, even the header is part of the pod's output.
        if header and K0S_HEADER.search(line, 0, header.end()):
            continue  # kubelet's own messages have lost this header.

        if header is None:
            if _keeps_line_without_header(line, body, follows_other_message=follows_other_message):
                yield number, line
        elif STARTUP_MESSAGE.match(line, header.end()):
            follows_other_message = False
            kubelet_program = program
            yield number, line
        else:
            follows_other_message = True
            # A shell also runs tools such as kubectl, whose PID would look like a new kubelet.
            may_be_other_tool = program in LAUNCHERS and program != kubelet_program
            if not may_be_other_tool:
                yield number, line[: header.end()]


def _keeps_line_without_header(line: str, body: str, *, follows_other_message: bool) -> bool:
    if STARTUP_MESSAGE.match(body) or line.startswith(BOOT_MARKERS):
        return True
    # This can be an error that was copied without its header, or the rest of a wrapped message.
    may_have_pod_text = follows_other_message or _POD_VALUE.search(line)
    return not may_have_pod_text


def _candidate_lines(text: str) -> Iterator[tuple[int, str, str, str]]:
    """Drop the lines of other programs, and those that only continue a message.

    Yield the number, text, program and body of each remaining line. The body is what follows the
    journal's prefix. Without a prefix, it is the whole line, and the program is empty.
    """
    prefix: re.Match[str] | None = None
    in_value = False
    for number, line in plain_lines(strip_colors(text)):
        if not line:
            continue  # `plain_lines` empties quoted objects, which must not end their message.
        if prefix and line.startswith(" " * prefix.end()):
            continue  # journalctl indents a message's further lines by the width of its prefix.

        prefix = JOURNAL_PREFIX.match(line) if ": " in line else None
        if prefix:
            program, body = prefix[1], line[prefix.end() :]
            if program not in LAUNCHERS and not RUNS_KUBELET.search(program):
                continue
            # The indentation is enough, because grep may have dropped the line with "=<".
            is_value_line = body.startswith(_VALUE_LINE_STARTS)
        else:
            program, body = "", line
            is_value_line = in_value and any(mark in line for mark in _VALUE_LINE_MARKS)

        if not is_value_line:
            in_value = line.endswith("=<")
            yield number, line, program, body
