"""Find memory requests and limits that have the wrong unit."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from attrs import evolve

from memqos.base.quantity import format_bytes, parse_exact_quantity
from memqos.base.wording import counted
from memqos.manifests.amounts import HUGE_LIMIT_BYTES, RUNTIME_MINIMUM_BYTES, UNUSABLE_LIMIT_BYTES
from memqos.manifests.pod import Container, Pod, to_bytes
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.pod_edits import edit_memory, memory_field
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules


_UNITS = "A plain number means bytes, and the suffix m means millibytes."
USE_MEBIBYTES = f"Use the unit Mi. {_UNITS}"
CORRECT_UNIT = f"Write the size that you meant, with a unit such as Mi or Gi. {_UNITS}"
# The largest ratio of limit to request in 816 pairs from public repositories is 102.
_IMPLAUSIBLE_RATIO = 1000
# People request 1M or 1Mi on purpose, but nothing between that and 0.
_SMALLEST_REQUEST = 10**6
# A smaller plain number, such as 16, can as well mean Gi.
_SMALLEST_PLAIN_MIB = 100


def unit_findings(plan: Plan, pod: Pod, container: Container) -> Iterator[Finding]:
    """Report a container's memory limit and request if they seem to have the wrong unit."""
    page = plan.node.page_size
    request, limit = _own_sizes(pod, container, page)
    is_new = pod.uid is None or pod.is_at_admission
    about_limit = implausible_limit(request, limit, page)
    # The fix for a limit of less than a page includes the request.
    about_request = None if 0 < limit < page else implausible_request(request, limit, page)
    for size, found in ((limit, about_limit), (request, about_request)):
        if found is None or not (is_new or size < page):
            continue
        # A pod can run with such a request, and must not fail the check of a healthy cluster.
        is_warning = not is_new and found is about_request
        yield evolve(
            found,
            severity=Severity.WARNING if is_warning else found.severity,
            pod=pod.path,
            container=container.name,
            advice=_use_mebibytes(pod, container) if size < page else found.advice,
        )


def _own_sizes(pod: Pod, container: Container, page_size: int) -> tuple[int, int]:
    """Return the request and limit in bytes, with 0 for a mistake that a LimitRange has made."""
    request, limit = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    # The text of a pod in a cluster includes its defaults.
    written = {} if pod.uid else dict(container.small_amounts)
    for item in (item for item in pod.limit_ranges if item.type == "Container"):
        default_request = to_bytes(item.default_request.get("memory"))
        default = to_bytes(item.default.get("memory"))
        is_wrong = implausible_limit(default_request, default, page_size)
        if limit == default and is_wrong and "limits" not in written:
            limit = 0
        # The default can also come from min, which has no check of its own.
        is_from_min = not default and default_request == to_bytes(item.minimum.get("memory"))
        if request == default_request < _SMALLEST_REQUEST and not (written or is_from_min):
            request = 0
    return request, limit


def implausible_limit(request: int, limit: int, page_size: int) -> Finding | None:
    """Return a finding without a subject if a limit is too small or too large to be intended.

    All sizes are in bytes.
    """
    if 0 < limit < page_size:
        return Finding(
            rule=rules.LIMIT_BELOW_PAGE,
            message=f"A memory limit of {counted(limit, 'byte')} is less than a page, so the "
            "container cannot start.",
            advice=fix(CORRECT_UNIT),
        )
    if page_size <= limit < RUNTIME_MINIMUM_BYTES:
        is_unusable = limit < UNUSABLE_LIMIT_BYTES
        severity, verb = (Severity.ERROR, "is") if is_unusable else (Severity.WARNING, "can be")
        problem = f"memory limit of {format_bytes(limit)} {verb} too small to start a container"
        return Finding(
            rule=rules.LIMIT_TOO_SMALL,
            severity=severity,
            message=f"A {problem}.",
            summary=f"a {problem}",
            predicate=f"has a memory limit that {verb} too small",
        )
    if limit >= HUGE_LIMIT_BYTES and page_size <= request <= limit // _IMPLAUSIBLE_RATIO:
        return Finding(
            rule=rules.LIMIT_FAR_ABOVE_REQUEST,
            message=f"A memory limit of {format_bytes(limit)} is at least {_IMPLAUSIBLE_RATIO:,} "
            "times the request. Did you write Gi instead of Mi?",
        )
    return None


def implausible_request(request: int, limit: int, page_size: int) -> Finding | None:
    """Like `implausible_limit`, for a request that is too small to be intended."""
    if 0 < request < page_size:
        return Finding(
            rule=rules.REQUEST_BELOW_PAGE,
            message=f"A memory request of {counted(request, 'byte')} is less than a page, so the "
            "scheduler reserves almost no memory for it.",
            advice=fix(CORRECT_UNIT),
        )
    is_about_limit = request == limit or limit >= HUGE_LIMIT_BYTES  # That has its own finding.
    if is_about_limit or not 0 < request < _SMALLEST_REQUEST:
        return None
    size = format_bytes(request)
    return Finding(
        rule=rules.REQUEST_BELOW_PAGE,
        severity=Severity.WARNING,
        message=f"A memory request of {size} probably has the wrong unit. The scheduler reserves "
        "almost no memory for it.",
        summary=f"a memory request is only {size}",
        predicate=f"requests only {size} of memory",
        advice=fix(CORRECT_UNIT),
    )


def _use_mebibytes(pod: Pod, container: Container) -> Advice:
    if any(resources and resources.memory for resources in (pod.requests, pod.limits)):
        return fix(CORRECT_UNIT)  # The API server rejects a size above the pod-level values.
    nanos = {"requests": container.requests.memory, "limits": container.limits.memory}
    texts = dict(container.small_amounts)
    if "limits" in texts and nanos["requests"] == nanos["limits"]:  # The limit is the default.
        texts = {"requests": texts["limits"], **texts}
    sizes = {
        memory_field(container, side): size for side, size in in_mebibytes(texts, nanos).items()
    }
    is_complete = sizes and len(sizes) == len(texts)
    return edit_memory(pod, USE_MEBIBYTES if is_complete else CORRECT_UNIT, sizes)


def in_mebibytes(texts: Mapping[str, str], nanos: Mapping[str, int | None]) -> dict[str, str]:
    """Correct the quantities whose meaning is evident: ``128m`` and ``128`` both mean 128Mi.

    Args:
        texts: The quantities that have a wrong unit, by side.
        nanos: The amount of every side, in the order in which they must not decrease.

    Returns:
        The corrected quantities by side. It is empty if they would break that order.
    """
    corrected = {}
    for side, text in texts.items():
        match = re.fullmatch(r"\+?([0-9.]+)(m?)", text.strip(" "))
        if match and (match[2] or float(match[1]) >= _SMALLEST_PLAIN_MIB):
            corrected[side] = f"{match[1]}Mi"
    results = {
        **nanos,
        **{side: parse_exact_quantity(text).nanos for side, text in corrected.items()},
    }
    sizes = [size for size in results.values() if size is not None]
    return corrected if sizes == sorted(sizes) else {}
