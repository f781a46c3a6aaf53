"""``memqos plan-cgroups``."""

from __future__ import annotations

from time import time as now

import click
from attrs import evolve

from memqos.adapters.manifests import read_manifests
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import ManifestReader, replicate
from memqos.memory_qos import (
    PLAN_CODES,
    Driver,
    Severity,
    apply_suppressions,
    compare_plans,
    plan_cgroups,
)
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import (
    KubeletVersion,
    debug_option,
    file_option,
    kubelet_config_option,
    output_option,
    require_one_stdin,
    validate_option,
)
from memqos_cli.options.hidden_pods import hidden_pods
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.options.suppressions import (
    load_suppressions,
    report_suppressed,
    suppression_options,
)
from memqos_cli.output.memory_qos import plan as plan_report
from memqos_cli.output.memory_qos.plan import CI_FORMATS
from memqos_cli.output.memory_qos.state import version_warnings
from memqos_cli.output.terminal import note, write


_DEFAULTS = KubeletConfig(notes=("no --kubelet-config: kubelet's defaults are assumed",))
_NO_PODS = (
    "the manifests yield no pod to check; render them with 'helm template' or 'kustomize build' "
    "and pipe the result into '-f -', or pass --allow-empty"
)


@click.command()
@click.argument(
    "paths", nargs=-1, metavar="[PATH]...", type=click.Path(readable=False, allow_dash=True)
)
@file_option(
    *("-f", "--filename", "filenames"),
    multiple=True,
    metavar="FILE|DIR|-",
    help="Manifests or a PodList; repeatable. Omit it to check only the kubelet configuration.",
)
@click.option("--allow-empty", is_flag=True, help="Accept manifests that yield no pod.")
@kubelet_config_option
@node_options
@click.option(
    "--cgroup-driver",
    type=click.Choice([str(driver) for driver in Driver]),
    help="kubelet's cgroup driver, which decides the paths.  [default: from the configuration, "
    "else systemd]",
)
@click.option(
    "--cgroup-version", type=click.IntRange(1, 2), default=2, show_default=True, help="1 or 2."
)
@click.option(
    "--replicas/--per-workload",
    default=False,
    help="Plan every replica on the node, or one pod for each workload.  [default: per workload]",
)
@file_option("--diff", help="Compare with another configuration.")
@click.option(
    "--diff-version", type=KubeletVersion(), metavar="1.NN", help="Compare with another release."
)
@click.option(
    "--fail-on",
    type=click.Choice([*sorted(map(str, PLAN_CODES)), *map(str, Severity)]),
    multiple=True,
    metavar="CODE|SEVERITY",
    help="Exit 1 for findings with this code, or of this severity and above; repeatable.",
)
@suppression_options
@click.option(
    "--source-dir",
    type=click.Path(),
    default=".",
    metavar="DIR",
    help="The directory to which file names in the output of Helm and kustomize are relative.",
)
@validate_option
@click.option(
    "--fail-on-unknown-kinds",
    "strict",
    is_flag=True,
    help="Reject objects of unknown kinds instead of skipping them.",
)
@output_option("tree", "table", *CI_FORMATS)
@debug_option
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
    """Show what kubelet will write into each memory cgroup for these manifests.

    Pods of every workload kind are planned as the API server stores them. LimitRange, RuntimeClass
    and Node objects among the manifests count, too. --diff and --diff-version name the next
    configuration and release; the answer then shows what changes when kubelet starts, what changes
    later, and what stays stale. Exits 1 when kubelet would refuse to start, and for findings that
    --fail-on names.

    \b
    Examples:
      kustomize build | memqos plan-cgroups -f - --capacity memory=64Gi
      memqos plan-cgroups -f deploy/ --kubelet-config kubelet.yaml --node-file node.yaml -o tree
      memqos plan-cgroups --kubelet-config kubelet.yaml --diff-version 1.38
    """
    began = now()
    filenames = (*paths, *filenames)
    if not filenames and not kubelet_config:
        raise click.UsageError(
            "pass manifests with -f, a configuration with --kubelet-config, or both"
        )
    require_one_stdin(*filenames, *kubelet_config, node.file, diff)
    lines = output in CI_FORMATS
    reader = ManifestReader(replicas=replicas, strict=strict, validate=validate, lines=lines)
    read_manifests(filenames, reader)
    facts = node.resolve(reader.nodes, pod_node=reader.pod_node)
    facts = evolve(facts, cgroup_version=cgroup_version)
    workloads = {workload.pod.path: workload for workload in reader.workloads(facts)}
    facts = evolve(facts, name=facts.name or reader.pod_node)
    pods = replicate([*workloads.values()])
    driver = None if cgroup_driver is None else Driver(cgroup_driver)
    kubelet = read_kubelet_config(kubelet_config, validate=validate) or _DEFAULTS
    coming = None if diff is None else read_kubelet_config([diff], validate=validate)
    coming = coming or kubelet
    found = plan_cgroups(kubelet, facts, pods, driver=driver, colocated=replicas)
    if diff is not None or diff_version is not None:
        found = compare_plans(
            found,
            plan_cgroups(
                coming,
                facts,
                pods,
                kubelet_version=diff_version,
                driver=driver,
                colocated=replicas,
            ),
        )
    if filenames and not pods and not allow_empty and found.kubelet_starts:
        for text in reader.notes():
            note(text)
        raise InputError(_NO_PODS)
    found = found.without_pods(hidden_pods().names)
    are_live = any(pod.uid for pod in pods)
    suppressions = load_suppressions(pods, baseline, no_ignores=no_ignores, are_live=are_live)
    active, suppressed = apply_suppressions(found.findings, suppressions)
    report_suppressed(suppressed)
    found = evolve(found, findings=active)
    config = next((name for name in (diff, *kubelet_config) if name not in (None, "-")), None)
    sources = SourceMap(workloads=workloads, config=config, root=source_dir)
    write(plan_report.render(found, sources, output, (began, now())))
    if lines or output == "table":
        for text in plan_report.context_lines(found):
            note(text)
    if node.kubelet_version is None and facts.kubelet_version is not None:
        odd = "" if facts.minor_version else "; that is not a release, so the newest is assumed"
        note(f"kubelet {facts.kubelet_version}, as the node reports{odd}")
    if lines and (missing := sources.first_missing_file()):
        note(
            f"{missing} is not in {source_dir}, so findings cannot point at its lines: give the "
            "directory of the chart, or of the kustomization, as --source-dir"
        )
    if lines and any(each.source == "-" and not each.origin for each in workloads.values()):
        note(
            "findings name no file, as the manifests come from standard input; with kustomize, "
            "set buildMetadata: [originAnnotations]"
        )
    for text in dict.fromkeys(
        (
            *version_warnings(found.config),
            *kubelet.notes,
            *coming.notes,
            *(reader.notes() if filenames else ()),
        )
    ):
        note(text)
    fails = any(finding.prevents_startup or finding.matches(fail_on) for finding in found.findings)
    click.get_current_context().exit(NO if fails else YES)
