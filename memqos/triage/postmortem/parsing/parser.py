"""Turn a log, or a list of Pods or Events, into OOM events."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from attrs import evolve, field, frozen

from memqos.base.distributions import TALOS, UPSTREAM, Distribution
from memqos.errors import InputError
from memqos.formats.log_envelope import PROBE_EVENT, RUNS_KUBELET, find_api_objects
from memqos.formats.quoted_objects import blank_quoted_objects
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.triage.postmortem.events import HandlerFailure, Killer, OOMEvent
from memqos.triage.postmortem.parsing.api_objects import (
    has_pod_history,
    is_api_object,
    parse_api_objects,
    quotes_kernel,
)
from memqos.triage.postmortem.parsing.kernel_log import KernelLogParser
from memqos.triage.postmortem.parsing.log_lines import KLOG_HEADER, LogLine
from memqos.triage.postmortem.parsing.log_period import (
    is_from_kernel,
    is_newest_first,
    kernel_starts,
    starts_at_boot,
)
from memqos.triage.postmortem.parsing.log_records import (
    document_messages,
    parse_records,
    text_messages,
)
from memqos.triage.postmortem.parsing.symptoms import (
    USE_KERNEL_LOG,
    reject_describe_output,
    reject_symptoms,
    unsupported_input_error,
)
from memqos.triage.postmortem.parsing.unrelated_lines import skip_unrelated
from memqos.triage.postmortem.parsing.userspace_log import UserspaceLogParser


# kubectl prints the items of a list before its kind, and the API server after it.
# A match is too long for the name of a process, which can have a line break.
_OBJECT_START = re.compile(
    r'(?m)^\{\s*(?:"apiVersion": ?"v1",\s*"items":'
    r'|(?:"apiVersion": ?"v1",\s*)?"kind": ?"(?:\w*List|Pod)",\s*")'
)
_TALOS_MESSAGE = re.compile(r"\[talos\] |(?:CPU: |Linux version ).{0,200}[0-9]-talos ")
_TALOS_CGROUP = re.compile(r"/(?:podruntime|system)(?:/|$)")
_KILL_PHRASE = re.compile(
    r"Kill(?:ed)? process [0-9]|invoked oom-killer|oom-kill:constraint|Sending SIGKILL to cgroup"
    r"|is evicted successfully"
)
# Unlike a search term that sudo or cron logs, a forwarded message continues after the phrase.
_FORWARDED_KILL = re.compile(
    r"Kill(?:ed)? process [0-9]+ \(|invoked oom-killer: |oom-kill:constraint=\w+,"
    r"|Sending SIGKILL to cgroup|manager: pod (?:\S+ )?is evicted successfully"
)
_PRESSURE_NOTICE = re.compile(
    r"HasInsufficientMemory|Failed to admit pod.{0,400}MemoryPressure"
    r"|(?:[Aa]ttempting|pod\(s\)) to reclaim\W+(?:resourceName\W+)?memory"
)
_USERSPACE_KILLER = re.compile(r"(?:kubelet|earlyoom|nohang|systemd-oomd|memqos)\b")


@frozen
class ParsedLog:
    """The OOM events in a log, and a count of the unrecognized lines that mention a kill."""

    events: tuple[OOMEvent, ...]
    unparsed_lines: int
    #: What an input without events could not have shown.
    skipped: tuple[SkippedCheck, ...] = ()
    failures: tuple[HandlerFailure, ...] = ()
    #: Whether kubelet reported that the node was low on memory.
    has_pressure: bool = False
    #: The hosts that the log's lines name.
    hosts: frozenset[str] = frozenset()
    #: The containers that exited with code 137 without a known cause. They are not OOM events.
    exits: tuple[OOMEvent, ...] = ()
    #: The timestamp of the first kernel message, by host. A time since boot is converted to
    #: seconds since the epoch if the log allows it.
    kernel_starts: Mapping[str, str] = field(factory=dict)
    #: The timestamps of kubelet's last message and of the last line, for each host whose log
    #: includes kubelet's. Either can be later, because logs can be concatenated.
    kubelet_ends: Mapping[str, tuple[str, str]] = field(factory=dict)
    #: The distribution that any of the lines shows.
    distribution: Distribution = UPSTREAM
    #: Whether the kernel's messages are those of a single boot, from its beginning.
    starts_at_boot: bool = False


def parse_log(text: str) -> ParsedLog:
    """Find the OOM events in a log of one or more nodes.

    Raises:
        InputError: The format is unsupported, or the input cannot show whether a kill occurred.
    """
    text = skip_unrelated(text)
    lines, objects, unread = _split_input(text)
    if is_newest_first(lines):
        lines.reverse()
    log = _parse_lines(lines)
    statuses = parse_api_objects(objects)
    log = evolve(
        log,
        events=(*(item for item in statuses if item.killer is not Killer.UNKNOWN), *log.events),
        exits=tuple(item for item in statuses if item.killer is Killer.UNKNOWN),
        unparsed_lines=log.unparsed_lines + _count_kill_phrases(unread),
        hosts=log.hosts | {item.node for item in statuses if item.action and item.node},
        has_pressure=bool(_PRESSURE_NOTICE.search(text)),
    )
    if log.events or log.failures:
        return log
    reject_describe_output(text)
    if log.unparsed_lines:
        raise InputError(f"the input mentions a kill in an unsupported format; {USE_KERNEL_LOG}")
    if not log.exits:
        reject_symptoms(text, lines)
    if log.kernel_starts:
        return log
    if any(map(_is_from_userspace_killer, lines)) or has_pod_history(objects) or log.exits:
        return evolve(log, skipped=(SkippedCheck("kernel-kills", MissingInput.KERNEL_LOG),))
    if log.has_pressure:
        raise InputError(f"the input reports memory pressure but no eviction; {USE_KERNEL_LOG}")
    raise unsupported_input_error(text)


def _split_input(text: str) -> tuple[list[LogLine], list[Any], list[object]]:
    """Return the log messages, the API objects, and the documents that contain neither."""
    lines: list[LogLine] = []
    objects: list[Any] = []
    unread = []
    for number, part in parse_records(text):
        if isinstance(part, str):
            if _OBJECT_START.search(part):
                raise InputError(
                    "the input has a JSON list or pod that is truncated or invalid; check that "
                    "the command that wrote it succeeded"
                )
            lines += text_messages(blank_quoted_objects(part), number or 1)
        elif messages := document_messages(part, number):
            lines += messages
            objects += filter(quotes_kernel, find_api_objects(part))
        elif is_api_object(part):
            objects.append(part)
        elif events := list(filter(quotes_kernel, find_api_objects(part))):
            objects += events
        else:
            unread.append(part)
    return lines, objects, unread


def _count_kill_phrases(documents: Sequence[object]) -> int:
    """Count the strings that mention a kill, at any depth."""
    count, pending = 0, list(documents)
    while pending:
        value = pending.pop()
        if isinstance(value, (dict, list)):
            pending += value.values() if isinstance(value, dict) else value
        elif isinstance(value, str) and _KILL_PHRASE.search(value):
            count += 1
    return count


def _parse_lines(lines: Sequence[LogLine]) -> ParsedLog:
    kernel: dict[str, KernelLogParser] = defaultdict(KernelLogParser)
    userspace: dict[str, UserspaceLogParser] = defaultdict(UserspaceLogParser)
    unread = []
    in_value = False
    for position, line in enumerate(lines):
        # klog indents the further lines of a value, each of which can get its own timestamp.
        is_indented = line.text.startswith("\t")
        if line.has_prefix and not is_indented:
            in_value = line.text.endswith("=<")
        if kernel[line.node].feed(line, position) or userspace[line.node].feed(line, position):
            continue
        # kubelet quotes what pods print. In any other line, the kill may be real.
        is_from_kubelet = (in_value and is_indented) or RUNS_KUBELET.search(line.program)
        if not is_from_kubelet and _mentions_kill(line):
            unread.append(line)
    events = [event for parser in kernel.values() for event in parser.events()]
    events += [event for parser in userspace.values() for event in parser.events()]
    events.sort(key=lambda event: event.position)
    talos_nodes = {
        line.node
        for line in lines
        if line.is_talos or (not line.program.endswith("]") and _TALOS_MESSAGE.match(line.text))
    }
    talos_nodes.update(event.node for event in events if _TALOS_CGROUP.match(event.cgroup))
    located = (
        evolve(
            event,
            line=lines[event.position].number,
            distribution=TALOS if event.node in talos_nodes else UPSTREAM,
        )
        for event in events
    )
    failures = (failure for parser in userspace.values() for failure in parser.failures)
    ends = {line.node: line.when for line in lines}
    kernel_lines = list(filter(is_from_kernel, lines))
    return ParsedLog(
        tuple(located),
        # Next to a kill that was read, another program probably only repeats it.
        sum(line.may_be_kernel or not events for line in unread),
        failures=tuple(failures),
        hosts=frozenset(filter(None, kernel)),
        kernel_starts=kernel_starts(kernel_lines),
        kubelet_ends={
            line.node: (line.when, ends[line.node])
            for line in lines
            if line.program.startswith("kubelet")
        },
        distribution=TALOS if talos_nodes else UPSTREAM,
        starts_at_boot=starts_at_boot(kernel_lines),
    )


def _mentions_kill(line: LogLine) -> bool:
    if line.may_be_kernel:
        return bool(_KILL_PHRASE.search(line.text))
    # The journal can attribute kubelet's message about a probe to the script that started it.
    return bool(_FORWARDED_KILL.search(line.text)) and not PROBE_EVENT.search(line.text)


def _is_from_userspace_killer(line: LogLine) -> bool:
    return bool(
        _USERSPACE_KILLER.match(line.program)
        or (KLOG_HEADER.match(line.text) and line.may_be_kubelet)
        or line.text.startswith("[talos] ")
    )
