"""Explain why an input without OOM events is inconclusive, and what to pass instead.

People often pass what they saw first, such as ``OOMKilled`` or exit code 137. Such a *symptom*
hints at a kill without showing its cause, so "no kill was found" would be a false answer.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.errors import InputError
from memqos.manifests.documents.events import OUT_OF_MEMORY, RUNTIME_KILLED
from memqos.triage.postmortem.parsing.log_lines import LogLine


USE_KERNEL_LOG = "pass the node's kernel log (dmesg or journalctl -k, as root)"
#: The hint for any pasted kill or eviction. Without the Events, a kill on a full node looks like
#: one at the container's limit. Only the kernel log has a kill outside the pods.
USE_RECORDS = (
    "pass the output of 'kubectl get pods,events -A -o json'. If you can read only one namespace, "
    "replace -A with -n NAMESPACE, which leaves out the nodes' Events. If that does not show the "
    f"cause, {USE_KERNEL_LOG}"
)
# The first two lines of kubectl describe, such as `Name:       web` and `Namespace:  shop`.
# For a node, the second key is `Roles`.
_DESCRIBE_OUTPUT = re.compile(r"^Name: {2,99}\S+\r?\n(?:Namespace|Roles|Labels): ", re.MULTILINE)
# runc's `container init was OOM-killed`. In quotes, it is only the name of a pod's command.
_RUNTIME_NOTICE = re.compile(f'(?<!"){RUNTIME_KILLED}')
# `Mar 11 08:14:07 w7 kernel: Out of memory: Kill`, or the same from dmesg. The parser skips such
# a line if the quotes in the lines around it make it look like part of a JSON string.
_KERNEL_KILL_LINE = re.compile(
    r"\n(?:\w[\w .:+-]{1,300} kernel: |(?=\[))(?:\[[\w .:+]{1,40}\] )?"
    r"(?:Memory cgroup out|Out) of memory: Kill"
)
# A row of talosctl get oomactions: `192.0.2.1 runtime OOMAction 3 1`.
_ACTION_TABLE = re.compile(r" runtime +OOMAction +[0-9]")
# What Kubernetes, container runtimes and systemd report after the kernel has killed a process.
# For example, `Reason:  OOMKilled`, but not `"OOMKilled": false`.
_KILL_NOTICE = re.compile(
    r"OOMKilled\b(?!\"?: *false)|System OOM encountered|Created an OOM event|Got sys oom event"
    r"|TaskOOM\b|/tasks/oom\b|container oom [0-9a-f]{12}|by the OOM killer|result 'oom-kill'"
    rf"|Warning +PodOOMKilling|Container killed due to memory|{_RUNTIME_NOTICE.pattern}"
)
# `exit code 137`, `"exitCode": 137` or `containerExitCode=137`
_EXIT_137 = re.compile(r"[Ee]xit[ _]?(?:[Cc]ode|status)\"?[:= ] *137\b")
# A pod's status, as in `web-1   0/1   Evicted`, or kubelet's words about an eviction.
_EVICTION_NOTICE = re.compile(
    r"Evicted\b|The node was low on resource|pods evicted|failed to evict"
)
# A row of kubectl get pods: `web-1   0/1   OutOfmemory`.
_REJECTED_POD_ROW = re.compile(rf" 0/[0-9]+ +{OUT_OF_MEMORY} ")
# `java.lang.OutOfMemoryError`, and the equivalents of Python, Node.js and Go.
_HEAP_ERROR = re.compile(r"MemoryError\b|heap out of memory|runtime: out of memory")


def describe_symptom(text: str, lines: Sequence[LogLine]) -> str | None:
    """Say how an input without OOM events still hints at a kill or an eviction, if it does.

    An input can have several symptoms. The most specific ones come first, and choose the advice.
    """
    # The parsed lines lack quoted objects, whose text a pod controls. A notice that is only in the
    # raw text gets the general advice of `_KILL_NOTICE`.
    if any(_RUNTIME_NOTICE.search(line.text) for line in lines):
        return (
            "the input says that the container runtime was OOM-killed, which suggests that a "
            f"memory limit is too low, but memqos cannot tell for which pod; {USE_RECORDS}"
        )
    if _KERNEL_KILL_LINE.search(text):
        return (
            "the input has a kill that could be part of a quoted string; pass the output of "
            "'journalctl -k -o json'"
        )
    if _ACTION_TABLE.search(text):
        return (
            "the table that talosctl prints omits the details of each OOM action; pass the "
            "output of 'talosctl get oomactions -o yaml'"
        )
    if _KILL_NOTICE.search(text):
        return f"the input reports an OOM kill but not its cause; {USE_RECORDS}"
    # An eviction explains the exit code 137 of its containers, so it comes first.
    if _EVICTION_NOTICE.search(text):
        return f"the input mentions an eviction in an unsupported format; {USE_RECORDS}"
    # If the input has the kernel's log, the lack of a kill in it is the answer.
    if _EXIT_137.search(text) and not any(line.program == "kernel" for line in lines):
        return (
            "exit code 137 can come from any SIGKILL, for example after a failed probe; "
            f"{USE_RECORDS}"
        )
    if _REJECTED_POD_ROW.search(text):
        return (
            f"{OUT_OF_MEMORY} is not an OOM kill, but means that kubelet rejected a pod; to see "
            "why, pass the output of 'kubectl get pods -A -o json'"
        )
    return None


def reject_describe_output(text: str) -> None:
    """Raise InputError for the output of ``kubectl describe``."""
    if _DESCRIBE_OUTPUT.search(text):
        raise InputError(f"kubectl describe output is not supported; {USE_RECORDS}")


def unsupported_input_error(text: str) -> InputError:
    """Return the error for an input that is no log of the kernel or of another killer."""
    if _HEAP_ERROR.search(text):
        return InputError(
            "the program was not OOM-killed, but reached its own limit (such as Java's -Xmx); "
            "raise that limit"
        )
    if not text.strip():
        return InputError(f"the input is empty; {USE_KERNEL_LOG}")
    return InputError(f"the input is not a log that could show an OOM kill; {USE_RECORDS}")
