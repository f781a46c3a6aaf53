"""The ``memqos forecast-reboot`` command."""

from __future__ import annotations

from typing import Any

import click
from attrs import evolve

from memqos import serialize
from memqos.adapters.fleet.forecast import (
    ForecastOptions,
    forecast_fleet,
    forecast_node,
)
from memqos.adapters.fleet.reader import LatestPerNode
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.errors import InputError
from memqos.memory_manager import forecasts_pass
from memqos.memory_qos import name_cgroups
from memqos_cli.exit_codes import BY_VERDICT
from memqos_cli.options.cgroup import read_pods
from memqos_cli.options.common import (
    file_option,
    kubelet_config_option,
    kubelet_version_option,
    output_option,
    require_one_stdin,
    require_rereadable,
    root_option,
    size_option,
    valid_drift_tolerance_option,
    verbosity_options,
)
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_manager.forecast import (
    fleet_text,
    fleet_warnings,
    forecast_error,
    forecast_fields,
    node_text,
)
from memqos_cli.output.progress import progress
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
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
@output_option("wide")
@verbosity_options
def command(
    *,
    snapshots: tuple[str, ...],
    host: Host,
    filenames: tuple[str, ...],
    output: str,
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
    if len(reports) == 1 and reports[0].error is not None:
        raise InputError(forecast_error(reports[0]))
    if filenames:
        names = name_cgroups((), read_pods(*filenames)).pods
        reports = [evolve(report, pods=names) for report in reports]
    if output not in ("text", "wide"):
        write(
            document.render(serialize.document("RebootForecast", forecast_fields(reports)), output)
        )
    elif len(reports) > 1:
        write(fleet_text(reports, wide=output == "wide"))
    else:
        node = open_host(reports[0].name) if snapshots else host
        write(node_text(reports[0], node, wide=output == "wide"))
    for text in fleet.warnings:
        note(text)
    for text in fleet_warnings(reports) if len(reports) > 1 else reports[0].warnings:
        note(text)
    is_safe = forecasts_pass(report.forecast for report in reports)
    click.get_current_context().exit(BY_VERDICT[is_safe])
