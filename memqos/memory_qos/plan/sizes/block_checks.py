"""Find the mistakes that a ``resources`` block shows by itself, without the rest of its pod.

A *block* holds requests and limits in a pod spec, a Helm values file, a patch or a LimitRange.
Each of its quantities is an *amount*, and is on one *side*: ``requests``, ``limits`` or a
LimitRange's ``min`` or ``max``. Parsed amounts are in *nanos*, 10^-9 of a byte or CPU, to keep
them exact.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import pairwise

from attrs import evolve, frozen

from memqos.base.qos import QOSClass
from memqos.base.quantity import parse_exact_quantity
from memqos.base.wording import sentence
from memqos.errors import InputError, QuantityError
from memqos.manifests.admission.api_server import limit_range_violation
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.documents.wrong_keys import SIDES, Mistake, WrongKey
from memqos.manifests.gitops import DEPLOYER_NAMES
from memqos.manifests.pods.amounts import (
    LIMIT,
    LIMIT_RANGE_KEYS,
    REQUEST,
    AmountKey,
    ResourcesBlock,
)
from memqos.manifests.pods.pod import Container, ContainerRole, Pod, Resources, to_bytes
from memqos.manifests.pods.workload import Workload, accepting_annotation
from memqos.manifests.resolve import REQUEST_WITHIN_LIMIT
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.sizes.min_advice import FILE_CACHE_KILL, node_wide_fix
from memqos.memory_qos.plan.sizes.pod_edits import with_rejection
from memqos.memory_qos.plan.sizes.unit_checks import (
    CORRECT_UNIT,
    USE_MEBIBYTES,
    implausible_limit,
    implausible_request,
    in_mebibytes,
    with_unit_in_doubt,
)
from memqos.reporting.advice import Advice, Edit, Step, fix
from memqos.reporting.findings import Evidence, Finding, Location
from memqos.reporting.resize import LOWER_REQUEST
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules.manifests import (
    INVALID_EMBEDDED_YAML,
    INVALID_WORKLOAD,
    UNKNOWN_RESOURCES_FIELD,
)
from memqos.reporting.rules.memory_qos import LIMIT_FAR_ABOVE_REQUEST, MIN_EQUALS_MAX


_MAX = ("max", "memory")
# Matches "spec.template.spec.containers[0].resources", and the pod-level "spec.resources".
_POD_RESOURCES = re.compile(r"spec\.(?:(?P<list>containers|initContainers)\[\d+\]\.)?resources$")
# The message and the fix for each kind of `WrongKey`, whose fields fill them in.
_MISSPELLING = ("The field {name} is unknown. Did you mean {related}?", "Correct the field's name")
_WRONG_KEY_TEXTS = {
    Mistake.MISSPELLED: _MISSPELLING,
    Mistake.MISSPELLED_MEMORY: _MISSPELLING,
    Mistake.BESIDE_RESOURCES: (
        "The {name} are not under the resources field, so they probably have no effect.",
        "Indent {name} under resources",
    ),
    Mistake.BESIDE_SIDE: (
        "The memory field is beside {related} instead of under it, so it probably has no effect.",
        "Indent each quantity in this resources block under requests or limits",
    ),
    Mistake.UNDER_SIDE: (
        "The {name} are under {related}, where they are not valid.",
        "Move {name} directly under resources",
    ),
    Mistake.UNDER_OTHER_FIELD: (
        "These requests and limits are under {related}, so no container gets them.",
        "Move them to the container's own resources field",
    ),
}


@frozen(eq=False)
class BlockProblem:
    """A finding, and the block that it is about. It is compared and hashed by identity."""

    block: ResourcesBlock
    finding: Finding
    compared_keys: tuple[AmountKey, ...] = ()  # the request and limit, if it is about both

    @property
    def signature(self) -> Hashable:
        """What a problem in a source file shares with its copy in a rendered object."""
        return self.finding.message, self.finding.evidence.get("actual")

    @property
    def depends_on_qos_class(self) -> bool:
        """Whether it holds only for some QoS classes, so the workload's plan must confirm it."""
        return self.block.is_workload and self.finding.rule is MIN_EQUALS_MAX


def check_blocks(
    blocks: Iterable[ResourcesBlock], plan: Plan, *, checks_spelling: bool
) -> Iterator[BlockProblem]:
    """Yield the problems of each block. `plan` supplies the page size and kubelet's settings."""
    for block in blocks:
        if block.error:
            yield _unparsable_string(block, block.error)
        else:
            yield from _check_amounts(block, plan)
        if checks_spelling:
            yield from (
                BlockProblem(block, _wrong_key_finding(block, key)) for key in block.wrong_keys
            )


def _check_amounts(block: ResourcesBlock, plan: Plan) -> Iterator[BlockProblem]:
    nanos, invalid = _parse_amounts(block)
    wrong_units = _check_units(block, nanos, plan.node.page_size)
    for finding in (*invalid, *wrong_units.values()):
        yield BlockProblem(block, finding)

    too_small = {
        key: finding
        for key, finding in wrong_units.items()
        if finding.rule is not LIMIT_FAR_ABOVE_REQUEST
    }
    for lower, upper in _out_of_order(block, nanos):
        finding = _above_bound(block, lower, upper)
        if tiny_bound := too_small.get(upper):
            # The bound's unit is the real mistake. A shared cause merges the two findings.
            finding = evolve(finding, cause=tiny_bound.cause, location=tiny_bound.location)
        yield BlockProblem(block, finding, (lower, upper))

    if too_small or block.is_limit_range:
        return
    requests_whole_limit = 0 < nanos.get(LIMIT, 0) == nanos.get(REQUEST)
    if requests_whole_limit and _sets_memory_min(plan):
        yield BlockProblem(block, _request_equals_limit(block, plan), (REQUEST, LIMIT))


def _out_of_order(
    block: ResourcesBlock, nanos: Mapping[AmountKey, int]
) -> Iterator[tuple[AmountKey, AmountKey]]:
    """Yield each amount that exceeds the next of min, request, limit and max, with that one."""
    for resource in ("memory", "cpu"):
        if resource in block.replaced_resources:
            continue
        keys = [(side, resource) for side in LIMIT_RANGE_KEYS if nanos.get((side, resource))]
        for lower, upper in pairwise(keys):
            may_differ_in_unit = any(block.amounts[key].may_get_unit for key in (lower, upper))
            if 0 < nanos[upper] < nanos[lower] and not may_differ_in_unit:
                yield lower, upper


def _parse_amounts(block: ResourcesBlock) -> tuple[dict[AmountKey, int], list[Finding]]:
    """Return the valid amounts in nanos, and a finding for each of the others."""
    nanos, findings = {}, []
    for key, amount in block.amounts.items():
        try:
            nanos[key] = _parse_nanos(amount.text)
        except QuantityError as error:
            message = sentence(error.message)
            if key[1] == "cpu":  # The parser's examples and corrections are sizes of memory.
                message = f"The cpu value {amount.text!r} is not a quantity such as 250m or 2."
            findings.append(amount_finding(block, key, INVALID_WORKLOAD, message))
    return nanos, findings


@lru_cache(maxsize=4096)
def _parse_nanos(text: str) -> int:
    return parse_exact_quantity(text.strip(" ")).nanos


def _sets_memory_min(plan: Plan) -> bool:
    """Return whether kubelet protects the request of a Guaranteed pod with memory.min."""
    if not (plan.cgroups and plan.node.cgroup_version == 2):
        return False
    return "memory.min" in plan.config.protection_files(QOSClass.GUARANTEED)


# Wrong units, and their correction


def _check_units(
    block: ResourcesBlock, nanos: Mapping[AmountKey, int], page_size: int
) -> dict[AmountKey, Finding]:
    """Return a finding for each memory amount that is too small or too large to be meant."""
    request, limit, maximum = (to_bytes(nanos.get(key)) for key in (REQUEST, LIMIT, _MAX))
    corrections = _unit_corrections(block, nanos, page_size)
    mistakes = {
        REQUEST: implausible_request(request, limit, page_size),
        LIMIT: implausible_limit(request, limit, page_size),
        _MAX: implausible_limit(0, maximum, page_size),
    }
    findings = {}
    for key, mistake in mistakes.items():
        if mistake is None:
            continue
        side, _ = key
        advice = mistake.advice
        if side in corrections:
            edit = Edit(block.subject, {block.amounts[key].field: corrections[side]})
            advice = fix(USE_MEBIBYTES, Step(edit=edit))
        finding = amount_finding(block, key, mistake.rule, mistake.message, advice)
        finding = evolve(
            finding,
            severity=mistake.severity,
            summary=mistake.summary,
            predicate=mistake.predicate,
        )
        findings[key] = with_unit_in_doubt(finding, block, block.amounts[key])
    return findings


def _unit_corrections(
    block: ResourcesBlock, nanos: Mapping[AmountKey, int], page_size: int
) -> dict[str, str]:
    """Return what was meant by memory amounts of less than a page, as in {"limits": "512Mi"}."""
    nanos_by_side = {key[0]: nanos.get(key) for key in (REQUEST, LIMIT, _MAX)}
    tiny_texts = {
        side: block.amounts[side, "memory"].text
        for side, size in nanos_by_side.items()
        if 0 < to_bytes(size) < page_size
    }
    return in_mebibytes(tiny_texts, nanos_by_side)


def without_rejected_edit(
    problem: BlockProblem, workload: Workload, page_size: int
) -> BlockProblem:
    """Withdraw the edit that corrects a unit, and say why, if a LimitRange rejects the result."""
    edits = problem.finding.advice.edits
    if not (edits and _POD_RESOURCES.search(problem.block.field)):
        return problem
    violation = limit_range_violation(_pod_with_corrected_units(workload, page_size))
    if not violation:
        return problem
    advice = with_rejection(fix(CORRECT_UNIT), edits[0], violation)
    return evolve(problem, finding=evolve(problem.finding, advice=advice))


def _pod_with_corrected_units(workload: Workload, page_size: int) -> Pod:
    """Return a workload's pod as it would be after the user has corrected all of its units."""
    pod = workload.pod
    containers = {container.name: container for container in pod.containers}
    for block in workload.amounts:
        if not (match := _POD_RESOURCES.search(block.field)):
            continue
        nanos, _ = _parse_amounts(block)
        for side, text in _unit_corrections(block, nanos, page_size).items():
            nanos[side, "memory"] = _parse_nanos(text)
        requests = Resources(nanos.get(("requests", "cpu")), nanos.get(REQUEST))
        limits = Resources(nanos.get(("limits", "cpu")), nanos.get(LIMIT))
        if match["list"] is None:
            pod = evolve(pod, requests=requests, limits=limits)
        elif name := block.container:
            # The pod of an invalid workload lacks its containers, so the blocks supply them.
            role = ContainerRole.APP if match["list"] == "containers" else ContainerRole.INIT
            container = containers.get(name, Container(name, role))
            containers[name] = evolve(container, requests=requests, limits=limits)
    return evolve(pod, containers=tuple(containers.values()))


# The wording and location of the findings


def _unparsable_string(block: ResourcesBlock, error: InputError) -> BlockProblem:
    reason = sentence(error.message)
    message = f"memqos did not check the requests and limits in this string. {reason}"
    return BlockProblem(
        block, _finding(block, block.field, error.line, INVALID_EMBEDDED_YAML, message)
    )


def _wrong_key_finding(block: ResourcesBlock, key: WrongKey) -> Finding:
    message, remedy = (text.format(**key._asdict()) for text in _WRONG_KEY_TEXTS[key.mistake])
    field = f"{block.field}{key.path}".removeprefix(".")
    is_stray = key.mistake is Mistake.UNDER_OTHER_FIELD
    if is_stray:
        block = evolve(block, container=None)  # The name beside it can be that of a port.
    rule = UNKNOWN_RESOURCES_FIELD
    if not block.is_in_built_in_workload:
        remedy += ", unless the chart or operator reads the field as it is"
    elif key.mistake in (Mistake.MISSPELLED_MEMORY, Mistake.UNDER_SIDE):
        rule = INVALID_WORKLOAD  # The API server rejects the key as the name of a resource.
    finding = _finding(block, field, key.line, rule, message, advice=fix(f"{remedy}."))
    # A stray block can be a leftover beside the container's own sizes.
    is_certain = block.is_in_built_in_workload and not is_stray
    return finding if is_certain else evolve(finding, severity=Severity.WARNING)


def _above_bound(block: ResourcesBlock, lower: AmountKey, upper: AmountKey) -> Finding:
    (lower_side, resource), (upper_side, _) = lower, upper
    size, bound = block.amounts[lower].text, block.amounts[upper].text
    if (lower_side, upper_side) == SIDES:
        message = f"The request of {size} is more than the {resource} limit of {bound}."
        return amount_finding(block, lower, INVALID_WORKLOAD, message, REQUEST_WITHIN_LIMIT)
    message = (
        f"The {resource} {LIMIT_RANGE_KEYS[lower_side]} of {size} is more than the "
        f"{LIMIT_RANGE_KEYS[upper_side]} of {bound}, so the API server rejects the LimitRange."
    )
    advice = fix("Keep min, defaultRequest, default and max in order, from smallest to largest.")
    return amount_finding(block, lower, INVALID_WORKLOAD, message, advice)


def _request_equals_limit(block: ResourcesBlock, plan: Plan) -> Finding:
    message = f"The memory request equals the limit. If the pod is Guaranteed, {FILE_CACHE_KILL}."
    advice = evolve(
        fix(
            "If the chart or operator allows it, set the memory request below the limit.",
            changes=[LOWER_REQUEST],
        ),
        alternative=node_wide_fix(plan.config),
    )
    return evolve(
        amount_finding(block, REQUEST, MIN_EQUALS_MAX, message, advice),
        severity=Severity.INFO,
        summary="cached files can cause an OOM kill if a pod is Guaranteed",
        predicate=None,
    )


def amount_finding(
    block: ResourcesBlock, key: AmountKey, rule: Rule, message: str, advice: Advice | None = None
) -> Finding:
    """Build a finding at the line of one amount. `advice` defaults to the rule's own fix."""
    amount = block.amounts[key]
    finding = _finding(block, amount.field, amount.line, rule, message, advice=advice)
    evidence: Evidence = {**finding.evidence, "actual": amount.text}
    # YAML aliases of an amount share its anchor, so their findings are merged.
    cause = (block.subject, f"{amount.anchor}:{amount.line}")
    return evolve(finding, evidence=evidence, cause=cause)


def _finding(
    block: ResourcesBlock,
    field: str,
    line: int | None,
    rule: Rule,
    message: str,
    *,
    advice: Advice | None = None,
) -> Finding:
    # Outside of a workload's container, the block's path takes the place of the container's name.
    container = block.container if block.is_workload else None
    finding = Finding(
        rule=rule,
        message=message,
        pod=block.subject,
        container=container or block.field or None,
        location=Location(block.source, line),
        evidence={"field": field},
        cause=(block.subject, f"{field}:{line}"),  # A file can have several documents.
    )
    advice = advice or finding.advice
    if rule is INVALID_WORKLOAD:
        # The rule's own wording names the API server, which never sees a values file.
        return evolve(finding, advice=advice, predicate="has an invalid request or limit")
    # Only a Kubernetes object can have an annotation. Once a release is rendered, the finding is
    # about its pod, which an annotation on the release or on its ConfigMap does not reach.
    if block.owner is not None and block.owner.kind not in (*DEPLOYER_NAMES, *DATA_KINDS):
        advice = evolve(advice, annotation=accepting_annotation(rule.code))
    return evolve(finding, advice=advice)
