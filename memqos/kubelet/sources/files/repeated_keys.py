"""Handle a key that appears twice in kubelet's main configuration file.

kubelet accepts such a file, so memqos must arrive at the same values. In YAML, the later value
replaces the earlier one. In JSON, Go decodes both into the same field, which merges two objects.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from memqos.formats import fields
from memqos.formats.documents import Document


def repeated_key_notes(document: Document, source: str) -> tuple[str, ...]:
    """Return a note if a document of the file `source` repeats a key."""
    if not document.repeated_keys:
        return ()
    # A key that does not look like a name can be a secret.
    printable = (str(key) for _, key in document.repeated_keys if fields.is_field_name(key))
    keys = ", ".join(dict.fromkeys(printable))
    return (f"{source} repeats a key ({keys}). Later values override earlier ones",)


def merge_members(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object as Go does. This is an ``object_pairs_hook`` for `json.loads`.

    >>> merge_members([("kubeReserved", {"cpu": "1"}), ("kubeReserved", {"memory": "1Gi"})])
    {'kubeReserved': {'cpu': '1', 'memory': '1Gi'}}

    Raises:
        ValueError: Go's result cannot be told from the JSON alone.
    """
    members: dict[str, Any] = {}
    for key, value in pairs:
        earlier = members.get(key)
        if isinstance(earlier, dict) and isinstance(value, dict):
            members[key] = merge_members([*earlier.items(), *value.items()])
        elif earlier is not None and type(earlier) is not type(value):
            raise ValueError("Go also decodes the earlier value, which can have the wrong type")
        elif earlier in (None, value) or isinstance(value, (str, int, float)):
            members[key] = value
        else:
            raise ValueError("the effect of a repeated list depends on its Go type")
    return members
