"""Find a value in a JSON report by a path, such as ``findings[code=tmpfs].advice.steps[0]``."""

import re
from functools import cache
from typing import Any, NamedTuple

from memqos.adapters.package_data import check_names
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.rules.catalog import RULES


#: Matches one part of a path: ".advice", "[0]" or "[code=tmpfs]".
_PART = re.compile(r"\.(?P<key>[^.\[\]]+)|\[(?P<index>\d+)\]|\[(?P<field>\w+)=(?P<value>[^]]+)\]")


class Selection(NamedTuple):
    """The items of a list whose field has a value."""

    field: str
    value: str


def value_at(report: Any, path: str) -> Any:
    """Return the value at a path, or raise an AssertionError if the report has none.

    A selection gives the list of its matches. If a key follows, there must be exactly one match.
    """
    value = report
    is_selected = False
    try:
        for part in parse_path(path):
            if is_selected and isinstance(part, str):
                assert len(value) == 1, f"{path} selects {len(value)} items, not one"
                value = value[0]
            if isinstance(part, Selection):
                value = [item for item in value if item[part.field] == part.value]
            else:
                value = value[part]
            is_selected = isinstance(part, Selection)
    except LookupError, TypeError:
        raise AssertionError(f"the report has no {path}") from None
    return value


def parse_path(path: str) -> list[str | int | Selection]:
    """Return the keys, indexes and selections of a path. Raise a ValueError if it is invalid."""
    if _PART.sub("", f".{path}"):
        raise ValueError(f"{path!r} is not a path")
    parts: list[str | int | Selection] = []
    for match in _PART.finditer(f".{path}"):
        if match["key"]:
            parts.append(match["key"])
        elif match["index"]:
            parts.append(int(match["index"]))
        else:
            parts.append(_selection(match["field"], match["value"]))
    return parts


def _selection(field: str, value: str) -> Selection:
    # A misspelled name would select nothing, which is what some cases expect.
    known = _known_values().get(field)
    if known is not None and value not in known:
        raise ValueError(f"{value!r} is not a known {field}")
    return Selection(field, value)


@cache
def _known_values() -> dict[str, set[str]]:
    return {"code": set(RULES), "check": check_names(), "needs": set(MissingInput)}
