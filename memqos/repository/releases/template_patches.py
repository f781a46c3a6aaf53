"""Tell what the ``templatePatch`` of an ApplicationSet can change, without running it.

It is a Go template, and mostly sets only the sync policy. Its indentation still shows under which
key each line ends up.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from memqos.base._util import parse_int


# No pod depends on these fields of an Application.
_WITHOUT_EFFECT = (
    *("metadata", "project", "info"),
    *("syncPolicy", "ignoreDifferences", "revisionHistoryLimit"),
)
_WITHOUT_HELM = ("destination", "directory", "kustomize", "plugin")
# An action that prints nothing, such as {{- if .auto }}, {{ $name := .a }} or a comment.
_SILENT_ACTION = re.compile(
    r"\{\{-?\s*(?:(?:if|else|end|range|with)\b|\$\w*\s*:?=|/\*).*?(?:\}\}|\Z)", re.DOTALL
)
# Captures the indentation, which includes the dash of an item, and any key: "  - chart: web".
_LINE_START = re.compile(r"""^( *(?:- +)?)(?:["']?(\w+)["']? *:)?""")
# Captures 4 in "{{ toYaml .a | nindent 4 }}".
_INDENT = re.compile(r"indent +([0-9]{1,3})\b")
# "helm:", "chart:", or an action that prints keys, as in "source: {{ toJson .a }}".
_HELM_SETTING = re.compile(
    r"""\b(?:helm|chart)["']? *:|^ *(?:- +)?(?:(?:spec|sources?): *)?\{\{""", re.MULTILINE
)
_NAMESPACE = re.compile(r"""\bnamespace["']? *:""")
_CHART_LOCATION = re.compile(r"""\b(?:sources|repoURL|path|targetRevision)["']? *:""")


def effective_part(patch: str) -> str:
    r"""Return the lines that can change a pod, or an empty string if there are none.

    >>> effective_part("spec:\n  syncPolicy:\n    automated: {{ .auto }}")
    ''
    """
    rest = _without_fields(_SILENT_ACTION.sub("", patch), _WITHOUT_EFFECT)
    return "" if rest.strip() == "spec:" else rest


def can_set_release(patch: str, *, has_releases: bool) -> bool:
    """Return whether a patch can set a chart or its values. The template may already have one."""
    rest = _without_fields(effective_part(patch), _WITHOUT_HELM)
    return bool(_HELM_SETTING.search(rest) or (has_releases and _CHART_LOCATION.search(rest)))


def can_set_namespace(patch: str) -> bool:
    """Return whether a patch can move the objects of an Application to another namespace."""
    return _NAMESPACE.search(effective_part(patch)) is not None


def _without_fields(text: str, keys: Collection[str]) -> str:
    """Drop the comments, and the lines that have one of the keys or are below one."""
    kept = []
    dropped_column = None
    awaits_value = False  # The previous line is only a key.
    for line in text.splitlines():
        content = line.strip()
        if not content or content.startswith("#"):
            continue
        indentation, key = _LINE_START.findall(line)[0]
        indent = _INDENT.search(line) if content.startswith("{{") else None
        column = parse_int(indent[1]) if indent else len(indentation)
        # The items of a list can be in the column of its key.
        is_value = awaits_value and content.startswith("{{") and column == dropped_column
        awaits_value = content.endswith(":")
        if dropped_column is None or (column <= dropped_column and not is_value):
            dropped_column = column if key in keys else None
        if dropped_column is None:
            kept.append(line)
    return "\n".join(kept)
