"""Compare actual cgroup values with the values that kubelet writes."""

from __future__ import annotations

from collections.abc import Iterator

from memqos.cgroup.tree import CgroupFiles
from memqos.cgroup.values import parse_size
from memqos.findings import Finding, Rule, Severity
from memqos.memory_qos import rules
from memqos.memory_qos.advice import pod_command, while_drained, write_file
from memqos.memory_qos.audit.expected import PROTECTION, SIZES, AuditedCgroup, AuditedNode
from memqos.memory_qos.model import BESTEFFORT, KERNEL_DEFAULTS, KUBE_RESERVED, SYSTEM_RESERVED
from memqos.memory_qos.plan.usage import cgroup_usage
from memqos.memory_qos.plan.values import page_floor
from memqos.memory_qos.updates import When, describe_event, update_event
from memqos.quantity import format_bytes
from memqos.results import Advice, Command, Step, fix, workaround


_OOM_GROUP = "memory.oom.group"
# Writing these can throttle or kill.
_LIMITS = ("memory.high", "memory.max")
_RESERVED = (SYSTEM_RESERVED, KUBE_RESERVED)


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
                yield _missing_file(cgroup, file, expected, node)
        elif actual != rounded and rounded == KERNEL_DEFAULTS[file]:
            yield _stale_value(cgroup, file, actual, node)
        elif actual != rounded:
            yield _wrong_value(cgroup, file, expected, actual, node)
    expected_group, actual_group = cgroup.desired.get(_OOM_GROUP), cgroup.actual.get(_OOM_GROUP)
    if expected_group and actual_group and actual_group != expected_group:
        yield _wrong_value(cgroup, _OOM_GROUP, expected_group, actual_group, node)


def _missing_cgroup(cgroup: AuditedCgroup) -> Finding:
    advice = fix("Start kubelet, which creates the cgroup.")
    if cgroup.pod is not None:
        command = Command(
            ("kubectl", "get", "pods", "-A", "-o", "json"), output_file="current-pods.json"
        )
        advice = fix(
            "Audit again with a current pod list. If the cgroup is still missing, check the "
            "kubelet log.",
            Step(command=command),
        )
    return Finding(
        rule=rules.CGROUP_MISSING,
        cause=(cgroup.pod or cgroup.path, "cgroup"),
        severity=Severity.ERROR,
        path=cgroup.path,
        pod=cgroup.pod,
        container=cgroup.container,
        message="The cgroup does not exist.",
        advice=advice,
    )


def _missing_file(cgroup: AuditedCgroup, file: str, expected: str, node: AuditedNode) -> Finding:
    return Finding(
        rule=rules.FILE_MISSING,
        cause=(cgroup.parent, "cgroup.subtree_control"),
        severity=Severity.ERROR,
        path=cgroup.path,
        evidence={"file": file, "expected": expected},
        message=f"{file} does not exist.",
        advice=fix(
            "Enable the memory controller in the parent cgroup.",
            write_file(node.file(cgroup.parent, "cgroup.subtree_control"), "+memory"),
        ),
    )


def _wrong_value(
    cgroup: AuditedCgroup, file: str, expected: str, actual: str, node: AuditedNode
) -> Finding:
    is_default = actual == KERNEL_DEFAULTS[file]
    expected_text, actual_text = _format_difference(file, expected, actual)
    if is_default:
        actual_text += " (the kernel's default)"
    cause = (cgroup.path, file)
    advice = _correct_value(cgroup, file, expected, node)
    uses_docker = cgroup.kind == "container" and node.runtime(cgroup) == "docker"
    if is_default and uses_docker and file != "memory.max":
        cause = ("node", "runtime")
        advice = _replace_docker(node)
    return Finding(
        rule=rules.VALUE_MISSING if is_default else rules.VALUE_DIFFERS,
        cause=cause,
        severity=Severity.ERROR,
        path=cgroup.path,
        evidence={"file": file, "expected": expected, "actual": actual},
        message=f"{file} is {actual_text}, but should be {expected_text}.",
        advice=advice,
    )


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


def _replace_docker(node: AuditedNode) -> Advice:
    return while_drained(
        "Switch to another container runtime. cri-dockerd ignores the cgroup v2 values "
        "that kubelet sends, even for new containers (Mirantis/cri-dockerd#343).",
        node.plan.node.name,
        Step("Switch kubelet to containerd."),
    )


def _correct_value(cgroup: AuditedCgroup, file: str, expected: str, node: AuditedNode) -> Advice:
    runtime = node.runtime(cgroup)
    if file == "memory.high" and _would_stall(cgroup, parse_size(expected)):
        return fix(
            "Raise memoryThrottlingFactor or the memory limit before the container restarts. Its "
            "anonymous memory exceeds the expected value, so it would stall."
        )
    if file in _LIMITS and not _is_safe_limit(cgroup, file, parse_size(expected)):
        return _recreate(cgroup, node)
    if cgroup.kind == "container":
        lasting_fix = "Restart the container to apply the value."
        if runtime == "cri-o":
            lasting_fix += " CRI-O before March 2026 does not apply the value on a resize."
    elif cgroup.kind == "pod":
        lasting_fix = "Recreate the pod to apply the value."
    else:
        lasting_fix = (
            "If the value changes again, check the kubelet log, and look for another "
            "program that writes to this cgroup."
        )
    return workaround(
        f"Write the value directly. {lasting_fix}",
        write_file(node.file(cgroup.path, file), expected),
    )


def _would_stall(cgroup: AuditedCgroup, high: int) -> bool:
    """Return whether a cgroup holds more than `high` bytes that it can neither drop nor swap."""
    files = CgroupFiles(cgroup.path, 0, cgroup.actual or {})
    usage = cgroup_usage(files)
    swap = parse_size((cgroup.desired or {}).get("memory.swap.max", "0"))
    return usage is not None and usage.anon_bytes > high + swap


def _is_safe_limit(cgroup: AuditedCgroup, file: str, limit: int) -> bool:
    """Return whether a limit can be written without throttling or killing anything."""
    return cgroup.sizes[file] < limit or (cgroup.usage is not None and cgroup.usage < limit)


def _recreate(cgroup: AuditedCgroup, node: AuditedNode) -> Advice:
    reason = "Writing the value now could throttle or kill running processes."
    if cgroup.pod is None:
        explanation = f"Drain the node and restart kubelet. {reason}"
        return while_drained(explanation, node.plan.node.name, Step("Restart kubelet."))
    pod = node.pods[cgroup.pod]
    return fix(
        f"Recreate the pod. {reason}",
        Step("Delete the pod.", pod_command("delete", pod.namespace, pod.name)),
        side_effects=["The pod stops, and is replaced only if it has a controller."],
    )


def _stale_value(cgroup: AuditedCgroup, file: str, actual: str, node: AuditedNode) -> Finding:
    """Report a value that is left over from an earlier kubelet configuration."""
    reset = write_file(node.file(cgroup.path, file), KERNEL_DEFAULTS[file])
    size = actual if actual == "max" else format_bytes(cgroup.sizes[file])
    evidence = {"file": file, "expected": KERNEL_DEFAULTS[file], "actual": actual}
    if file == "memory.high" and cgroup.kind in ("container", "pod"):
        rule, severity, effect = rules.STALE_HIGH, Severity.WARNING, "still throttles"
    elif file in PROTECTION and cgroup.role != BESTEFFORT:
        rule, severity, effect = _stale_protection(cgroup, file, node)
    else:
        return Finding(
            rule=rules.UNEXPECTED,
            path=cgroup.path,
            evidence=evidence,
            severity=Severity.WARNING,
            message=f"{file} is {size}, but kubelet sets no value here.",
            advice=workaround(
                "Reset the value. If it reappears, find the program that sets it.", reset
            ),
        )
    is_written = file in (cgroup.desired or {})
    event = update_event(
        cgroup.kind, file, is_written=is_written, minor_version=node.plan.config.minor_version
    )
    alternative = (
        f"Without a reset, the value is cleared {describe_event(event, node.runtime(cgroup))}."
    )
    if event is When.NEVER:
        alternative = "kubelet does not clear it."
    return Finding(
        rule=rule,
        path=cgroup.path,
        severity=severity,
        message=f"{file} ({size}) is left over from an earlier configuration and {effect}.",
        advice=fix(f"Reset the value now. {alternative}", reset),
        evidence={**evidence, "cleared_by": event},
        cause=(cgroup.path, file),
    )


def _stale_protection(
    cgroup: AuditedCgroup, file: str, node: AuditedNode
) -> tuple[Rule, Severity, str]:
    protected = node.protected[cgroup.path]
    effective = protected.effective_min if file == "memory.min" else protected.effective_low
    if effective:
        severity = Severity.WARNING if cgroup.role in _RESERVED else Severity.ERROR
        return (
            rules.STALE_PROTECTION_EFFECTIVE,
            severity,
            f"still protects {format_bytes(min(effective, cgroup.sizes[file]))}",
        )
    effect = (
        "applies only when the pod reaches its memory limit"
        if cgroup.kind == "container"
        else "has no effect"
    )
    return rules.STALE_PROTECTION_NEUTRAL, Severity.INFO, effect
