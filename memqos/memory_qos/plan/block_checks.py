"""Check one block of requests and limits."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.quantity import parse_exact_quantity
from memqos.base.wording import sentence
from memqos.core.calculator import request_protection
from memqos.errors import QuantityError
from memqos.manifests.admission import limit_range_violation
from memqos.manifests.amounts import LIMIT_RANGE_KEYS, SIDES, ResourcesBlock, intended_side
from memqos.manifests.pod import Container, ContainerRole, Pod, Resources, to_bytes
from memqos.manifests.resolve import REQUEST_WITHIN_LIMIT
from memqos.manifests.workload import Workload, accepting_annotation
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.min_advice import FILE_CACHE_KILL, node_wide_fix
from memqos.memory_qos.plan.pod_edits import with_rejection
from memqos.memory_qos.plan.unit_checks import (
    CORRECT_UNIT,
    USE_MEBIBYTES,
    implausible_limit,
    implausible_request,
    in_mebibytes,
)
from memqos.reporting.advice import Edit, Step, fix
from memqos.reporting.findings import Evidence, Finding, Location, Rule, Severity
from memqos.reporting.rules.manifests import (
    INVALID_EMBEDDED_YAML,
    INVALID_WORKLOAD,
    UNKNOWN_RESOURCES_FIELD,
)
from memqos.reporting.rules.memory_qos import LIMIT_FAR_ABOVE_REQUEST, MIN_EQUALS_MAX


REQUEST, LIMIT, _MAX = ((side, "memory") for side in (*SIDES, "max"))
_POD_RESOURCES = re.compile(r"spec\.(?:(containers|initContainers)\[\d+\]\.)?resources$")


class Problem(NamedTuple):
    """A finding about a block. `conflict` has a request and its limit, if it compares them."""

    stated: ResourcesBlock
    finding: Finding
    conflict: tuple[tuple[str, str], ...] = ()

    @property
    def key(self) -> object:
        """What stays the same when the amount is rendered into another object."""
        return self.finding.code, self.finding.message, self.finding.evidence.get("actual")

    @property
    def needs_plan(self) -> bool:
        """Whether it depends on the QoS class of a workload, which only the plan can tell."""
        return self.stated.is_workload and self.finding.rule is MIN_EQUALS_MAX


def check_block(stated: ResourcesBlock, plan: Plan) -> Iterator[Problem]:
    """Check the amounts of a block."""
    if stated.error:
        reason = sentence(stated.error.message)
        message = f"memqos did not check the requests and limits in this string. {reason}"
        finding = _finding(stated, stated.field, stated.error.line, INVALID_EMBEDDED_YAML, message)
        yield Problem(stated, finding)
        return
    nanos, invalid = _parse_amounts(stated)
    mistakes = dict(_unit_mistakes(stated, nanos, plan))
    yield from (Problem(stated, finding) for finding in (*invalid, *mistakes.values()))
    tiny = {
        key for key, finding in mistakes.items() if finding.rule is not LIMIT_FAR_ABOVE_REQUEST
    }
    for name in ("memory", "cpu"):
        request, limit = ("requests", name), ("limits", name)
        if 0 < nanos.get(limit, 0) < nanos.get(request, 0):
            texts = amount_texts(stated)
            message = (
                f"The request of {texts[request]} is more than the {name} limit of {texts[limit]}."
            )
            finding = amount_finding(
                stated, request, INVALID_WORKLOAD, message, advice=REQUEST_WITHIN_LIMIT
            )
            if limit in tiny:  # The limit is the mistake.
                mistake = mistakes[limit]
                finding = evolve(finding, cause=mistake.cause, location=mistake.location)
            yield Problem(stated, finding, (request, limit))
    is_equal = 0 < nanos.get(LIMIT, 0) == nanos.get(REQUEST)
    if is_equal and not (tiny or stated.is_limit_range) and _sets_min(plan):
        message = (
            f"The memory request equals the limit. If the pod is Guaranteed, {FILE_CACHE_KILL}."
        )
        advice = evolve(
            fix("If the chart or operator allows it, set the memory request below the limit."),
            alternative=node_wide_fix(plan.config),
        )
        finding = amount_finding(stated, REQUEST, MIN_EQUALS_MAX, message, advice=advice)
        summary = "cached files can cause an OOM kill if a pod is Guaranteed"
        finding = evolve(finding, severity=Severity.INFO, summary=summary, predicate=None)
        yield Problem(stated, finding, (REQUEST, LIMIT))


def check_spelling(stated: ResourcesBlock) -> Iterator[Finding]:
    """Report the keys that resemble ``requests`` or ``limits``."""
    for key, line in stated.misspelled.items():
        message = f"The field {key} is unknown. Did you mean {intended_side(key)}?"
        finding = _finding(stated, _field(stated, key), line, UNKNOWN_RESOURCES_FIELD, message)
        # A chart or an operator can define such a key.
        yield finding if stated.is_in_pod_spec else evolve(finding, severity=Severity.WARNING)


def _parse_amounts(stated: ResourcesBlock) -> tuple[dict[tuple[str, str], int], list[Finding]]:
    """Return the valid amounts in 10^-9 units, and a finding for each of the others."""
    nanos, findings = {}, []
    for key, amount in stated.amounts.items():
        try:
            nanos[key] = _nanos(amount.text)
        except QuantityError as error:
            findings.append(amount_finding(stated, key, INVALID_WORKLOAD, sentence(error.message)))
    return nanos, findings


@lru_cache(maxsize=4096)
def _nanos(text: str) -> int:
    return parse_exact_quantity(text.strip(" ")).nanos


def _sets_min(plan: Plan) -> bool:
    """Return whether kubelet protects the request of a Guaranteed pod with memory.min."""
    config = plan.config
    if not (config.enabled and plan.cgroups and plan.node.cgroup_version == 2):
        return False
    files = request_protection(1, config.policy, QOSClass.GUARANTEED, config.minor_version)
    return "memory.min" in files


def _unit_mistakes(
    stated: ResourcesBlock, nanos: Mapping[tuple[str, str], int], plan: Plan
) -> Iterator[tuple[tuple[str, str], Finding]]:
    """Yield each memory amount that is too small or too large to be meant, with its finding."""
    page = plan.node.page_size
    request, limit, maximum = (to_bytes(nanos.get(key)) for key in (REQUEST, LIMIT, _MAX))
    corrections = _corrections(stated, nanos, plan)
    for key, found in (
        (REQUEST, implausible_request(request, limit, page)),
        (LIMIT, implausible_limit(request, limit, page)),
        (_MAX, implausible_limit(0, maximum, page)),
    ):
        if found is None:
            continue
        advice = found.advice
        if text := corrections.get(key[0]):
            edit = Edit(stated.subject, {_field(stated, *key): text})
            advice = fix(USE_MEBIBYTES, Step(edit=edit))
        wording = {"summary": found.summary, "predicate": found.predicate, "advice": advice}
        finding = amount_finding(stated, key, found.rule, found.message, **wording)
        yield key, evolve(finding, severity=found.severity)


def _corrections(
    stated: ResourcesBlock, nanos: Mapping[tuple[str, str], int], plan: Plan
) -> dict[str, str]:
    """Return the evident meaning of the memory amounts that are less than a page, by side."""
    texts = {
        key[0]: stated.amounts[key].text
        for key in (REQUEST, LIMIT, _MAX)
        if 0 < to_bytes(nanos.get(key)) < plan.node.page_size
    }
    return in_mebibytes(texts, {side: nanos.get((side, "memory")) for side in LIMIT_RANGE_KEYS})


def without_rejected_edit(problem: Problem, workload: Workload, plan: Plan) -> Problem:
    """Replace the edit of a unit with the reason, if a LimitRange rejects the corrected pod."""
    advice = problem.finding.advice
    if not (advice.edits and _POD_RESOURCES.search(problem.stated.field)):
        return problem
    pod = _with_corrected_units(workload.pod, workload.amounts, plan)
    if violation := limit_range_violation(pod):
        advice = with_rejection(fix(CORRECT_UNIT), advice.edits[0], violation)
    return problem._replace(finding=evolve(problem.finding, advice=advice))


def _with_corrected_units(pod: Pod, blocks: Iterable[ResourcesBlock], plan: Plan) -> Pod:
    """Apply the edits of all units. An invalid pod gets its containers from the blocks."""
    containers = {item.name: item for item in pod.containers}
    for block in blocks:
        if not (match := _POD_RESOURCES.search(block.field)):
            continue
        nanos, _ = _parse_amounts(block)
        for side, text in _corrections(block, nanos, plan).items():
            nanos[side, "memory"] = _nanos(text)
        requests, limits = (
            Resources(nanos.get((side, "cpu")), nanos.get((side, "memory"))) for side in SIDES
        )
        if not match[1]:
            pod = evolve(pod, requests=requests, limits=limits)
        elif name := block.container:
            role = ContainerRole.APP if match[1] == "containers" else ContainerRole.INIT
            container = containers.get(name, Container(name, role))
            containers[name] = evolve(container, requests=requests, limits=limits)
    return evolve(pod, containers=tuple(containers.values()))


def amount_texts(stated: ResourcesBlock) -> dict[tuple[str, str], str]:
    """Return the amounts of a block as they are written."""
    return {key: amount.text for key, amount in stated.amounts.items()}


def amount_finding(
    stated: ResourcesBlock, key: tuple[str, str], rule: Rule, message: str, **attributes: Any
) -> Finding:
    """Build a finding at the line of one amount."""
    amount = stated.amounts[key]
    finding = _finding(stated, _field(stated, *key), amount.line, rule, message, **attributes)
    evidence: Evidence = {**finding.evidence, "actual": amount.text}
    return evolve(
        finding, evidence=evidence, cause=(stated.subject, f"{amount.anchor}:{amount.line}")
    )


def _finding(
    stated: ResourcesBlock,
    field: str,
    line: int | None,
    rule: Rule,
    message: str,
    **attributes: Any,
) -> Finding:
    finding = Finding(
        rule=rule,
        message=message,
        pod=stated.subject,
        container=(stated.is_workload and stated.container) or stated.field or None,
        location=Location(stated.source, line),
        evidence={"field": field},
        cause=(stated.subject, f"{field}:{line}"),  # A file can have several documents.
        **attributes,
    )
    if rule is INVALID_WORKLOAD:  # The subject can be a file, which the API server never sees.
        return evolve(finding, predicate="has an invalid request or limit")
    if stated.owner is None:
        return finding
    annotation = accepting_annotation(rule.code)
    return evolve(finding, advice=evolve(finding.advice, annotation=annotation))


def _field(stated: ResourcesBlock, *keys: str) -> str:
    if stated.is_limit_range:
        keys = (LIMIT_RANGE_KEYS[keys[0]], *keys[1:])
    return ".".join([stated.field, *keys[stated.implied_keys :]]).removeprefix(".")
