"""The ``memqos plan-cgroups`` command."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial

import click
from attrs import evolve

from memqos.adapters.manifests import read_incrementally
from memqos.adapters.node.kubelet_config import read_config_texts, read_kubelet_config
from memqos.adapters.source_map import SourceMap
from memqos.findings import Location, Note, Report
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.rules import REJECTED
from memqos.manifests.reader import ManifestReader
from memqos.manifests.workload import replicate
from memqos.memory_qos import Driver, Plan, plan_cgroups
from memqos.memory_qos.plan.planner import compare_plans
from memqos.memory_qos.rules import PLAN
from memqos.results import MissingInput
from memqos.suppressions import suppress
from memqos_cli.options.common import (
    KubeletVersion,
    file_option,
    kubelet_config_option,
    require_one_stdin,
    validate_option,
    verbosity_options,
)
from memqos_cli.options.hidden_pods import HiddenPods, hidden_pods
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.options.suppressions import (
    load_suppressions,
    suppression_options,
)
from memqos_cli.output.memory_qos.plan import PLAN_HINTS, plan_screen, plan_state
from memqos_cli.output.progress import progress, start_stage
from memqos_cli.output.report import CI_FORMATS, Output, finish
from memqos_cli.output.terminal import note


@click.command(cls=ReportCommand, kind="CgroupPlan")
@click.argument(
    "paths", nargs=-1, metavar="[PATH]...", type=click.Path(readable=False, allow_dash=True)
)
@file_option(
    *("-f", "--filename", "filenames"),
    multiple=True,
    metavar="FILE|DIR|-",
    help="Manifests or a PodList; the same as PATH. Repeatable.",
)
@click.option("--allow-empty", is_flag=True, help="Accept manifests that define no pods.")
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
@suppression_options
@click.option(
    "--source-dir",
    type=click.Path(),
    default=".",
    metavar="DIR",
    help="The Helm chart or kustomization directory that produced the manifests. Findings "
    "then point to the source files in that directory.",
)
@validate_option
@click.option(
    "--fail-on-unknown-kinds",
    "strict",
    is_flag=True,
    help="Reject objects of unknown kinds instead of skipping them.",
)
@report_options([PLAN, REJECTED], "wide", "tree", "table", *CI_FORMATS)
@verbosity_options
def command(
    paths: tuple[str, ...],
    filenames: tuple[str, ...],
    allow_empty: bool,
    kubelet_config: tuple[str, ...],
    node: NodeOptions,
    cgroup_driver: str | None,
    cgroup_version: int,
    replicas: bool,
    diff: str | None,
    diff_version: int | None,
    baseline: str | None,
    no_ignores: bool,
    source_dir: str,
    validate: FieldValidation,
    strict: bool,
    output: Output,
) -> None:
    """Preview the memory cgroup values that kubelet will set for manifests.

    PATH is a file, a directory, or - for standard input. Omit it to check only the kubelet
    configuration. LimitRange, RuntimeClass and Node objects in the manifests are taken into
    account. With --diff or --diff-version, also shows which values change and when each change
    takes effect. Exits 1 if kubelet would not start, or if a finding matches --fail-on.

    \b
    Examples:
      memqos plan-cgroups deploy/ --kubelet-config kubelet.yaml
      kustomize build | memqos plan-cgroups -f - --capacity 64Gi
      memqos plan-cgroups --kubelet-config kubelet.yaml --diff-version 1.38
    """
    filenames = (*paths, *filenames)
    if not filenames and not kubelet_config:
        raise click.UsageError(
            "nothing to plan; pass manifests with -f, a configuration with --kubelet-config, "
            "or both"
        )
    require_one_stdin(*filenames, *kubelet_config, node.file, diff, baseline)

    # The kubectl plugin passes temporary files, whose line numbers would not help anyone.
    is_plugin = click.get_current_context().find_object(HiddenPods) is not None
    has_locations = output.format in CI_FORMATS or not is_plugin
    reader = ManifestReader(
        replicas=replicas, strict=strict, validate=validate, lines=has_locations
    )
    documents = read_incrementally(filenames, reader, allow_empty=allow_empty)
    for _ in progress(documents, "Reading manifests", waits=False):
        pass
    start_stage("Planning")
    facts = node.resolve(reader.nodes, pod_node=reader.pod_node)
    workloads = {workload.pod.path: workload for workload in reader.workloads(facts)}
    facts = evolve(facts, name=facts.name or reader.pod_node, cgroup_version=cgroup_version)
    pods = replicate(list(workloads.values()))
    current = read_kubelet_config(kubelet_config, validate=validate)
    proposed = current
    if diff is not None:
        proposed = read_kubelet_config([diff], validate=validate) or current

    driver = None if cgroup_driver is None else Driver(cgroup_driver)
    make_plan = partial(plan_cgroups, driver=driver, colocated=replicas)
    plan = make_plan(current, facts, pods)
    current_errors = _error_files(plan, kubelet_config)
    if diff is not None or diff_version is not None:
        plan = compare_plans(plan, make_plan(proposed, facts, pods, kubelet_version=diff_version))
    # The configuration may be in the manifest directory. Then it is in use, not ignored.
    in_use = {os.path.realpath(file) for file in (*kubelet_config, diff) if file}
    reader.kubelet_config_files = {
        file for file in reader.kubelet_config_files if os.path.realpath(file) not in in_use
    }
    plan = plan.without_pods(hidden_pods().names)
    report = plan.report + Report(notes=_option_notes(plan, node, diff))
    if filenames:
        report += reader.report(has_pods=allow_empty or bool(pods))
    report = suppress(report, load_suppressions(pods, baseline, no_ignores=no_ignores))
    sources = SourceMap(
        workloads=workloads,
        config=read_config_texts([diff] if diff else kubelet_config),
        config_by_code=current_errors,
        root=source_dir,
    )
    if has_locations:
        report = sources.add_locations(report)
    if output.format in CI_FORMATS:
        report += Report(notes=sources.notes())
    if output.format in (*CI_FORMATS, "table") and plan.has_values:
        for line in plan_state(plan).splitlines():
            note(line)
    plan = evolve(plan, report=report)
    finish(
        plan,
        output,
        partial(plan_screen, plan, output),
        hints=PLAN_HINTS,
        subjects=partial(_subjects, plan, sources),
    )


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


def _option_notes(plan: Plan, options: NodeOptions, diff: str | None) -> Iterator[Note]:
    if diff is not None:
        yield Note("--diff replaces the whole configuration; omitted fields use defaults")
    reported = plan.node.kubelet_version
    if options.kubelet_version is None and reported is not None:
        if plan.node.minor_version:
            yield Note(f"the node reports kubelet {reported}")
        else:
            message = f"cannot parse the node's kubelet version {reported}"
            yield Note(message, MissingInput.KUBELET_VERSION)
