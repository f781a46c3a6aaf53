"""Remove the API objects that were pasted into a log."""

from __future__ import annotations

import re

from memqos.formats.long_logs import keep_only_newlines


_QUOTED_OBJECT = re.compile(
    r"^Name: {2}.*(?:\n(?:[ \t]|[A-Za-z -]{1,30}:(?: {2}|\r?$)).*)+"
    r"|^(?:- )?apiVersion: .*(?:[\r\n]+(?:[ \t]|- |message: |note: |[a-z]\w*:(?: \S+)?\r?$).*)+"
    # In a container's status, an Event and kubelet's record, these keys precede the pod's text.
    r"|^( *)(?:exitCode|involvedObject|caller):.*(?:\n[\r\n]*\1(?: |- |[a-z]\w*:(?!\S)).*)+"
    # grep and tail can remove those keys.
    r"|^( *)(?:message: |Message:  |annotations:).*(?:\n[\r\n]*\2 .*)*",
    re.MULTILINE,
)
_QUOTED_OBJECT_KEYS = (
    *("Name:  ", "apiVersion: ", "exitCode:", "involvedObject:", "caller:"),
    *("message: ", "Message:  ", "annotations:"),
)


def blank_quoted_objects(text: str) -> str:
    """Replace API objects in YAML, and the output of ``kubectl describe``, with empty lines."""
    if not any(key in text for key in _QUOTED_OBJECT_KEYS):  # This is much faster.
        return text
    return _QUOTED_OBJECT.sub(keep_only_newlines, text)
