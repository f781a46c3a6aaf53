"""Render a cgroup audit as text."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from attrs import evolve

from memqos.base.wording import counted
from memqos.manifests.pods.pod import Pod, workloads_by_pod
from memqos.memory_qos.audit.containers import (
    cleared_by,
    container_statuses,
    is_partly_active,
    without_sandboxes,
)
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.audit.rollback import PREVIEW
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.updates import When
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Status
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules
from memqos_cli.output.memory_qos.findings import ALWAYS_SHOWN, describe_finding
from memqos_cli.output.memory_qos.labels import (
    DisplayName,
    cgroup_subject,
    display_names,
    row_name,
    short_name,
    size_cell,
    value_cell,
)
from memqos_cli.output.memory_qos.protection import protection_tree
from memqos_cli.output.memory_qos.state import state_text, version_sentence
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.screen import labeled, paragraph, sections
from memqos_cli.output.terminal import table


_STALE_FOOTNOTE = "* kubelet is not expected to set this value, so it may be stale (left over)."
_CLEARED_BY = {
    When.KUBELET_START: "kubelet restart",
    When.RESIZE: "container restart/resize",
    When.CONTAINER_RESTART: "container restart",
    When.POD_RECREATE: "recreating the pod",
    When.NEVER: "writing to the file",
}


def audit_screen(
    audit: Audit, cgroups: CgroupNames, pods: Sequence[Pod], output: Output
) -> Screen:
    """Format the values of each container, the protection tree, or a rollback's stale values."""
    names = display_names(cgroups)
    screen = Screen(
        headline=_headline(audit, output),
        name_subject=cgroup_subject,
        # `protected` has an entry for every audited cgroup, even one without protection.
        subject=counted(len(audit.protected), "cgroup"),
        header=_state(audit),
        always_shown=ALWAYS_SHOWN,
        workloads=workloads_by_pod(pods),
        describe=partial(describe_finding, names=names, wide=output.is_wide),
        scope=counted(len(audit.protected), "cgroup"),
    )
    if output.format == "tree":
        return evolve(screen, body=protection_tree(audit.effective, names))
    if audit.rollback:
        return _rollback_screen(screen, audit, names, output)
    return evolve(screen, background=_container_table(audit, cgroups, wide=output.is_wide))


def _rollback_screen(
    screen: Screen, audit: Audit, names: Mapping[str, DisplayName], output: Output
) -> Screen:
    """Format the cgroup values left over from a previous configuration, and how to clear them.

    A value is shown as active if it still throttles or protects a cgroup.
    """
    stale = [item for item in expand_findings(audit.report.findings) if item.rule in rules.STALE]
    active = sum(finding.rule in rules.ACTIVE_STALE for finding in stale)
    body = _stale_table(stale, names, wide=output.is_wide)
    if stale:
        found = counted(len(stale), "value")
        if audit.is_preview:
            source = "that would be left over"
        elif audit.has_config:
            source = "that the current configuration does not set"
        else:
            source = "that kubelet does not set if Memory QoS is off"
        body = paragraph(f"Found {found} {source} ({active} active):") + body
    listed = audit.report
    if stale and not output.verbose:
        listed = listed.select(lambda finding: finding.rule not in rules.STALE)
        fix = (
            "Take the action in the CLEARED BY column, or pass -v to list the commands that "
            "clear the old values now."
        )
        if audit.is_preview:
            fix = (
                "Change nothing yet. After the rollback, run this command again with -v to list "
                "the commands that clear the old values. If Memory QoS is meant to stay on, omit "
                "--rollback."
            )
        body = sections(body, labeled("Fix", fix, width=0))
    return evolve(
        screen,
        headline=_rollback_headline(audit, output, active),
        body=body,
        shown_notes=[PREVIEW],
        findings=listed.findings,
        subject="",
    )


def _headline(audit: Audit, output: Output) -> str | None:
    if audit.report.status(output.fail_on) is Status.UNKNOWN:
        return "memqos cannot tell whether the node's cgroups are correct."
    return None if audit.protected or audit.report.findings else "No cgroups were checked."


def _rollback_headline(audit: Audit, output: Output, active: int) -> str | list[str] | None:
    """Say how many old values are `active`, or return None for the screen's default headline.

    Of a list of sentences, the screen uses the first that fits on the line.
    """
    if audit.report.status(output.fail_on) is Status.UNKNOWN:
        if audit.is_preview:
            return "Memory QoS is still on, and the rollback could not be verified."
        return "The rollback of Memory QoS could not be verified."
    if not active and any(item.rule in rules.ACTIVE_STALE for item in audit.report.suppressed):
        # `active` does not count the values that a baseline or an ignore rule hides. They are
        # still in effect, so the headline must not say that none remain.
        return None
    values = counted(active, "old value") if active else "no old values"
    if audit.is_preview:
        start = f"Memory QoS is still on, and a rollback would leave {values}"
        return [f"{start} active.", f"{start}."]
    if active:
        return f"The rollback of Memory QoS left {values} in effect."
    if audit.report.failures([Severity.WARNING, *output.fail_on]):
        # No old value is active, but the default headline has another problem to report.
        return None
    return "No old Memory QoS value still throttles or protects a cgroup."


def _state(audit: Audit) -> str:
    if audit.has_config:
        return state_text(
            audit.config,
            audit.cgroup_version,
            version_assumed=audit.version_assumed,
        )
    version = version_sentence(audit.config, assumed=audit.version_assumed)
    return f"{version} The kubelet configuration is unknown.\n"


def _container_table(audit: Audit, cgroups: CgroupNames, *, wide: bool) -> str:
    if not audit.containers:
        return ""
    names = display_names(cgroups)
    findings = expand_findings(audit.report.findings)
    stale = {(finding.path, finding.file) for finding in findings if cleared_by(finding)}
    statuses = container_statuses(audit)
    containers = audit.containers if wide else without_sandboxes(audit.containers, cgroups)
    rows = []
    footnote = ""
    for container in containers:
        name = names.get(container.path, DisplayName("-", short_name(container.path)))
        row = [name.pod, name.container or "-", size_cell(container.usage, exact=wide)]
        for file, size in (
            ("memory.min", container.min or None),
            ("memory.low", container.low or None),
            ("memory.high", container.high),
            ("memory.max", container.max),
        ):
            cell = size_cell(size, exact=wide)
            if (container.path, file) in stale:
                cell += "*"
                footnote = _STALE_FOOTNOTE
            row.append(cell)
        row.append(statuses[container.path].value)
        rows.append([*row, container.path] if wide else row)
    header = ["POD", "CONTAINER", "USAGE", "MIN", "LOW", "HIGH", "MAX", "STATUS"]
    text = table([*header, "PATH"] if wide else header, sorted(rows), align_right=range(2, 7))
    return text + footnote


def _stale_table(stale: Sequence[Finding], names: Mapping[str, DisplayName], *, wide: bool) -> str:
    rows = []
    footnote = ""
    for finding in sorted(stale, key=lambda finding: finding.rule not in rules.ACTIVE_STALE):
        path = finding.path or "/"
        is_container = path in names and names[path].container is not None
        active = "no"
        if finding.rule in rules.ACTIVE_STALE:
            active = "yes"
        elif is_partly_active(finding, is_container=is_container):
            active = "partly"
            footnote = "A partly active value applies only when the pod reaches its memory limit."
        rows.append(
            (
                path if wide else row_name(path, names),
                finding.file or "",
                value_cell(finding.evidence["actual"], exact=wide),
                active,
                _CLEARED_BY[cleared_by(finding) or When.NEVER],
            )
        )
    header = ("CGROUP", "FILE", "VALUE", "ACTIVE", "CLEARED BY")
    return table(header, rows, align_right=(2,)) + footnote if rows else ""
