"""Format the first lines of a screen: a sentence with the answer, and what it assumes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from memqos.base.subjects import Subject
from memqos.base.wording import sentence
from memqos.manifests.pods.owners import workload_name
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report, Status
from memqos.reporting.rules import Severity
from memqos_cli.output.model import Screen
from memqos_cli.output.shown_advice import main_problem
from memqos_cli.output.terminal import WIDTH, printable


WARNING = "WARNING"


def status_label(report: Report, fail_on: Collection[str]) -> str:
    """Return the status of a report, or ``WARNING`` if the report passes with warnings."""
    status = report.status(fail_on)
    return WARNING if status is Status.OK and report.failures([Severity.WARNING]) else status


def headline(report: Report, fail_on: Collection[str], screen: Screen) -> str:
    """Return the most specific sentence that fits on one line after the `status_label`."""
    label = status_label(report, fail_on)
    problem = main_problem(report, fail_on)
    choices: Sequence[str]
    if screen.headlines and label != WARNING:
        choices = screen.headlines
    elif label == Status.UNKNOWN and not report.open_findings:
        choices = ["memqos could not finish the check."]
    elif problem is None:
        place = f" in {screen.subject}" if screen.subject else ""
        answer = f"memqos found no {'new ' if screen.has_baseline else ''}problems"
        choices = [f"{answer}{place}.", f"{answer}."]
    else:
        is_listed = any(finding is problem for finding, _, _ in screen.risks)
        choices = list(problem_headlines(problem, () if is_listed else _names(problem, screen)))
    fitting = (text for text in choices if len(f"{label}: {printable(text)}") <= WIDTH)
    return next(fitting, choices[-1])


def _names(finding: Finding, screen: Screen) -> Iterator[str]:
    """Yield the name of a finding's subject, and then shorter names for a pod."""
    if name := screen.name_subject(finding):
        yield name
        if finding.about.is_pod:
            if workload := screen.workloads.get(str(finding.pod)):
                name = Subject.parse(workload).namespaced_name
            else:
                name = workload_name(finding.about.namespaced_name)
            if name != finding.named_in_summary:  # The summary of a kill also counts its replicas.
                yield from (f"A pod of {name}", name)


def problem_headlines(finding: Finding, names: Iterable[str] = ()) -> Iterator[str]:
    """Yield sentences that describe a finding, from the most specific to the most general."""
    if finding.predicate:
        yield from (f"{name} {finding.predicate}." for name in names)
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
