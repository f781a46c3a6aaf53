"""``memqos reserve-memory``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import (
    read_node_access,
    read_own_checkpoint,
    read_pod_names,
)
from memqos.adapters.node.kubelet_version import read_kubelet_version
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager import (
    Reservation,
    ValidationInput,
    admit_container,
    evaluate,
    keep_reservation,
    parse_requests,
    reserve_memory,
    summarize_allocation,
)
from memqos.quantity import mebibytes
from memqos.results import MissingInput
from memqos.versions import kubelet_warning
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import kubelet_version_option, output_option
from memqos_cli.options.kubelet import read_reservations, reservation_options
from memqos_cli.output import document
from memqos_cli.output.memory_manager.allocation import admission_fields, admission_text
from memqos_cli.output.memory_manager.next_step import config_step, remedy_fields, remedy_text
from memqos_cli.output.memory_manager.reservation import (
    reservation_fields,
    reservation_text,
)
from memqos_cli.output.results import HINTS, skipped_fields, skipped_text
from memqos_cli.output.terminal import note, write


_NO_CONFIG = "no kubelet configuration found: defaults are assumed for what the options do not set"

_NOT_STATIC = "memoryManagerPolicy is {}: kubelet uses reservedMemory only with Static"
_NO_HUGEPAGES = "the hugepages of this machine are not known: pods get less where it has some"
_HINTS = HINTS | {MissingInput.CHECKPOINT: "Run on the node, or pass a snapshot with --root."}
_STALE = "kubelet will fail at its next start; run memqos validate-checkpoint"


def _parse_pod_size(_ctx: Any, _param: Any, value: str | None) -> dict[str, int] | None:
    try:
        return None if value is None else parse_requests(value)
    except InputError as error:
        raise click.BadParameter(error.message) from None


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
@click.option(
    "--pod-size",
    "requests",
    metavar="QUANTITY[,hugepages-SIZE=QUANTITY]",
    callback=_parse_pod_size,
    help="Show whether kubelet admits a Guaranteed pod with one container of this size.",
)
@kubelet_version_option
@output_option()
def command(
    *,
    system_reserved: dict[str, Any],
    kube_reserved: dict[str, Any],
    eviction_hard: dict[str, Any],
    numa_nodes: tuple[int, ...],
    requests: dict[str, int] | None,
    kubelet_version: int | None,
    output: str,
    **options: Any,
) -> None:
    """Print a reservedMemory that kubelet accepts, now and after the next reboot.

    kubelet's Static memory policy requires reservedMemory to equal the sum of systemReserved,
    kubeReserved and the hard eviction threshold. These come from the options, --kubelet-config or
    the node. The last column is what pods may have of a NUMA node, so that they still fit when the
    kernel image moves there at a boot; kubelet does not keep to it. Exits 1 when the machine is
    too small, or a pod of --pod-size is rejected.

    --pod-size uses the current checkpoint and topology policy, and lists the assignments that
    block the pod. With a new reservation, it assumes an idle machine. CPUs and devices are not
    modeled.

    \b
    Examples:
      memqos reserve-memory --pod-size 17Gi,hugepages-1Gi=2Gi
      memqos reserve-memory --system-reserved memory=2Gi --kube-reserved memory=1Gi
      memqos reserve-memory --machine-info machine.json --kube-reserved memory=4Gi --pod-size 9Gi
    """
    host = options["host"]
    config, machine, image = read_reservations(**options)
    if kubelet_version is None and (detected := read_kubelet_version(host)):
        kubelet_version = detected[0]
    start = ValidationInput(
        machine=machine,
        checkpoint=None,
        kernel_image=image,
        config=config,
        minor_version=kubelet_version,
    )
    overrides = system_reserved | kube_reserved | eviction_hard
    reservation = None
    if requests and not overrides and not numa_nodes:
        if options["machine_info"] is None or host.root != "/":
            start = evolve(start, checkpoint=read_own_checkpoint(host))
        reservation = keep_reservation(start)
    reservation = reservation or reserve_memory(
        config or KubeletConfig(),
        machine,
        reservations=overrides,
        image_bytes=image.size_bytes if image else None,
        numa_nodes=numa_nodes,
        minor_version=start.minor_version,
    )
    is_accepted = _report(host, start, reservation, requests, output)
    click.get_current_context().exit(YES if is_accepted else NO)


def _report(
    host: Host,
    start: ValidationInput,
    reservation: Reservation,
    requests: dict[str, int] | None,
    output: str,
) -> bool:
    """Print the result, and return whether kubelet accepts the reservation and the pod."""
    warnings = list(_warnings(start, reservation))
    fields = reservation_fields(reservation) | {"pod": None, "next": None, "warnings": warnings}
    fields["skippedChecks"] = skipped_fields(reservation.skipped, _HINTS)
    parts = []
    if reservation.fields:
        parts.append(reservation_text(reservation, config_step(reservation.fields)))
    if rollout := reservation.rollout(start.config):
        node = read_node_access(host)
        fields["next"] = remedy_fields(rollout, node)
        parts.append(f"{rollout.explanation}.\n{remedy_text(rollout, node)}")
    is_accepted = reservation.refusal is None
    if requests and is_accepted:
        allocation = summarize_allocation(reservation.state, read_pod_names(host))
        admission = admit_container(allocation, requests, start.config, start.minor_version)
        is_accepted = admission.admitted
        fields["pod"] = admission_fields(admission, requests)
        scope = "With this reservation, on an idle machine:\n" if reservation.fields else ""
        parts.append(scope + admission_text(admission, allocation))
    if output == "text":
        write("\n".join(parts) + skipped_text(reservation.skipped, _HINTS))
    else:
        write(document.render("MemoryReservation", fields, output))
    for warning in warnings:
        note(warning)
    return is_accepted


def _warnings(start: ValidationInput, reservation: Reservation) -> Iterator[str]:
    config = start.config
    yield from config.notes if config else ()
    if warning := kubelet_warning(start.minor_version):
        yield warning
    if not reservation.fields:
        if not evaluate(start).starts:
            yield _STALE
        return
    if config is None:
        yield _NO_CONFIG
    elif config.memory_manager_policy != "Static":
        yield _NOT_STATIC.format(config.memory_manager_policy)
    if start.kernel_image is None or start.kernel_image.size_bytes is None:
        headroom = mebibytes(reservation.image_bytes)
        yield f"the size of the kernel image is not known: {headroom} is kept for it"
    if any(node.hugepages is None for node in start.machine.nodes):
        yield _NO_HUGEPAGES
