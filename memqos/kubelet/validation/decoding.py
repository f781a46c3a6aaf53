"""Report the files that a kubelet version cannot decode."""

from __future__ import annotations

from memqos.advice import fix
from memqos.findings import Finding, Location, Note, Report
from memqos.kubelet.config import KubeletConfig, source_of
from memqos.kubelet.faults import OLDEST_DECODER, DecodeFault
from memqos.rules.kubelet import CONFIG_UNDECODABLE


def decode_errors(config: KubeletConfig | None, minor_version: int) -> Report:
    """Return an error for each fault that makes kubelet exit before it checks any setting.

    kubelet ignores a field that its version lacks. If it is too old for memqos to know its fields,
    the fault is listed as unchecked.
    """
    faults = dict.fromkeys(source_of(config).faults if config else ())
    return Report(
        findings=[_error(fault) for fault in faults if fault.first_minor <= minor_version],
        unchecked=[_doubt(fault) for fault in faults if fault.is_uncertain(minor_version)],
    )


def _error(fault: DecodeFault) -> Finding:
    problem = fault.problem if fault.field else "a configuration file has a syntax error"
    return Finding(
        rule=CONFIG_UNDECODABLE,
        message=f"kubelet cannot load this file because {fault.problem}.",
        summary=f"kubelet cannot start because {problem}",
        advice=fix(fault.fix),
        setting=fault.field or None,
        location=Location(fault.file, fault.line),
    )


def _doubt(fault: DecodeFault) -> Note:
    return Note(
        f"{fault.to_error()}. kubelet 1.{OLDEST_DECODER} rejects this file, "
        "and older versions probably do too"
    )
