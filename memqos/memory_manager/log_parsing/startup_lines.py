"""Extract kubelet's startup messages from a log, ignoring text that pods control.

kubelet copies probe output, termination messages and object names into its log. They appear only
in the values of other messages, so a line is kept only if its message is a known startup message.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.formats.log_envelope import PROBE_EVENT, RUNS_KUBELET
from memqos.formats.terminal import strip_colors
from memqos.memory_manager.log_parsing.patterns import (
    BOOT_MARKERS,
    JOURNAL_PREFIX,
    LAUNCHERS,
    MESSAGE_START,
    STARTUP_MESSAGE,
)
from memqos.memory_manager.log_parsing.plain_lines import (
    plain_lines,
)


_POD_VALUE = re.compile(r"\b(?:pod|output|containerName)=")


def startup_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and plain text of kubelet's log lines.

    If a message is not about startup, yield only its log header. Skip the lines of other programs
    and the continuation lines of multi-line values.
    """
    in_value = False
    follows_other_message = False
    kubelet_program = ""
    prefix: re.Match[str] | None = None
    for number, line in plain_lines(strip_colors(text)):
        if not line:
            continue  # a pod's text can have been emptied, which must not end its message
        if prefix and line.startswith(" " * prefix.end()):
            continue  # journalctl indents the further lines of a message
        prefix = JOURNAL_PREFIX.match(line) if ": " in line else None
        body = line[prefix.end() :] if prefix else line
        program = prefix[1] if prefix else ""
        if program and not (program in LAUNCHERS or RUNS_KUBELET.search(program)):
            continue
        if _is_value_line(body, in_value=in_value, in_journal=prefix is not None):
            continue
        in_value = line.endswith("=<")
        header = MESSAGE_START.search(line)
        if PROBE_EVENT.search(line, 0, header.start() if header else len(line)):
            continue
        if header:
            follows_other_message = not STARTUP_MESSAGE.match(line, header.end())
            if not follows_other_message:
                kubelet_program = program
                yield number, line
            elif program == kubelet_program or program not in LAUNCHERS:
                # A shell also runs tools such as kubectl, which would look like a new kubelet.
                yield number, line[: header.end()]
        elif STARTUP_MESSAGE.match(body) or line.startswith(BOOT_MARKERS):
            yield number, line
        elif not follows_other_message and not _POD_VALUE.search(line):
            yield number, line  # an error that was copied without its header


def _is_value_line(body: str, *, in_value: bool, in_journal: bool) -> bool:
    """Return whether a log line continues a multi-line value.

    klog starts such a value with ``key=<`` and indents the lines that follow.
    """
    if in_journal:  # also if grep has dropped the first line
        return body.startswith(("\t", "  ", " >", "#011"))
    return in_value and any(indent in body for indent in ("\t", " " * 8, "#011", " > "))
