"""The ``memqos reserve-memory`` command."""

from __future__ import annotations

from functools import partial
from typing import Any

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint.reservation import plan_node_reservation
from memqos.memory_manager.policy.numa_admission import parse_requests
from memqos_cli.options.common import kubelet_version_option, parsed_with
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.kubelet import open_source, reservation_options
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.memory_manager.reservation import RESERVATION_HINTS, reservation_screen
from memqos_cli.output.model import Output
from memqos_cli.output.report import finish


@click.command(cls=ReportCommand, kind="MemoryReservation")
@click.argument(
    "source",
    required=False,
    metavar="[SNAPSHOT|CHECKPOINT]",
    type=click.Path(readable=False, allow_dash=True),
)
@reservation_options
@click.option(
    "--numa-node",
    "numa_nodes",
    type=click.IntRange(0),
    multiple=True,
    metavar="N",
    help="Reserve memory on this NUMA node. Repeatable.  [default: the NUMA nodes in "
    "reservedMemory, or all that have CPUs]",
)
@click.option(
    "--pod-size",
    "requests",
    metavar="QUANTITY[,hugepages-SIZE=QUANTITY]",
    callback=parsed_with(parse_requests),
    help="Show whether kubelet admits a Guaranteed pod with one container of this size.",
)
@kubelet_version_option
@answer_options("wide")
def command(
    *,
    source: str | None,
    system_reserved: dict[str, Any],
    kube_reserved: dict[str, Any],
    eviction_hard: dict[str, Any],
    numa_nodes: tuple[int, ...],
    requests: dict[str, int] | None,
    kubelet_version: int | None,
    output: Output,
    host: Host,
    kubelet_config: tuple[str, ...],
    machine_info: str | None,
) -> None:
    """Calculate a valid reservedMemory, or check whether a pod would be admitted.

    The Static policy requires reservedMemory to equal the sum of systemReserved, kubeReserved and
    the hard eviction threshold. These are read from the options, --kubelet-config or the node.
    This command only splits that total across the NUMA nodes. To find out how much to reserve, run
    memqos doctor.
    The SAFE FOR PODS column shows how much memory remains for pods on a NUMA node, even if a
    reboot loads the kernel there. kubelet does not enforce that limit.

    --pod-size checks whether a pod would be admitted, given the current checkpoint and topology
    policy. The output lists the existing memory assignments that block the pod. If you specify a
    new reservation, the check assumes that the node has no pods. CPUs and devices are not checked.

    SNAPSHOT is the same as --root. The default is this machine, if it has kubelet's root
    directory. Elsewhere, pass a copy of the node's CHECKPOINT, or its NUMA nodes with --numa-node.
    '-' reads a checkpoint from standard input, and '--root -' reads a snapshot.

    Exits 1 if no valid reservation exists, or if kubelet rejects another setting or the pod.

    \b
    Examples:
      memqos reserve-memory --pod-size 17Gi,hugepages-1Gi=2Gi
      memqos reserve-memory --system-reserved memory=2Gi --kube-reserved memory=1Gi
      memqos reserve-memory --machine-info machine.json --kube-reserved memory=4Gi --pod-size 9Gi
    """
    host, checkpoint = open_source(source, host)
    require_one_stdin(checkpoint, *kubelet_config, machine_info)
    plan, machine_source = plan_node_reservation(
        host,
        reservations=system_reserved | kube_reserved | eviction_hard,
        numa_nodes=numa_nodes,
        requests=requests,
        kubelet_version=kubelet_version,
        kubelet_config=kubelet_config,
        machine_info=machine_info,
        checkpoint=checkpoint,
    )
    screen = partial(reservation_screen, plan, machine_source, wide=output.is_wide)
    finish(plan, output, screen, hints=RESERVATION_HINTS)
