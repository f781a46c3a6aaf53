"""The ``memqos plan-cgroups`` command."""

from __future__ import annotations

from functools import partial

import click
from attrs import evolve

from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.kubelet_config import read_config_texts, read_kubelet_config
from memqos.adapters.node.usage import read_usage
from memqos.adapters.source_map import SourceMap
from memqos.findings import Location, Note, Report
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.rules import REJECTED
from memqos.memory_qos import Driver, Plan, plan_cgroups
from memqos.memory_qos.plan.targets import (
    ProposedChange,
    all_definitions,
    plan_targets,
)
from memqos.memory_qos.rules import PLAN
from memqos.results import MissingInput, MissingInputError
from memqos.suppressions import suppress, unused_suppressions
from memqos_cli.options.common import (
    KubeletVersion,
    file_option,
    kubelet_config_option,
    require_one_stdin,
    validate_option,
    verbosity_options,
)
from memqos_cli.options.hidden_pods import HiddenPods, hidden_pods
from memqos_cli.options.manifests import ManifestOptions, manifest_options
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.options.suppressions import (
    load_suppressions,
    suppression_options,
)
from memqos_cli.output.exclusions import exclusion_notes, with_exclusions
from memqos_cli.output.memory_qos.plan import PLAN_HINTS, plan_screen, plan_state
from memqos_cli.output.memory_qos.usage_plot import draw_usage
from memqos_cli.output.plot import PlotFile
from memqos_cli.output.progress import start_stage
from memqos_cli.output.report import CI_FORMATS, Output, finish
from memqos_cli.output.terminal import note


_DIFF_NOTE = Note("--diff replaces the whole configuration; omitted fields use defaults")


@click.command(cls=ReportCommand, kind="CgroupPlan")
@manifest_options
@kubelet_config_option
@node_options
@click.option(
    "--cgroup-driver",
    type=click.Choice([str(driver) for driver in Driver]),
    help="kubelet's cgroup driver, which determines the paths.  [default: from the configuration, "
    "else systemd]",
)
@click.option(
    "--cgroup-version",
    type=click.IntRange(1, 2),
    default=2,
    show_default=True,
    help="The node's cgroup version.",
)
@click.option(
    "--replicas/--per-workload",
    default=False,
    help="Assume that all replicas run on one node, instead of planning one pod per "
    "workload.  [default: per workload]",
)
@file_option(
    "--diff",
    help="Preview this kubelet configuration in place of the current one. Omitted fields "
    "return to their defaults.",
)
@click.option(
    "--diff-version",
    type=KubeletVersion(),
    metavar="1.NN",
    help="Preview an upgrade or downgrade to this kubelet version.",
)
@click.option(
    "--root",
    type=click.Path(readable=False),
    metavar="DIR|TAR",
    help="Read the memory usage, capacity and current kubelet configuration from a node's root "
    "directory or a snapshot. Pass its running pods with -f.",
)
@click.option(
    "--plot",
    type=PlotFile(),
    metavar="FILE.svg|.html|.png",
    help="Also save a plot of the usage from --root. Requires matplotlib.",
)
@suppression_options
@click.option(
    "--source-dir",
    type=click.Path(),
    default=".",
    metavar="DIR",
    help="The Helm chart or kustomization directory that produced piped manifests. Findings "
    "then point to the source files in that directory.",
)
@validate_option
@report_options([PLAN, REJECTED], "wide", "tree", "table", *CI_FORMATS)
@verbosity_options
def command(
    manifests: ManifestOptions,
    kubelet_config: tuple[str, ...],
    node: NodeOptions,
    cgroup_driver: str | None,
    cgroup_version: int,
    replicas: bool,
    diff: str | None,
    diff_version: int | None,
    root: str | None,
    plot: str | None,
    baseline: str | None,
    no_ignores: bool,
    source_dir: str,
    validate: FieldValidation,
    output: Output,
) -> None:
    """Preview the memory cgroup values that kubelet will set for manifests.

    PATH is a file, a directory, or - for standard input. Omit it to check only the kubelet
    configuration. Kustomizations and Helm charts in a directory are rendered and planned
    separately. LimitRange, RuntimeClass and Node objects in the manifests are taken into
    account. With --diff or --diff-version, also shows what changes and when each change takes
    effect. With --root, also names the running containers that would stall, and suggests a factor.
    Exits 1 if kubelet would not start, a container would stall, or a finding matches --fail-on.

    \b
    Examples:
      memqos plan-cgroups . --kubelet-config kubelet.yaml
      kustomize build | memqos plan-cgroups -f - --capacity 64Gi
      memqos plan-cgroups --root node.tar.gz --diff-version 1.38
      memqos plan-cgroups pods.json --root / --diff kubelet-next.yaml
    """
    if not manifests.names and not kubelet_config and root is None:
        raise click.UsageError(
            "nothing to plan; pass manifests with -f, a configuration with --kubelet-config, "
            "or both"
        )
    if plot is not None and not (root and manifests.names):
        raise click.UsageError("--plot needs --root, and the node's running pods with -f")
    require_one_stdin(*manifests.names, *kubelet_config, node.file, diff, baseline, root)

    # The kubectl plugin passes temporary files, whose line numbers would not help anyone.
    is_plugin = click.get_current_context().find_object(HiddenPods) is not None
    has_locations = output.format in CI_FORMATS or not is_plugin
    scan = manifests.read(replicas=replicas, validate=validate, lines=has_locations)
    scan.mark_in_use([*kubelet_config, *filter(None, [diff])])
    start_stage("Planning")
    host = None if root is None else open_host(root)
    detected, usage = (None, None) if host is None else read_usage(host, scan.plain.running())
    cgroup_version = detected.cgroup_version if detected else cgroup_version
    facts = node.resolve(scan.plain.nodes, detected=detected, pod_node=scan.plain.pod_node)
    current = read_kubelet_config(kubelet_config, validate=validate, host=host)
    if host is not None and current is None:
        raise MissingInputError(
            MissingInput.KUBELET_CONFIG, "the node has no kubelet configuration"
        )
    change = None
    if diff is not None or diff_version is not None:
        proposed = None if diff is None else read_kubelet_config([diff], validate=validate)
        change = ProposedChange(proposed, diff_version)
    facts = evolve(facts, cgroup_version=cgroup_version)
    plan = plan_targets(
        current,
        facts,
        scan.targets if manifests.names else {},
        kubelet_version=node.kubelet_version,
        change=change,
        usage=usage,
        driver=None if cgroup_driver is None else Driver(cgroup_driver),
        colocated=replicas,
        allow_empty=manifests.allow_empty,
    )
    plan = plan.without_pods(hidden_pods().names).escalate(output.fail_on)

    report = scan.report + plan.report + Report(notes=[_DIFF_NOTE] if diff else [])
    suppressions = load_suppressions(plan.pods, baseline, no_ignores=no_ignores)
    report = suppress(report, suppressions)
    if plan.pods and plan.has_values and report.is_conclusive and not is_plugin:
        report += Report(
            notes=unused_suppressions(report, suppressions, {rule.code for rule in PLAN})
        )
    sources = SourceMap(
        workloads=all_definitions(scan.targets),
        config=read_config_texts([diff] if diff else kubelet_config),
        config_by_code=_error_files(
            plan_cgroups(current, facts, kubelet_version=node.kubelet_version), kubelet_config
        )
        if diff
        else {},
        patches=scan.patches,
        root=source_dir,
    )
    report += Report(notes=exclusion_notes(scan.exclusions))
    if has_locations:
        report = sources.add_locations(report)
    if output.format in CI_FORMATS:
        report += Report(notes=sources.notes())
    if output.format in (*CI_FORMATS, "table") and plan.has_values:
        for line in plan_state(plan).splitlines():
            note(line)
    plan = evolve(plan, report=report)
    if plot is not None:
        _save_plot(plan, plot)
    finish(
        plan,
        output,
        lambda: with_exclusions(plan_screen(plan, output), scan.exclusions),
        hints=PLAN_HINTS,
        subjects=partial(_subjects, plan, sources),
    )


def _save_plot(plan: Plan, file: str) -> None:
    if plan.usage and plan.usage.containers:
        draw_usage(plan.usage.containers, file)
    else:
        note(f"{file} was not written, because no container's usage was checked", always=True)


def _subjects(plan: Plan, sources: SourceMap) -> dict[str, Location | None]:
    pods = dict.fromkeys([None, *(cgroup.pod for cgroup in plan.cgroups)])
    return {pod or "node": sources.locate_pod(pod) for pod in pods}


def _error_files(plan: Plan, paths: tuple[str, ...]) -> dict[str, dict[str, str]]:
    """Return the --kubelet-config files that findings should point to, keyed by finding code.

    The result is empty unless kubelet rejects the current configuration. In that case, the
    findings must not point to the --diff file. Each value maps a file name to the file's text.
    """
    if plan.has_values or not (texts := read_config_texts(paths)):
        return {}
    return {finding.code: texts for finding in plan.report.findings}
