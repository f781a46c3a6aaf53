"""Describe the files of a repository that can affect memory, but that a scan did not check.

Each such *gap* is a ``not-checked`` finding, which leaves the result open. Its subject is the
file, so a baseline that accepts one file does not accept the next.
"""

from __future__ import annotations

from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.manifests import NOT_CHECKED


def unparsed_file(file: str) -> Finding:
    """Return the gap for a file that seems to state an amount of memory, but is not YAML."""
    return Finding(
        rule=NOT_CHECKED,
        message="This file cannot be parsed, so its memory requests and limits were not checked.",
        summary="a file with requests or limits cannot be parsed",
        predicate="cannot be parsed",
        advice=fix("Correct the file's syntax."),
        pod=file,
        location=Location(file),
        evidence={"reason": "unparsed-file"},
    )
