"""Format the first lines of a screen: a sentence with the answer, and what it assumes."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from memqos.reporting.findings import Finding, Report, Severity, Status
from memqos_cli.output.findings import by_severity
from memqos_cli.output.model import Screen
from memqos_cli.output.screen import sentence
from memqos_cli.output.terminal import WIDTH, printable


WARNING = "WARNING"


def status_label(report: Report, fail_on: Collection[str]) -> str:
    """Return the status of a report, or ``WARNING`` if the report passes with warnings."""
    status = report.status(fail_on)
    return WARNING if status is Status.OK and report.failures([Severity.WARNING]) else status


def headline(report: Report, fail_on: Collection[str], screen: Screen) -> str:
    """Return the most specific sentence that fits on one line after the `status_label`."""
    label = status_label(report, fail_on)
    choices: Sequence[str]
    if screen.headlines and label != WARNING:
        choices = screen.headlines
    elif label == Status.UNKNOWN:
        choices = ["memqos could not finish the check."]
    elif label == Status.OK:
        place = f" in {screen.subject}" if screen.subject else ""
        answer = f"memqos found no {'new ' if screen.has_baseline else ''}problems"
        choices = [f"{answer}{place}.", f"{answer}."]
    else:
        problems = report.failures([Severity.WARNING] if label == WARNING else fail_on)
        problem = max(by_severity(problems), key=lambda finding: finding.prevents_startup)
        is_listed = any(finding is problem for finding, _, _ in screen.risks)
        name = None if is_listed else screen.name_subject(problem)
        choices = list(problem_headlines(problem, name))
    fitting = (text for text in choices if len(f"{label}: {printable(text)}") <= WIDTH)
    return next(fitting, choices[-1])


def problem_headlines(finding: Finding, name: str | None) -> Iterator[str]:
    """Yield sentences that describe a finding, from the most specific to the most general."""
    if name and finding.predicate:
        yield f"{name} {finding.predicate}."
    yield sentence(finding.summary)
    yield sentence(finding.rule.clause)


def qualifications(report: Report, fail_on: Collection[str], screen: Screen) -> str:
    """Return the sentences that follow the headline, or an empty string if there are none."""
    sentences = []
    if screen.headlines and status_label(report, fail_on) == WARNING:
        sentences.append(screen.headlines[0])
    if screen.caveat:
        sentences.append(screen.caveat)
    if screen.assumed:
        sentences.append(f"This result assumes {screen.assumed}.")
    return " ".join(sentences)
