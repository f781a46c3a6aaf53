"""The ``memqos list-killable`` command."""

from __future__ import annotations

from functools import partial

import click
from attrs import evolve

from memqos.adapters.manifests import read_manifests
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.findings import Note, Report
from memqos.manifests.reader import ManifestReader
from memqos.oom.killable import KillablePods, check_killable
from memqos.oom.rules import KILLABLE, LINT
from memqos_cli.options.common import file_option, require_one_stdin, verbosity_options
from memqos_cli.options.hidden_pods import is_plugin
from memqos_cli.options.oom import Policy, policy_options, talos_label
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.output.oom.config import config_screen
from memqos_cli.output.oom.killable import killable_screen
from memqos_cli.output.report import CI_FORMATS, Output, finish


@click.command(cls=ReportCommand, kind="KillablePods")
@click.argument(
    "paths", nargs=-1, metavar="[PATH]...", type=click.Path(readable=False, allow_dash=True)
)
@file_option(
    *("-f", "--filename", "filenames"),
    multiple=True,
    metavar="FILE|DIR|-",
    help="Manifests or a PodList; the same as PATH. Repeatable.",
)
@policy_options("config", "talos", "swap")
@click.option(
    "--protect",
    multiple=True,
    metavar="NAMESPACE/NAME",
    help="Exit 1 if a matching pod could be killed. Supports * and ? wildcards. Repeatable.",
)
@report_options([KILLABLE, LINT], "wide", *CI_FORMATS)
@verbosity_options
def command(
    paths: tuple[str, ...],
    filenames: tuple[str, ...],
    policy: Policy,
    protect: tuple[str, ...],
    output: Output,
) -> None:
    """List the pods that the Talos OOM handler can kill.

    Shows the kill order, and how to protect each pod. Needs only manifests, not a node. PATH is
    a file, a directory, or - for standard input.

    \b
    Examples:
      memqos list-killable deploy/ --protect 'kube-system/*'
      kubectl get pods -A -o json | memqos list-killable - --config oom.yaml
    """
    filenames = (*paths, *filenames)
    if not filenames:
        raise click.UsageError("no manifests; pass them as PATH or with -f")
    require_one_stdin(*filenames, policy.config)
    for pattern in protect:
        if pattern.count("/") != 1:
            raise click.BadParameter(f"{pattern!r} is not of the form NAMESPACE/NAME")
    check = policy.check()
    talos = talos_label(check.talos)
    if check.config is None:
        screen = partial(config_screen, check, output.fail_on, talos=talos)
        finish(KillablePods(pods=(), report=check.report), output, screen)
    reader = ManifestReader(lines=True, assume_pods=False)
    read_manifests(filenames, reader)
    workloads = list(reader.workloads())
    reader.require_valid()
    try:
        result = check_killable(check.config, [item.pod for item in workloads], protected=protect)
    except InputError as error:  # the reader can explain why there are no pods
        reason = next(reader.notes(), "pass pods or workloads")
        raise InputError(f"{error}: {reason}", source=filenames[0]) from None
    # The kubectl plugin passes a temporary file, whose line numbers would not help anyone.
    located = () if is_plugin() else workloads
    sources = SourceMap(workloads={item.pod.path: item for item in located})
    findings = (
        evolve(item, location=sources.locate(item)) if item.pod else check.locate(item)
        for item in result.report.findings
    )
    omitted = Report(
        skipped=reader.skipped_checks(), notes=map(Note, reader.notes(has_totals=False))
    )
    result = evolve(result, report=evolve(result.report, findings=findings) + omitted)
    finish(
        result,
        output,
        partial(killable_screen, result, talos=talos, is_wide=output.is_wide),
        subjects=lambda: {pod.pod: sources.locate_pod(pod.pod) for pod in result.pods},
    )
