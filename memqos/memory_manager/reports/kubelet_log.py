"""Diagnose a failed start of kubelet from its log alone.

systemd restarts a failing kubelet, so a log has many *starts*, and only the last one decides. The
*cause* of its failure is either a `Difference` between the checkpoint and the machine, or an error
message (`ConfigRejection`). *Drift* is the change in a NUMA node's size since the checkpoint.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from attrs import frozen

from memqos.base.arguments import require_type
from memqos.base.distributions import UPSTREAM, Distribution
from memqos.core.iomem import KernelImage
from memqos.errors import InputError, redact_urls
from memqos.memory_manager.log_parsing.patterns import BOOT_MARKERS, log_distribution
from memqos.memory_manager.log_parsing.starts import (
    FATAL_ERROR,
    last_failures,
    last_match,
    lines_of_last_start,
)
from memqos.memory_manager.log_parsing.startup_lines import startup_lines
from memqos.memory_manager.log_parsing.unrelated_lines import skip_unrelated
from memqos.memory_manager.log_parsing.wrapped_lines import (
    RECORD_HEADER,
    TABLE_MESSAGES,
    unwrap_lines,
)
from memqos.memory_manager.policy.result import NodeDrift, ValidationResult
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import ConfigRejection, Reason, Verdict
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.reports.log_advice import UPDATE_SIZES, Recommendation, recommend
from memqos.memory_manager.reports.log_differences import (
    drift_without_node,
    is_truncated,
    node_drift,
    parse_difference,
)
from memqos.memory_manager.reports.log_errors import CHECKED_SETTING, parse_error
from memqos.memory_manager.reports.log_without_cause import (
    FORMAT_FALLBACK,
    MISMATCH_MESSAGES,
    NOTICE_WORDS,
    POD_REJECTION_REASON,
    describe_log_without_cause,
)
from memqos.memory_manager.startup.drift_cause import explain_drift, is_crash_kernel_loss
from memqos.reporting.advice import MissingInput, SkippedCheck


# A fast filter for large logs: every relevant line contains one of these strings.
_RELEVANT = re.compile(
    "emory|onfig|gate|policy|reservation|checkpoint|Node |Nodes|numa-|cpu m|Quantity|v1[.]|-- "
    "|Cgroup Limits"
)
_ASSIGNMENT_ERRORS = (
    Reason.ASSIGNMENT_NUMA_MISSING,
    Reason.ASSIGNMENT_RESOURCE_MISSING,
    Reason.ASSIGNMENT_DOES_NOT_FIT,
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


class _LoggedFailure(NamedTuple):
    cause: Difference | ConfigRejection | None
    drifts: Mapping[int, NodeDrift]
    host: str | None
    messages: Sequence[str]
    earlier_cause: Difference | ConfigRejection | None = None
    line: int | None = None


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
    text, skipped_steps = skip_unrelated(text, NOTICE_WORDS)
    failure = _find_failure(text, skipped_steps)
    if (failure.cause is None or is_truncated(failure.cause)) and (
        unwrapped := unwrap_lines(text)
    ) != text.strip():
        retry = _find_failure(unwrapped, skipped_steps)
        failure = retry._replace(line=failure.line) if retry.cause else failure
    cause, drifts, host, messages, earlier_cause, line = failure
    if cause is None:
        cause, line = _find_rejected_setting(text, messages)
    if cause is None:
        problem = f"the kubelet log {describe_log_without_cause(text, messages)}"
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
    drift_bytes = decision.largest_drift_bytes or drift_without_node(cause)
    node = host or "the affected node"
    advice = recommend(cause, drift_bytes, image, node)
    if is_crash_kernel_loss(decision.drifts, image):
        advice = Recommendation(explain_drift(decision.drifts, image), UPDATE_SIZES)
    return LogDiagnosis(
        decision=decision,
        advice=Remedy(action=Action.INVESTIGATE, explanation=advice.cause),
        instruction=advice.instruction,
        node=node,
        distribution=log_distribution(text),
    )


def shows_failed_start(text: str) -> bool:
    """Return whether the Memory Manager stopped kubelet during the last start in a log."""
    if not any(name in text for name in ("memorymanager", "memory manager", "memory_manager")):
        return False  # Most logs do not need to be parsed.
    try:
        explain_startup_log(text)
    except InputError:
        return False
    return True


def is_kubelet_log(data: bytes) -> bool:
    """Return whether `data` is a kubelet log rather than a checkpoint."""
    text = data[:65536].decode("utf-8", "replace").replace('\\"', '"')
    if '"machineState"' in text:
        return False
    if any(
        pattern.search(text) for pattern in (RECORD_HEADER, POD_REJECTION_REASON, FORMAT_FALLBACK)
    ) or any(
        phrase in text
        for phrase in (*TABLE_MESSAGES, *MISMATCH_MESSAGES, "[memorymanager]", "kubelet exited: ")
    ):
        return True
    return parse_error(text) is not None


def _find_failure(text: str, skipped_steps: int) -> _LoggedFailure:
    """Find the cause of the last start that failed."""
    cause: Difference | ConfigRejection | None = None
    drifts: dict[int, NodeDrift] = {}
    cause_text = None
    lines = list(startup_lines(text))
    messages, host = last_failures(lines, skipped_steps)
    last_start = lines_of_last_start(messages)
    if not any(map(_is_memory_failure, last_start)):
        return _LoggedFailure(None, {}, host, last_start, _last_cause(messages))
    # Each attempt names one random NUMA node, so earlier attempts of this boot add to the drifts.
    for line in filter(_RELEVANT.search, messages):
        if line.startswith(BOOT_MARKERS):
            drifts = {}
        line_cause = parse_difference(line) or parse_error(line)
        if line_cause:
            cause = line_cause
            cause_text = line
        if isinstance(line_cause, Difference) and (drift := node_drift(line_cause)):
            drifts[drift.numa_node] = drift
    if cause is None or cause.reason is not Reason.TOTAL_DIFFERS:
        drifts = {}
    if isinstance(cause, ConfigRejection) and _last_cause(last_start) is None:
        cause = None  # the last start got further than the one that logged it
    number = max((number for number, line in lines if line == cause_text), default=None)
    return _LoggedFailure(cause, drifts, host, messages, line=number)


def _is_memory_failure(line: str) -> bool:
    return any(phrase in line for phrase in MISMATCH_MESSAGES) or _last_cause([line]) is not None


def _last_cause(messages: Sequence[str]) -> Difference | ConfigRejection | None:
    for line in filter(_RELEVANT.search, reversed(messages)):
        if cause := parse_difference(line) or parse_error(line):
            return cause
    return None


def _find_rejected_setting(
    text: str, messages: Sequence[str]
) -> tuple[ConfigRejection | None, int | None]:
    """Return the last start's fatal error and its line, if it is about a checked setting."""
    fatal = last_match(FATAL_ERROR, lines_of_last_start(messages))
    if not fatal or not re.search(CHECKED_SETTING, error := redact_urls(fatal[1] or fatal[2])):
        return None, None
    numbers = (number for number, line in startup_lines(text) if line == fatal.string)
    return ConfigRejection(Reason.CONFIG_INVALID, error), max(numbers)
