"""Find the names of settings in text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from memqos.kubelet.config import FIELDS, QOS_GATE
from memqos.kubelet.sources.flags import CONFIG_ONLY_FIELDS, FLAGS


#: The field that each name in flag style stands for.
_FIELDS_BY_FLAG: Final[Mapping[str, str]] = {
    **{flag: field for flag, (field, _) in FLAGS.items()},
    **CONFIG_ONLY_FIELDS,
    # Bottlerocket
    "memory-manager-reserved-memory": "reservedMemory",
    "memory-swap-behavior": "memorySwap",
    # RKE
    "fail_swap_on": "failSwapOn",
}
#: Every component has featureGates, so only the gate that decides the cgroup values counts.
SETTINGS_BY_NAME: Final = {
    name: setting
    for name, setting in {**{field: field for field in FIELDS}, **_FIELDS_BY_FLAG}.items()
    if setting not in ("apiVersion", "kind", "featureGates")
} | {QOS_GATE: QOS_GATE}
OTHER_COMPONENT: Final = r"api-?server|controller[-_]?manager|scheduler|proxy|etcd"
OTHER_PROGRAM: Final = r"(?<![\w-])kube-(?:apiserver|controller-manager|scheduler|proxy)(?![\w-])"
_QUOTED: Final = r"""(?:"(?:\\\n|[^"\n]){0,9999}"|'(?:\\\n|[^'\n]){0,9999}')"""
#: Comments, and the options and variables that hold labels or the arguments of other components.
#: A quote ends an unquoted value, because it may close an enclosing string.
_UNRELATED_TEXT: Final = rf"""(?imx)
    (?<!\S)\#.* | ^[ \t]*;.* | ^Description=.*
    | (?:--|node[-_]|with-)(?:label|taint)s?[= ](?:{_QUOTED}|[^\s'"\\]+)
    | (?:{OTHER_COMPONENT}|kube-controller)[-_](?:extra[-_])?(?:args?|opts|options)[= ]
      (?:(?:[\w-]+=)?{_QUOTED}|[^\s'"]+)
"""
#: What follows a name that is set: a value, also after a dotted key of TOML or in a ``value`` key.
_ASSIGNMENT: Final = r"""["']?(?: *[=:]|\.[\w."'-]+ *=|,?\s+["']?value)"""


def find_setting_names(text: str) -> Iterator[tuple[str, int]]:
    """Yield each name of a setting in a text, with its line."""
    text = re.sub(r"\\[nst]", " ", text)  # escaped white space separates words too
    if not any(_names(text.replace(r"\x20", " "))):  # most strings; this avoids the other patterns
        return
    # k0s joins the arguments of each component with \x20.
    text = re.sub(_UNRELATED_TEXT, _line_breaks, text).replace(r"\x20", " ")
    text = re.sub(r"(?:.*\\\r?\n)*.*", _without_other_program, text)
    line, position = 1, 0
    for name, start in _names(text):
        line += text.count("\n", position, start)
        position = start
        yield name, line


def _names(text: str) -> Iterator[tuple[str, int]]:
    """Yield each name of a setting, with its offset."""
    for word in re.finditer(r"(?<![\w-])(-*)(\w[\w-]*)", text):
        name = word[2].replace("_", "-") if word[1] else word[2]
        if name not in SETTINGS_BY_NAME:
            continue
        # A name in flag style is also common as a value, as in enforceNodeAllocatable.
        is_set = (
            word[1]
            or text.endswith(
                ("settings.", "kubernetes.", 'kubernetes."', "Args/"), 0, word.start()
            )
            or re.match(_ASSIGNMENT, text[word.end() : word.end() + 99])
        )
        if is_set or name not in _FIELDS_BY_FLAG:
            yield name, word.start()


def _line_breaks(match: re.Match[str]) -> str:
    return "\n" * match[0].count("\n")


def _without_other_program(command: re.Match[str]) -> str:
    is_other = re.search(OTHER_PROGRAM, command[0]) and "kubelet" not in command[0]
    return _line_breaks(command) if is_other else command[0]
