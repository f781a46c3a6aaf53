"""Remove the API objects that were pasted into a log.

Notes about an incident mix log lines with the output of kubectl. A pod writes parts of that
output, such as its termination message, and could make them look like a log line about a kill.
"""

from __future__ import annotations

import re

from memqos.formats.line_numbers import keep_only_newlines


# Each of these patterns matches a first line, and then the lines that belong to it.

# `Name:       web`, and then indented lines or fields such as `Namespace:  shop`.
_DESCRIBED_OBJECT = r"^Name: {2}.*(?:\n(?:[ \t]|[A-Za-z -]{1,30}:(?: {2}|\r?$)).*)+"
# `apiVersion: v1`, and then indented lines, list items, an Event's text, or `kind: Pod`.
_YAML_OBJECT = (
    r"^(?:- )?apiVersion: .*(?:[\r\n]+(?:[ \t]|- |message: |note: |[a-z]\w*:(?: \S+)?\r?$).*)+"
)
# `  exitCode: 1`, and then the rest of its mapping. These keys precede the pod's text in a
# container's status, an Event and kubelet's record. Group 1 is the indentation.
_YAML_MAPPING = (
    r"^( *)(?:exitCode|involvedObject|caller):.*(?:\n[\r\n]*\1(?: |- |[a-z]\w*:(?!\S)).*)+"
)
# `  message: |` and its value, in case grep or tail has removed all of the above. The indentation
# is group 2 of the combined pattern.
_POD_TEXT_FIELD = r"^( *)(?:message: |Message:  |annotations:).*(?:\n[\r\n]*\2 .*)*"

_QUOTED_OBJECT = re.compile(
    f"{_DESCRIBED_OBJECT}|{_YAML_OBJECT}|{_YAML_MAPPING}|{_POD_TEXT_FIELD}", re.MULTILINE
)
# Every match contains one of these, and a search for them is much faster than the pattern.
_QUOTED_OBJECT_KEYS = (
    *("Name:  ", "apiVersion: ", "exitCode:", "involvedObject:", "caller:"),
    *("message: ", "Message:  ", "annotations:"),
)
# `  phase: Running`, in the status of a pod.
_POD_PHASE = re.compile(r"\n +phase: (?:Pending|Running|Succeeded|Failed)\b")


def has_yaml_pods(text: str) -> bool:
    """Return whether a text has a pod with its status, as ``kubectl get -o yaml`` prints it."""
    if "kind: Pod" not in text:
        return False
    return any(map(_POD_PHASE.search, re.findall(_YAML_OBJECT, text, re.MULTILINE)))


def blank_quoted_objects(text: str) -> str:
    """Replace API objects in YAML, and the output of ``kubectl describe``, with empty lines."""
    if not any(key in text for key in _QUOTED_OBJECT_KEYS):
        return text
    return _QUOTED_OBJECT.sub(keep_only_newlines, text)
