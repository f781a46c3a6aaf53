"""The ``memqos forecast-reboot`` command."""

from __future__ import annotations

from typing import Any

import click
from attrs import evolve

from memqos.adapters.fleet.forecast import (
    ForecastOptions,
    forecast_fleet,
    forecast_node,
)
from memqos.adapters.fleet.reader import LatestPerNode
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.config_files import ConfigFiles
from memqos.errors import InputError
from memqos.findings import Note
from memqos.memory_manager.reboot.report import report_forecasts
from memqos.memory_manager.rules import FORECAST
from memqos.memory_qos.hierarchy import name_cgroups
from memqos_cli.options.cgroup import read_pods
from memqos_cli.options.common import (
    file_option,
    kubelet_config_option,
    kubelet_version_option,
    require_one_stdin,
    require_rereadable,
    root_option,
    size_option,
    valid_drift_tolerance_option,
    verbosity_options,
)
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.output.memory_manager.forecast import FORECAST_HINTS, forecast_screen
from memqos_cli.output.memory_manager.next_step import memqos_command
from memqos_cli.output.progress import progress
from memqos_cli.output.report import Output, finish
from memqos_cli.output.results import note_text


@click.command(cls=ReportCommand, kind="RebootForecast")
@click.argument("snapshots", metavar="[SNAPSHOT]...", nargs=-1, type=click.Path(readable=False))
@root_option
@file_option(
    "-f",
    "--filename",
    "filenames",
    multiple=True,
    help="A PodList with the names of pinned pods.  [default: from ROOT/var/log/pods]",
)
@size_option(
    "--kernel-image-size",
    expected="the size of a kernel image, such as 44Mi",
    help_text="Size of the new kernel image, for a kernel upgrade. To find it, run "
    "derive-tolerance on a node that has that kernel.",
)
@click.option(
    "--rebaselined/--not-rebaselined",
    default=None,
    help="Assume that rebaseline-checkpoint runs before each start of kubelet.  [default: "
    "on if memqos-rebaseline.service is enabled]",
)
@valid_drift_tolerance_option
@kubelet_config_option
@kubelet_version_option
@report_options((FORECAST,), "wide")
@verbosity_options
def command(
    *,
    snapshots: tuple[str, ...],
    host: Host,
    filenames: tuple[str, ...],
    output: Output,
    **options: Any,
) -> None:
    """Predict whether kubelet will start after the next reboot.

    The kernel can be loaded on a different NUMA node at each boot (KASLR). For each possible
    placement, the forecast shows whether kubelet accepts its Memory Manager checkpoint and which
    pods no longer fit on the NUMA nodes that they are pinned to. SNAPSHOT is a snapshot or a
    directory of snapshots; the default is --root. This command ignores defaults from .memqos.yaml
    and the environment.

    Exits 1 if kubelet may fail to start. Otherwise, exits 3 if a snapshot cannot be read.

    \b
    Examples:
      memqos forecast-reboot
      memqos forecast-reboot && reboot
      memqos forecast-reboot snapshots/ --kernel-image-size 52Mi -o json
    """
    if snapshots and host.root != "/":
        raise click.UsageError("--root and SNAPSHOT cannot be used together")
    if snapshots:
        require_rereadable(*options["kubelet_config"])
    require_one_stdin(*filenames, *options["kubelet_config"])
    settings = ForecastOptions(**options)
    if snapshots:
        fleet = LatestPerNode(progress(forecast_fleet(snapshots, settings), "Reading snapshots"))
    else:
        fleet = LatestPerNode([forecast_node(host.root, host, settings)])
    reports = list(fleet)
    if not reports:
        raise InputError(f"no snapshots found in {', '.join(snapshots)}")
    if len(reports) == 1 and (error := reports[0].unchecked):
        raise InputError(note_text(error))
    if filenames:
        names = name_cgroups((), read_pods(*filenames)).pods
        reports = [evolve(report, pods=names) for report in reports]
    result = report_forecasts(reports, list(map(Note, fleet.warnings)), memqos_command)
    if len(reports) == 1 and result.report.findings:
        node = open_host(reports[0].name) if snapshots else host
        files = ConfigFiles(node, settings.kubelet_config, reports[0].access.flag_fields)
        result = evolve(result, report=files.add_locations(result.report))
    finish(
        result, output, lambda: forecast_screen(reports, wide=output.is_wide), hints=FORECAST_HINTS
    )
