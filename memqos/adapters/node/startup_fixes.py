"""Give a rejected setting the same fix in every command that reads a node."""

from __future__ import annotations

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.base.distributions import Distribution
from memqos.errors import MemqosError
from memqos.kubelet.validation.next_start import explain_failures
from memqos.kubelet.validation.rejections import needs_startup_fix
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Report


def complete_fixes(
    host: Host, kubelet: KubeletReader, distribution: Distribution, report: Report
) -> Report:
    """Give each rejected setting in a draft the fix of the startup checks. No fix is placed.

    Those checks also read the NUMA nodes and the state files.
    """
    report = explain_failures(report, kubelet.config)
    findings = (*expand_findings(report.findings), *report.suppressed)
    if not any(needs_startup_fix(finding) for finding in findings):
        return report
    startup_fixes = _startup_fixes(host, kubelet, distribution)

    def complete(finding: Finding) -> Advice:
        if needs_startup_fix(finding):
            return startup_fixes.get(finding.code, finding.advice)
        return finding.advice

    return report.with_advice(complete)


def _startup_fixes(
    host: Host, kubelet: KubeletReader, distribution: Distribution
) -> dict[str, Advice]:
    # Most nodes do not need these modules.
    from memqos.adapters.node.checkpoint.reader import read_node_inputs  # noqa: PLC0415
    from memqos.adapters.node.checkpoint.report import node_context  # noqa: PLC0415
    from memqos.memory_manager.reports.validation import report_validation  # noqa: PLC0415
    from memqos.memory_manager.startup.prediction import predict_startup  # noqa: PLC0415

    try:
        inputs = read_node_inputs(host, kubelet)
        if inputs.validation is None:
            return {}
        node = node_context(inputs._replace(site=evolve(inputs.site, distribution=distribution)))
        report = report_validation(
            inputs.validation, predict_startup(inputs.validation), node
        ).report
    except MemqosError:  # the finding's own fix has a caution about the state files
        return {}
    return {finding.code: finding.advice for finding in report.findings}
