"""The ``memqos plan-cgroups`` command."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial
from time import time as now

import click
from attrs import evolve

from memqos.adapters.manifests import read_incrementally
from memqos.adapters.node.kubelet_config import read_config_texts, read_kubelet_config
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import ManifestReader, replicate
from memqos.memory_qos import (
    PLAN_CODES,
    Driver,
    Plan,
    apply_suppressions,
    compare_plans,
    failing_findings,
    plan_cgroups,
)
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import (
    KubeletVersion,
    fail_on_option,
    file_option,
    kubelet_config_option,
    output_option,
    require_one_stdin,
    validate_option,
    verbosity_options,
)
from memqos_cli.options.hidden_pods import HiddenPods, hidden_pods
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.suppressions import (
    load_suppressions,
    report_suppressed,
    suppression_options,
)
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_qos import plan as plan_report
from memqos_cli.output.memory_qos.plan import CI_FORMATS
from memqos_cli.output.memory_qos.state import version_warnings
from memqos_cli.output.progress import progress, start_stage
from memqos_cli.output.terminal import note, write


_SCREEN_FORMATS = ("text", "wide", "tree")
_DEFAULTS = KubeletConfig(
    notes=("kubelet's defaults are assumed; pass --kubelet-config to use your settings",),
    is_partial=True,
)
_NO_PODS = (
    "the manifests define no pods to check; render them with 'helm template' or 'kustomize build' "
    "and pipe the result into '-f -', or pass --allow-empty"
)


@click.command(cls=GroupedCommand)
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
@fail_on_option(PLAN_CODES)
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
@output_option("wide", "tree", "table", *CI_FORMATS)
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
    fail_on: tuple[str, ...],
    baseline: str | None,
    no_ignores: bool,
    source_dir: str,
    validate: FieldValidation,
    strict: bool,
    output: str,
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
    start_time = now()
    context = click.get_current_context()
    filenames = (*paths, *filenames)
    if not filenames and not kubelet_config:
        raise click.UsageError(
            "nothing to plan; pass manifests with -f, a configuration with --kubelet-config, "
            "or both"
        )
    require_one_stdin(*filenames, *kubelet_config, node.file, diff, baseline)

    # The kubectl plugin passes temporary files, whose line numbers would not help anyone.
    is_plugin = context.find_object(HiddenPods) is not None
    has_locations = output in CI_FORMATS or (output in _SCREEN_FORMATS and not is_plugin)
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
    current = read_kubelet_config(kubelet_config, validate=validate) or _DEFAULTS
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
    manifest_notes = list(reader.notes()) if filenames else []
    if filenames and not allow_empty and plan.lacks_pods:
        for text in manifest_notes:
            note(text)
        if reader.pod_nodes and facts.name not in (None, *reader.pod_nodes):
            raise InputError(f"the manifests define no pods on node {facts.name}; check --node")
        raise InputError(_NO_PODS)

    plan = plan.without_pods(hidden_pods().names)
    suppressions = load_suppressions(pods, baseline, no_ignores=no_ignores)
    active, suppressed = apply_suppressions(plan.findings, suppressions)
    report_suppressed(suppressed)
    plan = evolve(plan, findings=active, skipped=(*plan.skipped, *reader.skipped_checks()))
    failures = failing_findings(plan.findings, fail_on)

    sources = SourceMap(
        workloads=workloads,
        config=read_config_texts([diff] if diff else kubelet_config),
        config_by_code=current_errors,
        root=source_dir,
    )
    notes = []
    if output in CI_FORMATS:
        from memqos_cli.output.memory_qos import ci  # noqa: PLC0415 - slow to import

        report = ci.render(plan, sources, output, (start_time, now()), fail_on)
        write(report, is_annotations=output == "github")
        notes += [*plan_report.context_lines(plan), *_source_notes(sources)]
    else:
        write(plan_report.render(plan, sources if has_locations else None, output, fail_on))
    if diff is not None:
        notes.append("--diff replaces the whole configuration; omitted fields use defaults")
    if output == "table":
        notes += plan_report.context_lines(plan)
        notes += [f"found {finding.code}; use -o wide for details" for finding in failures]
    notes += [*_version_notes(plan, node), *current.notes, *proposed.notes, *manifest_notes]
    for text in dict.fromkeys(notes):
        note(text)
    context.exit(FAIL if failures else OK)


def _error_files(plan: Plan, paths: tuple[str, ...]) -> dict[str, dict[str, str]]:
    """Return the --kubelet-config files that findings should point to, keyed by finding code.

    The result is empty unless kubelet rejects the current configuration. In that case, the
    findings must not point to the --diff file. Each value maps a file name to the file's text.
    """
    if plan.has_values or not (texts := read_config_texts(paths)):
        return {}
    return {finding.code: texts for finding in plan.findings}


def _version_notes(plan: Plan, options: NodeOptions) -> Iterator[str]:
    reported = plan.node.kubelet_version
    if options.kubelet_version is None and reported is not None:
        if plan.node.minor_version:
            yield f"the node reports kubelet {reported}"
        else:
            yield f"cannot parse the node's kubelet version {reported}; pass --kubelet-version"
    yield from version_warnings(plan.config)


def _source_notes(sources: SourceMap) -> Iterator[str]:
    """Explain why findings cannot point to their source files."""
    if missing := sources.first_missing_file():
        yield (
            f"{missing} is not in {sources.root}, so findings have no line numbers; "
            "pass the chart or kustomization directory with --source-dir"
        )
    if any(item.source == "-" and not item.origin for item in sources.workloads.values()):
        yield (
            "findings have no file names because the manifests come from standard input; "
            "with kustomize, set buildMetadata: [originAnnotations]"
        )
