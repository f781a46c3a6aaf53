"""Recognize the error messages with which kubelet refuses its settings or its checkpoint.

Log lines are untrusted and can be long, so the patterns must avoid backtracking. Quotes in a line
are already unescaped. A pattern has a sample above it, unless it spells out the message.

Source: ``policy_static.go``, ``memory_manager.go`` and the startup code of kubelet 1.21 to 1.37.
"""

from __future__ import annotations

import re

from memqos.base.versions import REMOVED_FLAGS
from memqos.errors import redact_urls
from memqos.kubelet.sources.flags import CONFIG_ONLY_FIELDS, FLAGS
from memqos.memory_manager.reasons import ConfigRejection, Reason


_QUANTITY = re.compile(
    r"\{\{(\d{1,20}) 0\}[^{}]{0,9}(?:\{<nil>\}[^{}]{0,20})?\}"
)  # as Go prints it
_MANAGER_TAG = r"(?:\[memorymanager\] )?"  # often omitted from pasted messages
NUMA_LIMIT_ERROR = r"unsupported on machines with more than \d+ NUMA Nodes"
FRACTION_ERROR = "could not covert a variable of type Quantity to int64"
EXCESS_RESERVATION_ERROR = (
    r'Resource "([\w-]+)" has a reservation of (\d{1,20}) but capacity of (\d{1,20})'
)
RESERVED_CGROUP_ERROR = (
    r'Failed to enforce (Kube|System) Reserved (Compressible )?Cgroup Limits on "([^"]{0,200})"'
)
_BAD_GATE = (
    r"unrecognized feature gate: \w+"
    r"|cannot set feature gate \w+ to \w+, feature is locked to \w+"
)
# Any other complete error, except the one that only refers to the logged difference.
_OTHER_ERROR = (
    r'(?:start memory manager error: |initialize memory manager" err="'
    r'|(?:state file|Policy start error)" err="(?=\[memorymanager\]))'
    r'(?!.{0,40}the expected machine state[\w ]*")'
    # Inner quotes come in pairs, so a line that is wrapped after one is not complete.
    r'((?:[^"]{0,300}"[^"]{0,200}"){0,5}?[^"]{0,1000})(?<! )"(?: \w+=|\s*$)'
)
# No known error begins as those of KEP-6232 do, so they also count if truncated or pasted alone.
_KEP_ERROR = r'(\[memorymanager\] (?:\(NUMA node|the machine state)[^"]{0,1000})'

# If a pattern has exactly one group, that group captures the message.
_ERRORS = (
    (r'(start cpu manager error: .{1,400}?)(?:, please drain|"?$)', Reason.CPU_MANAGER_FAILED),
    (NUMA_LIMIT_ERROR, Reason.CONFIG_INVALID),
    (r'the minimum value of "max-allowable-numa-nodes"[\w ]*', Reason.CONFIG_INVALID),
    (FRACTION_ERROR, Reason.RESERVED_MEMORY_MISMATCH),
    (r'initialize memory manager" err="(unknown policy: "[^"]*")', Reason.UNKNOWN_POLICY),
    # The final error names no manager. The CPU Manager would accept these two policies.
    (r'(?:^\W*|run [Kk]ubelet: )(unknown policy: "(?:static|none)")', Reason.UNKNOWN_POLICY),
    (EXCESS_RESERVATION_ERROR, Reason.CONFIG_INVALID),
    (RESERVED_CGROUP_ERROR + r'(?:: .{0,400}[^"\s])?', Reason.CONFIG_INVALID),
    (
        rf"(?:panic: failed to merge|failed to set feature gates) .{{0,200}}?({_BAD_GATE})",
        Reason.CONFIG_INVALID,
    ),
    (
        r"failed to validate kubelet configuration, error: \[?(.{1,400}?)(?:\]?, path: |\"*$)",
        Reason.CONFIG_INVALID,
    ),
    (
        r"failed to load [Kk]ubelet config file.{0,300}?, error:? (?!failed to l)(.{1,400}?)\"*$",
        Reason.CONFIG_INVALID,
    ),
    (
        r'the total amount "[^"]*" of type "[^"]*" is [^"]*"[^"]*"[^"]* Node Allocatable feature',
        Reason.RESERVED_MEMORY_MISMATCH,
    ),
    (
        r"the reserved memory configuration references a NUMA node \d+ that does not exist[\w ]*",
        Reason.RESERVED_MEMORY_UNKNOWN_NODE,
    ),
    (
        _MANAGER_TAG + r"you should specify the system reserved memory",
        Reason.NO_SYSTEM_RESERVED_MEMORY,
    ),
    (
        # the CPU Manager writes its policies in lower case
        _MANAGER_TAG + r'configured policy "[A-Z]\w*" differs from state checkpoint policy "\w*"',
        Reason.POLICY_MISMATCH,
    ),
    (
        _MANAGER_TAG + r"machine state can not be empty when it has memory assignments",
        Reason.MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS,
    ),
    (
        _MANAGER_TAG + r"\(pod: [^()]*\)[^()]* NUMA that does not exist",
        Reason.ASSIGNMENT_NUMA_MISSING,
    ),
    (
        _MANAGER_TAG + r"\(pod: [^()]*\)[^()]* memory resource that does not exist",
        Reason.ASSIGNMENT_RESOURCE_MISSING,
    ),
    (
        _MANAGER_TAG + r"\(pod: [^()]*\)[^()]* does not fit the machine state",
        Reason.ASSIGNMENT_DOES_NOT_FIT,
    ),
    (
        r'memory manager policy option "[^"]*" requires the \w+ feature gate',
        Reason.OPTION_REQUIRES_GATE,
    ),
    (r'unknown Memory Manager Policy option: "[^"]*"', Reason.OPTION_UNKNOWN),
    (r'bad value for option "memory-drift-tolerance": (?:"[^"]*")?[^"]*', Reason.OPTION_BAD_VALUE),
    (r'policy "None" does not support policy options[^"]*', Reason.OPTION_UNSUPPORTED_FOR_POLICY),
    (
        r"checkpoint is corrupted, please drain .{0,80} memory manager checkpoint",
        Reason.CHECKPOINT_CORRUPT,
    ),
    (
        r"could not restore state from checkpoint: .{0,400} memory manager checkpoint",
        Reason.CHECKPOINT_INVALID_JSON,
    ),
    (_OTHER_ERROR, Reason.MEMORY_MANAGER_FAILED),
    (f"{_KEP_ERROR}(?<=[>…])$", Reason.MEMORY_MANAGER_FAILED),
    (f"^(?:start memory manager error: )?{_KEP_ERROR}$", Reason.MEMORY_MANAGER_FAILED),
)


def parse_error(line: str) -> ConfigRejection | None:
    """Return the known error in a line, without the credentials of any URL, or None."""
    line = redact_urls(_QUANTITY.sub(r"\1", line))
    for pattern, reason in _ERRORS:
        if match := re.search(pattern, line):
            return ConfigRejection(reason, match[1] if match.re.groups == 1 else match[0])
    return None


# kubelet passes on Go's errors about an eviction setting without its name.
UNNAMED_VALUE_ERROR = (
    r"(?:failed to \w+ [Kk]ubelet: )*"
    r"(?:quantities must|unable to parse (?:quantity|numeric)|strconv\.ParseFloat|time: )"
)
# The subjects that memqos checks. No single word counts, because it could name a host or a file.
CHECKED_SETTING = (
    rf'(?i)^{UNNAMED_VALUE_ERROR}|(?<![^ "(])--(?:{"|".join((*FLAGS, *CONFIG_ONLY_FIELDS))})'
    r'|(?:unknown flag: |flag syntax: |for "--|unknown command \W?)[\w.:-]{0,40}'
    r"(?:reserv|evict|memory|cpu|hugepages|ephemeral|pid[=.]|fs\.|manager|enforce|swap|feature)"
    rf"|unknown flag: --(?!network|cni|container-runtime)(?:{'|'.join(REMOVED_FLAGS)})$"
    r"|eviction (?:signal|threshold|percentage|grace|minimum)|reserved (?:memory|cpu|cgroup)"
    r'|(?:cannot reserve|quantity for) "|" resource: |numa topology|topologymanager option'
    r"|(?:^|: |parse )reserved-cpus(?:: \d| list)|node allocatable"
    r"|(?:cpu|topology) manager|\[cpumanager\]"
    r"|unknown (?:policy|scope):|policy (?:error:|option)|value for option"
    r"|feature gate|with swap on|(?:using|on) cgroup v1|merge kubelet configs"
)
