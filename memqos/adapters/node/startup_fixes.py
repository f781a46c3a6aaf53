"""Give a rejected setting the same fix in every command that reads a node."""

from __future__ import annotations

from functools import cache

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.base.distributions import Distribution
from memqos.errors import MemqosError
from memqos.kubelet.validation.next_start import explain_failures
from memqos.kubelet.validation.rejections import placeholder_fields
from memqos.reporting.advice import Advice, edited_fields
from memqos.reporting.findings import Finding, Report


def complete_fixes(
    host: Host, kubelet: KubeletReader, distribution: Distribution, report: Report
) -> Report:
    """Give each rejected setting in a draft the fix of the startup checks. No fix is placed.

    Those checks also read the NUMA nodes and the state files.
    """
    startup_fixes = cache(lambda: _startup_fixes(host, kubelet, distribution))

    def complete(finding: Finding) -> Advice:
        if finding.prevents_startup and (
            edited_fields(finding.advice) or placeholder_fields(finding)
        ):
            return startup_fixes().get(finding.code, finding.advice)
        return finding.advice

    return explain_failures(report, kubelet.config).with_advice(complete)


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
