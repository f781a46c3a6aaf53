"""Decide whether a flag that some release has removed will stop this node's kubelet.

`check_flags` makes a fault of every such flag, and sets ``is_running`` if the running kubelet has
it. That process proves that the flag is accepted, but only until kubelet is upgraded. So two steps
follow, in the order of this module. A step that lacks its input leaves the fault uncertain, by
setting ``needs_executable`` or ``needs_version``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.base.versions import REMOVED_FLAGS
from memqos.kubelet.faults import FlagFault, FlagProblem
from memqos.kubelet.sources.flags.conversion import Flags


def recheck_removed_flag(fault: FlagFault, flags: Flags, executable: str | None) -> FlagFault:
    """Check whether a running kubelet still proves that its next start accepts an old flag.

    `flags` are those in the files. `executable` is the target of ``/proc/PID/exe``, if readable.
    """
    if not fault.is_running or fault.flag not in flags:
        return fault
    if executable is None:
        return evolve(fault, needs_executable=True)
    # The process proves nothing if an upgrade has since replaced its program on disk.
    return evolve(fault, is_running=not executable.endswith(" (deleted)"))


def faults_for_version(
    faults: Iterable[FlagFault], version: int | None, installed_version: int | None
) -> Iterator[FlagFault]:
    """Yield the faults that can apply, given the minor versions that are known.

    Args:
        faults: The faults from `check_flags`.
        version: The version to check. An assumed one must not decide, so pass None instead.
        installed_version: The version that the node has now, or None.
    """
    for fault in faults:
        if fault.problem is not FlagProblem.REMOVED:
            yield fault
        elif not fault.is_running:  # Only the version can tell whether kubelet has the flag.
            yield evolve(fault, needs_version=version is None)
        elif installed_version is None:
            continue  # kubelet runs with the flag, and nothing shows an upgrade.
        elif installed_version < REMOVED_FLAGS[fault.flag]:
            # The installed version still has the flag, but an upgrade can remove it.
            yield evolve(fault, needs_executable=False)
        elif fault.needs_executable:
            # The process may be older than the installed program, and then proves nothing.
            yield fault
