"""``memqos reserve-memory``."""

from __future__ import annotations

from typing import Any

import click

from memqos.adapters.node.kubelet_version import read_release
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager import reserve_memory
from memqos.quantity import mebibytes
from memqos.versions import DEFAULT_KUBELET, kubelet_warning
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import kubelet_version_option, output_option, size_option
from memqos_cli.options.kubelet import read_reservations, reservation_options
from memqos_cli.output import document
from memqos_cli.output.memory_manager.next_step import config_step
from memqos_cli.output.memory_manager.reservation import (
    PodFit,
    reservation_fields,
    reservation_text,
)
from memqos_cli.output.terminal import note, write


_NO_CONFIG = "no kubelet configuration found: defaults are assumed for what the options do not set"

_NOT_STATIC = "memoryManagerPolicy is {}: kubelet uses reservedMemory only with Static"
_NO_HUGEPAGES = "the hugepages of this machine are not known: pods get less where it has some"
_CHANGED = (
    "kubelet refuses a checkpoint that was written with another reservedMemory: drain the node, "
    "and move memory_manager_state aside, before you restart it with this one"
)


@click.command()
@reservation_options
@click.option(
    "--numa-node",
    "numa_nodes",
    type=click.IntRange(0),
    multiple=True,
    metavar="N",
    help="Reserve on this NUMA node; repeatable.  [default: the same on each that has CPUs]",
)
@size_option(
    "--pod-size",
    what="the size of a pod, such as 20Gi",
    help_text="Also show how many NUMA nodes a Guaranteed pod of this size needs.",
)
@kubelet_version_option
@output_option()
def command(
    *,
    system_reserved: dict[str, Any],
    kube_reserved: dict[str, Any],
    eviction_hard: dict[str, Any],
    numa_nodes: tuple[int, ...],
    pod_size: int | None,
    kubelet_version: int | None,
    output: str,
    **options: Any,
) -> None:
    """Print a reservedMemory that kubelet accepts, now and after the next reboot.

    kubelet's Static memory policy requires reservedMemory to equal the sum of systemReserved,
    kubeReserved and the hard eviction threshold. These come from the options, --kubelet-config or
    the node. The last column is what pods may have of a NUMA node, so that they still fit when the
    kernel image moves there at a boot; kubelet does not keep to it. Exits 1 when the machine is
    too small, or a pod of --pod-size does not fit.

    \b
    Examples:
      memqos reserve-memory --system-reserved memory=2Gi --kube-reserved memory=1Gi
      memqos reserve-memory --machine-info machine.json --kube-reserved memory=4Gi --pod-size 9Gi
    """
    found, machine, image = read_reservations(**options)
    size = image.size_bytes if image else None
    if kubelet_version is None:
        detected = read_release(options["host"])
        kubelet_version = detected[0] if detected else DEFAULT_KUBELET
    made = reserve_memory(
        found or KubeletConfig(),
        machine,
        reservations=system_reserved | kube_reserved | eviction_hard,
        image_bytes=size,
        numa_nodes=numa_nodes,
        release=kubelet_version,
    )
    warnings = found.notes if found else (_NO_CONFIG,)
    if found and found.memory_manager_policy != "Static":
        warnings += (_NOT_STATIC.format(found.memory_manager_policy),)
    elif found and found.reserved_memory and made.changes(found):
        warnings += (_CHANGED,)
    if warning := kubelet_warning(kubelet_version):
        warnings += (warning,)
    if size is None:
        room = mebibytes(made.image_bytes)
        warnings += (f"the size of the kernel image is not known: {room} is kept for it",)
    if any(node.hugepages is None for node in machine.nodes):
        warnings += (_NO_HUGEPAGES,)
    pod = None if pod_size is None else PodFit(pod_size, made.fit_pod(pod_size))
    if output == "text":
        write(reservation_text(made, pod, config_step(made.fields)))
    else:
        fields = reservation_fields(made, pod) | {"warnings": list(warnings)}
        write(document.render("MemoryReservation", fields, output))
    for text in warnings:
        note(text)
    click.get_current_context().exit(NO if made.refusal or (pod and not pod.numa_nodes) else YES)
