"""Say that the releases of Helmfile and Fleet were not checked, and how to check them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from memqos.base._util import group_by
from memqos.base.wording import format_names
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report


class Tool(NamedTuple):
    """A program that installs charts."""

    name: str
    output: MissingInput  # what would let memqos check its pods
    command: str  # prints the manifests of its releases


HELMFILE = Tool("Helmfile", MissingInput.HELMFILE_OUTPUT, "helmfile --file FILE template")
FLEET = Tool("Fleet", MissingInput.FLEET_OUTPUT, "helm template NAME CHART --values FILE")


class ReleaseFile(NamedTuple):
    """A file with the releases of a `Tool`."""

    path: str
    tool: Tool
    release_count: int
    sizes_local_chart: bool  # Whether it states a memory size for a chart of the repository.


def report_release_files(files: Iterable[ReleaseFile]) -> Report:
    """Return one skipped check for each tool."""
    report = Report()
    for group in group_by(files, lambda file: file.tool):
        tool, names = group[0].tool, format_names([file.path for file in group], limit=2)
        phrase = f"the {tool.name} releases in {names}"
        report += Report(
            skipped=[SkippedCheck("helm-releases", tool.output, phrase=phrase)],
            notes=[Note(f"did not check {phrase}", tool.output, is_essential=True)],
        )
    return report
