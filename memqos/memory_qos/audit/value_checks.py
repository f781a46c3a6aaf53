"""Compare actual cgroup values with the values that kubelet writes."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.qos import QOSClass, ReservationPolicy
from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.cgroup.drivers import Driver
from memqos.cgroup.values import parse_size
from memqos.manifests.pods.pod import qos_class
from memqos.memory_qos.advice import list_resets, with_reset
from memqos.memory_qos.audit.audited import (
    OOM_GROUP,
    PROTECTION,
    SIZES,
    AuditedCgroup,
    AuditedNode,
)
from memqos.memory_qos.audit.event_advice import raise_memory_high
from memqos.memory_qos.model import (
    BESTEFFORT,
    BURSTABLE,
    KERNEL_DEFAULTS,
    KUBE_RESERVED,
    KUBEPODS,
    SYSTEM_RESERVED,
)
from memqos.memory_qos.plan.node.values import page_floor
from memqos.memory_qos.plan.usage.readings import cgroup_usage
from memqos.memory_qos.updates import When, describe_event, update_event
from memqos.reporting.advice import Advice, Command, Step, fix, workaround
from memqos.reporting.findings import Evidence, Finding
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules import memory_qos as rules


#: The `Finding.cause` of all values that the configuration does not set. They are one problem.
LEFTOVERS = ("kubelet", "rollback")

_RESERVED = (SYSTEM_RESERVED, KUBE_RESERVED)
_MAX_TOTALS = 10_000  # Each finished pod can double the number of totals to try.


def value_findings(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Compare a cgroup's files with the values that kubelet writes."""
    if cgroup.desired is None:
        return
    if cgroup.actual is None:
        yield _missing_cgroup(cgroup)
        return
    for file in SIZES:
        if file in cgroup.unchecked:
            continue
        expected = cgroup.desired.get(file, KERNEL_DEFAULTS[file])
        rounded = page_floor(expected, node.plan.node.page_size)
        actual = cgroup.actual.get(file)
        if actual is None:
            if file in cgroup.desired:
                yield _missing_file(cgroup, file, expected)
        elif actual == rounded or _counts_finished_pods(cgroup, file, expected, node):
            continue
        elif rounded == KERNEL_DEFAULTS[file]:
            yield _stale_value(cgroup, file, actual, node)
        else:
            yield _wrong_value(cgroup, file, expected, actual, node)
    expected_group, actual_group = cgroup.desired.get(OOM_GROUP), cgroup.actual.get(OOM_GROUP)
    is_wrong = actual_group != expected_group and not _is_reset_by_systemd(cgroup, node)
    if expected_group and actual_group and is_wrong:
        yield _wrong_value(cgroup, OOM_GROUP, expected_group, actual_group, node)


def _counts_finished_pods(
    cgroup: AuditedCgroup, file: str, expected: str, node: AuditedNode
) -> bool:
    """Return whether a total still includes the requests of some pods that have ended.

    kubelet updates the totals once a minute. Source: observed after an eviction on kubelet 1.34.3.
    """
    if cgroup.role not in (KUBEPODS, BURSTABLE) or file not in PROTECTION:
        return False
    if file not in (cgroup.desired or {}) or cgroup.is_leftover(file, node.plan.config):
        return False  # kubelet does not keep a total in this file.
    # It is unknown which finished pods kubelet still counts, so try the subsets of their requests.
    # If 1Gi is expected and pods of 128Mi and 256Mi have ended, 1152Mi, 1280Mi and 1408Mi are all
    # accepted. The kernel rounds the total down to a whole page.
    actual = cgroup.sizes[file]
    rounds_to_actual = range(actual, actual + node.plan.node.page_size)
    totals = {parse_size(expected)}
    for request in _finished_requests(cgroup, file, node):
        with_pod = {total + request for total in totals if total + request < rounds_to_actual.stop}
        if any(total in rounds_to_actual for total in with_pod):
            return True
        if len(totals) < _MAX_TOTALS:
            totals |= with_pod
    return False


def _finished_requests(cgroup: AuditedCgroup, file: str, node: AuditedNode) -> Iterator[int]:
    """Yield the bytes that each finished pod added to a total while it ran."""
    config = node.plan.config
    is_burstable_tier = config.policy is ReservationPolicy.TIERED and file == "memory.low"
    has_only_burstable = cgroup.role == BURSTABLE or is_burstable_tier
    for pod in node.pods.values():
        if pod.active:
            continue
        qos = qos_class(pod, pod_level=config.pod_level_resources)
        if qos is QOSClass.BURSTABLE or not has_only_burstable:
            yield config.bytes_in_qos_total(pod)


def oom_group_findings(node: AuditedNode) -> Iterator[Finding]:
    """Report the containers whose memory.oom.group systemd has probably reset, as one problem.

    Source: observed with kubelet 1.34.3, and the systemd and runc of Debian 12.
    """
    if paths := [cgroup.path for cgroup in node.cgroups if _is_reset_by_systemd(cgroup, node)]:
        yield Finding(
            rule=rules.VALUE_MISSING,
            severity=Severity.WARNING,
            message=f"memory.oom.group is off (0) in {counted(len(paths), 'container')}, but the "
            "kubelet configuration turns it on. The probable cause is 'systemctl "
            "daemon-reload', or 'systemctl set-property' on a container's scope. Both reset it "
            "with some versions of runc. An OOM kill now ends only one process instead of the "
            "whole container.",
            summary="systemd probably reset memory.oom.group in "
            f"{counted(len(paths), 'container')}",
            named_in_summary=OOM_GROUP,
            evidence={"file": OOM_GROUP, "expected": "1", "actual": "0", "paths": paths},
            advice=workaround(
                "First check whether kubelet runs with singleProcessOOMKill, which makes 0 "
                "correct. If it does not, recreate the pods that cannot survive the loss of one "
                "process.",
                side_effects=["The next systemd reload will reset the value again."],
            ),
        )


def _is_reset_by_systemd(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    values = [(files or {}).get(OOM_GROUP) for files in (cgroup.desired, cgroup.actual)]
    return (
        values == ["1", "0"]
        and node.plan.driver is Driver.SYSTEMD
        and node.runtime(cgroup) != "docker"  # cri-dockerd never sets it.
        and not cgroup.parts  # systemd does not write to crun's child.
    )


def _missing_cgroup(cgroup: AuditedCgroup) -> Finding:
    advice = fix("Check that kubelet is running, and that it uses this configuration.")
    if cgroup.pod is not None:
        command = Command(
            ("kubectl", "get", "pods", "-A", "-o", "json"), output_file="current-pods.json"
        )
        advice = fix(
            "Run memqos again with a current pod list. If the cgroup is still missing, check the "
            "kubelet log.",
            Step(command=command),
        )
    return Finding(
        rule=rules.CGROUP_MISSING,
        cause=(cgroup.pod or cgroup.path, "cgroup"),
        # The pod may have ended between the pod list and the reading of the cgroups.
        severity=Severity.ERROR if cgroup.pod is None else Severity.WARNING,
        path=cgroup.path,
        pod=cgroup.pod,
        container=cgroup.container,
        message=f"The {'pod list' if cgroup.pod else 'kubelet configuration'} calls for this "
        "cgroup, but it does not exist.",
        summary="an expected cgroup is missing",
        predicate="is missing a cgroup" if cgroup.pod else "is missing",
        advice=advice,
    )


def _missing_file(cgroup: AuditedCgroup, file: str, expected: str) -> Finding:
    return Finding(
        rule=rules.FILE_MISSING,
        cause=(cgroup.parent, "cgroup.subtree_control"),
        severity=Severity.ERROR,
        path=cgroup.path,
        evidence={"file": file, "expected": expected},
        message=f"{file} does not exist in this cgroup.",
    )


def _wrong_value(
    cgroup: AuditedCgroup, file: str, expected: str, actual: str, node: AuditedNode
) -> Finding:
    is_default = actual == KERNEL_DEFAULTS[file]
    expected_text, actual_text = _format_difference(file, expected, actual)
    if is_default:
        actual_text += " (the kernel's default)"
    uses_docker = cgroup.kind == "container" and node.runtime(cgroup) == "docker"
    if is_default and uses_docker and file != "memory.max":
        cause = ("node", "runtime")
        advice = _advise_input_check(
            "switch to another container runtime. cri-dockerd ignores the cgroup v2 values that "
            "kubelet sends, even for new containers (Mirantis/cri-dockerd#343)"
        )
    else:
        cause = (cgroup.path, file)
        advice = _advise_new_value(cgroup, file, expected, node)
    is_limit = cgroup.pod and file == "memory.max"
    source = "the pod list calls for" if is_limit else _sources_call_for(node)
    return Finding(
        rule=rules.VALUE_MISSING if is_default else rules.VALUE_DIFFERS,
        cause=cause,
        severity=Severity.ERROR,
        path=cgroup.path,
        evidence={"file": file, "expected": expected, "actual": actual},
        message=f"{file} is {actual_text}, but {source} {expected_text}.",
        summary=f"a cgroup does not have the expected {file} of {expected_text}",
        named_in_summary=file,
        predicate=f"does not have the expected {file} of {expected_text}",
        advice=allow_for_delay(advice, cgroup, file),
    )


def _sources_call_for(node: AuditedNode) -> str:
    """Name the sources of an expected value, as the start of a clause."""
    if node.pods:
        return "the pod list and the kubelet configuration call for"
    return "the kubelet configuration calls for"


def _format_difference(file: str, *values: str) -> tuple[str, ...]:
    """Format the values of a cgroup file for a message.

    Sizes become quantities such as 128Mi. If two sizes would look equal after rounding, all sizes
    are shown in bytes.
    """
    if file not in SIZES:
        return values
    quantities = tuple(
        value if value == "max" else format_bytes(parse_size(value)) for value in values
    )
    return quantities if len(set(quantities)) == len(quantities) else values


def _advise_input_check(remedy: str) -> Advice:
    """Advise on a value that differs. The difference does not show which side is wrong."""
    return fix(
        "Check that the pod list is current and that kubelet uses this configuration. If both "
        f"are true, {remedy}."
    )


def allow_for_delay(advice: Advice, cgroup: AuditedCgroup, file: str) -> Advice:
    """Advise waiting first, if kubelet updates a file only periodically.

    Source: ``periodicQOSCgroupUpdateInterval`` in kubelet. On 1.38.0-rc.0, the protection
    returned 61 seconds after a restart.
    """
    if cgroup.role not in (KUBEPODS, BURSTABLE) or file not in PROTECTION:
        return advice
    reason = (
        "updates this value only about once a minute"
        if cgroup.sizes[file]
        else "leaves the protection of kubepods and the Burstable cgroup at 0 for a minute after "
        "it starts"
    )
    wait = f"First wait a minute and run memqos again, because kubelet {reason}."
    return evolve(advice, explanation=f"{wait} {advice.explanation}")


def _advise_new_value(
    cgroup: AuditedCgroup, file: str, expected: str, node: AuditedNode
) -> Advice:
    """Advise how a cgroup gets its expected value, or how to prevent the stall that it causes."""
    if cgroup.pod and file == "memory.high" and _would_stall(cgroup, parse_size(expected)):
        distribution = node.plan.config.kubelet.source.distribution
        higher = raise_memory_high(node.pods[cgroup.pod], distribution)
        advice = _advise_input_check(
            "act before the container restarts. Its anonymous memory exceeds the expected value, "
            f"so it would stall. {higher.explanation.removesuffix('.')}"
        )
        return evolve(
            advice, setting=higher.setting, after_place=higher.after_place, changes=higher.changes
        )
    return _advise_input_check(_remedy(cgroup, node))


def _remedy(cgroup: AuditedCgroup, node: AuditedNode) -> str:
    """Return what to do if the node is wrong, as a clause."""
    if cgroup.pod is None:
        return "check the kubelet log, and look for another program that writes to this cgroup"
    if cgroup.kind != "container":
        return "recreate the pod, because only a new pod gets the new value"
    remedy = "restart the container to apply the new value"
    if node.runtime(cgroup) == "cri-o":
        remedy += ". CRI-O before 1.36 does not apply the value on a resize"
    return remedy


def _would_stall(cgroup: AuditedCgroup, high: int) -> bool:
    """Return whether a cgroup holds more than `high` bytes that it can neither drop nor swap."""
    usage = cgroup_usage(cgroup.files)
    swap = parse_size((cgroup.desired or {}).get("memory.swap.max", "0"))
    return usage is not None and usage.would_stall(high, swap)


def _stale_value(cgroup: AuditedCgroup, file: str, actual: str, node: AuditedNode) -> Finding:
    """Report a value in a file that should have the kernel's default."""
    size = actual if actual == "max" else format_bytes(cgroup.sizes[file])
    evidence: Evidence = {"file": file, "expected": KERNEL_DEFAULTS[file], "actual": actual}
    if file == "memory.high" and cgroup.kind in ("container", "pod"):
        rule, severity, effect = (
            rules.STALE_HIGH,
            Severity.WARNING,
            "throttles the cgroup whenever its usage is higher",
        )
    elif file in PROTECTION and cgroup.role != BESTEFFORT:
        rule, severity, effect = _stale_protection(cgroup, file, node)
    else:
        return Finding(
            rule=rules.UNEXPECTED,
            path=cgroup.path,
            evidence=evidence,
            severity=Severity.WARNING,
            message=f"{file} is {size}, but {_sources_call_for(node)} no value here.",
            advice=_advise_input_check("find the program that sets the value"),
        )
    is_written = file in (cgroup.desired or {})
    event = update_event(
        cgroup.kind, file, is_written=is_written, minor_version=node.plan.config.minor_version
    )
    if cgroup.is_leftover(file, node.plan.config):
        expectation = "the kubelet configuration does not set it"
        advice, cause = check_leftovers(node), LEFTOVERS
    else:  # A rollback audit does not read the pods, so it would not list this value.
        expectation = f"{_sources_call_for(node)} no value here"
        advice = _advise_new_value(cgroup, file, KERNEL_DEFAULTS[file], node)
        cause = (cgroup.path, file)
    return Finding(
        rule=rule,
        path=cgroup.path,
        severity=severity,
        message=f"{file} is {size}, but {expectation}. This value {effect}.",
        summary=f"a cgroup has a {file} value that may be left over",
        named_in_summary=file,
        predicate=f"has a {file} value that may be left over",
        evidence={**evidence, "cleared_by": event},
        advice=advice,
        cause=cause,
    )


def check_leftovers(node: AuditedNode) -> Advice:
    """Advise on the problem `LEFTOVERS`, without the commands that clear the values."""
    command = list_resets(is_rollback=not node.plan.config.is_on)
    advice = fix(rules.STALE_FIX_TEMPLATE.format(command=f"'{command}'"))
    return evolve(advice, alternative=Step(rules.STALE_ALTERNATIVE))


def reset_advice(stale: Finding, node: AuditedNode) -> Advice:
    """Advise resetting the value of a finding whose rule is in `rules.STALE`."""
    cgroup, event = node.by_path[stale.path or ""], When(stale.evidence["cleared_by"] or "")
    later = f"If you do not, it will be cleared {describe_event(event, node.runtime(cgroup))}."
    if event is When.NEVER:
        later = "kubelet will not clear it."
    file = stale.evidence["file"]
    action = "you can clear" if stale.rule is rules.STALE_PROTECTION_NEUTRAL else "clear"
    owner = cgroup.kind if cgroup.kind in ("pod", "container") else "cgroup"
    advice = fix(f"If kubelet uses this configuration, {action} the {owner}'s {file} now. {later}")
    return with_reset(advice, cgroup.paths_with_value(file), file)


def _stale_protection(
    cgroup: AuditedCgroup, file: str, node: AuditedNode
) -> tuple[Rule, Severity, str]:
    """Return the rule and severity for leftover protection, and a phrase for its effect."""
    protected = node.protected[cgroup.path]
    effective = protected.effective_min if file == "memory.min" else protected.effective_low
    if effective:
        severity = Severity.WARNING if cgroup.role in _RESERVED else Severity.ERROR
        return (
            rules.STALE_PROTECTION_EFFECTIVE,
            severity,
            f"protects {format_bytes(min(effective, cgroup.sizes[file]))} from reclaim",
        )
    if file == "memory.min" and _prevents_reclaim_at_limit(cgroup, node):
        effect = "can cause an OOM kill by protecting page cache at the limit"
        return rules.STALE_PROTECTION_EFFECTIVE, Severity.ERROR, effect
    if cgroup.parts:
        # Under crun, reclaim at the container's limit starts at its scope. The value in the child
        # then counts in full, although kubelet no longer protects the cgroups above it. The value
        # in the scope applies at the pod's limit, and the two cgroups are reported as one.
        effect = "can protect memory from reclaim when the container or its pod reaches a limit"
        return rules.STALE_PROTECTION_EFFECTIVE, Severity.WARNING, effect
    effect = (
        "applies only when the pod reaches its memory limit"
        if cgroup.kind == "container"
        else "currently has no effect"
    )
    return rules.STALE_PROTECTION_NEUTRAL, Severity.INFO, effect


def _prevents_reclaim_at_limit(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    """Return whether a cgroup's memory.min causes `rules.MIN_EQUALS_MAX`.

    Reclaim at a pod's limit starts at the pod, so its unprotected ancestors do not matter.
    Source: a kill after a rollback from Hard to None on kubelet 1.38.0-rc.0.
    """
    parent = node.by_path.get(cgroup.parent)
    fills_parent = parent is not None and node.is_filled_by_children(parent)
    # Under crun, the value in the child does the same at the limit of the scope.
    fills_scope = bool(cgroup.parts) and node.is_filled_by_children(cgroup)
    return fills_parent or fills_scope or node.is_filled_by_itself(cgroup)
