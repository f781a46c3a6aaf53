"""Parse the memory interface files of cgroup v2.

Unknown keys are kept. A missing key means that the value is unknown, not 0.
Source: cgroup-v2.rst and mm/memcontrol.c in the Linux kernel.
"""

from memqos.cgroup.paths import MOUNT as MOUNT
from memqos.cgroup.paths import is_below as is_below
from memqos.cgroup.paths import parent_of as parent_of
from memqos.cgroup.pressure import Pressure, PressureLine
from memqos.cgroup.pressure import parse_pressure as parse_pressure
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.tree import TreeFiles as TreeFiles
from memqos.cgroup.values import MAX as MAX
from memqos.cgroup.values import MGLRU as MGLRU
from memqos.cgroup.values import has_mglru as has_mglru
from memqos.cgroup.values import parse_flat as parse_flat
from memqos.cgroup.values import parse_size as parse_size


__all__ = ["CgroupFiles", "CgroupTree", "Pressure", "PressureLine"]
