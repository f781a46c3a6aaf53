"""The ``memqos forecast-reboot`` command."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any

import click

from memqos.adapters.fleet.forecast import (
    ForecastOptions,
    forecast_fleet,
    forecast_node,
    report_fleet,
)
from memqos.adapters.fs.host import Host
from memqos.memory_manager.reboot.report import NodeForecast
from memqos.memory_manager.rules import FORECAST
from memqos_cli.options.cgroup import read_pods
from memqos_cli.options.common import (
    filenames_option,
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
from memqos_cli.output.progress import progress
from memqos_cli.output.report import Output, finish


@click.command(cls=ReportCommand, kind="RebootForecast")
@click.argument("snapshots", metavar="[SNAPSHOT]...", nargs=-1, type=click.Path(readable=False))
@root_option
@filenames_option(
    help="A PodList with the names of pinned pods.  [default: from ROOT/var/log/pods]"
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
    directory of snapshots; the default is --root. Nodes whose kubelet already fails to start are
    listed first. This command ignores defaults from .memqos.yaml and the environment.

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
    forecasts: Iterable[NodeForecast]
    if snapshots:
        forecasts = progress(forecast_fleet(snapshots, settings), "Reading snapshots")
    else:
        forecasts = [forecast_node(host.root, host, settings)]
    pods = read_pods(*filenames) if filenames else None
    result = report_fleet(forecasts, settings, host=None if snapshots else host, pods=pods)
    screen = partial(forecast_screen, result.nodes, wide=output.is_wide)
    finish(result, output, screen, hints=FORECAST_HINTS)
