"""Decide whether an unfamiliar fatal error of kubelet is about a setting that memqos checks.

kubelet can reject its settings in too many ways to list. An error about reservations, eviction or
the resource managers is still a failure to report, whereas one about networking is unrelated.
No single word counts, because it could be part of the name of a host or a file.
"""

from __future__ import annotations

import re

from memqos.base.versions import REMOVED_FLAGS
from memqos.kubelet.sources.flags.conversion import CONFIG_ONLY_FIELDS, FLAGS


# kubelet passes on Go's errors about an eviction setting without naming the setting, as in:
# unable to parse quantity's suffix
UNNAMED_VALUE_ERROR = (
    r"(?:failed to \w+ [Kk]ubelet: )*"
    r"(?:quantities must|unable to parse (?:quantity|numeric)|strconv\.ParseFloat|time: )"
)
# A flag that memqos knows, at the start of a word: --kube-reserved value: ...
_KNOWN_FLAG = rf'(?<![^ "(])--(?:{"|".join((*FLAGS, *CONFIG_ONLY_FIELDS))})'
# An argument that kubelet cannot parse, and that resembles such a flag or a part of its value:
#   unknown flag: --kube-reserve
#   bad flag syntax: ---kube-reserved=cpu=1
#   unknown command ephemeral-storage=1Gi
#   invalid argument "0:memory=1Gi,1:memory=1Gi" for "--reserved-memory" flag
# "pid" and "fs." are parts of values such as pid=1000, pid.available and nodefs.available.
_MISTYPED_FLAG = (
    r'(?:unknown flag: |flag syntax: |for "--|unknown command \W?)[\w.:-]{0,40}'
    r"(?:reserv|evict|memory|cpu|hugepages|ephemeral|pid[=.]|fs\.|manager|enforce|swap|feature)"
)
# A flag that this version of kubelet has removed. Those for the network and the runtime count as
# unrelated, as in: unknown flag: --network-plugin
_REMOVED_FLAG = rf"unknown flag: --(?!network|cni|container-runtime)(?:{'|'.join(REMOVED_FLAGS)})$"
_SUBJECT_PHRASES = (
    r"eviction (?:signal|threshold|percentage|grace|minimum)",
    r"reserved (?:memory|cpu|cgroup)",
    # failed to parse quantity "1GB" for "memory" resource: ...
    r'(?:cannot reserve|quantity for) "|" resource: ',  # cannot reserve "gpu" resource
    r"numa topology|topologymanager option",
    r"(?:^|: |parse )reserved-cpus(?:: \d| list)",  # unable to parse reserved-cpus list: ...
    r"node allocatable",
    r"(?:cpu|topology) manager|\[cpumanager\]",
    r"unknown (?:policy|scope):|policy (?:error:|option)|value for option",
    r"feature gate",
    r"with swap on",  # running with swap on is not supported
    r"(?:using|on) cgroup v1",
    r"merge kubelet configs",
)
_CHECKED_SETTING = "(?i)" + "|".join(
    (f"^{UNNAMED_VALUE_ERROR}", _KNOWN_FLAG, _MISTYPED_FLAG, _REMOVED_FLAG, *_SUBJECT_PHRASES)
)


def is_about_checked_setting(error: str) -> bool:
    """Return whether the text of a fatal error names a flag or a subject that memqos checks."""
    return re.search(_CHECKED_SETTING, error) is not None
