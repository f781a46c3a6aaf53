"""The ``memqos audit-cgroups`` command."""

from __future__ import annotations

from functools import partial

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.metrics_file import MetricsFile
from memqos.adapters.node.audit import prepare_audit
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.formats.api_fields import FieldValidation
from memqos.memory_qos.audit.checked_entries import entries_outside_audit
from memqos.reporting.rules.kubelet import REJECTED
from memqos.reporting.rules.memory_qos import AUDIT, PLAN
from memqos_cli.options.cgroup import SelectorOptions, recursiveprot_option, selector_options
from memqos_cli.options.common import (
    cgroup_root_option,
    kubelet_config_option,
    pass_source,
    snapshot_options,
    validate_option,
    verbosity_options,
)
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.options.source import Source
from memqos_cli.options.suppressions import (
    SuppressionOptions,
    load_suppressions,
    suppression_options,
)
from memqos_cli.output.memory_qos.audit import audit_screen
from memqos_cli.output.memory_qos.metrics import audit_metrics
from memqos_cli.output.model import Output
from memqos_cli.output.report import finish


@click.command(cls=ReportCommand, kind="CgroupAudit")
@snapshot_options
@cgroup_root_option
@kubelet_config_option
@selector_options
@node_options
@recursiveprot_option
@click.option(
    "--rollback",
    is_flag=True,
    help="Check that Memory QoS is off, and list the cgroup values that it left behind.",
)
@click.option(
    "--reclaim-root",
    default="/",
    show_default=True,
    metavar="PATH",
    help="Show the effective protection when this cgroup reaches its memory limit. Use '/' for "
    "node-wide pressure. Does not affect the findings.",
)
@suppression_options
@validate_option
@report_options([AUDIT, PLAN, REJECTED], "wide", "tree", "prometheus")
@verbosity_options
@pass_source
def command(
    host: Host,
    cgroup_root: str | None,
    kubelet_config: tuple[str, ...],
    selection: SelectorOptions,
    node: NodeOptions,
    recursive: bool | None,
    rollback: bool,
    reclaim_root: str,
    suppression: SuppressionOptions,
    validate: FieldValidation,
    output: Output,
    source: Source,
    textfile: MetricsFile | None,
) -> None:
    """Find wrong, stale or ineffective memory settings in a node's cgroups.

    Checks for values left over from disabled features, ineffective or overcommitted protection,
    conflicting values, throttling, OOM kills, eviction headroom, reservations and NUMA pinning. If
    you pass the running pods with -f, also compares each cgroup value with the one that kubelet
    should have set. This command never changes a cgroup.

    Exits 1 if a finding matches --fail-on. After you turn Memory QoS off, pass --rollback to also
    exit 1 if one of its old values is still in effect. After any other configuration change, omit
    --rollback. In both cases, -v lists the commands that clear the old values.

    -o tree shows the effective memory.min and memory.low of each cgroup, and the ancestors that
    limit them. To count events over time, use measure-events.

    SNAPSHOT is the same as --root. The default is the local node.

    \b
    Examples:
      kubectl get pods -A -o json --field-selector spec.nodeName=NODE |
        memqos audit-cgroups -f -
      memqos audit-cgroups --rollback
      memqos audit-cgroups -o tree --pod default/web
    """
    require_one_stdin(*selection.filenames, *kubelet_config, node.file, suppression.baseline)
    needs_metrics = output.format == "prometheus" or textfile is not None
    kubelet = KubeletReader(
        host if cgroup_root is None else None,
        kubelet_config,
        version=node.kubelet_version,
        validate=validate,
        allow_unread=needs_metrics,
    )
    facts, pods = node.read(), selection.read_pods()
    auditor = prepare_audit(
        host,
        kubelet,
        node=facts,
        pods=pods,
        cgroup_root=cgroup_root,
        recursive=recursive,
        events=needs_metrics,
    )
    tree, names = auditor.inputs.tree, auditor.inputs.names
    check = partial(
        auditor.audit,
        reclaim_root=reclaim_root,
        rollback=rollback,
        resets=output.verbose,
        subtrees=selection.subtrees(host, names),
        hidden_pods=source.hidden_uids,
        shows_protection=output.format == "tree",
    )
    suppressions = load_suppressions(suppression.baseline, no_ignores=suppression.no_ignores)
    audit = check(suppressions=suppressions)
    audit, new_baseline = suppression.accept(
        audit,
        suppressions,
        lambda accepted: check(suppressions=accepted),
        output.fail_on,
        find_unchecked=partial(entries_outside_audit, audit),
    )
    if textfile is not None:
        metrics = audit_metrics(audit, tree) if audit.protected or audit.report.findings else ""
        output = output.after_saving(partial(textfile.write, metrics))
    suppression.save(new_baseline, output)
    if output.format == "prometheus":
        finish(audit, output, partial(audit_metrics, audit, tree))
    screen = partial(audit_screen, audit, names, pods or (), output)
    has_baseline = bool(suppression.baseline or new_baseline)
    finish(audit, output, lambda: evolve(screen(), has_baseline=has_baseline))
