"""Read the fixes in the JSON output of the Memory Manager's commands."""

from typing import Any


def fixes(document: dict[str, Any]) -> list[dict[str, Any]]:
    """Return each finding's advice and evidence. ``fields`` has the fields of all edits."""
    result = []
    for finding in document["findings"]:
        steps = finding["advice"]["steps"]
        fields = {name: value for step in steps for name, value in (step["fields"] or {}).items()}
        result.append({**finding["evidence"], **finding["advice"], "fields": fields or None})
    return result


def first_fix(document: dict[str, Any]) -> dict[str, Any]:
    """Return the fix to apply first."""
    return fixes(document)[0]


def other_failures(document: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the findings that do not come from the Memory Manager."""
    return [finding for finding in document["findings"] if "reason" not in finding["evidence"]]
