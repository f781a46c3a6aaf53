"""Print a report in any format, and exit with its verdict. Every checking command ends here."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from time import time as now
from typing import NoReturn

from attrs import evolve
from click.exceptions import Exit

from memqos._util import counted
from memqos.advice import MissingInput
from memqos.findings import AmendedResult, Finding, Location, Report, Result, Severity, Status
from memqos_cli.exit_codes import BY_STATUS
from memqos_cli.output import document
from memqos_cli.output.advice import HINTS, brief_skipped_text, note_text, note_texts, skipped_text
from memqos_cli.output.findings import FindingFormatter, by_severity
from memqos_cli.output.model import (
    CI_FORMATS,
    DOCUMENT_FORMATS,
    NODE_SUBJECT,
    Describe,
    Output,
    Screen,
    describe,
)
from memqos_cli.output.notes import print_notes
from memqos_cli.output.screen import counts_text, paragraph, sections, sentence, status_line
from memqos_cli.output.terminal import WIDTH, note, printable, write


_SENTENCE_END = re.compile(r"\n|(?<![ .])\. ")  # not the paths . and ..


def finish(
    result: Result,
    output: Output,
    screen: Callable[[], Screen | str] = Screen,
    *,
    hints: Mapping[MissingInput, str] = HINTS,
    subjects: Callable[[], Mapping[str, Location | None]] = dict,
) -> NoReturn:
    """Print a result, and exit with its verdict.

    Args:
        result: The result of a check.
        output: The output options.
        screen: Builds the output for the command's own formats, such as text. A string, such as
            Prometheus metrics, is printed alone, and what it omits goes to standard error.
        hints: How to supply each missing input.
        subjects: Returns what was checked, so that JUnit also lists the test cases that pass.
    """
    status = print_result(result, output, screen, hints=hints, subjects=subjects)
    raise Exit(BY_STATUS[status])


def print_result(
    result: Result,
    output: Output,
    screen: Callable[[], Screen | str] = Screen,
    *,
    hints: Mapping[MissingInput, str] = HINTS,
    subjects: Callable[[], Mapping[str, Location | None]] = dict,
) -> Status:
    """Print a result as `finish` does, and return its verdict."""
    if output.added != Report():
        result = AmendedResult(result, output.added)
    report = result.report
    notes, printed = report.notes, ""
    if output.format in (*DOCUMENT_FORMATS, *CI_FORMATS):
        write_report(result, output, hints, subjects)
        _note_unchecked(report, hints)
    elif isinstance(text := screen(), Screen):
        printed = report_text(report, output, text, hints)
        write(printed + ("\n" if output.is_stream else ""))
        notes = tuple(item for item in notes if item not in text.shown_notes)
    else:
        write(text)
        _note_omitted(report, output, hints)
    print_notes(notes, hints, printed, verbose=output.verbose)
    status = report.status(output.fail_on)
    # These reports go to a file, so the log of a job would not say why it failed.
    if output.format in ("junit", "sarif") and isinstance(text := screen(), Screen):
        note(f"{status}: {printable(_qualified_headline(report, output, text))}")
    return status


def write_report(
    result: Result,
    output: Output,
    hints: Mapping[MissingInput, str] = HINTS,
    subjects: Callable[[], Mapping[str, Location | None]] = dict,
) -> None:
    """Print a result in one of the `DOCUMENT_FORMATS` or `CI_FORMATS`. See `finish`."""
    if output.format in DOCUMENT_FORMATS:
        render = document.render_in_stream if output.is_stream else document.render
        write(render(result.to_dict(output.fail_on), output.format))
        return
    from memqos_cli.output import ci  # noqa: PLC0415 - slow to import

    report = result.report
    shown = evolve(report, findings=_visible(report.findings, output))
    if output.format == "github":
        write(ci.github(shown, hints, output.notice), is_annotations=True)
    elif output.format == "sarif":
        write(ci.sarif(shown, hints, output.fail_on))
    else:
        junit = ci.junit(
            report,
            hints,
            command=output.command,
            fail_on=output.fail_on,
            subjects=subjects(),
            times=(output.start_time, now()),
        )
        write(junit)


def _note_unchecked(report: Report, hints: Mapping[MissingInput, str]) -> None:
    for item in report.unchecked:
        note(note_text(item, hints), always=True)


def _note_omitted(report: Report, output: Output, hints: Mapping[MissingInput, str]) -> None:
    _note_unchecked(report, hints)
    for code in dict.fromkeys(finding.code for finding in report.failures(output.fail_on)):
        note(f"found {code}; use -o text for details")
    for line in skipped_text(report.skipped, hints).splitlines():
        note(line, always=True)
    if report.suppressed:
        note(f"{counted(len(report.suppressed), 'finding')} suppressed", always=True)


def report_text(
    report: Report, output: Output, screen: Screen, hints: Mapping[MissingInput, str] = HINTS
) -> str:
    """Format the verdict, the command's own sections, the findings and the summary."""
    findings = report.findings if screen.findings is None else screen.findings
    visible = _visible(findings, output, screen.always_shown)
    status = report.status(output.fail_on)
    summarized = screen.summarized if status is Status.FAIL else ()
    blocks: list[Finding] = []
    lines: list[Finding] = []
    for finding in visible:
        is_line = finding.code in summarized and output.is_brief(finding)
        (lines if is_line else blocks).append(finding)
    formatter = FindingFormatter(screen, output)
    unchecked = "".join(
        paragraph(f"Not checked: {sentence(text)}", hanging=2)
        for text in note_texts(report.unchecked, hints)
    )
    has_details = not output.verbose and (
        screen.has_details
        or len(blocks) < len(findings)
        or any(item.symptoms or formatter.advice(item) != item.advice for item in blocks)
    )
    overflow, footer = _footer(report, output, screen, hints, has_details=has_details)
    return sections(
        status_line(status, _qualified_headline(report, output, screen)) + screen.header,
        screen.body,
        formatter.blocks(blocks),
        formatter.summaries(lines, by_severity(blocks)) + unchecked + screen.closing + overflow,
        footer,
    )


def _footer(
    report: Report,
    output: Output,
    screen: Screen,
    hints: Mapping[MissingInput, str],
    *,
    has_details: bool,
) -> tuple[str, str]:
    """Return what does not fit in the footer, and its lines: skipped checks and the counts."""
    overflow = ""
    if output.verbose:
        skipped = skipped_text(report.skipped, hints)
    else:
        asked = {*screen.shown_inputs, *(item.needs for item in report.unchecked)}
        if asked & {MissingInput.COMPLETE_KUBELET_CONFIG, MissingInput.DROP_INS}:
            asked.add(MissingInput.KUBELET_CONFIG)  # The same option supplies it.
        others = [item for item in report.skipped if item.needs not in asked]
        skipped = brief_skipped_text(others, hints)
        has_details = has_details or skipped != skipped_text(report.skipped, hints)
        if skipped.count("\n") > 1:
            overflow, skipped = skipped, ""
    hint = "Pass -v for details." if has_details else ""
    if not screen.has_summary:
        return overflow, skipped + hint
    counts = counts_text((item.severity for item in report.findings), len(report.suppressed))
    summary = f"{counts}. {hint}" if hint else counts
    with_scope = f"{screen.scope}, {summary}" if screen.scope else summary
    if len(with_scope) > WIDTH and screen.scope:
        return overflow + paragraph(screen.scope, hanging=2), skipped + paragraph(summary)
    return overflow, skipped + paragraph(with_scope, hanging=2)


def _visible(
    findings: Iterable[Finding], output: Output, always_shown: Collection[str] = ()
) -> list[Finding]:
    """Leave out information, unless -v or --fail-on selects it."""
    selectors = {Severity.WARNING, *always_shown, *output.fail_on}
    return [finding for finding in findings if output.verbose or finding.matches(selectors)]


def problem_headline(
    problems: Iterable[Finding], describe: Describe = describe, fail_on: Collection[str] = ()
) -> str:
    """Name the subject and the cause of the most severe problem, and count the others.

    Problems that fail the command come first. See `Report.failures` for `fail_on`.
    """
    failing = {Severity.ERROR, *fail_on}
    first, *others = sorted(by_severity(problems), key=lambda item: not item.matches(failing))
    subject, _ = describe(first)
    text = first.summary if subject == NODE_SUBJECT else f"{subject}: {first.summary}"
    return f"{text}; {counted(len(others), 'more problem')}." if others else f"{text}."


def _qualified_headline(report: Report, output: Output, screen: Screen) -> str:
    headline = screen.headline or _headline(report, output.fail_on, screen)
    if screen.caveat:
        headline += f" {screen.caveat}"
    if screen.assumed:
        headline += f" Assumed: {screen.assumed}."
    return headline


def _headline(report: Report, fail_on: Collection[str], screen: Screen) -> str:
    failures = report.failures(fail_on)
    if startup := [finding for finding in failures if finding.prevents_startup]:
        return f"kubelet does not start with this configuration: {startup[0].summary}."
    if failures:
        return problem_headline(failures, screen.describe)
    if report.status(fail_on) is Status.UNKNOWN:
        first, *others = report.unchecked
        reason = _SENTENCE_END.split(first.message)[0].rstrip(".:")
        more = f"; {len(others)} more not checked" if others else ""
        return f"the check is incomplete: {reason}{more}."
    place = f" in {screen.subject}" if screen.subject else ""
    if warnings := sum(finding.severity is Severity.WARNING for finding in report.findings):
        return f"no errors{place}, but {counted(warnings, 'warning')}."
    return f"no errors or warnings{place}."
