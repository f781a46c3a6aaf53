"""Print a result in a format for programs. Every other format is a command's own screen."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from time import time as now
from typing import Final, NamedTuple

from attrs import evolve

from memqos.memory_qos.usage_table import ROW_KEYS
from memqos.reporting.findings import Location
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report, Result
from memqos_cli.output import document
from memqos_cli.output.advice import HINTS, distinct_skips
from memqos_cli.output.model import Output
from memqos_cli.output.spreadsheet import csv_text
from memqos_cli.output.terminal import write


class Printout(NamedTuple):
    """What a writer prints. See the arguments of `finish`."""

    result: Result
    output: Output
    hints: Mapping[MissingInput, str] = HINTS
    subjects: Callable[[], Mapping[str, Location | None]] = dict


def _write_json(printout: Printout) -> None:
    if printout.output.is_stream:
        _write_document(printout)
        return
    for part in document.json_parts(printout.result.to_dict(printout.output.fail_on)):
        write(part)


def _write_document(printout: Printout) -> None:
    output = printout.output
    render = document.render_in_stream if output.is_stream else document.render
    write(render(printout.result.to_dict(output.fail_on), output.format))


def _write_csv(printout: Printout) -> None:
    rows = printout.result.to_dict(printout.output.fail_on).get("workloadUsage", ())
    write(csv_text(ROW_KEYS, rows))


def _write_junit(printout: Printout) -> None:
    from memqos_cli.output import ci  # noqa: PLC0415 - slow to import

    output = printout.output
    junit = ci.junit(
        printout.result.report,
        printout.hints,
        command=output.command,
        fail_on=output.fail_on,
        subjects=printout.subjects(),
        times=(output.start_time, now()),
    )
    write(junit)


def _write_sarif(printout: Printout) -> None:
    from memqos_cli.output import ci  # noqa: PLC0415 - slow to import

    write(ci.sarif(_annotated(printout), printout.hints, printout.output.fail_on))


def _write_github(printout: Printout) -> None:
    from memqos_cli.output import ci  # noqa: PLC0415 - slow to import

    output = printout.output
    shown = evolve(_annotated(printout), skipped=distinct_skips(printout.result.report))
    write(ci.github(shown, printout.hints, output.fail_on, output.notice), is_annotations=True)


def _annotated(printout: Printout) -> Report:
    """Return the report with only the findings that get an annotation in their file."""
    from memqos_cli.output import ci  # noqa: PLC0415 - slow to import

    report = printout.result.report
    findings = printout.output.visible(report.findings)
    return evolve(report, findings=ci.from_repository_root(findings))


#: The writer of each value of -o that does not depend on the command's screen. A command that
#: cannot read its input also calls it, with a result that has nothing but its report.
WRITERS: Final[Mapping[str, Callable[[Printout], None]]] = {
    "json": _write_json,
    "yaml": _write_document,
    "csv": _write_csv,
    "junit": _write_junit,
    "sarif": _write_sarif,
    "github": _write_github,
}
