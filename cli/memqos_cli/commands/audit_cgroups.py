"""``memqos audit-cgroups``."""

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
from memqos.memory_qos import Severity, apply_suppressions, audit_cgroups
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.cgroup import (
    PAGE_SIZE_ASSUMED,
    SelectorOptions,
    recursiveprot_option,
    selector_options,
)
from memqos_cli.options.common import (
    cgroup_root_option,
    debug_option,
    kubelet_config_option,
    output_option,
    require_one_stdin,
    root_option,
    validate_option,
)
from memqos_cli.options.hidden_pods import hidden_pods
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.suppressions import (
    load_suppressions,
    report_suppressed,
    suppression_options,
)
from memqos_cli.output.memory_qos import audit as audit_report
from memqos_cli.output.memory_qos.state import version_warnings
from memqos_cli.output.terminal import note, write


@click.command()
@root_option
@cgroup_root_option
@kubelet_config_option
@selector_options
@node_options
@recursiveprot_option
@click.option("--rollback", is_flag=True, help="Memory QoS was turned off: show what is left.")
@click.option(
    "--before",
    type=click.Path(readable=False),
    metavar="DIR|TAR",
    help="An earlier capture of the tree: also report throttling and OOM kills since then.",
)
@click.option(
    "--fail-on",
    "severity",
    type=click.Choice([str(severity) for severity in Severity]),
    default="warning",
    show_default=True,
    help="Exit 1 for findings of this severity and above.",
)
@suppression_options
@validate_option
@output_option("prometheus")
@debug_option
def command(
    host: Host,
    cgroup_root: str | None,
    kubelet_config: tuple[str, ...],
    selection: SelectorOptions,
    node: NodeOptions,
    recursive: bool | None,
    rollback: bool,
    before: str | None,
    severity: str,
    baseline: str | None,
    no_ignores: bool,
    validate: FieldValidation,
    output: str,
    textfile: str | None,
) -> None:
    """Find values in a live cgroup tree that are wrong, stale, or without effect.

    With -f, compares each value with what kubelet writes for the pods on this node; --node
    says which node it is. Without -f, finds stale values of disabled features and checks the
    tree alone: ineffective or overcommitted protection, contradictory values, and pressure.
    --rollback lists only the stale values, whether each is active, and what clears it. --before
    adds the throttling and the OOM kills since an earlier capture. Writes only --textfile.

    \b
    Examples:
      kubectl get pods -A -o json | memqos audit-cgroups -f -
      memqos audit-cgroups --rollback
      memqos audit-cgroups --before yesterday.tar --pod default/web
    """
    require_one_stdin(*selection.filenames, *kubelet_config, node.file)
    if rollback and before is not None:
        raise click.UsageError("--rollback and --before cannot be used together")
    selector = selection.load(host, cgroup_root)
    if cgroup_root is None:
        host.check()

    def read() -> CgroupTree:
        counts = before is not None or output == "prometheus"
        names = {*AUDIT_FILES, *EVENT_FILES} if counts else AUDIT_FILES
        tree = read_cgroups(host, names, root=cgroup_root)
        return tree if recursive is None else evolve(tree, recursive=recursive)

    tree = read()
    names = selector.names(cgroup.path for cgroup in tree.cgroups)
    own = None if cgroup_root else read_facts(host)
    node_host = None if cgroup_root else host
    kubelet = read_kubelet_config(kubelet_config, validate=validate, host=node_host)
    found = audit_cgroups(
        tree,
        kubelet,
        node.resolve(detected=own, pod_node=names.node),
        selector.pods,
        before=None if before is None else read_capture(before),
        rollback=rollback,
        reread=read,
    )
    if selector.pods is not None and not (node.page_size or tree.page_size):
        found = evolve(found, notes=(*found.notes, PAGE_SIZE_ASSUMED))
    subtrees = selector.subtrees(host, names)
    if subtrees is not None:
        found = found.below(subtrees)
    found = found.without_pods(hidden_pods().uids)
    labels = names.labels
    suppressions = load_suppressions(
        selector.pods or (), baseline, no_ignores=no_ignores, are_live=True
    )
    active, suppressed = apply_suppressions(found.findings, suppressions, labels)
    report_suppressed(suppressed)
    found = evolve(found, findings=active)
    if textfile is not None:
        metrics = audit_report.render(found, tree, {}, "prometheus", rollback=rollback)
        write_atomically(textfile, metrics.encode())
    write(audit_report.render(found, tree, labels, output, rollback=rollback))
    for text in (
        *(kubelet.notes if kubelet else ()),
        *version_warnings(found.config),
        *found.notes,
    ):
        note(text)
    is_copy = cgroup_root is not None or host.root != "/"
    if output == "text" and is_copy and any(finding.advice.commands for finding in found.findings):
        note("run the commands on the node that these files came from")
    if found.all_skipped:
        raise InputError("nothing was checked; run memqos on the node, or pass its root as --root")
    is_bad = any(finding.matches((severity,)) for finding in found.findings)
    click.get_current_context().exit(NO if is_bad else YES)
