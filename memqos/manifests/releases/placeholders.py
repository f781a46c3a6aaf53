"""Stand in for the values that Flux or an ApplicationSet fills in only in the cluster.

Helm would reject ``${DOMAIN}`` or ``{{ .name }}`` in many places, so each becomes a plain word.
The word is not a real value, so no finding may rest on it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from memqos.formats.fields import strings_in
from memqos.manifests.kustomization import iterate_containers
from memqos.manifests.releases.values import typed


PLACEHOLDER = "anyvalue"  # Real names can contain a common word, as in "node-placeholder".
_SIZE_KEYS = ("memory", "cpu")
# ${DOMAIN} or ${REPLICAS:=2}, but not the escaped $${HOME}
_VARIABLE = re.compile(r"(?<!\$)\$\{[A-Za-z_]\w*(?::?[=-](?P<default>[^${}]*))?[^{}]*\}")
# {{ .cluster.name }}, or {{path.basename}} without goTemplate
_PARAMETER = re.compile(r"\{\{[^{}]*\}\}")


def without_variables(value: Any, *, keeps_defaults: bool = False) -> Any:
    """Replace each variable of Flux' post-build substitution.

    With `keeps_defaults`, a variable that has a default gets it, unless it states a size. The
    cluster may set another size, but most defaults are switches that a word would turn on.
    """
    if isinstance(value, dict):
        return {
            without_variables(key): without_variables(
                item, keeps_defaults=keeps_defaults and key not in _SIZE_KEYS
            )
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [without_variables(item, keeps_defaults=keeps_defaults) for item in value]
    if not isinstance(value, str):
        return value
    whole = _VARIABLE.fullmatch(value)
    if keeps_defaults and whole and whole["default"]:
        return typed(whole["default"])
    return _VARIABLE.sub(PLACEHOLDER, value)


def yaml_without_variables(text: str) -> str:
    """Like `without_variables` with defaults, for text that may be YAML only afterward."""
    lines = []
    for line in text.split("\n"):
        if any(f"{key}:" in line for key in _SIZE_KEYS):
            lines.append(without_variables(line))
        else:
            lines.append(_VARIABLE.sub(lambda match: match["default"] or PLACEHOLDER, line))
    return "\n".join(lines)


def without_parameters(value: Any) -> Any:
    """Replace each parameter in the template of an ApplicationSet."""
    return _map_strings(value, lambda text: _PARAMETER.sub(PLACEHOLDER, text))


def _map_strings(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, dict):
        return {
            _map_strings(key, change): _map_strings(item, change) for key, item in value.items()
        }
    if isinstance(value, list):
        return [_map_strings(item, change) for item in value]
    return change(value) if isinstance(value, str) else value


def has_placeholder(value: object) -> bool:
    """Return whether any string in plain data has the placeholder."""
    return any(PLACEHOLDER in text for text in strings_in(value))


def has_unknown_memory(rendered: object) -> bool:
    """Return whether a placeholder has reached a request or limit of a rendered workload."""
    return any(
        has_placeholder(container.get("resources"))
        for _, container in iterate_containers(rendered)
    )
