"""``memqos forecast-reboot``."""

from __future__ import annotations

from typing import Any

import click
from attrs import evolve

from memqos.adapters.fleet.forecast import ForecastOptions, forecast_fleet, forecast_node
from memqos.adapters.fleet.reader import LatestPerNode
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.errors import InputError
from memqos.memory_manager import RebootOutcome
from memqos.memory_qos import name_cgroups
from memqos_cli.exit_codes import NO, NO_ANSWER, YES
from memqos_cli.options.cgroup import read_pods
from memqos_cli.options.common import (
    debug_option,
    file_option,
    kubelet_config_option,
    kubelet_version_option,
    output_option,
    root_option,
    size_option,
    valid_drift_tolerance_option,
)
from memqos_cli.output import document
from memqos_cli.output.memory_manager.forecast import fields, fleet_text, fleet_warnings, node_text
from memqos_cli.output.terminal import note, write


@click.command()
@click.argument("snapshots", metavar="[SNAPSHOT]...", nargs=-1, type=click.Path(readable=False))
@root_option
@file_option(
    "--pods",
    help="A PodList, for the names of pinned pods.  [default: from ROOT/var/log/pods]",
)
@size_option(
    "--kernel-image-size",
    what="the size of a kernel image, such as 44Mi",
    help_text="The size of the image, if the reboot starts another kernel; "
    '"derive-tolerance" prints it on a node that runs that kernel.',
)
@click.option(
    "--rebaselined/--not-rebaselined",
    default=None,
    help="Whether the checkpoint is re-baselined before each start of kubelet.  [default: whether "
    "memqos-rebaseline.service is enabled there]",
)
@valid_drift_tolerance_option
@kubelet_config_option
@kubelet_version_option
@output_option()
@debug_option
def command(
    *, snapshots: tuple[str, ...], host: Host, pods: str | None, output: str, **options: Any
) -> None:
    """Show whether kubelet will start after the next reboot, wherever the kernel image lies.

    The kernel image may move to another NUMA node at each boot, and takes its memory there. For
    each NUMA node, the forecast shows how much memory is left, whether kubelet starts with its
    Memory Manager checkpoint, which pinned pods no longer fit, and what to set now. SNAPSHOT is a
    snapshot or a directory of snapshots; the default is ROOT.

    Exits 1 when kubelet may stay down, so that a script can hold back the reboot. Otherwise exits
    3 when a snapshot cannot be read. Takes no settings from .memqos.yaml or the environment.

    \b
    Examples:
      memqos forecast-reboot
      memqos forecast-reboot && reboot
      memqos forecast-reboot snapshots/ --kernel-image-size 52Mi -o json
    """
    if snapshots and host.root != "/":
        raise click.UsageError("--root and SNAPSHOT cannot be used together")
    if snapshots and "-" in options["kubelet_config"]:
        raise click.UsageError("with SNAPSHOT, --kubelet-config must be a file")
    asked = ForecastOptions(**options)
    if snapshots:
        fleet = LatestPerNode(forecast_fleet(snapshots, asked))
    else:
        fleet = LatestPerNode([forecast_node(host.root, host, asked)])
    reports = list(fleet)
    if not reports:
        raise InputError(f"there are no snapshots in {', '.join(snapshots)}")
    if len(reports) == 1 and reports[0].error is not None:
        raise InputError(reports[0].error)
    if pods is not None:
        names = name_cgroups((), read_pods(pods)).pods
        reports = [evolve(report, pods=names) for report in reports]
    if output != "text":
        write(document.render("RebootForecast", fields(reports), output))
    elif len(reports) > 1:
        write(fleet_text(reports))
    else:
        node = open_host(reports[0].name) if snapshots else host
        write(node_text(reports[0], node))
    for text in fleet.warnings:
        note(text)
    for text in fleet_warnings(reports) if len(reports) > 1 else reports[0].warnings:
        note(text)
    outcomes = {report.forecast.outcome for report in reports if report.forecast is not None}
    failed = any(report.error is not None for report in reports)
    code = NO if outcomes - {RebootOutcome.STARTS} else NO_ANSWER if failed else YES
    click.get_current_context().exit(code)
