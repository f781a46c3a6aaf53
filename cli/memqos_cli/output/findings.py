"""Format the findings of a screen, so that a hundred equal ones do not fill a hundred blocks.

With -v, each finding has its own block. Otherwise, they are merged in three steps:

1. The findings with the same code form a *section*.
2. In a section, the replicas of a workload become one *entry*. Entries above a limit are counted.
3. Entries that need the same advice, or similar edits, share a *block*, which gives it once.

See "The layout of a screen" in CONTRIBUTING.md.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base._util import group_by
from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Step
from memqos.reporting.findings import Finding
from memqos.reporting.rules.manifests import INVALID_WORKLOAD, NOT_CHECKED, NOT_RENDERED
from memqos.repository.files.errors import Cause
from memqos_cli.output.advice import advice_text, known_cause, steps_text
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.screen import file_location, finding_block, paragraph, sections
from memqos_cli.output.shown_advice import AdviceFilter, AdviceHistory, urgency
from memqos_cli.output.terminal import printable


_MAX_PER_CODE = 5
# The limit on a screen that lists edits to files.
_MAX_EDITS_PER_CODE = 25


class _Entry(NamedTuple):
    """A finding as the screen words it."""

    finding: Finding
    subject: str  # It also counts the other replicas that the finding stands for.
    message: str


class FindingFormatter:
    """Formats the findings of one screen. Use it once, because a block can refer to one above."""

    def __init__(self, advice_filter: AdviceFilter, screen: Screen, output: Output) -> None:
        self._filter = advice_filter
        self._screen = screen
        self._output = output
        self._history = AdviceHistory()

    def format(self, findings: Sequence[Finding]) -> str:
        """Format findings by code, starting with those that decide the result."""
        ranked = sorted(
            findings,
            key=lambda finding: (self._filter.decides_result(finding), urgency(finding)),
            reverse=True,
        )
        return sections(*map(self._section_text, group_by(ranked, self._section_key)))

    # Step 1: sections

    def _section_key(self, finding: Finding) -> Hashable:
        # If a code is always shown, each message has a section, so that no limit can hide it.
        message = finding.message if finding.code in self._screen.always_shown else None
        # These codes stand for many causes, and each has its own way out.
        has_causes = finding.rule in (NOT_CHECKED, NOT_RENDERED)
        cause = finding.evidence.get("reason") if has_causes else None
        return finding.code, message, cause, finding.is_open, self._filter.shows_fix(finding)

    def _section_text(self, findings: Sequence[Finding]) -> str:
        if self._output.verbose:
            return sections(*map(self._verbose_block, findings))

        replica_groups = group_by(findings, self._replica_key)
        if not self._filter.shows_fix(findings[0]):
            example, *omitted = replica_groups
            return _problem_text(self._entry(example)) + _omitted_line(omitted, indent=2)

        limit = _MAX_EDITS_PER_CODE if self._screen.lists_edits else _MAX_PER_CODE
        entries = [self._entry(replicas) for replicas in replica_groups[:limit]]
        merges_edits = self._screen.lists_edits or self._screen.merges_edits
        if merges_edits and all(finding.pod for finding in findings):
            groups = group_by(entries, self._similar_edits_key)
            blocks = [self._similar_edits_block(group) for group in groups]
        else:
            groups = group_by(entries, lambda entry: self._filter.advice(entry.finding))
            blocks = [self._same_advice_block(group) for group in groups]
        return sections(*blocks, _omitted_line(replica_groups[limit:], indent=0))

    # Step 2: entries

    def _replica_key(self, finding: Finding) -> Hashable:
        """Return a key that is equal for findings that say the same about replicas."""
        workload = self._screen.workloads.get(finding.pod or "")
        if workload is None or workload == finding.pod:
            return id(finding)  # Without an owner, it has no replicas to merge with.
        advice = finding.advice
        # One edit fixes all replicas, but a command that names a pod or cgroup fixes only that.
        steps = repr([step.edit.fields if step.edit else step for step in advice.steps])
        in_pod = find_pod(finding.path or "")
        # A pod's sandbox (its pause container) has no container name, so use its cgroup's name.
        cgroup = finding.container or (in_pod and in_pod.child)
        problem = cgroup, finding.severity, finding.message, finding.evidence.get("diagnosis")
        return workload, problem, advice.explanation, steps, advice.side_effects

    def _entry(self, replicas: Sequence[Finding]) -> _Entry:
        first, *others = replicas
        subject, message = self._screen.describe(first)
        if others:
            subject += f" and {counted(len(others), 'more replica')}"
        return _Entry(first, subject, message)

    # Step 3: blocks

    def _same_advice_block(self, entries: Sequence[_Entry]) -> str:
        """Format each distinct problem, and then the advice that all entries share."""
        problems = group_by(entries, _problem_key)
        text = sections(*map(_problem_with_subjects, problems))
        if len(problems) > 1:
            text += "\n" + paragraph(f"For the {len(entries)} findings above:")
        finding = entries[0].finding
        return text + advice_text(_without_target(self._record_advice(finding), finding), indent=2)

    def _similar_edits_key(self, entry: _Entry) -> Hashable:
        """Return a key that is equal for entries whose edits can share their cautions."""
        finding, advice = entry.finding, entry.finding.advice
        # A workload can be invalid for unrelated reasons, which are not "the same problem".
        mistake = advice.explanation if finding.rule is INVALID_WORKLOAD else None
        if finding.evidence.get("reason") == Cause.INVALID_RELEASE:  # The same goes for a release.
            mistake = finding.evidence["diagnosis"]
        return finding.severity, self._output.fails(finding), advice.side_effects, mistake

    def _similar_edits_block(self, entries: Sequence[_Entry]) -> str:
        """Format the first entry with its fix, and of the others only what differs from it."""
        first, *others = entries
        text = self._same_advice_block([first])
        first_fix, *other_fixes = (
            _without_target(self._filter.advice(entry.finding), entry.finding) for entry in entries
        )
        if any(_is_for_other_file(fix, first_fix) for fix in other_fixes):
            text += paragraph("The same problem affects these files. Fix each in the same way:", 2)
        elif others:
            text += paragraph("The same problem affects:", indent=2)
        # All show their steps or none does, so that a workload never seems to need no edit.
        shows_steps = any(fix.steps != first_fix.steps for fix in other_fixes)
        for entry, fix in zip(others, other_fixes, strict=True):
            differences = []
            if entry.finding.message != first.finding.message:
                differences.append(entry.message)
            if fix.explanation != first_fix.explanation and not _is_for_other_file(fix, first_fix):
                differences.append(fix.explanation)
            text += _also_affected_line(entry, differences)
            if shows_steps:
                text += steps_text(_without_shared_introduction(fix, first_fix), indent=6)
        return text

    def _verbose_block(self, finding: Finding) -> str:
        """Format a finding with its symptoms, which are the other findings with the same cause.

        A symptom that the fixes so far cure is listed above them. Any other follows with its own.
        """
        problems = _problem_text(self._entry([finding]))
        fixes = advice_text(self._record_advice(finding), indent=2)
        shown_actions = _actions(finding.advice)
        for symptom in finding.symptoms:
            subject, _ = self._screen.describe(symptom)
            problem = _symptom_clause(symptom, finding)
            line = paragraph(
                f"The same cause also affects {subject}, where {problem}.", indent=2, hanging=2
            )
            if _actions(symptom.advice) <= shown_actions:
                problems += line
            else:
                fixes += line + advice_text(self._record_advice(symptom), indent=4)
                shown_actions |= _actions(symptom.advice)
        return problems + fixes

    def _record_advice(self, finding: Finding) -> Advice:
        """Mark a finding's advice as printed, and return the part that is not already above."""
        return self._history.add(finding, self._filter.advice(finding))


def _omitted_line(replica_groups: Sequence[Sequence[Finding]], indent: int) -> str:
    omitted = [finding for replicas in replica_groups for finding in replicas]
    if not omitted:
        return ""
    count = counted(len(omitted), "more finding")
    return paragraph(f"Pass -v to see {count} of this kind [{omitted[0].code}].", indent)


def _without_target(advice: Advice, finding: Finding) -> Advice:
    """Omit where to make the only edit, if the finding's heading names that workload or file."""
    if len(advice.steps) != 1 or (edit := advice.steps[0].edit) is None:
        return advice
    if finding.path:  # The heading may name this path instead.
        return advice
    if edit.as_json:  # The place comes with a reminder about commas.
        return advice
    if finding.pod:
        is_named = edit.target == finding.pod
    else:
        is_in_config = bool(finding.location) and finding.setting in edit.fields
        is_named = is_in_config and edit.target == KUBELET_CONFIGURATION
    if not is_named:
        return advice
    return evolve(advice, steps=(evolve(advice.steps[0], edit=evolve(edit, target="")),))


def _is_for_other_file(fix: Advice, first: Advice) -> bool:
    """Return whether the words of two fixes differ only in the file to exclude."""
    if fix.explanation == first.explanation or not (fix.exclusion and first.exclusion):
        return False
    is_one_file_each = len(fix.exclusion.patterns) == len(first.exclusion.patterns) == 1
    for_first_file = fix.explanation.replace(str(fix.exclusion), str(first.exclusion))
    return is_one_file_each and for_first_file == first.explanation


def _without_shared_introduction(fix: Advice, first: Advice) -> Advice:
    """Keep only the lines to paste of a single step, if the first fix has introduced them."""
    if len(fix.steps) != 1 or len(first.steps) != 1:
        return fix
    (step,) = fix.steps
    if not step.script or step.introduction != first.steps[0].introduction:
        return fix
    return evolve(fix, steps=(evolve(step, description=" ".join(step.script)),))


def _problem_key(entry: _Entry) -> Hashable:
    """Return a key that is equal for entries that say the same about different pods."""
    finding = entry.finding
    if finding.pod is None or finding.location:
        return id(finding)  # It keeps its own heading, which has any file and line.
    return finding.severity, finding.message, finding.evidence.get("diagnosis")


def _problem_with_subjects(entries: Sequence[_Entry]) -> str:
    """Format the problem of the first entry, and only the subjects of the others."""
    first, *others = entries
    text = _problem_text(first)
    if others:
        text += paragraph("The same problem affects:", indent=2)
    return text + "".join(paragraph(entry.subject, indent=4, hanging=2) for entry in others)


def _also_affected_line(entry: _Entry, differences: Sequence[str]) -> str:
    line = entry.subject
    if location := entry.finding.location:
        place = file_location(location.file, location.line)
        line = place if entry.subject == location.file else f"{line} ({place})"
    if differences:
        line += f": {' '.join(differences)}"
    return paragraph(line, indent=4, hanging=2)


def _problem_text(entry: _Entry) -> str:
    """Format the heading and message of an entry, with any quoted lines and known cause."""
    finding, subject, message = entry
    place = finding.location
    location = file_location(place.file, place.line) if place else None
    if place and subject == place.file:
        subject = ""  # The location names it.
    text = finding_block(finding.severity, finding.code, subject, message, location=location)
    for line in finding.evidence.get("excerpt", "").splitlines():
        text += f" {printable(line)}\n"
    if cause := known_cause(finding):
        text += paragraph(cause, indent=2, hanging=2)
    return text


def _actions(advice: Advice) -> set[Step]:
    """Return the commands, and the manual steps that replace them on a node without a shell."""
    return {step for step in advice.steps if step.edit is None}


def _symptom_clause(symptom: Finding, main: Finding) -> str:
    is_new_file = symptom.file not in (None, main.file, symptom.named_in_summary)
    file = f" ({symptom.file})" if is_new_file else ""
    return f"{symptom.summary}{file} [{symptom.code}]"
