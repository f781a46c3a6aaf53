"""Find the checks that cannot cover every cgroup, because some cgroups lack a file."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck


_PRESSURE = "memory.pressure"


def skipped_for_gaps(needs: Mapping[str, Iterable[str]], *trees: CgroupTree) -> list[SkippedCheck]:
    """Return the checks that need a file that some cgroups have and others lack.

    The root cgroup needs no files, and a cgroup without the memory controller needs only
    memory.pressure. An empty file counts as missing.

    Source: the kernel's ``admin-guide/cgroup-v2.rst``.

    Args:
        needs: The names of the memory files that each check reads, by the name of the check.
        trees: One or more readings of the same node.
    """
    cgroups = [cgroup for tree in trees for cgroup in tree.cgroups]

    def has_gap(name: str) -> bool:
        lacking = [cgroup for cgroup in cgroups if not cgroup.files.get(name)]
        return len(lacking) < len(cgroups) and any(_should_have(item, name) for item in lacking)

    return [
        SkippedCheck(check, MissingInput.CGROUP_FILES)
        for check, names in needs.items()
        if any(map(has_gap, names))
    ]


def _should_have(cgroup: CgroupFiles, name: str) -> bool:
    has_controller = any(file.startswith("memory.") and file != _PRESSURE for file in cgroup.files)
    return cgroup.path != "/" and (name == _PRESSURE or has_controller)
