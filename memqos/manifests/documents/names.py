"""Validate object names, which end up in cgroup paths, reports and suggested commands."""

from __future__ import annotations

import re

from memqos.errors import InputError
from memqos.formats import fields


#: The word that stands for a variable of Flux or Argo CD in the pods of a rendered release.
PLACEHOLDER = "anyvalue"  # Real names can contain a common word, as in "node-placeholder".
# The characters of an RFC 1123 subdomain, plus uppercase for Helm's RELEASE-NAME placeholder.
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,252}")


def parse_name(value: object, path: str) -> str:
    """Return the name of an object, namespace or container at a JSON path.

    Raises:
        InputError: The name is not a string, or has characters that Kubernetes does not allow.
    """
    name = fields.string(value, path)
    if not _NAME.fullmatch(name):
        fields.require_literal(name, path, hint=fields.HELM_HINT)
        raise InputError(
            "invalid name; use up to 253 letters, digits, '-' and '.', "
            "starting with a letter or digit",
            path=path,
        )
    return name


def is_object_name(name: str) -> bool:
    """Return whether a string is a valid object name, and so is safe to use in a command."""
    return _NAME.fullmatch(name) is not None


def is_pod_reference(reference: str) -> bool:
    """Return whether a string is a valid ``name`` or ``namespace/name``."""
    return all(map(is_object_name, reference.split("/", 1)))


def node_argument(name: str | None) -> str:
    """Return a node's name for a kubectl command, or a placeholder if it is unknown or invalid."""
    return name if name and is_object_name(name) else "NODE"
