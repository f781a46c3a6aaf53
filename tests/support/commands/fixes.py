"""Read the fixes in the JSON output of the commands."""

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


def kind_of_size_advice(advice: dict[str, Any]) -> str:
    """Classify the JSON advice for a request or limit. Only its words tell some kinds apart."""
    text = advice["explanation"].lower()
    if advice["fields"]:
        return "lowered" if "the older pod" in text else "edit"
    kinds = {
        "current pods already": "applied",
        "is not running": "not-running",
        "finish the rollout": "partly",
        "in-place resize": "resizing",
        "oom-killed too": "killed-too",
        "at least": "in-words",
    }
    return next((kind for phrase, kind in kinds.items() if phrase in text), text)
