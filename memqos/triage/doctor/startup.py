"""Answer two of doctor's questions: can kubelet start now, and can it after the next reboot?

With the Static policy, kubelet exits if a NUMA node's size differs from the one in the Memory
Manager checkpoint. A reboot can change that size, which is called *drift*. To *rebaseline* is to
write the new sizes to the checkpoint before kubelet starts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.distributions import Distribution
from memqos.base.wording import counted, sentence
from memqos.memory_manager.remediation.reboot_steps import service_limit
from memqos.memory_manager.remediation.tolerances import repair_tolerance
from memqos.placement.site import Site
from memqos.placement.steps import place
from memqos.reporting.advice import Command, Step
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report, Status
from memqos.reporting.rules.kubelet import NOT_RUNNING
from memqos.triage.doctor.areas import INCOMPLETE, Area, AreaName, Omission


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.memory_manager.reports.results import CheckpointValidation


#: A kubelet in a crash loop runs for a moment at each attempt. An older process has started.
_STARTUP_SECONDS = 60


def startup_area(validation: CheckpointValidation, *, is_running: bool | None) -> Area:
    """Summarize kubelet's startup checks. `is_running` is None if it is unknown."""
    report = validation.report
    if not report.failures():  # `reboot_area` then reports the risk of drift, so omit it here.
        others = [item for item in report.findings if item != validation.reboot_risk]
        report = evolve(report, findings=others)
    if report.status() is Status.UNKNOWN:
        return Area(AreaName.STARTUP, INCOMPLETE, report)
    if validation.result.starts:
        return Area(AreaName.STARTUP, _describe_success(validation, is_running=is_running), report)
    if not is_running:
        return Area(AreaName.STARTUP, "kubelet cannot start.", report)
    summary = "kubelet is running, but will fail when it restarts"
    findings = [
        evolve(item, summary=summary, predicate=None) if item.prevents_startup else item
        for item in report.findings
    ]
    return Area(AreaName.STARTUP, sentence(summary), evolve(report, findings=findings))


def _describe_success(validation: CheckpointValidation, *, is_running: bool | None) -> str:
    if validation.result.assumption:
        return "The memory checks pass if kubelet implements KEP-6232."
    if is_running:
        return "kubelet is running and passes the checks."
    return "kubelet passes the memory checks. memqos did not check for other causes of failure."


def with_process_age(startup: Area, seconds: int | None) -> Area:
    """Say in the summary if kubelet's process is too young to show that kubelet has started."""
    if seconds is None or seconds >= _STARTUP_SECONDS:
        return startup
    caveat = f"kubelet started only {counted(seconds, 'second')} ago, and may be in a crash loop."
    return evolve(startup, summary=f"{startup.summary} {caveat}")


def stopped_area(startup: Area, *, unit: str | None, site: Site) -> Area:
    """Report that kubelet is not running, unless the startup checks already show why.

    Args:
        startup: The result of the startup checks.
        unit: kubelet's systemd unit, or None if it is unknown.
        site: The node.
    """
    if any(finding.prevents_startup for finding in startup.report.findings):
        return startup
    finding = Finding(
        rule=NOT_RUNNING,
        message="The node has kubelet's root directory, but no kubelet process. memqos did not "
        "find the cause.",
    )
    step = Step(
        "" if unit else "Run this on the node, with the name of kubelet's unit:",
        Command(("journalctl", "-u", unit or "kubelet", "-n", "50"), needs_root=True),
        on_talos=Step(command=Command(("talosctl", "logs", "kubelet"))),
    )
    finding = evolve(finding, advice=evolve(finding.advice, steps=(step,)))
    report = place(Report(findings=[finding]), site)
    return Area(AreaName.STARTUP, sentence(finding.summary), report + startup.report)


def reboot_area(
    validation: CheckpointValidation, distribution: Distribution, *, is_rebaselined: bool
) -> Area:
    """Say whether anything keeps the drift of a reboot from stopping kubelet."""
    name, inputs, report = AreaName.REBOOT, validation.inputs, validation.report
    is_static = inputs is not None and inputs.resolved.settings.policy_name == "Static"
    is_policy_known = not validation.result.is_undecodable  # A broken file can hide the policy.
    if is_policy_known and not is_static:
        summary = "The Memory Manager policy is not Static."
        return Area(name, summary, omission=Omission.NOT_APPLICABLE)
    if report.status() is Status.FAIL:
        return Area(name, "Fix kubelet's startup first.", omission=Omission.SKIPPED)
    if risk := validation.reboot_risk:
        return Area(
            name, sentence(risk.summary), Report(findings=[risk], unchecked=report.unchecked)
        )
    if report.unchecked:
        return Area(name, INCOMPLETE, Report(unchecked=report.unchecked))
    return Area(name, _describe_safeguard(validation, distribution, is_rebaselined=is_rebaselined))


def _describe_safeguard(
    validation: CheckpointValidation, distribution: Distribution, *, is_rebaselined: bool
) -> str:
    """Say why drift is no risk for a node that has the Static policy."""
    if distribution.deletes_checkpoints_at_boot:
        return f"{distribution.name} deletes the Memory Manager checkpoint at boot."
    if is_rebaselined:
        safeguard = (
            "memqos-rebaseline.service (or an equivalent drop-in) is enabled, and will update "
            "the Memory Manager checkpoint before kubelet starts."
        )
        if validation.inputs and (tolerance := repair_tolerance(validation.inputs)):
            needs_tolerance_option = service_limit(tolerance)  # a sentence that names the option
            safeguard += f" {needs_tolerance_option} Check that its command has that option."
    else:
        safeguard = "kubelet has a drift tolerance for changes in the size of a NUMA node."
    caution = (
        "kubelet can still fail to start if pinned pods fill a NUMA node that then loses memory."
    )
    return f"{safeguard} {caution}"
