"""Give a rejected setting the same fix in every command that reads a node."""

from __future__ import annotations

from functools import cache

from memqos.adapters.fs.host import Host
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.config_files import ConfigFiles
from memqos.base.distributions import UPSTREAM, Distribution, first_recognized
from memqos.errors import MemqosError
from memqos.kubelet.edits import edited_fields
from memqos.kubelet.validation.next_start import explain_failures
from memqos.kubelet.validation.rejections import stand_ins
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding, Report


def complete_fixes(
    report: Report, host: Host, kubelet: KubeletReader, shown: Distribution = UPSTREAM
) -> Report:
    """Place the fixes of a draft as `place_fixes` does, with the names of the node's files.

    A rejected setting gets the fix of the startup checks, which also read the NUMA nodes and the
    state files. `shown` is the distribution to use if the node's files show none.
    """
    distribution = first_recognized(read_distribution(host, kubelet.config), shown)
    files = ConfigFiles(host, kubelet.files, kubelet.config, distribution)
    startup_fixes = cache(lambda: _startup_fixes(host, kubelet, distribution))

    def complete(finding: Finding) -> Advice:
        if finding.prevents_startup and (edited_fields(finding.advice) or stand_ins(finding)):
            return startup_fixes().get(finding.code) or files.place_fix(finding)
        return files.place_fix(finding)

    return explain_failures(report, kubelet.config).with_advice(complete)


def _startup_fixes(
    host: Host, kubelet: KubeletReader, distribution: Distribution
) -> dict[str, Advice]:
    # Most nodes do not need these modules.
    from memqos.adapters.node.checkpoint.reader import read_node_inputs  # noqa: PLC0415
    from memqos.adapters.node.checkpoint.report import report_node  # noqa: PLC0415

    try:
        inputs = read_node_inputs(host, kubelet)._replace(distribution=distribution)
        report = report_node(inputs).report
    except MemqosError:  # the finding's own fix has a caution about the state files
        return {}
    return {finding.code: finding.advice for finding in report.findings}
