"""Give a rejected setting the same fix in every command that reads a node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.config_files import ConfigFiles
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet_config import KubeletReader
from memqos.advice import Advice
from memqos.errors import MemqosError
from memqos.findings import Finding
from memqos.kubelet.edits import edited_fields


def complete_fixes(
    findings: Iterable[Finding], host: Host, kubelet: KubeletReader
) -> Iterator[Finding]:
    """Yield the findings with each edit aimed at the file or flags that it belongs in.

    A rejected setting gets the fix of the startup checks, which also read the NUMA nodes and the
    state files.
    """
    distribution = read_distribution(host, kubelet.config)
    files = ConfigFiles(host, kubelet.files, kubelet.config, distribution)
    fixes = None
    for finding in findings:
        advice = None
        if finding.prevents_startup and edited_fields(finding.advice):
            fixes = _startup_fixes(host, kubelet) if fixes is None else fixes
            advice = fixes.get(finding.code)
        yield evolve(finding, advice=advice or files.place_edits(finding.advice))


def _startup_fixes(host: Host, kubelet: KubeletReader) -> dict[str, Advice]:
    # Most nodes do not need these modules.
    from memqos.adapters.node.checkpoint_reader import read_node_inputs  # noqa: PLC0415
    from memqos.adapters.node.checkpoint_report import report_node  # noqa: PLC0415

    try:
        report = report_node(read_node_inputs(host, kubelet)).report
    except MemqosError:  # the finding's own fix has a caution about the state files
        return {}
    return {finding.code: finding.advice for finding in report.findings}
