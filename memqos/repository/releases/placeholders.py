"""Stand in for the values that Flux or an ApplicationSet fills in only in the cluster.

Helm would reject ``${DOMAIN}`` or ``{{ .name }}`` in many places, so each becomes a plain word.
The word is not a real value, so no finding may rest on it.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from itertools import product
from typing import Any

from memqos.formats.fields import lookup, map_strings, strings_in
from memqos.formats.helm_values import typed, walk
from memqos.manifests.documents.kinds import POLICY_KINDS
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.manifests.documents.objects import iterate_containers
from memqos.manifests.documents.wrong_keys import SIDES
from memqos.manifests.gitops import mentions_other_size
from memqos.manifests.runtimes.go_limit import GO_VARIABLE


#: Starts the word that stands for a variable in a namespace.
VARIABLE_PREFIX = "variable-"
_SIZE_KEYS = ("memory", "cpu")
_SIZE_PATHS = set(product(SIDES, _SIZE_KEYS))
# ${DOMAIN} or ${REPLICAS:=2}, but not the escaped $${HOME}
_VARIABLE = re.compile(r"(?<!\$)\$\{(?P<name>[A-Za-z_]\w*)(?::?[=-](?P<default>[^${}]*))?[^{}]*\}")
_LIST_ITEM = re.compile(r"(?m)^ *- ")
# The end of a path in a JSON patch: /spec/containers/0/resources/limits/memory
_SIZE_POINTER = re.compile(r"/(?:requests|limits)/(?:memory|cpu)\b")
# {{ .cluster.name }}, or {{path.basename}} without goTemplate
_PARAMETER = re.compile(r"\{\{[^{}]*\}\}")


def variables_in_sizes(values: list[object]) -> set[str]:
    """Return the names of the variables that state a size in values, or in YAML in a string."""
    names: set[str] = set()
    for path, value in walk(values):
        if isinstance(value, str):
            lines = [value] if _is_size_key(path[-1]) else _size_lines(value)
            names.update(name for line in lines for name in variables_in(line))
    return names


def variables_in_any_size(text: str) -> set[str]:
    """Like `variables_in_sizes` for a file, but also for the size of a heap or of a volume."""
    names = variables_in_sizes([text])
    for item in _LIST_ITEM.split(text):
        # The name of an environment variable and its value are on different lines.
        is_size_variable = GO_VARIABLE in item
        for line in item.split("\n"):
            if mentions_other_size(line) or (is_size_variable and "value" in line):
                names.update(variables_in(line))
    return names


def _size_lines(text: str) -> Iterator[str]:
    """Yield the lines of YAML that state a size, also as the value of a JSON patch."""
    for item in _LIST_ITEM.split(text):
        is_size_operation = _SIZE_POINTER.search(item) is not None
        for line in item.split("\n"):
            if _has_size_key(line) or (is_size_operation and "value" in line):
                yield line


def _is_size_key(key: object) -> bool:
    """Return whether a key is such as ``memory``, or a quota's ``limits.memory``."""
    return str(key).rpartition(".")[2] in _SIZE_KEYS


def variables_in_blocks(data: object) -> set[str]:
    """Return the names of the variables in the sizes of an object."""
    return {name for value in _sizes_in(data) for name in variables_in(str(value))}


def _sizes_in(data: object) -> Iterator[object]:
    """Yield the requests and limits, the sizes of volumes in memory, and those of a policy."""
    is_policy = lookup(data, "kind") in POLICY_KINDS
    for path, value in walk(data):
        if path[-2:] in _SIZE_PATHS or (is_policy and path and _is_size_key(path[-1])):
            yield value
        elif path[-1:] == ("emptyDir",) and lookup(value, "medium") == "Memory":
            yield lookup(value, "sizeLimit")


def variables_in(text: str) -> list[str]:
    """Return the names of the variables in some text."""
    return [match["name"] for match in _VARIABLE.finditer(text)]


def default_numbers(value: object) -> frozenset[str]:
    """Return the defaults of the variables in plain data that can be a number of pods.

    >>> default_numbers({"replicaCount": "${PODS:=6}", "host": "${HOST:=web}"})
    frozenset({'6'})
    """
    matches = (match for text in strings_in(value) for match in _VARIABLE.finditer(text))
    defaults = ((match["default"] or "").strip("\"'") for match in matches)
    return frozenset(filter(str.isdecimal, defaults))


def without_variables(
    value: Any, *, keeps_defaults: bool = False, size_fields: Container[str] = ()
) -> Any:
    """Replace each variable of Flux' post-build substitution.

    With `keeps_defaults`, a variable that has a default gets it, unless it states a size or is in
    one of the `size_fields`. The cluster may set another size, but most defaults are switches that
    a word would turn on.
    """

    def replace(item: Any, key: object = None) -> Any:
        keeps = keeps_defaults and not (_is_size_key(key) or key in size_fields)
        return without_variables(item, keeps_defaults=keeps, size_fields=size_fields)

    if isinstance(value, dict):
        return {without_variables(key): replace(item, key) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(replace, value))
    if not isinstance(value, str):
        return value
    whole = _VARIABLE.fullmatch(value)
    if keeps_defaults and whole and whole["default"]:
        return typed(whole["default"])
    return _VARIABLE.sub(PLACEHOLDER, value)


def namespace_without_variables(namespace: str) -> str:
    """Replace each variable with its own word, so that different namespaces stay different.

    >>> namespace_without_variables("${TEAM_A}-apps")
    'variable-team-a-apps'
    """
    return _VARIABLE.sub(
        lambda match: f"{VARIABLE_PREFIX}{match['name'].lower().replace('_', '-')}", namespace
    )


def yaml_without_variables(text: str) -> str:
    """Like `without_variables` with defaults, for text that may be YAML only afterward."""
    lines = []
    for line in text.split("\n"):
        if _has_size_key(line):
            lines.append(without_variables(line))
        else:
            lines.append(_VARIABLE.sub(lambda match: match["default"] or PLACEHOLDER, line))
    return "\n".join(lines)


def _has_size_key(line: str) -> bool:
    return any(f"{key}:" in line for key in _SIZE_KEYS)


def without_parameters(value: Any) -> Any:
    """Replace each parameter in the template of an ApplicationSet."""
    return map_strings(value, lambda text: _PARAMETER.sub(PLACEHOLDER, text))


def has_placeholder(value: object) -> bool:
    """Return whether any string in plain data has the placeholder."""
    return any(PLACEHOLDER in text for text in strings_in(value))


def has_unknown_memory(rendered: object) -> bool:
    """Return whether a placeholder has reached a request or limit of a rendered workload."""
    return any(
        has_placeholder(container.get("resources"))
        for _, container in iterate_containers(rendered)
    )


def without_unknown_sizes(policy: Any) -> Any:
    """Remove the sizes that are placeholders from a LimitRange or a quota."""
    if isinstance(policy, list):
        return list(map(without_unknown_sizes, policy))
    if not isinstance(policy, dict):
        return policy
    return {
        key: without_unknown_sizes(value)
        for key, value in policy.items()
        if not (_is_size_key(key) and has_placeholder(value))
    }
