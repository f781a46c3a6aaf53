"""Print a report in any format, and exit with its verdict. Every checking command ends here."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from time import time as now
from typing import NoReturn

from attrs import Factory, evolve, frozen
from click.exceptions import Exit

from memqos._util import counted
from memqos.errors import HostIOError
from memqos.findings import (
    AmendedResult,
    Finding,
    Location,
    Note,
    Report,
    Result,
    Severity,
    Status,
)
from memqos.results import Advice, MissingInput, Step
from memqos_cli.exit_codes import BY_STATUS
from memqos_cli.output import document
from memqos_cli.output.results import (
    HINTS,
    advice_text,
    brief_skipped_text,
    note_text,
    skipped_text,
)
from memqos_cli.output.screen import (
    file_location,
    finding_block,
    finding_line,
    paragraph,
    sections,
    sentence,
    status_line,
    summary_line,
)
from memqos_cli.output.terminal import note, printable, write


CI_FORMATS = ("junit", "sarif", "github")
DOCUMENT_FORMATS = ("json", "yaml")
_MAX_PER_CODE = 5
_SENTENCE_END = re.compile(r"\n|(?<![ .])\. ")  # not the paths . and ..
# In a group, each finding after the first takes one line.
_MAX_PER_GROUP = 25


@frozen(kw_only=True, eq=False, repr=False)  # fewer methods to compile at each start
class Output:
    """The options that decide how a report is printed.

    Attributes:
        format: The value of -o.
        command: The name of the command.
        fail_on: The codes and severities that fail the command, besides errors.
        verbose: Whether to list informational findings and all details.
        is_stream: Whether the command prints one report after another.
        start_time: When the command started, in seconds since the epoch.
        added: The notes that the check cannot know, such as a plot that was not written.
        notice: A summary that precedes the GitHub annotations.
    """

    format: str
    command: str
    fail_on: tuple[str, ...] = ()
    verbose: bool = False
    is_stream: bool = False
    start_time: float = Factory(lambda: now())  # noqa: PLW0108 - tests replace the clock
    added: Report = Factory(Report)
    notice: str = ""

    @property
    def is_wide(self) -> bool:
        """Whether to print exact values and complete paths."""
        return self.format == "wide"

    def after_saving(self, save: Callable[[], None]) -> Output:
        """Call `save`, which writes a requested file besides the report.

        If it fails, the report keeps its findings, but is never OK.
        """
        try:
            save()
        except HostIOError as error:
            failure = Note(f"cannot write {error}")
            return evolve(self, added=self.added + Report(unchecked=[failure]))
        return self


#: Returns the subject and the message of a finding.
Describe = Callable[[Finding], tuple[str, str]]


def describe(finding: Finding) -> tuple[str, str]:
    """Return the subject and the message that a screen shows by default."""
    pod = " ".join(part for part in (finding.pod, finding.container) if part)
    return pod or finding.path or finding.setting or "node", finding.message


@frozen(kw_only=True, eq=False, repr=False)  # fewer methods to compile at each start
class Screen:
    """A command's own parts of the text output.

    Attributes:
        headline: The text after the verdict. By default, it names the most severe problem.
        subject: What was checked, for a default headline that says OK.
        caveat: A sentence after the headline, about what the verdict does not cover.
        assumed: An assumed version that decides the verdict, such as ``kubelet 1.37``.
        header: Lines directly below the verdict.
        body: Tables and other sections, above the findings.
        findings: The findings to list, if `body` shows the others. By default, all.
        always_shown: The codes of informational findings that are listed without -v.
        shared_cautions: The side effects that describe all commands of a kind. Each is shown only
            with the first advice that has it.
        describe: Returns the subject and the message of a finding.
        groups_findings: Whether to show the advice only for the first workload with each code,
            unless -v is given.
        has_brief_warnings: Whether each warning takes one line if another finding fails the
            command, unless -v is given.
        footer: Lines above the summary line.
        scope: What was checked, such as ``3 pods``. It starts the summary line.
        has_summary: Whether to print the summary line. The answer to a question has none.
        shown_notes: The notes that these parts already show.
        shown_inputs: The missing inputs that these parts already ask for. Only -v lists the checks
            that need them.
    """

    headline: str | None = None
    subject: str = ""
    caveat: str = ""
    assumed: str = ""
    header: str = ""
    body: str = ""
    findings: Sequence[Finding] | None = None
    always_shown: Collection[str] = ()
    shared_cautions: Collection[str] = ()
    describe: Describe = describe
    groups_findings: bool = False
    has_brief_warnings: bool = False
    footer: str = ""
    scope: str = ""
    has_summary: bool = True
    shown_notes: Collection[Note] = ()
    shown_inputs: Collection[MissingInput] = ()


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
    notes = report.notes
    if output.format in (*DOCUMENT_FORMATS, *CI_FORMATS):
        write_report(result, output, hints, subjects)
        _note_unchecked(report, hints)
    elif isinstance(text := screen(), Screen):
        write(report_text(report, output, text, hints) + ("\n" if output.is_stream else ""))
        notes = tuple(item for item in notes if item not in text.shown_notes)
    else:
        write(text)
        _note_omitted(report, output, hints)
    for item in notes:
        note(note_text(item, hints), always=item.is_essential)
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
    headline = _qualified_headline(report, output, screen)
    status = report.status(output.fail_on)
    in_full, brief = visible, []
    if screen.has_brief_warnings and status is Status.FAIL and not output.verbose:
        failing = {Severity.ERROR, *output.fail_on}
        in_full = [finding for finding in visible if finding.matches(failing)]
        brief = [finding for finding in visible if not finding.matches(failing)]
    if output.verbose:
        skipped = skipped_text(report.skipped, hints)
    else:
        others = [item for item in report.skipped if item.needs not in screen.shown_inputs]
        skipped = brief_skipped_text(others, hints)
    unchecked = "".join(
        paragraph(f"Not checked: {sentence(note_text(item, hints))}", hanging=2)
        for item in report.unchecked
    )
    summary = summary_line(
        screen.scope,
        (finding.severity for finding in report.findings),
        hidden=len(findings) - len(visible),
        suppressed=len(report.suppressed),
    )
    return sections(
        status_line(status, headline) + screen.header,
        screen.body,
        _findings_text(in_full, screen, verbose=output.verbose),
        _brief_text(brief, screen)
        + unchecked
        + skipped
        + screen.footer
        + (summary if screen.has_summary else ""),
    )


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
    first, *others = sorted(_by_severity(problems), key=lambda item: not item.matches(failing))
    subject, _ = describe(first)
    text = first.summary if subject == "node" else f"{subject}: {first.summary}"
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
        count = counted(warnings, "warning")
        return f"no errors{place}, but {count} (use --fail-on warning to fail)."
    return f"no errors or warnings{place}."


def _findings_text(findings: Sequence[Finding], screen: Screen, *, verbose: bool) -> str:
    """Format findings and their fixes, most severe first. Without -v, limit them per code."""
    groups: dict[tuple[str, str | None], list[Finding]] = {}
    for finding in _by_severity(findings):
        # The limit must not hide a different reason.
        reason = finding.message if finding.code in screen.always_shown else None
        groups.setdefault((finding.code, reason), []).append(finding)
    blocks: list[str] = []
    said: set[str] = set()
    for (code, _), group in groups.items():
        is_grouped = screen.groups_findings and not verbose and all(item.pod for item in group)
        shown = group if verbose else group[: _MAX_PER_GROUP if is_grouped else _MAX_PER_CODE]
        if is_grouped:
            blocks.append(_group_text(shown, screen, said))
        else:
            blocks += (_finding_text(finding, screen, said, verbose=verbose) for finding in shown)
        if omitted := len(group) - len(shown):
            blocks.append(_omitted_line(omitted, code))
    return sections(*blocks)


def _brief_text(findings: Iterable[Finding], screen: Screen) -> str:
    """Format only the summary of each finding, and limit them per code."""
    groups: dict[str, list[Finding]] = {}
    for finding in findings:
        groups.setdefault(finding.code, []).append(finding)
    text = ""
    for code, group in groups.items():
        for finding in group[:_MAX_PER_CODE]:
            subject, _ = screen.describe(finding)
            text += finding_line(finding.severity, code, f"{subject}: {finding.summary}.")
        if omitted := len(group[_MAX_PER_CODE:]):
            text += _omitted_line(omitted, code)
    return text


def _omitted_line(count: int, code: str) -> str:
    return f"... and {count} more with {code} (show with -v)\n"


def _group_text(findings: Sequence[Finding], screen: Screen, said: set[str]) -> str:
    """Format the first finding of a rule in full, and the others without their advice."""
    first, *others = findings
    text = _finding_text(first, screen, said, verbose=False)
    if others:
        text += paragraph("Also in (show each fix with -v):", indent=2)
    for finding in others:
        subject, message = screen.describe(finding)
        if location := finding.location:
            subject += f" ({file_location(location.file, location.line)})"
        line = subject if finding.message == first.message else f"{subject}: {message}"
        text += paragraph(line, indent=4, hanging=2)
    return text


def _finding_text(finding: Finding, screen: Screen, said: set[str], *, verbose: bool) -> str:
    place = finding.location
    location = file_location(place.file, place.line) if place else None
    text = finding_block(
        finding.severity, finding.code, *screen.describe(finding), location=location
    )
    for line in finding.evidence.get("excerpt", "").splitlines():
        text += f" {printable(line)}\n"
    if diagnosis := finding.evidence.get("diagnosis"):
        text += paragraph(f"Cause: {diagnosis}", indent=2, hanging=2)
    fixes = advice_text(_without_repeats(finding.advice, screen, said), indent=2)
    if not verbose:
        return text + _symptoms_text(finding) + fixes
    actions = _actions(finding.advice)
    for symptom in finding.symptoms:
        subject, _ = screen.describe(symptom)
        name = _symptom_name(symptom, finding)
        line = paragraph(f"Same cause: {name} in {subject}.", indent=2, hanging=2)
        if _actions(symptom.advice) <= actions:
            text += line
        else:
            fixes += line + advice_text(_without_repeats(symptom.advice, screen, said), indent=4)
            actions |= _actions(symptom.advice)
    return text + fixes


def _actions(advice: Advice) -> set[Step]:
    """Return the commands, and the manual steps that replace them on a node without a shell."""
    return {step for step in advice.steps if step.edit is None}


def _without_repeats(advice: Advice, screen: Screen, said: set[str]) -> Advice:
    """Omit the shared cautions and node-wide fixes that are in `said`, and add the others."""
    if (alternative := advice.alternative) and alternative.command:
        if alternative.description in said:
            advice = evolve(advice, alternative=None)
        said.add(alternative.description)
    effects = tuple(effect for effect in advice.side_effects if effect not in said)
    said.update(effect for effect in effects if effect in screen.shared_cautions)
    return evolve(advice, side_effects=effects)


def _symptoms_text(finding: Finding) -> str:
    """Format a line that names the other findings with the same cause, if there are any."""
    counts = Counter(_symptom_name(item, finding) for item in finding.symptoms)
    names = [
        name if count == 1 and name != finding.code else f"{name} ({count} more)"
        for name, count in counts.items()
    ]
    return paragraph(f"Same cause: {', '.join(names)}.", indent=2, hanging=2) if names else ""


def _symptom_name(symptom: Finding, main: Finding) -> str:
    is_other_file = symptom.file not in (None, main.file)
    return f"{symptom.code} for {symptom.file}" if is_other_file else symptom.code


def _by_severity(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(findings, key=lambda finding: finding.severity, reverse=True)
