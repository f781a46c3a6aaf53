"""Cgroup trees for the tests of the auditor."""

from collections.abc import Mapping
from typing import Any

from memqos.cgroup.tree import CgroupFiles, CgroupTree


MIB = 1 << 20
ID = "0201" * 16


def tree(cgroups: Mapping[str, Mapping[str, Any]], **mount: Any) -> CgroupTree:
    """Build a cgroup tree. File names omit the ``memory.`` prefix."""
    return CgroupTree(
        cgroups=tuple(
            CgroupFiles(path, 0, {f"memory.{name}": str(text) for name, text in files.items()})
            for path, files in cgroups.items()
        ),
        **mount,
    )
