"""Format the findings of a screen, so that advice that they share appears only once."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence

from attrs import evolve

from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Step, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules.kubelet import INSTALLER_CAUTION
from memqos.reporting.rules.manifests import INVALID_WORKLOAD
from memqos_cli.output.advice import advice_text, brief_advice, steps_text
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
# For findings that fail the command. Each after the first takes only a few lines.
_MAX_PER_GROUP = 25


class FindingFormatter:
    """Formats the findings of one screen in order, and remembers what it has already said."""

    def __init__(self, screen: Screen, output: Output) -> None:
        self._screen = screen
        self._output = output
        self._said: set[str] = set()
        self._first: Finding | None = None
        self._more_replicas: dict[int, int] = {}  # by the id of the finding that stands for them

    def blocks(self, findings: Sequence[Finding]) -> str:
        """Format findings and their fixes, most severe first. Without -v, limit them per code."""
        groups: dict[tuple[str, str | None], list[Finding]] = {}
        for finding in _without_repeated_fixes(by_severity(findings)):
            # The limit must not hide a different reason.
            reason = finding.message if finding.code in self._screen.always_shown else None
            groups.setdefault((finding.code, reason), []).append(finding)
        blocks: list[str] = []
        for (code, _), group in groups.items():
            if self._output.verbose:
                blocks += (self._verbose_text(finding) for finding in group)
                continue
            is_grouped = self._screen.groups_findings and all(item.pod for item in group)
            is_failing_group = is_grouped and not self._output.is_brief(group[0])
            limit = _MAX_PER_GROUP if is_failing_group else _MAX_PER_CODE
            replicas = group_by(group, self._replica_key)[:limit]
            self._more_replicas = {id(first): len(others) for first, *others in replicas}
            shown = [items[0] for items in replicas]
            if is_grouped:
                sets = _partition(
                    shown,
                    lambda item: (
                        item.severity,
                        self._output.is_brief(item),
                        item.advice.side_effects,
                        # This rule covers unrelated mistakes.
                        item.advice.explanation if item.rule is INVALID_WORKLOAD else None,
                    ),
                )
                blocks += (self._group_text(items) for items in sets)
            else:
                sets = _partition(shown, self.advice)
                blocks += (self._shared_text(items) for items in sets)
            if omitted := len(group) - sum(map(len, replicas)):
                blocks.append(_omitted_line(omitted, code))
        return sections(*blocks)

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
                text += steps_text(advice, indent=6, is_brief=self._output.is_brief(finding))
        return text

    def _shared_text(self, findings: Sequence[Finding]) -> str:
        """Format findings that have the same advice, and then that advice."""
        advice = self._without_repeats(self.advice(findings[0]))
        advice = _without_target(advice, findings[0])
        first = self._first = self._first or findings[0]
        # The first finding may have been shown without the steps that this one needs.
        is_repeated = first.advice == findings[0].advice and (
            self._output.is_brief(findings[0]) or not self._output.is_brief(first)
        )
        if first is not findings[0] and advice.side_effects and is_repeated:
            advice = evolve(
                fix("The advice for the first finding also applies here."), type=advice.type
            )
        groups = list(_partition(findings, _problem_key))
        problems = sections(*map(self._same_problem_text, groups))
        if len(groups) > 1:
            problems += "\n" + paragraph(f"For the {len(findings)} findings above:")
        return problems + advice_text(
            advice, indent=2, is_brief=self._output.is_brief(findings[0])
        )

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
        fixes = advice_text(self._without_repeats(finding.advice), indent=2)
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
                fixes += line + advice_text(self._without_repeats(symptom.advice), indent=4)
                actions |= _actions(symptom.advice)
        return text + fixes

    def _without_repeats(self, advice: Advice) -> Advice:
        """Omit the shared cautions and node-wide fixes that were shown, and record the others."""
        if (alternative := advice.alternative) and alternative.command:
            if alternative.description in self._said:
                advice = evolve(advice, alternative=None)
            self._said.add(alternative.description)
        for text, reference in self._screen.shared_fixes.items():
            if text in self._said:
                advice = evolve(advice, explanation=advice.explanation.replace(text, reference))
            elif text in advice.explanation:
                self._said.add(text)
        effects = tuple(effect for effect in advice.side_effects if effect not in self._said)
        shared = (INSTALLER_CAUTION, *self._screen.shared_cautions)
        self._said.update(effect for effect in effects if effect in shared)
        return evolve(advice, side_effects=effects)

    def advice(self, finding: Finding) -> Advice:
        """Return the part of a finding's advice that the screen shows."""
        if not self._output.is_brief(finding):
            return finding.advice
        advice, alternative = brief_advice(finding.advice), finding.advice.alternative
        if self._screen.has_node_fixes and alternative and alternative.command:
            return evolve(advice, alternative=alternative)
        return advice


def _without_repeated_fixes(findings: Sequence[Finding]) -> Iterable[Finding]:
    """Show a fix that corrects several kinds of startup error only with the first kind."""
    errors = [item for item in findings if item.prevents_startup and item.advice.steps]
    for finding in findings:
        first = next((item for item in errors if _main_fix(item) == _main_fix(finding)), finding)
        if first.code == finding.code:
            yield finding
            continue
        advice = fix("The steps above also correct this error.")
        if not _alternative_fields(finding) <= _alternative_fields(first):
            advice = evolve(advice, alternative=finding.advice.alternative)
        yield evolve(finding, advice=advice)


def _alternative_fields(finding: Finding) -> set[str]:
    step = finding.advice.alternative
    return set(step.edit.fields) if step and step.edit else set()


def _main_fix(finding: Finding) -> Advice:
    return evolve(finding.advice, alternative=None)


def _partition(
    findings: Sequence[Finding], key: Callable[[Finding], object]
) -> Iterable[list[Finding]]:
    """Group a few findings by a key that need not be hashable."""
    keys = [key(finding) for finding in findings]
    groups: dict[int, list[Finding]] = {}
    for finding, value in zip(findings, keys):
        groups.setdefault(keys.index(value), []).append(finding)
    return groups.values()


def _omitted_line(count: int, code: str) -> str:
    return paragraph(f"Pass -v to see {counted(count, 'more finding')} of this kind [{code}].")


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
    if diagnosis := finding.evidence.get("diagnosis"):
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


def by_severity(findings: Iterable[Finding]) -> list[Finding]:
    """Sort findings, with the most severe first."""
    return sorted(findings, key=lambda finding: finding.severity, reverse=True)
