"""Print a report in any format, and exit with its verdict. Every checking command ends here."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from time import time as now
from typing import NoReturn

from attrs import Factory, evolve, frozen
from click.exceptions import Exit

from memqos._util import counted
from memqos.advice import KUBELET_CONFIGURATION, Advice, MissingInput, Step, fix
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
from memqos_cli.exit_codes import BY_STATUS
from memqos_cli.output import document
from memqos_cli.output.advice import (
    HINTS,
    advice_text,
    brief_advice,
    brief_skipped_text,
    note_text,
    note_texts,
    skipped_text,
    steps_text,
)
from memqos_cli.output.notes import print_notes
from memqos_cli.output.screen import (
    counts_text,
    file_location,
    finding_block,
    finding_line,
    paragraph,
    sections,
    sentence,
    status_line,
)
from memqos_cli.output.terminal import WIDTH, note, printable, write


CI_FORMATS = ("junit", "sarif", "github")
DOCUMENT_FORMATS = ("json", "yaml")
_MAX_PER_CODE = 5
_SENTENCE_END = re.compile(r"\n|(?<![ .])\. ")  # not the paths . and ..
# For findings that fail the command. Each after the first takes only a few lines.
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

    def is_brief(self, finding: Finding) -> bool:
        """Return whether a finding gets only one short fix, as it does not fail the command."""
        return not (self.verbose or finding.matches({Severity.ERROR, *self.fail_on}))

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
        assumed: An assumed version that decides the verdict, such as ``kubelet 1.37``. No other
            part may name it.
        header: Lines directly below the verdict.
        body: Tables and other sections, above the findings.
        findings: The findings to list, if `body` shows the others. By default, all.
        always_shown: The codes of informational findings that are listed without -v.
        shared_cautions: The side effects that describe all commands of a kind. Each is shown only
            with the first advice that has it.
        describe: Returns the subject and the message of a finding.
        groups_findings: Whether to show the whole advice only for the first workload with each
            code, and the edits of the others, unless -v is given.
        summarized: The codes of warnings whose summary is enough to follow their fix. It replaces
            the message if another finding fails the command, unless -v is given.
        has_node_fixes: Whether a warning keeps an alternative that fixes the whole node.
        closing: A section between the findings and the footer.
        has_details: Whether -v adds to these parts, so that the footer says so.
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
    summarized: Collection[str] = ()
    has_node_fixes: bool = False
    closing: str = ""
    has_details: bool = False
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
    said: set[str] = set()
    unchecked = "".join(
        paragraph(f"Not checked: {sentence(text)}", hanging=2)
        for text in note_texts(report.unchecked, hints)
    )
    has_details = not output.verbose and (
        screen.has_details
        or len(blocks) < len(findings)
        or any(item.symptoms or _advice(item, screen, output) != item.advice for item in blocks)
    )
    overflow, footer = _footer(report, output, screen, hints, has_details=has_details)
    return sections(
        status_line(status, _qualified_headline(report, output, screen)) + screen.header,
        screen.body,
        _findings_text(blocks, screen, output, said),
        _brief_text(lines, _by_severity(blocks), screen, output, said)
        + unchecked
        + screen.closing
        + overflow,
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
        return f"no errors{place}, but {counted(warnings, 'warning')}."
    return f"no errors or warnings{place}."


def _findings_text(
    findings: Sequence[Finding], screen: Screen, output: Output, said: set[str]
) -> str:
    """Format findings and their fixes, most severe first. Without -v, limit them per code."""
    groups: dict[tuple[str, str | None], list[Finding]] = {}
    for finding in _by_severity(findings):
        # The limit must not hide a different reason.
        reason = finding.message if finding.code in screen.always_shown else None
        groups.setdefault((finding.code, reason), []).append(finding)
    blocks: list[str] = []
    for (code, _), group in groups.items():
        if output.verbose:
            blocks += (_verbose_text(finding, screen, said) for finding in group)
            continue
        is_grouped = screen.groups_findings and all(item.pod for item in group)
        is_failing_group = is_grouped and not output.is_brief(group[0])
        shown = group[: _MAX_PER_GROUP if is_failing_group else _MAX_PER_CODE]
        if is_grouped:
            sets = _partition(
                shown,
                lambda item: (item.severity, output.is_brief(item), item.advice.side_effects),
            )
            blocks += (_group_text(items, screen, output, said) for items in sets)
        else:
            sets = _partition(shown, lambda item: _advice(item, screen, output))
            blocks += (_shared_text(items, screen, output, said) for items in sets)
        if omitted := len(group) - len(shown):
            blocks.append(_omitted_line(omitted, code))
    return sections(*blocks)


def _advice(finding: Finding, screen: Screen, output: Output) -> Advice:
    if not output.is_brief(finding):
        return finding.advice
    advice, alternative = brief_advice(finding.advice), finding.advice.alternative
    if screen.has_node_fixes and alternative and alternative.command:
        return evolve(advice, alternative=alternative)
    return advice


def _partition(
    findings: Sequence[Finding], key: Callable[[Finding], object]
) -> Iterable[list[Finding]]:
    """Group a few findings by a key that need not be hashable."""
    keys = [key(finding) for finding in findings]
    groups: dict[int, list[Finding]] = {}
    for finding, value in zip(findings, keys):
        groups.setdefault(keys.index(value), []).append(finding)
    return groups.values()


def _brief_text(
    findings: Iterable[Finding],
    above: Sequence[Finding],
    screen: Screen,
    output: Output,
    said: set[str],
) -> str:
    """Format the summaries of findings, limited per code, each with its fix."""
    groups: dict[str, list[Finding]] = {}
    for finding in findings:
        groups.setdefault(finding.code, []).append(finding)
    text = ""
    for code, group in groups.items():
        for items in _partition(group[:_MAX_PER_CODE], lambda item: _advice(item, screen, output)):
            for finding in items:
                subject, _ = screen.describe(finding)
                text += finding_line(finding.severity, code, f"{subject}: {finding.summary}.")
            advice = _advice(items[0], screen, output)
            if above and advice == above[0].advice:
                advice = fix("The same as for the first problem.")
            text += advice_text(_without_repeats(advice, screen, said), indent=2, is_brief=True)
        if omitted := len(group[_MAX_PER_CODE:]):
            text += _omitted_line(omitted, code)
    return text


def _omitted_line(count: int, code: str) -> str:
    return f"... and {count} more with {code} (show with -v)\n"


def _group_text(
    findings: Sequence[Finding], screen: Screen, output: Output, said: set[str]
) -> str:
    """Format the first finding of a rule with its fix, and of the others only what differs."""
    first, *others = findings
    text = _shared_text([first], screen, output, said)
    if others:
        text += paragraph("Also in:", indent=2)
    shared, *fixes = (
        _without_target(_advice(item, screen, output), item, screen) for item in findings
    )
    # All show their steps or none does, so that a workload never seems to need no edit.
    has_own_steps = any(advice.steps != shared.steps for advice in fixes)
    for finding, advice in zip(others, fixes):
        subject, message = screen.describe(finding)
        if location := finding.location:
            subject += f" ({file_location(location.file, location.line)})"
        parts = [] if finding.message == first.message else [message]
        if advice.explanation != shared.explanation:
            parts.append(advice.explanation)
        line = f"{subject}: {' '.join(parts)}" if parts else subject
        text += paragraph(line, indent=4, hanging=2)
        if has_own_steps:
            text += steps_text(advice, indent=6, is_brief=output.is_brief(finding))
    return text


def _shared_text(
    findings: Sequence[Finding], screen: Screen, output: Output, said: set[str]
) -> str:
    """Format findings that have the same advice, and then that advice."""
    advice = _without_repeats(_advice(findings[0], screen, output), screen, said)
    advice = _without_target(advice, findings[0], screen)
    problems = "".join(_problem_text(finding, screen) for finding in findings)
    return problems + advice_text(advice, indent=2, is_brief=output.is_brief(findings[0]))


def _without_target(advice: Advice, finding: Finding, screen: Screen) -> Advice:
    """Omit where to make the only edit, if the finding's heading names that workload or file."""
    if len(advice.steps) != 1 or (edit := advice.steps[0].edit) is None:
        return advice
    if finding.pod:
        subject, _ = screen.describe(finding)  # It can start with the pod's controller.
        is_named = edit.target == re.split("[ ,]", subject)[0] or (
            edit.target == finding.pod and not finding.path
        )
    else:
        is_in_config = bool(finding.location) and finding.setting in edit.fields
        is_named = is_in_config and not finding.path and edit.target == KUBELET_CONFIGURATION
    if not is_named:
        return advice
    return evolve(advice, steps=(evolve(advice.steps[0], edit=evolve(edit, target="")),))


def _problem_text(finding: Finding, screen: Screen) -> str:
    place = finding.location
    location = file_location(place.file, place.line) if place else None
    text = finding_block(
        finding.severity, finding.code, *screen.describe(finding), location=location
    )
    for line in finding.evidence.get("excerpt", "").splitlines():
        text += f" {printable(line)}\n"
    if diagnosis := finding.evidence.get("diagnosis"):
        text += paragraph(f"Cause: {diagnosis}", indent=2, hanging=2)
    return text


def _verbose_text(finding: Finding, screen: Screen, said: set[str]) -> str:
    """Format a finding with all of its advice, and the other findings with the same cause."""
    text = _problem_text(finding, screen)
    fixes = advice_text(_without_repeats(finding.advice, screen, said), indent=2)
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


def _symptom_name(symptom: Finding, main: Finding) -> str:
    is_other_file = symptom.file not in (None, main.file)
    return f"{symptom.code} for {symptom.file}" if is_other_file else symptom.code


def _by_severity(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(findings, key=lambda finding: finding.severity, reverse=True)
