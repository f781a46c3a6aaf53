"""Recognize a memory request or limit that has the wrong unit, and work out what was meant.

The API server accepts ``memory: 128``, which is 128 bytes, and ``128m``, which is less than one.
Sizes here are in bytes, and 0 is a request or limit that is not set. A *side* is ``requests`` or
``limits``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from attrs import evolve

from memqos.base.quantity import format_bytes, parse_exact_quantity
from memqos.base.wording import clause, counted
from memqos.manifests.pods.amounts import (
    HUGE_LIMIT_BYTES,
    RUNTIME_MINIMUM_BYTES,
    UNUSABLE_LIMIT_BYTES,
    RawQuantity,
    ResourcesBlock,
)
from memqos.manifests.pods.pod import Container, Pod, to_bytes
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.sizes.pod_edits import container_ref, resize
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding
from memqos.reporting.resize import CORRECT_SIZES
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


UNITS = "A plain number means bytes, and the suffix m means millibytes."
USE_MEBIBYTES = f"Use the unit Mi. {UNITS}"
CORRECT_UNIT = f"Write the size that you meant, with a unit such as Mi or Gi. {UNITS}"
_IF_CHART_ADDS_UNIT = (
    "If the chart adds the unit in its templates, keep the number, and accept this finding with "
    "a baseline or an ignore rule."
)
_TOO_SMALL_RULES = (rules.LIMIT_BELOW_PAGE, rules.LIMIT_TOO_SMALL, rules.REQUEST_BELOW_PAGE)
# The largest ratio of limit to request in 816 pairs from public repositories is 102.
_IMPLAUSIBLE_RATIO = 1000
# People request 1M or 1Mi on purpose, but nothing between that and 0.
_SMALLEST_REQUEST = 10**6
# A smaller plain number, such as 16, can as well mean Gi.
_SMALLEST_PLAIN_MIB = 100
# Matches "128" and "128m".
_PLAIN_OR_MILLI = re.compile(r"\+?(?P<number>[0-9.]+)(?P<milli>m?)")


def unit_findings(plan: Plan, pod: Pod, container: Container) -> Iterator[Finding]:
    """Report a container's memory limit and request if they seem to have the wrong unit.

    A pod that a cluster has already admitted is reported only for a size of less than a page.
    """
    page_size = plan.node.page_size
    request, limit = _sizes_to_check(pod, container, page_size)

    if finding := implausible_limit(request, limit, page_size):
        finding = evolve(finding, pod=pod.path, container=container.name)
        if limit < page_size:
            yield evolve(finding, advice=_use_mebibytes(pod, container))
            return  # That fix corrects the request too.
        if not pod.is_admitted:
            yield finding

    if finding := implausible_request(request, limit, page_size):
        finding = evolve(finding, pod=pod.path, container=container.name)
        if request < page_size:
            # A pod can run with such a request, and must not fail the check of a healthy cluster.
            severity = Severity.WARNING if pod.is_admitted else finding.severity
            yield evolve(finding, severity=severity, advice=_use_mebibytes(pod, container))
        elif not pod.is_admitted:
            yield finding


def _sizes_to_check(pod: Pod, container: Container, page_size: int) -> tuple[int, int]:
    """Return a container's request and limit, as if no LimitRange had filled in a wrong default.

    A wrong default is reported once, at the LimitRange, and not for each pod that inherits it.
    """
    request, limit = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    # The small sizes that the author wrote, by side. A pod from a cluster, which has a UID, does
    # not tell them apart from the defaults that the API server has filled in.
    written = {} if pod.uid else dict(container.small_amounts)
    for limit_range in pod.limit_ranges:
        if limit_range.type != "Container":
            continue
        default_request = to_bytes(limit_range.default_request.get("memory"))
        default_limit = to_bytes(limit_range.default.get("memory"))
        minimum = to_bytes(limit_range.minimum.get("memory"))

        inherits_limit = limit == default_limit and "limits" not in written
        if inherits_limit and implausible_limit(default_request, default_limit, page_size):
            limit = 0

        # A container that sets only a limit gets its request from that, not from the LimitRange.
        inherits_request = request == default_request and not written
        # Without other defaults, the API server uses the LimitRange's min as the request. No check
        # reports min, so such a request must still be reported for the pod.
        is_from_minimum = not default_limit and default_request == minimum
        if inherits_request and request < _SMALLEST_REQUEST and not is_from_minimum:
            request = 0
    return request, limit


def implausible_limit(request: int, limit: int, page_size: int) -> Finding | None:
    """Return a finding without a subject if a limit is too small or too large to be intended."""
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
    if not 0 < request < _SMALLEST_REQUEST:
        return None
    if request == limit or limit >= HUGE_LIMIT_BYTES:
        return None  # `implausible_limit` reports this limit as too small, or as far too large.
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


def lacks_unit(finding: Finding) -> bool:
    """Return whether a finding about a ``resources`` block calls a plain number too small."""
    if finding.rule not in _TOO_SMALL_RULES:
        return False
    match = _PLAIN_OR_MILLI.fullmatch(str(finding.evidence["actual"]).strip(" "))
    return match is not None and not match["milli"]


def with_unit_in_doubt(finding: Finding, block: ResourcesBlock, amount: RawQuantity) -> Finding:
    """Leave the result open for a finding about a plain number whose unit memqos cannot tell.

    Outside a pod spec, a request of 8192 is either 8Ki by mistake, or 8192Mi once a chart has
    added the unit. An error becomes such a doubt only if something suggests that the chart does.
    """
    if not lacks_unit(finding) or block.is_workload:
        return finding
    if amount.may_get_unit:
        return evolve(
            finding,
            severity=Severity.WARNING,
            leaves_open=True,
            message=f"memqos cannot tell whether the chart adds a unit to the number {amount.text}"
            ". Without one, the number means bytes, which is too little.",
            summary="a memory request or limit has no unit",
            predicate="has a memory request or limit without a unit",
        )
    # A limit of several million was meant as bytes, so the warning about that is no doubt.
    return evolve(finding, leaves_open=finding.rule is rules.REQUEST_BELOW_PAGE)


def unless_chart_adds_unit(advice: Advice) -> Advice:
    """Make the fix for a plain number in Helm values depend on the chart's templates.

    With ``memory: {{ .Values.limits.memory }}Mi``, the value 512Mi would render as 512MiMi.
    """
    return evolve(
        advice,
        explanation=f"{_IF_CHART_ADDS_UNIT} If it does not, {clause(advice.explanation)}.",
        condition="The chart does not add the unit in its templates.",
    )


def _use_mebibytes(pod: Pod, container: Container) -> Advice:
    """Build the fix for a size of less than a page. It edits only the evident mistakes."""
    if any(resources and resources.memory for resources in (pod.requests, pod.limits)):
        return fix(CORRECT_UNIT)  # The API server rejects a size above the pod-level values.
    nanos = {"requests": container.requests.memory, "limits": container.limits.memory}
    texts = dict(container.small_amounts)
    if "limits" in texts and nanos["requests"] == nanos["limits"]:
        texts = {"requests": texts["limits"], **texts}  # An omitted request equals the limit.
    corrected = in_mebibytes(texts, nanos)
    change = evolve(CORRECT_SIZES, container=container_ref(container))
    # Each size is a change of its own, so that the request is listed before the limit.
    changes = (
        evolve(change, new_request=corrected.get("requests")),
        evolve(change, new_limit=corrected.get("limits")),
    )
    corrects_all = bool(corrected) and len(corrected) == len(texts)
    return resize(pod, USE_MEBIBYTES if corrects_all else CORRECT_UNIT, *changes)


def in_mebibytes(texts: Mapping[str, str], nanos: Mapping[str, int | None]) -> dict[str, str]:
    """Correct the quantities whose meaning is evident: ``128m`` and ``128`` both mean 128Mi.

    Args:
        texts: The quantities that have a wrong unit, by side.
        nanos: The size of every side in 10^-9 bytes, or None if it is not set. The sides are in
            the order in which their sizes must not decrease, starting with the request.

    Returns:
        The corrected quantities by side. It is empty if they would break that order, as a
        request above the limit would.
    """
    corrected = {}
    new_nanos = dict(nanos)
    for side, text in texts.items():
        match = _PLAIN_OR_MILLI.fullmatch(text.strip(" "))
        if match and (match["milli"] or float(match["number"]) >= _SMALLEST_PLAIN_MIB):
            corrected[side] = f"{match['number']}Mi"
            new_nanos[side] = parse_exact_quantity(corrected[side]).nanos
    sizes = [size for size in new_nanos.values() if size is not None]
    return corrected if sizes == sorted(sizes) else {}
