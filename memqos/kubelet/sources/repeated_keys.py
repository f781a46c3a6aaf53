"""Read a file that repeats a key."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from memqos.formats import fields
from memqos.formats.documents import Document


def repeated_key_notes(document: Document, source: str) -> tuple[str, ...]:
    """Return a note if a document of the file `source` repeats a key."""
    keys = dict.fromkeys(
        str(key) for _, key in document.repeated_keys if fields.is_field_name(key)
    )
    note = f"{source} repeats a key ({', '.join(keys)}). Later values override earlier ones"
    return (note,) if document.repeated_keys else ()


def merge_members(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object as Go does: a repeated object is merged, whereas YAML replaces it."""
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
