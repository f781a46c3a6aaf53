"""Find the pods in manifest files that the OOM handler can kill."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import evolve

from memqos.adapters.manifests import read_manifests
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.findings import Note, Report
from memqos.manifests.reader import ManifestReader
from memqos.oom.config_check import ConfigCheck
from memqos.oom.killable import KillablePods, check_killable


def check_manifests(
    names: Sequence[str],
    check: ConfigCheck,
    *,
    protected: Collection[str] = (),
    in_use: Sequence[str] = (),
    locates: bool = True,
) -> tuple[KillablePods, SourceMap]:
    """Return the result of `check_killable` for manifest files, and the locations of their pods.

    Args:
        names: The files and directories; see `read_manifests`.
        check: The OOM configuration. If it is invalid, the result has only its report.
        protected: Glob patterns for the ``namespace/name`` of pods that must not be killed.
        in_use: The files of the OOM configuration, which may also be among `names`.
        locates: Whether findings point to the lines that define their pods.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A manifest is invalid, or there are no pods.
    """
    if check.config is None:
        return KillablePods(pods=(), report=check.report), SourceMap()
    reader = ManifestReader(lines=True)
    read_manifests(names, reader, in_use=in_use)
    workloads = list(reader.workloads())
    reader.require_valid()
    try:
        result = check_killable(
            check.config, [item.pod for item in workloads], protected=protected
        )
    except InputError as error:  # the reader can explain why there are no pods
        reason = next(reader.notes(), "pass pods or workloads")
        raise InputError(f"{error}: {reason}", source=names[0]) from None
    sources = SourceMap(workloads={item.pod.path: item for item in workloads} if locates else {})
    findings = (
        evolve(item, location=sources.locate(item)) if item.pod else check.locate(item)
        for item in result.report.findings
    )
    omitted = Report(
        skipped=reader.skipped_checks(), notes=map(Note, reader.notes(has_totals=False))
    )
    return evolve(result, report=evolve(result.report, findings=findings) + omitted), sources
