"""Apply a JSON merge patch (RFC 7386)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


def merge_patch(base: Mapping[str, Any], patch: Mapping[str, Any]) -> dict[str, Any]:
    """Merge mappings at every depth. None removes a field."""
    result = dict(base)
    for name, value in patch.items():
        previous = result.pop(name, None)
        if isinstance(value, dict):
            result[name] = merge_patch(previous if isinstance(previous, dict) else {}, value)
        elif value is not None:
            result[name] = value
    return result
