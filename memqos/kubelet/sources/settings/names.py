"""Find the names of kubelet's settings in text of any format, such as a script, a unit or TOML.

The search is a heuristic that parses nothing. It first blanks the text that cannot configure
kubelet, and then looks up each remaining word. Blanking keeps the line breaks, so that the line
numbers stay right.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from memqos.kubelet.config import FIELDS, QOS_GATE
from memqos.kubelet.sources.flags.conversion import CONFIG_ONLY_FIELDS, FLAGS


#: The field that each name in flag style stands for.
_FIELDS_BY_FLAG: Final[Mapping[str, str]] = {
    **{flag: spec.field for flag, spec in FLAGS.items()},
    **CONFIG_ONLY_FIELDS,
    # Bottlerocket
    "memory-manager-reserved-memory": "reservedMemory",
    "memory-swap-behavior": "memorySwap",
    # RKE
    "fail_swap_on": "failSwapOn",
}
_FIELDS_BY_NAME: Final = {**{field: field for field in FIELDS}, **_FIELDS_BY_FLAG}
#: Every component has these. Of the gates, only the one that decides the cgroup values counts.
_SHARED_FIELDS: Final = ("apiVersion", "kind", "featureGates")
#: The names to search for, and the field or gate that each stands for.
SETTINGS_BY_NAME: Final = {
    **{name: field for name, field in _FIELDS_BY_NAME.items() if field not in _SHARED_FIELDS},
    QOS_GATE: QOS_GATE,
}

#: Another component as part of a name, as in apiServer or KUBE_PROXY_ARGS if case is ignored.
OTHER_COMPONENT: Final = r"api-?server|controller[-_]?manager|scheduler|proxy|etcd"
#: Its program as a whole word: /bin/kube-proxy, but not --kube-apiserver-arg.
OTHER_PROGRAM: Final = r"(?<![\w-])kube-(?:apiserver|controller-manager|scheduler|proxy)(?![\w-])"
#: A string in either kind of quotes, on one line or continued with backslashes.
#: The limit on its length bounds the search for a closing quote.
_QUOTED: Final = r"""(?:"(?:\\\n|[^"\n]){0,9999}"|'(?:\\\n|[^'\n]){0,9999}')"""
#: Text that can name a setting without configuring kubelet. A quote ends an unquoted value,
#: because it may close an enclosing string.
_UNRELATED_TEXT: Final = rf"""(?imx)
    # Comments, and a unit's "Description=kubelet without kubeReserved"
    (?<!\S)\#.* | ^[ \t]*;.* | ^Description=.*
    # --node-labels=cpu-manager-policy=static
    | (?:--|node[-_]|with-)(?:label|taint)s?[= ](?:{_QUOTED}|[^\s'"\\]+)
    # --kube-apiserver-arg=feature-gates="MemoryQoS=true", or KUBE_PROXY_ARGS='--v=2 ...'
    | (?:{OTHER_COMPONENT}|kube-controller)[-_](?:extra[-_])?(?:args?|opts|options)[= ]
      (?:(?:[\w-]+=)?{_QUOTED}|[^\s'"]+)
"""
#: A line together with those that backslashes join to it.
_CONTINUED_LINE: Final = r"(?:.*\\\r?\n)*.*"
#: \n, \s or \t as two characters, as inside a quoted string.
_ESCAPED_WHITE_SPACE: Final = r"\\[nst]"
#: A space inside one argument of a unit. k0s joins the flags for each component with it.
_SPACE_IN_ARGUMENT: Final = r"\x20"

#: A whole word, such as --kube_reserved or failSwapOn.
_WORD: Final = r"(?<![\w-])(?P<dashes>-*)(?P<name>\w[\w-]*)"
#: What precedes a name that is a key, as in Bottlerocket's [settings.kubernetes."eviction-hard"]
#: or in the path /kubeletExtraArgs/eviction-hard of a JSON patch.
_KEY_PREFIXES: Final = ("settings.", "kubernetes.", 'kubernetes."', "Args/")
#: What follows a name that is given a value.
_ASSIGNMENT: Final = r"""(?x)
    ["']?
    (?: \ *[=:]             # eviction-hard: memory.available<1Gi
    | \.[\w."'-]+\ *=       # kube-reserved.memory = '1Gi'
    | ,?\s+["']?value       # name: kube-reserved, value: ...
    )
"""
#: How far to look after each name. This bounds the work on a long line.
_MAX_ASSIGNMENT_LENGTH: Final = 99


def find_setting_names(text: str) -> Iterator[tuple[str, int]]:
    """Yield each key of `SETTINGS_BY_NAME` that a text may set for kubelet, with its line.

    >>> list(find_setting_names("kubelet --kube_reserved=memory=1Gi  # not systemReserved"))
    [('kube-reserved', 1)]
    """
    text = re.sub(_ESCAPED_WHITE_SPACE, " ", text)
    if not any(_names_with_offsets(text.replace(_SPACE_IN_ARGUMENT, " "))):
        return  # Most texts name nothing, and so need none of the other patterns.
    text = _blank_unrelated_text(text)
    line, position = 1, 0
    for name, start in _names_with_offsets(text):
        line += text.count("\n", position, start)
        position = start
        yield name, line


def _names_with_offsets(text: str) -> Iterator[tuple[str, int]]:
    for word in re.finditer(_WORD, text):
        name = word["name"]
        if word["dashes"]:  # kubelet accepts underscores in the name of a flag.
            name = name.replace("_", "-")
        if name not in SETTINGS_BY_NAME:
            continue
        # The name of a flag is also common as a value: enforceNodeAllocatable: [kube-reserved]
        may_be_value = name in _FIELDS_BY_FLAG and not word["dashes"]
        if not may_be_value or _is_key(word, text):
            yield name, word.start()


def _is_key(word: re.Match[str], text: str) -> bool:
    """Return whether the text around a word shows that it is given a value."""
    if text.endswith(_KEY_PREFIXES, 0, word.start()):
        return True
    following = text[word.end() : word.end() + _MAX_ASSIGNMENT_LENGTH]
    return re.match(_ASSIGNMENT, following) is not None


def _blank_unrelated_text(text: str) -> str:
    # Blank another component's argument while it is still one word, and only then split the rest.
    text = re.sub(_UNRELATED_TEXT, _blank, text)
    text = text.replace(_SPACE_IN_ARGUMENT, " ")
    return re.sub(_CONTINUED_LINE, _blank_if_other_program, text)


def _blank(match: re.Match[str]) -> str:
    return "\n" * match[0].count("\n")


def _blank_if_other_program(command: re.Match[str]) -> str:
    is_other = re.search(OTHER_PROGRAM, command[0]) and "kubelet" not in command[0]
    return _blank(command) if is_other else command[0]
