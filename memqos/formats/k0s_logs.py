r"""Recover kubelet's lines from the log of k0s.

k0s runs kubelet, containerd and the control plane as its children, and quotes each line that they
print in a message of its own::

    time="2027-01-01 12:29:29" level=info msg="E0101 ... \"command failed\"" component=kubelet

Only kubelet's messages lose that envelope. The parsers take a line that still starts with
`K0S_HEADER` for neither kubelet's nor the kernel's, but it can hint at a kill, as containerd's
``TaskOOM`` does.
"""

from __future__ import annotations

import re

from memqos.formats.log_fragments import STRING_TEXT


#: `time="2027-01-01 12:29:29" level=info msg=`. In k3s and containerd, the time has no space.
K0S_HEADER = re.compile(r'time="\d{4}-\d\d-\d\d \d\d:\d\d:\d\d" level=\w+ msg=')
# kubelet starts a message with klog's header, a JSON record, or an error that precedes its logger.
# Any other line can be the rest of a value that a pod wrote, or a remark of k0s about kubelet.
_MESSAGE_START = r'[IWEF]\d{4} |\{\\"ts\\":|Error: |panic: '
# k0s splits a long line, and puts a field such as `chunk=2` before the component. A pod can choose
# the text with which such a piece starts, so this does not match it.
_KUBELET_MESSAGE = re.compile(
    rf'{K0S_HEADER.pattern}"(?P<quoted>(?={_MESSAGE_START}){STRING_TEXT})"'
    r" component=kubelet(?: stream=\w+)?(?=[ \t\r]*$)",
    re.MULTILINE,
)
# `\"` or `\\`. Other escapes stay, because a pod could start a line of its own with `\n`.
_ESCAPE = re.compile(r'\\(["\\])')


def unwrap_k0s(text: str) -> str:
    """Replace k0s' envelopes around kubelet's messages with those messages.

    The text before an envelope stays, so a program that imitates one is still named as its writer.
    """
    if " component=kubelet" not in text:
        return text
    return _KUBELET_MESSAGE.sub(_unquote, text)


def _unquote(envelope: re.Match[str]) -> str:
    return _ESCAPE.sub(r"\1", envelope["quoted"])
