"""Say what a kubelet log shows if it has no cause of a failed start that memqos can explain.

People also pass logs that are cut off, that are about another problem, or that have an alarming
but harmless line. The error that they get says which of these applies.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.memory_manager.log_parsing.plain_lines import has_json_fragment
from memqos.memory_manager.log_parsing.starts import (
    DRIFT_TOLERATED,
    FATAL_ERROR,
    is_success,
    last_match,
)
from memqos.memory_manager.log_parsing.startup_lines import startup_lines
from memqos.reporting.advice import MissingInput, MissingInputError


MISMATCH_MESSAGES = (
    "the expected machine state is different from the real one",
    "Invalid state, please drain node",
)
_OTHER_FILE = re.compile(
    r'[Pp]lease drain this node and delete .{0,80}? checkpoint file \\*"([^"\\]+)'
)
_REJECTED_POD = re.compile(
    r'Allocate (?:error" err="|failed due to )\[memorymanager\] ([^",]{1,300})'
)
POD_REJECTION_REASON = re.compile("UnexpectedAdmissionError|TopologyAffinityError")
# kubelet tries the newest format first, and logs this at the error level before it tries the next.
FORMAT_FALLBACK = re.compile(
    r"V\d checkpoint (?:for memory manager )?is corrupt, falling back to V\d"
)
# Each match of the three patterns above has one of these words.
NOTICE_WORDS = ("[memorymanager]", "AdmissionError", "AffinityError", "is corrupt, falling back")


def describe_log_without_cause(text: str, messages: Sequence[str]) -> str:
    """Describe a log without a failed start. Raise MissingInputError for a rejected pod."""
    if any(phrase in line for line in messages for phrase in MISMATCH_MESSAGES):
        return (
            "reports a machine state mismatch without details; include the preceding "
            "lines, or run memqos validate-checkpoint on the node"
        )
    if other := last_match(_OTHER_FILE, messages):
        return f"ends with an error about another file: {other[1]}"
    if last := last_match(FATAL_ERROR, messages):
        return f"ends with an unrelated error: {last[1] or last[2]}"
    if rejected := _REJECTED_POD.search(text):
        problem = f"shows a running kubelet whose Memory Manager rejects a pod: {rejected[1]}"
        raise MissingInputError(MissingInput.POD_SIZE, f"the kubelet log {problem}")
    if rejected := POD_REJECTION_REASON.search(text):
        problem = f"shows a pod that was rejected with {rejected[0]}"
        raise MissingInputError(MissingInput.POD_SIZE, f"the kubelet log {problem}")
    migration = "kubelet logs it when it migrates a checkpoint from an older format"
    fallback = FORMAT_FALLBACK.search(text)
    if successes := [line for _, line in startup_lines(text) if is_success(line)]:
        outcome = "the last start succeeded"
        if DRIFT_TOLERATED in successes[-1]:
            outcome = "the Memory Manager tolerated the drift"
        harmless = f'. "{fallback[0]}" is harmless, because {migration}' if fallback else ""
        return (
            f"shows that {outcome}, so there is no failure to explain{harmless}. "
            "To check the next start, run memqos validate-checkpoint on the node"
        )
    if fallback:
        return (
            f'shows no failed start. "{fallback[0]}" is harmless unless kubelet then exits with '
            f"another error; {migration}"
        )
    if re.search("(?m)\\S[>\N{HORIZONTAL ELLIPSIS}]$", text):
        return "has truncated lines; use 'journalctl -u kubelet -n 5000 --no-pager'"
    if has_json_fragment(text):
        return "has incomplete JSON records, which memqos cannot read; pass the unfiltered log"
    return "contains no Memory Manager error"
