"""List the targets that were not rendered, by cause."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from attrs import evolve

from memqos.base.wording import format_names
from memqos.reporting.findings import Finding
from memqos.reporting.rules.manifests import NOT_RENDERED
from memqos.repository.files.errors import Cause


_TARGETS_PER_CAUSE = 3
_TOOL_ERRORS = (Cause.HELM, Cause.KUSTOMIZE)
_OWN_MISTAKES = (Cause.INVALID_RELEASE, Cause.PATCH, Cause.UNDEFINED_VARIABLE)


def group_unrendered(
    findings: Iterable[Finding], fail_on: Collection[str], *, keeps_location: bool = False
) -> list[Finding]:
    """Replace the ``not-rendered`` findings with one for each cause, without the tools' messages.

    It names the first few targets, and has the advice for the first. Other findings come first.
    A tool's error that fails the command stays separate, because its advice says where to look.
    So does a mistake in a deployer, because only its line or its diagnosis says what to correct.
    """
    shown = []
    causes: dict[tuple[str, bool, tuple[str, ...], str], list[Finding]] = {}
    for finding in findings:
        if finding.rule is NOT_RENDERED and finding.evidence["reason"] not in _OWN_MISTAKES:
            is_separate = finding.matches(fail_on) and finding.evidence["reason"] in _TOOL_ERRORS
            # The command for the first target must have the options that the others need.
            commands = (step.command for step in finding.advice.steps if step.command)
            words = (word for command in commands for word in command.argv)
            options = tuple(word for word in words if word.startswith("--enable-"))
            subject = finding.subject if is_separate else ""
            key = finding.message, finding.is_open, options, subject
            causes.setdefault(key, []).append(finding)
        else:
            shown.append(finding)
    for group in causes.values():
        names = format_names([item.subject for item in group], _TARGETS_PER_CAUSE)
        first, *others = group
        location = first.location if keeps_location else None
        message = first.message
        if any(item.advice != first.advice for item in others):
            message += " The fix below is for the first. Pass -v to see the fix for each."
        shown.append(
            evolve(first, message=message, display_name=names, location=location, evidence={})
        )
    return shown
