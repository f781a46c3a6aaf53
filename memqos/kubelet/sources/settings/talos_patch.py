"""Apply a Talos patch to kubelet's settings.

Source: pkg/machinery/config/merge/merge.go of Talos, compared with ``talosctl`` 1.12.6.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from memqos.errors import InputError
from memqos.formats.fields import is_field_name
from memqos.formats.talos import DELETE, DIRECTIVE


class TalosPatchError(InputError):
    """A patch has a form that memqos cannot merge. The message says what to pass instead."""

    def __init__(self, problem: str) -> None:
        super().__init__(
            f"cannot merge a Talos patch that {problem}. Pass the output of "
            "'talosctl machineconfig patch' instead"
        )


def merge_talos_patch(base: Mapping[str, Any], patch: Mapping[str, Any]) -> dict[str, Any]:
    """Return the patched fields. Unlike a drop-in, a patch appends to a list.

    >>> merge_talos_patch({"a": [1], "b": 1, "c": 1}, {"a": [2], "b": 0, "c": DELETE})
    {'a': [1, 2], 'b': 1}

    Raises:
        TalosPatchError: The patch changes the type of a value, or deletes one that is not set.
    """
    result = dict(base)
    for key, value in patch.items():
        previous, name = base.get(key), key if is_field_name(key) else "a field"
        if value == DELETE:
            if key not in base:
                raise TalosPatchError(f"deletes {name}, which no earlier file sets")
            del result[key]
        elif previous is not None and type(previous) is not type(value):
            raise TalosPatchError(f"sets {name} to null or to a value of another type")
        elif isinstance(value, dict):
            result[key] = merge_talos_patch(previous or {}, value)
        elif isinstance(value, list):
            result[key] = [*(previous or ()), *value]
        elif value or value is False or previous is None:  # 0 and "" replace nothing.
            result[key] = value
    return result


def has_directive(value: object, *, allows_delete: bool = False) -> bool:
    """Return whether plain data has a ``$patch``, optionally apart from deleted keys."""
    if isinstance(value, list):
        return any(map(has_directive, value))
    if not isinstance(value, dict):
        return False
    items = (item for item in value.values() if not (allows_delete and item == DELETE))
    return DIRECTIVE in value or any(
        has_directive(item, allows_delete=allows_delete) for item in items
    )
