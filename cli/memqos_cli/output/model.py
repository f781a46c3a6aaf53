"""What a command passes to `finish`: its output options and its own parts of the screen."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from time import time as now

from attrs import Factory, evolve, frozen

from memqos.errors import HostIOError
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity


CI_FORMATS = ("junit", "sarif", "github")
DOCUMENT_FORMATS = ("json", "yaml")
#: The subject of a finding that is about the whole node.
NODE_SUBJECT = "node"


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

    def fails(self, finding: Finding) -> bool:
        """Return whether a finding fails the command."""
        return finding.matches({Severity.ERROR, *self.fail_on})

    def visible(
        self, findings: Iterable[Finding], always_shown: Collection[str] = ()
    ) -> list[Finding]:
        """Leave out information, unless -v or --fail-on selects it."""
        selectors = {Severity.WARNING, *always_shown, *self.fail_on}
        return [finding for finding in findings if self.verbose or finding.matches(selectors)]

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
type Describe = Callable[[Finding], tuple[str, str]]


def describe(finding: Finding) -> tuple[str, str]:
    """Return the subject and the message that a screen shows by default."""
    pod = " ".join(part for part in (finding.pod, finding.container) if part)
    subject = finding.display_name or pod or finding.path or finding.setting or NODE_SUBJECT
    return subject, finding.message


def describe_workload(finding: Finding) -> str | None:
    """Return the name of a finding's workload for a sentence, such as ``StatefulSet shop/db``."""
    if finding.pod is None:
        return None
    about = finding.about
    if about.is_namespaced_object and not about.has_api_group:
        return f"{about.kind} {about.namespaced_name}"
    return finding.pod


@frozen(kw_only=True, eq=False, repr=False)  # fewer methods to compile at each start
class Screen:
    """A command's own parts of the text output.

    Attributes:
        headline: One sentence that gives the answer and fits in 80 columns with its label. If it
            contains a name, pass several sentences, and the first that fits is used. By default,
            the headline describes the most severe problem. If the command passes with warnings,
            the headline describes the first warning, and this sentence moves to the next line.
        name_subject: Returns the name of a finding's subject, for the default headline.
        subject: What was checked, for a default headline that says OK.
        has_baseline: Whether a baseline hides known problems, which that headline must allow for.
        reason: The unchecked input that makes the result UNKNOWN, to show below the headline.
        caveat: A sentence below the headline, about what the verdict does not cover.
        assumed: What the verdict assumes, such as ``kubelet 1.37``. No other part may name it.
        header: Lines directly below the verdict.
        body: The tables that answer the command's question, above the findings.
        findings: The findings to list, if `body` shows the others. By default, all.
        always_shown: The codes of informational findings that are listed without -v.
        describe: Returns the subject and the message of a finding.
        lists_edits: Whether the findings are edits to files. Each then keeps its fix, of which
            only the first workload with each code has the parts that they share.
        merges_edits: Whether workloads share those parts even without `lists_edits`.
        workloads: The `workload_of` each pod. Without -v, replicas share their equal findings.
        background: Other tables and facts, below the findings.
        acceptance: How to accept the findings that leave the result open.
        has_details: Whether -v adds to these parts, so that the footer says so.
        scope: What was checked, such as ``3 pods``. It follows "Found 1 error in" or "Checked".
        coverage: What was checked, for a sentence of its own. It takes the place of `scope`.
        other_skips: One line for several skipped checks, whose inputs must be in `requested`.
        has_summary: Whether to print the summary line. The answer to a question has none.
        risks: The findings whose workloads are listed above the body; see `risks_text`.
        shown_notes: The notes that these parts already show.
        requested: The missing inputs that another part of the screen already asks for.
    """

    headline: str | Sequence[str] | None = None
    name_subject: Callable[[Finding], str | None] = describe_workload
    subject: str = ""
    has_baseline: bool = False
    reason: Note | None = None
    caveat: str = ""
    assumed: str = ""
    header: str = ""
    body: str = ""
    findings: Sequence[Finding] | None = None
    always_shown: Collection[str] = ()
    describe: Describe = describe
    lists_edits: bool = False
    merges_edits: bool = False
    workloads: Mapping[str, str] = Factory(dict)
    background: str = ""
    acceptance: str = ""
    has_details: bool = False
    scope: str = ""
    coverage: str = ""
    other_skips: str = ""
    has_summary: bool = True
    risks: Sequence[tuple[Finding, str, int]] = ()
    shown_notes: Collection[Note] = ()
    requested: Collection[MissingInput] = ()

    @property
    def headlines(self) -> Sequence[str]:
        """The sentences in `headline`, from the most specific to the most general."""
        return [self.headline] if isinstance(self.headline, str) else self.headline or ()
