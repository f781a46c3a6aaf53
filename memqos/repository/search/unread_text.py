"""Decide whether text that memqos cannot read may have a pod, a policy or a size.

That is a template or a broken file, with any extension. Only such text leaves a result open.
"""

from __future__ import annotations

import re
from collections.abc import Container

from memqos.manifests.amounts import seems_to_have_block, seems_to_state_memory
from memqos.manifests.gitops import deployers_in_template
from memqos.manifests.kinds import POLICY_KINDS, WORKLOAD_KINDS
from memqos.manifests.runtime_sizes import may_state_size
from memqos.manifests.unknown_input import seems_to_configure_kubelet


#: An action of a template, even an unclosed one: {{ tpl .A . }}, {% include "a" %} or ${KIND}.
ACTION = re.compile(r"(?:\{[{%]|<%).*?(?:\}\}|%[}>]|\Z)|[$%]\{[^}]*\}?", re.DOTALL)
_KINDS = frozenset({*WORKLOAD_KINDS, *POLICY_KINDS})
# A line with the key of a pod's containers that is not commented out.
_CONTAINERS_LINE = re.compile(r"""(?m)^[ \t-]*["']?containers["']? *:""")
# Captures the text before the key, and the kind: "- " and "Pod" in "- kind: Pod".
_KIND_LINE = re.compile(r"""(?m)^(?![ \t]*#)(.*?)\bkind["']? *: *["']?([^\s"',]*)""")
_KUBELET_KIND = re.compile(r"""(?m)^[^#\n]{0,8}kind["']? *: *["']?KubeletConfiguration\b""")
# A line such as "memoryThrottlingFactor: 0.9" or "  memory: 1Gi" that is not commented out.
_MEMORY_LINE = re.compile(r"(?m)^[^#\n]*?[mM]emory")
# Jsonnet often builds a pod with the functions of a library, so it has no kind and no amount.
_COMPUTED_CONTAINER = re.compile(
    r"""(?mx) ^ (?! [ \t]* (?:\#|//) ) .*? (?:
        \b container\.new\(                            # container.new('web', image)
      | \b resources(?:Requests|Limits)(?:Mixin)?\(    # k.util.resourcesLimits('1', '1Gi')
      | (?: \b with(?:Requests|Limits)(?:Mixin)?\(     # withLimits({ memory: size })
          | \b (?:requests|limits) ["']? \+? ::?       # limits+: { cpu: '1', memory: size }
        ) \s* (?: \{ [^{}]{0,200} )? \b memory ["']? :
    )"""
)
_FIELD_OF_OBJECT = re.compile(
    r"""(?mx) ^ (?! [ \t]* \# ) .*? (?:
        (?: [cC]ontainers | (?:pod|job)(?:Template|Spec) ) ["']? \ *:
      | (?:request|limit)s?[./]memory                  # the path in a patch or a parameter
      | \b (?:memory|limits|requests|resources|spec|template|values|patch(?:es)?)
        ["']? : \ * ["']? (?: \{[{%] | \$ | <% )       # resources: {{ sizes }}
    )"""
)
# These functions insert text from elsewhere, which can be a whole pod.
_INSERTION = re.compile(r"\b(?:include|template|tpl|toYaml)\b")
# A variable such as "LIMIT: 2Gi" or "MEM: 512m".
_SIZE_VARIABLE = re.compile(r"""\d[MG]i\b|(?i:mem(?:ory)?(?:_?limit)?)["']?:""")


def may_affect_memory(text: str) -> bool:
    """Return whether text can have a pod, a policy, a size or kubelet's memory settings."""
    has_pod = _CONTAINERS_LINE.search(text) and _KIND_LINE.search(text)
    if has_pod or _COMPUTED_CONTAINER.search(text):
        return True
    if seems_to_have_block(text) or has_kubelet_memory_settings(text):
        return True
    # Helm values can have a kind too, and the template of any file can insert text.
    objects = (document for document in text.split("\n---") if "apiVersion" in document)
    return any(map(_object_may_affect_memory, objects))


def is_harmless_yaml(text: str | None, deployers: Container[str]) -> bool:
    """Judge the unread part of a YAML or JSON file, which is None if even its text is unknown.

    `deployers` are the kinds that count as pods, because they can lead to some.
    """
    if text is None or may_affect_memory(text):
        return False
    if seems_to_state_memory(text) or seems_to_configure_kubelet(text):
        return False  # That is a gap even in a file that does not resemble a manifest.
    if any(map(_object_may_affect_memory, text.split("\n---"))):
        return False  # This file does resemble one, even if it lacks an apiVersion.
    return not any(kind in deployers for kind in deployers_in_template(text))


def has_kubelet_memory_settings(text: str) -> bool:
    """Return whether text is a KubeletConfiguration that mentions memory."""
    return bool(_KUBELET_KIND.search(text) and _MEMORY_LINE.search(text))


def _object_may_affect_memory(text: str) -> bool:
    kinds = _own_kinds(text)
    if any(kind in _KINDS or not kind.isalnum() for kind in kinds):
        return True
    if "ConfigMap" in kinds and (_SIZE_VARIABLE.search(text) or may_state_size(text)):
        return True
    return bool(_FIELD_OF_OBJECT.search(text)) or any(map(_INSERTION.search, ACTION.findall(text)))


def _own_kinds(document: str) -> list[str]:
    """Return the kind of a document or its items, without references such as scaleTargetRef."""
    found = [(len(start), kind) for start, kind in _KIND_LINE.findall(document)]
    top, top_kind = min(found, default=(0, ""))
    return [kind for column, kind in found if column == top or top_kind.endswith("List")]


def split_after_document(text: str, line: int) -> tuple[str, str]:
    """Return the document that starts in a line, and the rest. Without a "---", both are all."""
    lines = text.splitlines()[line - 1 :]
    for index in range(1, len(lines)):
        if lines[index].startswith("---"):
            return "\n".join(lines[:index]), "\n".join(lines[index:])
    return "\n".join(lines), "\n".join(lines)
