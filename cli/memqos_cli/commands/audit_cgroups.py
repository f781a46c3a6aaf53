"""The ``memqos audit-cgroups`` command."""

from __future__ import annotations

import click
from attrs import evolve

from memqos.adapters.fs.files import write_atomically
from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroups import (
    AUDIT_FILES,
    EVENT_FILES,
    read_capture,
    read_cgroups,
    read_facts,
)
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.cgroup import CgroupTree
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.memory_qos import FindingCode, apply_suppressions, audit_cgroups
from memqos_cli.exit_codes import BY_VERDICT
from memqos_cli.options.cgroup import (
    PAGE_SIZE_ASSUMED,
    SelectorOptions,
    recursiveprot_option,
    selector_options,
)
from memqos_cli.options.common import (
    cgroup_root_option,
    fail_on_option,
    kubelet_config_option,
    output_option,
    require_one_stdin,
    snapshot_options,
    validate_option,
    verbosity_options,
)
from memqos_cli.options.hidden_pods import hidden_pods
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.suppressions import (
    load_suppressions,
    report_suppressed,
    suppression_options,
)
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_qos.audit import audit_fields, audit_text, rollback_text
from memqos_cli.output.memory_qos.findings import FindingsView
from memqos_cli.output.memory_qos.labels import display_names
from memqos_cli.output.memory_qos.metrics import audit_metrics
from memqos_cli.output.memory_qos.state import version_warnings
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@snapshot_options
@cgroup_root_option
@kubelet_config_option
@selector_options
@node_options
@recursiveprot_option
@click.option(
    "--rollback", is_flag=True, help="List the values left over after disabling Memory QoS."
)
@click.option(
    "--before",
    type=click.Path(readable=False),
    metavar="DIR|TAR",
    help="Also report throttling and OOM kills since this earlier snapshot.",
)
@fail_on_option(FindingCode)
@suppression_options
@validate_option
@output_option("wide", "prometheus")
@verbosity_options
def command(
    host: Host,
    cgroup_root: str | None,
    kubelet_config: tuple[str, ...],
    selection: SelectorOptions,
    node: NodeOptions,
    recursive: bool | None,
    rollback: bool,
    before: str | None,
    fail_on: tuple[str, ...],
    baseline: str | None,
    no_ignores: bool,
    validate: FieldValidation,
    output: str,
    textfile: str | None,
) -> None:
    """Find wrong, stale or ineffective memory settings in a node's cgroups.

    Checks for values left over from disabled features, ineffective or overcommitted protection,
    conflicting values and memory pressure. If you pass the running pods with -f, also compares
    each cgroup value with the one that kubelet should have set. Never changes a cgroup. Exits 1 if
    a finding matches --fail-on. With --rollback, also exits 1 if a value left over from Memory QoS
    is still in effect.

    SNAPSHOT is the same as --root. The default is the local node.

    \b
    Examples:
      kubectl get pods -A -o json | memqos audit-cgroups -f -
      memqos audit-cgroups --rollback
      memqos audit-cgroups --before yesterday.tar --pod default/web
    """
    require_one_stdin(*selection.filenames, *kubelet_config, node.file, before, baseline)
    if rollback and before is not None:
        raise click.UsageError("--rollback and --before cannot be used together")
    selector = selection.load(host, cgroup_root)
    if cgroup_root is None:
        host.check()

    def read_tree() -> CgroupTree:
        needs_events = before is not None or output == "prometheus"
        files = {*AUDIT_FILES, *EVENT_FILES} if needs_events else AUDIT_FILES
        tree = read_cgroups(host, files, root=cgroup_root)
        return tree if recursive is None else evolve(tree, recursive=recursive)

    tree = read_tree()
    names = selector.names(cgroup.path for cgroup in tree.cgroups)
    detected = None if cgroup_root else read_facts(host)
    node_host = None if cgroup_root else host
    kubelet = read_kubelet_config(kubelet_config, validate=validate, host=node_host)
    audit = audit_cgroups(
        tree,
        kubelet,
        node.resolve(detected=detected, pod_node=names.node),
        selector.pods,
        before=None if before is None else read_capture(before),
        rollback=rollback,
        reread=read_tree,
    )
    if selector.pods is not None and not (node.page_size or tree.page_size):
        audit = evolve(audit, notes=(*audit.notes, PAGE_SIZE_ASSUMED))
    subtrees = selector.subtrees(host, names)
    if subtrees is not None:
        audit = audit.below(subtrees)
    audit = audit.without_pods(hidden_pods().uids)
    labels = names.labels
    suppressions = load_suppressions(selector.pods or (), baseline, no_ignores=no_ignores)
    active, suppressed = apply_suppressions(audit.findings, suppressions, labels)
    report_suppressed(suppressed)
    audit = evolve(audit, findings=active)
    if textfile is not None:
        metrics = "" if audit.all_skipped else audit_metrics(audit, tree)
        write_atomically(textfile, metrics.encode())
    is_screen = output in ("text", "wide")
    if is_screen:
        view = FindingsView(audit.findings, fail_on, display_names(names), wide=output == "wide")
        render = rollback_text if rollback else audit_text
        write(render(audit, tree, view))
    elif output == "prometheus":
        write(audit_metrics(audit, tree))
    else:
        write(document.render("CgroupAudit", audit_fields(audit, tree, labels), output))
    for text in (
        *(kubelet.notes if kubelet else ()),
        *version_warnings(audit.config),
        *audit.notes,
    ):
        note(text)
    is_copy = cgroup_root is not None or host.root != "/"
    if is_screen and is_copy and any(finding.advice.commands for finding in audit.findings):
        note("run the commands on the node that these files came from")
    if audit.all_skipped:
        raise InputError(
            "nothing was checked; run memqos on the node, or point --root at the node's "
            "root directory"
        )
    click.get_current_context().exit(BY_VERDICT[audit.passes(fail_on)])
