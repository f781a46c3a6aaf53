"""Build the JSON documents that ``to_dict`` methods return."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from enum import Enum
from functools import lru_cache
from math import isfinite
from types import GeneratorType
from typing import Any


API_VERSION = "memqos/v1"
_PLAIN_TYPES = frozenset({str, int, bool, type(None)})


def document(kind: str, *parts: Mapping[str, Any]) -> dict[str, Any]:
    """Return a document of `kind` that has the keys of all `parts`, in JSON's own types."""
    fields = {"apiVersion": API_VERSION, "kind": kind}
    for part in parts:
        fields |= plain(part)
    return fields


def pick(record: object, names: str) -> dict[str, Any]:
    """Return a dictionary of selected attributes, keyed by their names in camelCase.

    `names` lists the attribute names, separated by spaces.
    """
    return {to_camel_case(name): plain(getattr(record, name)) for name in names.split()}


def plain(value: Any, *, camel_case: bool = False) -> Any:
    """Convert mappings, tuples, enums and non-finite numbers to the types that JSON supports.

    A generator becomes a list, so that a long one need not be in memory twice.
    With `camel_case`, the keys of the outermost mapping are converted from snake_case.
    """
    if type(value) in _PLAIN_TYPES:
        return value
    if isinstance(value, (dict, Mapping)):  # testing for dict first is faster
        name = to_camel_case if camel_case else str
        return {name(key): plain(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, GeneratorType)):
        return [plain(item) for item in value]
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, int):  # YAML's safe dumper refuses a subclass.
        return int(value)
    if isinstance(value, float) and not isfinite(value):
        return json.dumps(value)  # "NaN", "Infinity" or "-Infinity"
    return value


@lru_cache(maxsize=1024)
def to_camel_case(name: str) -> str:
    """Return the key that JSON has for the name of an attribute."""
    return re.sub("_(.)", lambda match: match[1].upper(), name)
