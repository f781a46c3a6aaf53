"""Diagnose a Memory Manager startup failure from kubelet's log.

The patterns cover ``policy_static.go``, ``memory_manager.go`` and the checkpoint code of kubelet
1.21 to 1.37. In those messages, fields such as ``memoryState1`` hold the checkpoint's values.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from html import unescape
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.base._util import parse_int
from memqos.base.arguments import require_type
from memqos.base.distributions import UPSTREAM, Distribution
from memqos.base.quantity import format_bytes, format_change
from memqos.base.versions import REMOVED_FLAGS, Feature, first_kubelet
from memqos.core.iomem import KernelImage
from memqos.errors import InputError, redact_urls
from memqos.formats.log_fragments import is_in_json_string
from memqos.formats.long_logs import numbered_lines
from memqos.formats.quoted_objects import blank_quoted_objects
from memqos.kubelet.sources.flags import CONFIG_ONLY_FIELDS, FLAGS
from memqos.memory_manager.log_parsing.patterns import BOOT_MARKERS, LAUNCHERS, log_distribution
from memqos.memory_manager.log_parsing.plain_lines import (
    has_json,
    has_json_fragment,
    is_cloud_logging_yaml,
)
from memqos.memory_manager.log_parsing.startup_lines import startup_lines
from memqos.memory_manager.log_parsing.unrelated_lines import forward_steps, skip_unrelated
from memqos.memory_manager.policy.result import NodeDrift, ValidationResult
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import ConfigRejection, Reason, Verdict
from memqos.memory_manager.remediation.remedy import Action, Remedy, explain_large_drift
from memqos.memory_manager.startup.drift_cause import (
    BOOT_NOISE_BYTES,
    explain_drift,
    is_crash_kernel_loss,
)
from memqos.memory_manager.state import MEMORY
from memqos.reporting.advice import MissingInput, MissingInputError, SkippedCheck


_HEADER = re.compile(
    r"[IWEF]\d{4} \d\d:\d\d:\d\d\.\d+ |\b\w+\.go:\d+\] |\bkubelet\[\d+\]: "
    r"|\"MESSAGE\"\s*:|\"msg\":"
)
# Log lines are untrusted and can be long, so these patterns must avoid backtracking.
_PAIR = re.compile(r'\b(\w+)=("(?:[^"\\]|\\.)*"|\{[^{}]*\}|\[[^][]*\]|[^\s,]+)')
_OTHER_FILE = re.compile(
    r'[Pp]lease drain this node and delete .{0,80}? checkpoint file \\*"([^"\\]+)'
)
_REJECTED_POD = re.compile(
    r'Allocate (?:error" err="|failed due to )\[memorymanager\] ([^",]{1,300})'
)
_REJECTIONS = re.compile("UnexpectedAdmissionError|TopologyAffinityError")
# kubelet tries the newest format first, and logs this at the error level before it tries the next.
_FALLBACK = re.compile(r"V\d checkpoint (?:for memory manager )?is corrupt, falling back to V\d")
# Each match of the three patterns above has one of these words.
_NOTICE_WORDS = ("[memorymanager]", "AdmissionError", "AffinityError", "is corrupt, falling back")
_FATAL_ERROR = re.compile(
    r'(?:command failed|ailed to run kubelet|start ContainerManager)" err="(.{1,2000})"\s*$'
    # k3s and RKE2; kubelet before 1.20
    r"|(?:kubelet exited:|failed to run Kubelet:|parse kubelet flag:|start ContainerManager) "
    r'(.{1,2000}?)"*$'
)
# kubelet passes on Go's errors about an eviction setting without its name.
_UNNAMED_VALUE = (
    r"(?:failed to \w+ [Kk]ubelet: )*"
    r"(?:quantities must|unable to parse (?:quantity|numeric)|strconv\.ParseFloat|time: )"
)
# The subjects that memqos checks. No single word counts, because it could name a host or a file.
_CHECKED_SETTING = (
    rf'(?i)^{_UNNAMED_VALUE}|(?<![^ "(])--(?:{"|".join((*FLAGS, *CONFIG_ONLY_FIELDS))})'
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
_MIN_HUGEPAGE_BYTES = 64 * 1024  # on arm64
_MAX_EMAIL_WIDTH = 78  # columns; RFC 5322
_TIME = re.compile(r"(?<=[IWEF])\d{4} \d\d:\d\d:\d\d\.\d+(?= )")
# OpenShift's kubelet is started by kubenswrapper or hyperkube; old syslogs have no PID.
_HOST = re.compile(
    r"(?<!\S)(\S+) (?:[\w.-]{0,20}kubel\w+|kubenswrapper|hyperkube|k3s|rke2"
    rf"|{'|'.join(LAUNCHERS)})"
    r"(?:\[\d*\]: |: (?=[IWEF]\d{4} ))"
)
# kubelet logs this only after the Memory Manager has started.
_STARTED = "Starting Kubelet Plugin Manager"
# With KEP-6232, this follows a logged difference that does not stop the Memory Manager.
_TOLERATED = "Tolerating a small NUMA node memory drift"
_PID = re.compile(r"\d\.\d+ +(\d+) \w+\.go:\d+\] ")
_VERSION = re.compile(r'kubeletVersion="?v1\.\d')

# Messages that print the recorded and the expected memory table.
_TABLES = (
    "Memory states for the NUMA node and resource are different",
    "NUMA node and resource had different memory states",
)
# The reason code and checkpoint field for each field name in the log.
_FIELDS = {
    "TotalMemSize": (Reason.TOTAL_DIFFERS, "total"),
    "SystemReserved": (Reason.SYSTEM_RESERVED_DIFFERS, "systemReserved"),
    "Allocatable": (Reason.ALLOCATABLE_DIFFERS, "allocatable"),
    "Free": (Reason.GROUP_FREE_DIFFERS, "free"),
    "Reserved": (Reason.GROUP_RESERVED_DIFFERS, "reserved"),
    "free": (Reason.GROUP_FREE_DIFFERS, "free"),
    "reserved": (Reason.GROUP_RESERVED_DIFFERS, "reserved"),
}
_STRUCTURE = (
    (r"Node states (are|were) different", Reason.NODE_SET_DIFFERS, "lengthNode"),
    (r"Node state (does not|didn't) have node ID", Reason.NODE_SET_DIFFERS, ""),
    (
        r"Node states? (number of assignments are different|had a different number of memory)",
        Reason.ASSIGNMENT_COUNT_DIFFERS,
        "assignment",
    ),
    (r"Node states (groups are different|had different groups)", Reason.CELLS_DIFFER, "stateNode"),
    (
        r"Node states? (had )?memory maps? (of|have) different",
        Reason.RESOURCE_SET_DIFFERS,
        "length",
    ),
    (r"Memory state (does not|didn't) have resource", Reason.RESOURCE_SET_DIFFERS, ""),
)
_EXCESS_RESERVATION = (
    r'Resource "([\w-]+)" has a reservation of (\d{1,20}) but capacity of (\d{1,20})'
)
_RESERVED_CGROUP = (
    r'Failed to enforce (Kube|System) Reserved (Compressible )?Cgroup Limits on "([^"]{0,200})"'
)
_BAD_GATE = (
    r"unrecognized feature gate: \w+"
    r"|cannot set feature gate \w+ to \w+, feature is locked to \w+"
)
_QUANTITY = re.compile(
    r"\{\{(\d{1,20}) 0\}[^{}]{0,9}(?:\{<nil>\}[^{}]{0,20})?\}"
)  # as Go prints it
_NAME = r"(?:\[memorymanager\] )?"  # often omitted from pasted messages
_NUMA_LIMIT = r"unsupported on machines with more than \d+ NUMA Nodes"
_FRACTION = "could not covert a variable of type Quantity to int64"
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
_ASSIGNMENT_ERRORS = (
    Reason.ASSIGNMENT_NUMA_MISSING,
    Reason.ASSIGNMENT_RESOURCE_MISSING,
    Reason.ASSIGNMENT_DOES_NOT_FIT,
)
# If a pattern has exactly one group, that group captures the message.
_ERRORS = (
    (r'(start cpu manager error: .{1,400}?)(?:, please drain|"?$)', Reason.CPU_MANAGER_FAILED),
    (_NUMA_LIMIT, Reason.CONFIG_INVALID),
    (r'the minimum value of "max-allowable-numa-nodes"[\w ]*', Reason.CONFIG_INVALID),
    (_FRACTION, Reason.RESERVED_MEMORY_MISMATCH),
    (r'initialize memory manager" err="(unknown policy: "[^"]*")', Reason.UNKNOWN_POLICY),
    # The final error names no manager. The CPU Manager would accept these two policies.
    (r'(?:^\W*|run [Kk]ubelet: )(unknown policy: "(?:static|none)")', Reason.UNKNOWN_POLICY),
    (_EXCESS_RESERVATION, Reason.CONFIG_INVALID),
    (_RESERVED_CGROUP + r'(?:: .{0,400}[^"\s])?', Reason.CONFIG_INVALID),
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
        _NAME + r"you should specify the system reserved memory",
        Reason.NO_SYSTEM_RESERVED_MEMORY,
    ),
    (
        # the CPU Manager writes its policies in lower case
        _NAME + r'configured policy "[A-Z]\w*" differs from state checkpoint policy "\w*"',
        Reason.POLICY_MISMATCH,
    ),
    (
        _NAME + r"machine state can not be empty when it has memory assignments",
        Reason.MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS,
    ),
    (
        _NAME + r"\(pod: [^()]*\)[^()]* NUMA that does not exist",
        Reason.ASSIGNMENT_NUMA_MISSING,
    ),
    (
        _NAME + r"\(pod: [^()]*\)[^()]* memory resource that does not exist",
        Reason.ASSIGNMENT_RESOURCE_MISSING,
    ),
    (
        _NAME + r"\(pod: [^()]*\)[^()]* does not fit the machine state",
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
# A fast filter for large logs: every relevant line contains one of these strings.
_RELEVANT = re.compile(
    "emory|onfig|gate|policy|reservation|checkpoint|Node |Nodes|numa-|cpu m|Quantity|v1[.]|-- "
    "|Cgroup Limits"
)
_UNEXPLAINED = (
    "the expected machine state is different from the real one",
    "Invalid state, please drain node",
)


@frozen(kw_only=True)
class LogDiagnosis:
    """The diagnosis of the last failed start in a kubelet log.

    Attributes:
        decision: The verdict that kubelet logged.
        advice: The cause. Its action is always to check the node.
        instruction: The likely remedy, in sentences.
        node: The node's name, or a phrase that stands for it.
        distribution: The distribution that the log shows.
    """

    decision: ValidationResult
    advice: Remedy
    instruction: str
    node: str
    distribution: Distribution = UPSTREAM


def is_kubelet_log(data: bytes) -> bool:
    """Return whether `data` is a kubelet log rather than a checkpoint."""
    text = data[:65536].decode("utf-8", "replace").replace('\\"', '"')
    if '"machineState"' in text:
        return False
    if any(pattern.search(text) for pattern in (_HEADER, _REJECTIONS, _FALLBACK)) or any(
        phrase in text
        for phrase in (*_TABLES, *_UNEXPLAINED, "[memorymanager]", "kubelet exited: ")
    ):
        return True
    return _parse_error(text) is not None


def shows_failed_start(text: str) -> bool:
    """Return whether the Memory Manager stopped kubelet during the last start in a log."""
    if not any(name in text for name in ("memorymanager", "memory manager", "memory_manager")):
        return False  # Most logs do not need to be parsed.
    try:
        explain_startup_log(text)
    except InputError:
        return False
    return True


def explain_startup_log(text: str, image: KernelImage | None = None) -> LogDiagnosis:
    """Explain why kubelet failed to start, using only its log.

    Source: the messages in kubelet's ``policy_static.go`` and ``memory_manager.go``.

    Args:
        text: kubelet's output, or any journalctl output format.
        image: The kernel image of the logged boot, if known.

    Returns:
        The verdict of the last failed start, its cause and the likely remedy.

    Raises:
        InputError: The last start has no known error, or the log covers several nodes.
    """
    require_type(text, str, "text")
    text, skipped_steps = skip_unrelated(text, _NOTICE_WORDS)
    failure = _find_failure(text, skipped_steps)
    if (failure.cause is None or _is_truncated(failure.cause)) and (
        unwrapped := _unwrap_lines(text)
    ) != text.strip():
        retry = _find_failure(unwrapped, skipped_steps)
        failure = retry._replace(line=failure.line) if retry.cause else failure
    cause, drifts, host, messages, earlier_cause, line = failure
    if cause is None:
        cause, line = _find_rejected_setting(text, messages)
    if cause is None:
        problem = f"the kubelet log {_describe_unrelated_log(text, messages)}"
        if earlier_cause is not None:
            problem += f". In this log, only an earlier start failed [{earlier_cause.reason}]"
        raise InputError(problem)
    is_config_error = isinstance(cause, ConfigRejection) and cause.reason not in _ASSIGNMENT_ERRORS
    decision = ValidationResult(
        verdict=Verdict.ERROR if is_config_error else Verdict.REJECTED,
        reason=cause.reason,
        cause=cause,
        log_line=line,
        drifts=tuple(drifts[node] for node in sorted(drifts)),
        skipped=(SkippedCheck("node-state", MissingInput.NUMA_TOPOLOGY),),
    )
    drift_bytes = decision.largest_drift_bytes or _drift_without_node(cause)
    node = host or "the affected node"
    advice = _advice(cause, drift_bytes, image, node)
    if is_crash_kernel_loss(decision.drifts, image):
        advice = _Recommendation(explain_drift(decision.drifts, image), _UPDATE_SIZES)
    return LogDiagnosis(
        decision=decision,
        advice=Remedy(action=Action.INVESTIGATE, explanation=advice.cause),
        instruction=advice.instruction,
        node=node,
        distribution=log_distribution(text),
    )


class _LoggedFailure(NamedTuple):
    cause: Difference | ConfigRejection | None
    drifts: Mapping[int, NodeDrift]
    host: str | None
    messages: Sequence[str]
    earlier_cause: Difference | ConfigRejection | None = None
    line: int | None = None


def _find_failure(text: str, skipped_steps: int) -> _LoggedFailure:
    """Find the cause of the last start that failed."""
    cause: Difference | ConfigRejection | None = None
    drifts: dict[int, NodeDrift] = {}
    cause_text = None
    lines = list(startup_lines(text))
    messages, host = _last_failures(lines, skipped_steps)
    last_start = _last_start(messages)
    if not any(map(_is_memory_failure, last_start)):
        return _LoggedFailure(None, {}, host, last_start, _last_cause(messages))
    # Each attempt names one random NUMA node, so earlier attempts of this boot add to the drifts.
    for line in filter(_RELEVANT.search, messages):
        if line.startswith(BOOT_MARKERS):
            drifts = {}
        line_cause = _parse_difference(line) or _parse_error(line)
        if line_cause:
            cause = line_cause
            cause_text = line
        if isinstance(line_cause, Difference) and (drift := _drift(line_cause)):
            drifts[drift.numa_node] = drift
    if cause is None or cause.reason is not Reason.TOTAL_DIFFERS:
        drifts = {}
    if isinstance(cause, ConfigRejection) and _last_cause(last_start) is None:
        cause = None  # the last start got further than the one that logged it
    number = max((number for number, line in lines if line == cause_text), default=None)
    return _LoggedFailure(cause, drifts, host, messages, line=number)


def _find_rejected_setting(
    text: str, messages: Sequence[str]
) -> tuple[ConfigRejection | None, int | None]:
    """Return the last start's fatal error and its line, if it is about a checked setting."""
    fatal = _last_match(_FATAL_ERROR, _last_start(messages))
    if not fatal or not re.search(_CHECKED_SETTING, error := redact_urls(fatal[1] or fatal[2])):
        return None, None
    numbers = (number for number, line in startup_lines(text) if line == fatal.string)
    return ConfigRejection(Reason.CONFIG_INVALID, error), max(numbers)


def _last_match(pattern: re.Pattern[str], messages: Sequence[str]) -> re.Match[str] | None:
    """Search kubelet's lines from the end. A journal has the lines of other programs, too."""
    kubelet_lines = [*filter(_HOST.search, messages)] or messages
    return next(filter(None, map(pattern.search, reversed(kubelet_lines))), None)


def _last_start(messages: Sequence[str]) -> Sequence[str]:
    """Return the lines of the last kubelet process."""
    first = 0
    last_pid = None
    has_exited = False
    for index, line in enumerate(messages):
        pid = _PID.search(line)
        is_fatal = _FATAL_ERROR.search(line) is not None
        is_new_process = pid is not None and last_pid not in (None, pid[1])
        if is_new_process or _VERSION.search(line) or (is_fatal and has_exited):
            first = index
            has_exited = False
        has_exited = has_exited or is_fatal
        last_pid = pid[1] if pid else last_pid
    return messages[first:]


def _is_success(line: str) -> bool:
    return _STARTED in line or _TOLERATED in line


def _is_memory_failure(line: str) -> bool:
    return any(phrase in line for phrase in _UNEXPLAINED) or _last_cause([line]) is not None


def _last_cause(messages: Sequence[str]) -> Difference | ConfigRejection | None:
    for line in filter(_RELEVANT.search, reversed(messages)):
        if cause := _parse_difference(line) or _parse_error(line):
            return cause
    return None


def _is_truncated(cause: Difference | ConfigRejection) -> bool:
    return cause.reason is Reason.TOTAL_DIFFERS and getattr(cause, "field", None) is None


def _unwrap_lines(text: str) -> str:
    """Rejoin wrapped lines, and undo HTML and CSV escaping."""
    lines = [line.removesuffix("\r") for _, line in numbered_lines(blank_quoted_objects(text))]
    # Joining or unescaping these lines could turn a pod's text into a message of its own.
    is_structured = is_in_json_string(text, 0) or is_cloud_logging_yaml(text)
    if is_structured or any(line.endswith("=<") or has_json(line) for line in lines):
        return text.strip()
    lines = [unescape(line).replace("\n", " ").replace('""', '"') for line in lines]
    widest = max(map(len, lines), default=0)
    pieces = []
    previous_length = 0
    for line in lines:
        starts_record = (
            _HEADER.search(line)
            or line.startswith(BOOT_MARKERS)
            or any(phrase in line for phrase in _TABLES)  # never join two memory tables
        )
        # Terminals wrap in the middle of a word; email clients wrap at spaces.
        in_word = previous_length == widest > _MAX_EMAIL_WIDTH
        if starts_record:
            pieces.append("\n")
        elif not in_word:
            pieces.append(" ")
        pieces.append(line)
        previous_length = len(line)
    return "".join(pieces).strip()


def _last_failures(
    lines: Sequence[tuple[int, str]], skipped_steps: int
) -> tuple[list[str], str | None]:
    """Return the messages since the last successful start, and the node name.

    Raises:
        InputError: The log covers several nodes.
    """
    messages = [line for _, line in lines]
    times = [time[0] for line in messages if (time := _TIME.search(line))]
    if forward_steps(times) + skipped_steps < 0:  # the newest first, as with journalctl -r
        messages.reverse()
    hosts = sorted({host[1] for line in messages if (host := _HOST.search(line))})
    if len(hosts) > 1:
        raise InputError(
            f"the file contains logs from {len(hosts)} kubelets ({', '.join(hosts[:4])}); pass "
            "the log of only one"
        )
    started = max(
        (number for number, line in enumerate(messages, 1) if _is_success(line)), default=0
    )
    return messages[started:], hosts[0] if hosts else None


def _describe_unrelated_log(text: str, messages: Sequence[str]) -> str:
    """Describe a log without a failed start. Raise MissingInputError for a rejected pod."""
    if any(phrase in line for line in messages for phrase in _UNEXPLAINED):
        return (
            "reports a machine state mismatch without details; include the preceding "
            "lines, or run memqos validate-checkpoint on the node"
        )
    if other := _last_match(_OTHER_FILE, messages):
        return f"ends with an error about another file: {other[1]}"
    if last := _last_match(_FATAL_ERROR, messages):
        return f"ends with an unrelated error: {last[1] or last[2]}"
    if rejected := _REJECTED_POD.search(text):
        problem = f"shows a running kubelet whose Memory Manager rejects a pod: {rejected[1]}"
        raise MissingInputError(MissingInput.POD_SIZE, f"the kubelet log {problem}")
    if rejected := _REJECTIONS.search(text):
        problem = f"shows a pod that was rejected with {rejected[0]}"
        raise MissingInputError(MissingInput.POD_SIZE, f"the kubelet log {problem}")
    migration = "kubelet logs it when it migrates a checkpoint from an older format"
    fallback = _FALLBACK.search(text)
    if successes := [line for _, line in startup_lines(text) if _is_success(line)]:
        outcome = "the last start succeeded"
        if _TOLERATED in successes[-1]:
            outcome = "the Memory Manager tolerated the drift"
        harmless = f'. "{fallback[0]}" is harmless, because {migration}' if fallback else ""
        return (
            f"shows that {outcome}, so there is no failure to explain{harmless}. "
            "To check the next start, run memqos validate-checkpoint on the node"
        )
    if fallback:
        return (
            f'shows no failed start. "{fallback[0]}" is harmless unless kubelet then exits with '
            f"another error; {migration}"
        )
    if re.search("(?m)\\S[>\N{HORIZONTAL ELLIPSIS}]$", text):
        return "has truncated lines; use 'journalctl -u kubelet -n 5000 --no-pager'"
    if has_json_fragment(text):
        return "has incomplete JSON records, which memqos cannot read; pass the unfiltered log"
    return "contains no Memory Manager error"


def _drift(difference: Difference) -> NodeDrift | None:
    recorded = difference.recorded
    current = difference.expected
    if (
        difference.reason is not Reason.TOTAL_DIFFERS
        or difference.resource not in (None, MEMORY)
        or difference.node is None
    ):
        return None
    if not isinstance(recorded, int) or not isinstance(current, int):
        return None
    return NodeDrift(difference.node, current - recorded, recorded)


def _drift_without_node(cause: Difference | ConfigRejection) -> int | None:
    """Parse the drift from a kubelet 1.37 message, which omits the NUMA node and resource.

    Return None if the drift is a multiple of the hugepage size, because the cause could then be a
    changed hugepage count.
    """
    if not isinstance(cause, Difference) or (cause.node, cause.resource) != (None, None):
        return None
    drift = _drift(evolve(cause, node=0))
    return drift.drift_bytes if drift and drift.drift_bytes % _MIN_HUGEPAGE_BYTES else None


def _parse_difference(line: str) -> Difference | None:
    pairs = {key: value.strip('"') for key, value in _PAIR.findall(line)}
    node = _integer(pairs.get("node", pairs.get("nodeID", "")))
    resource = pairs.get("resource")
    if any(phrase in line for phrase in _TABLES):
        old, new = (_parse_table(pairs.get(f"memoryState{number}", "")) for number in (1, 2))
        name = pairs.get("field") or next(
            (name for name in _FIELDS if name in new and old.get(name) != new[name]), ""
        )
        reason, field = _FIELDS.get(name, (Reason.TOTAL_DIFFERS, None))
        before = _integer(pairs.get(f"{name}1", "")) or old.get(name)
        now = _integer(pairs.get(f"{name}2", "")) or new.get(name)
        if reason is Reason.TOTAL_DIFFERS and ((before or 0) % 1024 or (now or 0) % 1024):
            field = before = now = None  # MemTotal is in KiB, so the number is truncated
        return Difference(
            reason=reason,
            field=field,
            node=node,
            resource=resource,
            recorded=before,
            expected=now,
        )
    for pattern, reason, name in _STRUCTURE:
        if re.search(pattern, line):
            values = [value for key, value in pairs.items() if name and key.startswith(name)]
            recorded, expected = ([*map(_parse_number_or_list, values), None, None])[:2]
            return Difference(
                reason=reason, node=node, resource=resource, recorded=recorded, expected=expected
            )
    return None


def _parse_table(text: str) -> dict[str, int]:
    """Parse a memory table that is printed as a Go struct or as JSON."""
    json_names = {field: name for name, (_, field) in _FIELDS.items() if name[0].isupper()}
    return {
        json_names.get(name, name): parse_int(size)
        for name, size in re.findall(r'\b(\w+)"?:(\d{1,20})(?!\d|>)', text)
    }


def _integer(text: str) -> int | None:
    return parse_int(text) if re.fullmatch(r"[0-9]{1,20}", text) else None


def _parse_number_or_list(text: str) -> object:
    numbers = [parse_int(number) for number in re.findall(r"\d{1,20}", text)]
    if text.startswith("["):
        return numbers
    return numbers[0] if numbers else None


def _parse_error(line: str) -> ConfigRejection | None:
    line = redact_urls(_QUANTITY.sub(r"\1", line))
    for pattern, reason in _ERRORS:
        if match := re.search(pattern, line):
            return ConfigRejection(reason, match[1] if match.re.groups == 1 else match[0])
    return None


class _Recommendation(NamedTuple):
    """The cause of a logged failure as a clause, if the error needs one, and what to do."""

    cause: str
    instruction: str


_CAUSES = {
    "start cpu manager": _Recommendation(
        "the CPU Manager rejects cpu_manager_state",
        "You probably need to restore the earlier CPU settings, or to replace that checkpoint.",
    ),
    _NUMA_LIMIT: _Recommendation(
        "the machine has more NUMA nodes than max-allowable-numa-nodes allows",
        "You probably need to raise that option in topologyManagerPolicyOptions.",
    ),
    _UNNAMED_VALUE: _Recommendation(
        "kubelet cannot parse a value, and does not name its setting",
        "You probably need to correct an eviction threshold, grace period or minimum reclaim.",
    ),
    _FRACTION: _Recommendation(
        "reservedMemory has a quantity that is not written as a whole number, such as 1.5Gi",
        "You probably need to write it in a smaller unit, such as 1536Mi.",
    ),
}
_NO_CAUSE = _Recommendation(
    "the log does not show the cause",
    "You probably need to undo a recent change, or else to update or replace the checkpoint.",
)
_UPDATE_SIZES = "You probably need to update the sizes in the checkpoint."


def _advice(
    cause: Difference | ConfigRejection,
    drift_bytes: int | None,
    image: KernelImage | None,
    node: str,
) -> _Recommendation:
    """Recommend a fix for the startup failure that kubelet logged.

    `drift_bytes` is the largest change in the memory of any NUMA node, or None if it is unknown.
    """
    if cause.reason is Reason.MEMORY_MANAGER_FAILED:
        return _Recommendation(
            "memqos does not know this error", "Correct the problem that kubelet reports."
        )
    if isinstance(cause, ConfigRejection):
        for pattern, recommendation in _CAUSES.items():
            if re.match(pattern, cause.message):
                return recommendation
        if enforced := re.match(_RESERVED_CGROUP, cause.message):
            return _reserved_cgroup_advice(enforced)
        return _config_advice(cause, node)
    if _is_truncated(cause):
        return _Recommendation(
            "the log line is truncated, so it does not show the cause",
            "Save the log again with 'journalctl -u kubelet -n 5000 --no-pager'.",
        )
    if cause.reason is not Reason.TOTAL_DIFFERS or drift_bytes is None:
        return _NO_CAUSE
    if too_large := explain_large_drift(drift_bytes, image):
        problem, checks = too_large
        return _Recommendation(problem, f"{checks}.")
    tolerance = image.tolerance_bytes if image else None
    change = f"the change of {format_change(drift_bytes)}"
    text = f"the kernel loads at a random address on each boot (KASLR), which may explain {change}"
    if abs(drift_bytes) <= BOOT_NOISE_BYTES:
        text = f"{change} is normal variation between boots"
    elif tolerance and abs(drift_bytes) > tolerance - KernelImage.GRACE_BYTES + BOOT_NOISE_BYTES:
        text = f"{change} exceeds the size of the kernel image, and its cause is unknown"
    return _Recommendation(text, _UPDATE_SIZES)


def _reserved_cgroup_advice(error: re.Match[str]) -> _Recommendation:
    """Source: ``enforceNodeAllocatableCgroups`` in kubelet's node_container_manager_linux.go."""
    kind, cgroup = error[1].lower(), error[3]
    key = f"{kind}-reserved{'-compressible' if error[2] else ''}"
    if "unable to set memory limit" in error.string:  # only with cgroup v1
        reason = f"That cgroup already uses more memory than {kind}Reserved"
        condition = f"{kind}Reserved is above the peak usage of {cgroup}"
    else:
        reason = "kubelet neither creates that cgroup nor enables its controllers"
        condition = f"{cgroup} exists with all of its controllers before kubelet starts"
    return _Recommendation(
        f"enforceNodeAllocatable has {key}, but kubelet could not limit the cgroup {cgroup} in "
        f"{kind}ReservedCgroup. {reason}",
        f"You probably need to remove {key} from enforceNodeAllocatable. To keep the limit "
        f"instead, make sure that {condition}.",
    )


def _config_advice(cause: ConfigRejection, node: str) -> _Recommendation:
    if cause.reason is Reason.UNKNOWN_POLICY:
        names = [
            name for name in ("Static", "None") if f'"{name.lower()}"' in cause.message.lower()
        ]
        if names:
            return _Recommendation(
                "the policy name is case-sensitive",
                f"You probably need to set memoryManagerPolicy to {names[0]}.",
            )
    excess = re.match(_EXCESS_RESERVATION, cause.message)
    if excess and excess[1] == MEMORY:
        reserved, capacity = (format_bytes(parse_int(excess[n])) for n in (2, 3))
        return _Recommendation(
            f"systemReserved, kubeReserved and evictionHard reserve {reserved}, but {node} "
            f"has {capacity}",
            "You probably need to reserve less memory.",
        )
    if policies := re.search(r'policy "(\w+)" differs from .* policy "(\w+)"', cause.message):
        return _Recommendation(
            f"memoryManagerPolicy was changed from {policies[2]} to {policies[1]}",
            "You probably need to restore the old policy, which will keep the pinned memory.",
        )
    if "no such file or directory" in cause.message and "merge kubelet" not in cause.message:
        return _Recommendation(
            f"there is no kubelet configuration on {node}",
            "kubelet will keep restarting until 'kubeadm init' or 'kubeadm join' creates it.",
        )
    if gate := re.match(r"(?:unrecognized|cannot set) feature gate:? (\w+)", cause.message):
        return _Recommendation(
            "this kubelet version does not accept the setting",
            f"You probably need to remove {gate[1]} from featureGates and --feature-gates.",
        )
    if cause.reason is Reason.CONFIG_INVALID:
        return _Recommendation("", "You probably need to correct what the error describes.")
    if cause.reason in (Reason.NO_SYSTEM_RESERVED_MEMORY, Reason.RESERVED_MEMORY_UNKNOWN_NODE):
        return _Recommendation(
            "reservedMemory is missing or names the wrong NUMA nodes",
            "You probably need to reserve memory on the NUMA nodes that the machine has.",
        )
    sums = re.search(r'of type "([^"]*)" is not equal to the value "([^"]*)"', cause.message)
    if sums is None:
        return _NO_CAUSE
    resource, required = sums.groups()
    if resource == MEMORY:
        # The log shows neither the NUMA nodes nor the checkpoint, and both decide the fix.
        return _Recommendation(
            f"reservedMemory must add up to {required}, the sum of systemReserved, kubeReserved "
            "and the hard eviction threshold. The threshold is 100Mi by default",
            "You probably need to make the totals match.",
        )
    return _Recommendation(
        f"{resource} in reservedMemory must add up to {required}, the total in systemReserved "
        "and kubeReserved",
        "You probably need to make the totals match. Before kubelet "
        f"1.{first_kubelet(Feature.RESERVED_HUGEPAGES)}, remove {resource} instead.",
    )
