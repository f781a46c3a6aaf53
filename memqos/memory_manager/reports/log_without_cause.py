"""Say what a kubelet log shows if it has no cause of a failed start that memqos can explain.

People also pass logs that are cut off, that are about another problem, or that have an alarming
but harmless line. The error that they get says which of these applies. A phrase that this module
looks for in the whole log must also be listed in `wanted_lines`, or long logs lose it.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.errors import InputError
from memqos.memory_manager.log_parsing.plain_lines import has_json_fragment
from memqos.memory_manager.log_parsing.starts import DRIFT_TOLERATED, last_fatal_error, last_match
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import ConfigRejection
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


# These say that the checkpoint differs from the machine. Only an earlier line says how.
MISMATCH_MESSAGES = (
    "the expected machine state is different from the real one",
    "Invalid state, please drain node",
)
# please drain this node and delete pod allocation checkpoint file "/var/lib/kubelet/pod_status..."
_OTHER_FILE = re.compile(
    r'[Pp]lease drain this node and delete .{0,80}? checkpoint file \\*"([^"\\]+)'
)
# "Allocate error" err="[memorymanager] no node has it"
_REJECTED_POD = re.compile(
    r'Allocate (?:error" err="|failed due to )\[memorymanager\] ([^",]{1,300})'
)
POD_REJECTION_REASON = re.compile("UnexpectedAdmissionError|TopologyAffinityError")
# kubelet tries the newest format first, and logs this at the error level before it tries the next.
# "V2 checkpoint is corrupt, falling back to V1"
FORMAT_FALLBACK = re.compile(
    r"V\d checkpoint (?:for memory manager )?is corrupt, falling back to V\d"
)
# A pager marks a line that it has cut off with one of these characters.
_CUT_LINE = "(?m)\\S[>\N{HORIZONTAL ELLIPSIS}]$"


def missing_cause_error(
    text: str,
    messages: Sequence[str],
    earlier_cause: Difference | ConfigRejection | None,
    success: str | None,
) -> InputError:
    """Return the error that says what a log shows instead of a cause.

    Args:
        text: The whole log.
        messages: The lines of the last start, or starts, that did not succeed.
        earlier_cause: Why a start before those failed, if one did.
        success: The line that shows that the last start succeeded, if it did.
    """
    description = _describe_exit(messages)
    if description is None and earlier_cause is not None:
        # Nothing has succeeded since that failure, so the log must not be called harmless.
        description = _describe_incomplete_log(text) or "does not show how the last start ended"
    if description is None:
        if rejection := _describe_rejected_pod(text):
            # memqos can explain this, too, once it knows how much memory the pod requests.
            return MissingInputError(MissingInput.POD_SIZE, f"the kubelet log {rejection}")
        description = (
            _describe_harmless_log(text, success)
            or _describe_incomplete_log(text)
            or "contains no Memory Manager error"
        )
    if earlier_cause is not None:
        description += f". In this log, only an earlier start failed [{earlier_cause.reason}]"
    return InputError(f"the kubelet log {description}")


def reports_mismatch(messages: Sequence[str]) -> bool:
    """Return whether kubelet says that its checkpoint differs from the machine."""
    return any(phrase in line for line in messages for phrase in MISMATCH_MESSAGES)


def _describe_exit(messages: Sequence[str]) -> str | None:
    if reports_mismatch(messages):
        return (
            "reports a machine state mismatch without details; include the preceding "
            "lines, or run memqos validate-checkpoint on the node"
        )
    if other_file := last_match(_OTHER_FILE, messages):
        return f"ends with an error about another file: {other_file[1]}"
    if fatal := last_fatal_error(messages):
        return f"ends with an unrelated error: {fatal.message}"
    return None


def _describe_rejected_pod(text: str) -> str | None:
    if error := _REJECTED_POD.search(text):
        return f"shows a running kubelet whose Memory Manager rejects a pod: {error[1]}"
    if reason := POD_REJECTION_REASON.search(text):
        return f"shows a pod that was rejected with {reason[0]}"
    return None


def _describe_harmless_log(text: str, success: str | None) -> str | None:
    fallback = FORMAT_FALLBACK.search(text)
    migration = "kubelet logs it when it migrates a checkpoint from an older format"
    if success:
        outcome = "the last start succeeded"
        if DRIFT_TOLERATED in success:
            outcome = "the Memory Manager tolerated the drift"
        description = f"shows that {outcome}, so there is no failure to explain"
        if fallback:
            description += f'. "{fallback[0]}" is harmless, because {migration}'
        return (
            f"{description}. To check whether kubelet can restart, run "
            "memqos validate-checkpoint on the node"
        )
    if fallback:
        return (
            f'shows no failed start. "{fallback[0]}" is harmless unless kubelet then exits with '
            f"another error; {migration}"
        )
    return None


def _describe_incomplete_log(text: str) -> str | None:
    if re.search(_CUT_LINE, text):
        return "has truncated lines; use 'journalctl -u kubelet -n 5000 --no-pager'"
    if has_json_fragment(text):
        return "has incomplete JSON records, which memqos cannot read; pass the unfiltered log"
    return None
