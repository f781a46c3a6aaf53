"""Texts as people copy them: from a terminal with its prompts, or from a page with its fences."""

from __future__ import annotations

import re


# "$ ", "[root@node ~]# ", "me@host:~$ ", "sh-5.1# ", "/ # ", "PS C:\> "; a bare "#" is a comment.
_PROMPT = (
    r"(?:[$%]|\[[^\n\]]*\][$#]|[\w.-]+@(?:(?!: )[^\n$#%>]){1,99}[$#%>]"
    r"|(?:ba)?sh-[\d.]+[$#]|/\S* [$#]|PS [^\n>]*>|[\u276f\u279c])"
)
_COMMAND = r"(?:sudo )?(?:cat|helm|jq|kubectl|kustomize|oc|systemctl|talosctl|yq) (?!.*<<)"
_LOG = r"(?i:warning): |[IWE]\d{4} [\d:.]+ |\w+\.go:\d+: "
_ABOVE = rf"(?:[ \t\r]*(?:(?:{_PROMPT} (?!.*<<)|{_COMMAND}|{_LOG}).*)?\n)+"
# zsh puts a "%" where the last line has no end.
_BELOW = rf"(?m)^{_PROMPT}\s*\Z|(?<=[\]}}])%\s*\Z"
_FENCE = "```"
# How manifests and JSON begin, and how a prompt or a fence ends.
_FIRST = ("apiVersion:", "kind:", "---\n", "{")
_LAST = "$#%>`\u276f\u279c"
_LOGS = r"(?ms)^==== START logs for .*?(?:^==== END logs for .*?$|\Z)"
_RELEASE = r"(?ms)\A.*?^(?:HOOKS|MANIFEST):\s*?$|^MANIFEST:\s*?$|^NOTES:\s*?$.*"


def uncoloured(text: str) -> str:
    """Leave out what sets colours in a terminal."""
    return re.sub(r"\x1b\[[\d;]*[A-Za-z]", "", text) if "\x1b" in text else text


def unwrap(text: str) -> str:
    """Empty the lines that stand around a copied text, so that all others keep their numbers.

    These are commands with their prompts, warnings and log lines above it, a prompt below it, and
    what is outside the fences of Markdown. Other lines stay, for the reader to complain of.
    """
    text = uncoloured(text)
    # Most texts are whole, and patterns take time.
    if text[:99].lstrip().startswith(_FIRST) and text[-99:].rstrip()[-1:] not in _LAST:
        return text
    if text.startswith(_FENCE) or f"\n{_FENCE}" in text:
        text = "\n".join(_fenced(text.split("\n")))
    above = re.match(_ABOVE, text)
    if above and above[0].strip() and text[above.end() :].strip():
        text = "\n" * above[0].count("\n") + text[above.end() :]
    return re.sub(_BELOW, "", text)


def without_logs(text: str) -> str:
    """Empty the logs that ``kubectl cluster-info dump`` prints between the lists."""
    return re.sub(_LOGS, _blank, text) if "==== START logs for " in text else text


def is_release(start: str) -> bool:
    """Tell what ``helm install --dry-run`` and ``helm get all`` print."""
    return start.startswith("NAME: ") and "\nREVISION: " in start


def manifests_of_release(text: str) -> str:
    """Empty the values above the manifests of a release, and the notes below them."""
    return re.sub(_RELEASE, _blank, text)


def _blank(match: re.Match[str]) -> str:
    return "\n" * match[0].count("\n")


def _fenced(lines: list[str]) -> list[str]:
    """Keep what is between fences; of a single one, the other was not copied."""
    fences = [number for number, line in enumerate(lines) if line.startswith(_FENCE)]
    if len(fences) == 1:
        return ["" if number in fences else line for number, line in enumerate(lines)]
    kept = [""] * len(lines)
    for start, end in zip(fences[::2], [*fences, len(lines)][1::2]):
        begin = "" if start == fences[0] else "---"  # another document
        kept[start:end] = [begin, *lines[start + 1 : end]]
    return kept
