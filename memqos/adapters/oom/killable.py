"""Find the pods in manifest files that the OOM handler can kill."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import evolve

from memqos.adapters.manifests import load_manifests
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.manifests.reader import ReadOptions
from memqos.manifests.resolve import admit_valid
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
        names: The files and directories; see `load_manifests`.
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
    manifests = load_manifests(names, ReadOptions(lines=True), in_use=in_use)
    admitted = admit_valid(manifests, has_totals=False)
    workloads, notes = admitted.workloads, admitted.report.notes
    try:
        result = check_killable(
            check.config, [item.pod for item in workloads], protected=protected
        )
    except InputError as error:  # the notes can explain why there are no pods
        reason = notes[0].message if notes else "pass pods or workloads"
        raise InputError(f"{error}: {reason}", source=names[0]) from None
    sources = SourceMap(workloads={item.pod.path: item for item in workloads} if locates else {})
    findings = (
        evolve(item, location=sources.locate(item)) if item.pod else check.locate(item)
        for item in result.report.findings
    )
    report = evolve(result.report, findings=findings) + admitted.report
    return evolve(result, report=report), sources
