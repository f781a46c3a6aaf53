"""Read the findings and the skipped checks of a command's JSON report."""

from tests.support.commands.program import CommandResult


def codes(result: CommandResult) -> list[str]:
    """Return the code of each finding."""
    return [finding["code"] for finding in result.json["findings"]]


def errors(result: CommandResult) -> list[str]:
    """Return the code of each error."""
    return [item["code"] for item in result.json["findings"] if item["severity"] == "error"]


def skipped(result: CommandResult) -> set[str]:
    """Return the name of each skipped check."""
    return {item["check"] for item in result.json["skippedChecks"]}
