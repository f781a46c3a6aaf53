"""Write and use ``baseline.json`` in the working directory."""

import json
from pathlib import Path

from tests.support.commands.program import CommandResult, memqos


def write_baseline(*arguments: str | Path, stdin: str = "") -> CommandResult:
    """Run ``plan-cgroups --write-baseline``, which must succeed."""
    result = memqos(
        "plan-cgroups", *arguments, "--write-baseline=baseline.json", stdin=stdin.encode()
    )
    assert result.code == 0, result.out + result.err
    return result


def entries(field: str) -> list[str]:
    """Return one field of each entry."""
    return [entry[field] for entry in json.loads(Path("baseline.json").read_text())["findings"]]


def reported(*arguments: str | Path, stdin: str = "") -> set[str]:
    """Return the files of the errors that the baseline does not accept."""
    options = ("--baseline=baseline.json", "-o", "json")
    result = memqos("plan-cgroups", *arguments, *options, stdin=stdin.encode())
    errors = [item for item in result.json["findings"] if item["severity"] == "error"]
    assert result.code == (1 if errors else 0), result.out + result.err
    return {item["location"]["file"] for item in errors}


def suggests_a_move(*arguments: str | Path) -> bool:
    """Return whether the screen says, and only once, that an accepted finding may have moved."""
    result = memqos("plan-cgroups", *arguments, "--baseline=baseline.json")
    count = (result.out + result.err).count("may have moved")
    assert count <= 1, result.out + result.err
    return count == 1
