"""Format the findings of a screen. See "The layout of a screen" in CONTRIBUTING.md."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence

from attrs import evolve

from memqos.base.wording import counted, sentence
from memqos.cgroup.paths import find_pod
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Step
from memqos.reporting.findings import NO_FURTHER_CAUSE, Finding, Report, Severity
from memqos.reporting.rules.manifests import INVALID_WORKLOAD
from memqos_cli.output.advice import advice_text, steps_text, without_repeats
from memqos_cli.output.model import Describe, Output, Screen
from memqos_cli.output.replicas import group_by
from memqos_cli.output.screen import (
    file_location,
    finding_block,
    paragraph,
    sections,
)
from memqos_cli.output.terminal import printable


_MAX_PER_CODE = 5
# For a list of edits. Each after the first takes only a few lines.
_MAX_EDITS_PER_CODE = 25


def main_problem(report: Report, fail_on: Collection[str]) -> Finding | None:
    """Return the finding for the headline: the worst failure, or else the first warning."""
    problems = report.failures(fail_on) or report.failures([Severity.WARNING])
    return max(problems, key=lambda item: (item.prevents_startup, item.severity), default=None)


class FindingFormatter:
    """Formats the findings of one screen in order, and remembers what it has already said."""

    def __init__(self, report: Report, screen: Screen, output: Output) -> None:
        self._screen = screen
        self._output = output
        self._main = main_problem(report, output.fail_on)
        self._said: set[object] = set()
        self._first_with_fix: dict[Advice, Finding] = {}
        self._more_replicas: dict[int, int] = {}  # by the id of the finding that stands for them

    def _decides(self, finding: Finding) -> bool:
        """Return whether a finding decides the result."""
        if self._main is None:
            return False
        if self._output.fails(self._main):
            return self._output.fails(finding)
        return finding.code == self._main.code

    def shows_fix(self, finding: Finding) -> bool:
        """Return whether the screen has a finding's fix, and not only its problem."""
        has_all_fixes = self._output.verbose or self._screen.lists_edits or self._main is None
        return has_all_fixes or self._decides(finding)

    def advice(self, finding: Finding) -> Advice:
        """Return a finding's advice, without an alternative or annotation that needs -v."""
        if self._output.verbose or self._output.fails(finding):
            return finding.advice
        alternative = finding.advice.alternative if self._decides(finding) else None
        return evolve(finding.advice, alternative=alternative, annotation=None)

    def blocks(self, findings: Sequence[Finding]) -> str:
        """Format findings by code, starting with those that decide the result."""
        ranked = sorted(findings, key=lambda it: (self._decides(it), it.severity), reverse=True)
        return sections(*map(self._code_text, group_by(ranked, self._code_key)))

    def _code_key(self, finding: Finding) -> Hashable:
        # The limit on each code must not hide a different reason.
        reason = finding.message if finding.code in self._screen.always_shown else None
        return finding.code, reason, self.shows_fix(finding)

    def _code_text(self, findings: Sequence[Finding]) -> str:
        """Format findings that have the same code. Without -v, count those above a limit."""
        if self._output.verbose:
            return sections(*map(self._verbose_text, findings))
        limit = _MAX_EDITS_PER_CODE if self._screen.lists_edits else _MAX_PER_CODE
        has_fix = self.shows_fix(findings[0])
        replicas = group_by(findings, self._replica_key)[: limit if has_fix else 1]
        self._more_replicas = {id(first): len(others) for first, *others in replicas}
        shown = [items[0] for items in replicas]
        omitted = len(findings) - sum(map(len, replicas))
        rest = _omitted_line(omitted, findings[0].code, indent=0 if has_fix else 2)
        if not has_fix:
            return _problem_text(shown[0], self._describe) + rest
        if self._screen.lists_edits and all(item.pod for item in findings):
            return sections(*map(self._group_text, group_by(shown, self._edit_key)), rest)
        return sections(*map(self._shared_text, group_by(shown, self.advice)), rest)

    def _edit_key(self, finding: Finding) -> Hashable:
        """Return a key that is equal for findings whose edits can share their cautions."""
        advice = finding.advice
        # This rule covers unrelated mistakes.
        mistake = advice.explanation if finding.rule is INVALID_WORKLOAD else None
        return finding.severity, self._output.fails(finding), advice.side_effects, mistake

    def _replica_key(self, finding: Finding) -> Hashable:
        """Return a key that is equal for findings that say the same about replicas."""
        workload = self._screen.workloads.get(finding.pod or "")
        if workload is None or workload == finding.pod:
            return id(finding)
        advice = finding.advice
        # A command or manual step that names one pod or cgroup does not fix the others.
        steps = repr([step.edit.fields if step.edit else step for step in advice.steps])
        in_pod = find_pod(finding.path or "")
        cgroup = finding.container or (in_pod and in_pod.child)  # A sandbox has no name.
        problem = cgroup, finding.severity, finding.message, finding.evidence.get("diagnosis")
        return workload, problem, advice.explanation, steps, advice.side_effects

    def _describe(self, finding: Finding) -> tuple[str, str]:
        subject, message = self._screen.describe(finding)
        if count := self._more_replicas.get(id(finding)):
            subject += f" and {counted(count, 'more replica')}"
        return subject, message

    def _group_text(self, findings: Sequence[Finding]) -> str:
        """Format the first finding of a rule with its fix, and of the others only what differs."""
        first, *others = findings
        text = self._shared_text([first])
        if others:
            text += paragraph("The same problem affects:", indent=2)
        shared, *fixes = (_without_target(self.advice(item), item) for item in findings)
        # All show their steps or none does, so that a workload never seems to need no edit.
        has_own_steps = any(advice.steps != shared.steps for advice in fixes)
        for finding, advice in zip(others, fixes):
            subject, message = self._describe(finding)
            if location := finding.location:
                subject += f" ({file_location(location.file, location.line)})"
            parts = [] if finding.message == first.message else [message]
            if advice.explanation != shared.explanation:
                parts.append(advice.explanation)
            line = f"{subject}: {' '.join(parts)}" if parts else subject
            text += paragraph(line, indent=4, hanging=2)
            if has_own_steps:
                text += steps_text(advice, indent=6)
        return text

    def _shared_text(self, findings: Sequence[Finding]) -> str:
        """Format findings that have the same advice, and then that advice."""
        groups = group_by(findings, _problem_key)
        problems = sections(*map(self._same_problem_text, groups))
        if len(groups) > 1:
            problems += "\n" + paragraph(f"For the {len(findings)} findings above:")
        advice = _without_target(self._new_advice(findings[0]), findings[0])
        return problems + advice_text(advice, indent=2)

    def _same_problem_text(self, findings: Sequence[Finding]) -> str:
        """Format the problem of the first finding, and only the subjects of the others."""
        first, *others = findings
        text = _problem_text(first, self._describe)
        if others:
            text += paragraph("The same problem affects:", indent=2)
        subjects = (self._describe(finding)[0] for finding in others)
        return text + "".join(paragraph(subject, indent=4, hanging=2) for subject in subjects)

    def _verbose_text(self, finding: Finding) -> str:
        """Format a finding with all of its advice, and the other findings with the same cause."""
        text = _problem_text(finding, self._describe)
        fixes = advice_text(self._new_advice(finding), indent=2)
        actions = _actions(finding.advice)
        for symptom in finding.symptoms:
            subject, _ = self._screen.describe(symptom)
            problem = _symptom_clause(symptom, finding)
            line = paragraph(
                f"The same cause also affects {subject}, where {problem}.", indent=2, hanging=2
            )
            if _actions(symptom.advice) <= actions:
                text += line
            else:
                fixes += line + advice_text(self._new_advice(symptom), indent=4)
                actions |= _actions(symptom.advice)
        return text + fixes

    def _new_advice(self, finding: Finding) -> Advice:
        """Return the advice to print next. A fix that serves several codes is printed once."""
        advice = self.advice(finding)
        cautions = tuple(sorted(advice.side_effects))  # Each finding lists its own first.
        main_fix = evolve(advice, side_effects=cautions, alternative=None, annotation=None)
        first = self._first_with_fix.setdefault(main_fix, finding)
        has_several_sentences = bool(advice.side_effects) or ". " in advice.explanation
        reference = ""
        if finding.prevents_startup and advice.steps:
            reference = "The steps above also correct this error."
        elif has_several_sentences and main_fix == next(iter(self._first_with_fix)):
            reference = "The advice for the first finding also applies here."
        if reference and first.code != finding.code:
            is_covered = _alternative_fields(finding) <= _alternative_fields(first)
            alternative = None if is_covered else advice.alternative
            advice = Advice(advice.type, reference, (), (), advice.annotation, alternative)
        return without_repeats(advice, self._said)


def _alternative_fields(finding: Finding) -> set[str]:
    step = finding.advice.alternative
    return set(step.edit.fields) if step and step.edit else set()


def _omitted_line(count: int, code: str, indent: int) -> str:
    text = f"Pass -v to see {counted(count, 'more finding')} of this kind [{code}]."
    return paragraph(text, indent) if count else ""


def _without_target(advice: Advice, finding: Finding) -> Advice:
    """Omit where to make the only edit, if the finding's heading names that workload or file."""
    if len(advice.steps) != 1 or (edit := advice.steps[0].edit) is None:
        return advice
    if finding.pod:
        is_named = edit.target == finding.pod and not finding.path
    else:
        is_in_config = bool(finding.location) and finding.setting in edit.fields
        is_named = is_in_config and not finding.path and edit.target == KUBELET_CONFIGURATION
    if not is_named:
        return advice
    return evolve(advice, steps=(evolve(advice.steps[0], edit=evolve(edit, target="")),))


def _problem_key(finding: Finding) -> Hashable:
    """Return a key that is equal for findings that say the same about different pods."""
    if finding.pod is None or finding.location:
        return id(finding)
    return finding.severity, finding.message, finding.evidence.get("diagnosis")


def _problem_text(finding: Finding, describe: Describe) -> str:
    place = finding.location
    location = file_location(place.file, place.line) if place else None
    text = finding_block(finding.severity, finding.code, *describe(finding), location=location)
    for line in finding.evidence.get("excerpt", "").splitlines():
        text += f" {printable(line)}\n"
    diagnosis = finding.evidence.get("diagnosis")
    if diagnosis and diagnosis != sentence(NO_FURTHER_CAUSE):
        text += paragraph(f"Cause: {diagnosis}", indent=2, hanging=2)
    return text


def _actions(advice: Advice) -> set[Step]:
    """Return the commands, and the manual steps that replace them on a node without a shell."""
    return {step for step in advice.steps if step.edit is None}


def _symptom_clause(symptom: Finding, main: Finding) -> str:
    is_other_file = symptom.file not in (None, main.file)
    names_file = is_other_file and str(symptom.file) not in symptom.summary
    file = f" ({symptom.file})" if names_file else ""
    return f"{symptom.summary}{file} [{symptom.code}]"
