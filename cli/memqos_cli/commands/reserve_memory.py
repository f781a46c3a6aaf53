"""The ``memqos reserve-memory`` command."""

from __future__ import annotations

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
from memqos.memory_manager import (
    ReservationPlan,
    ValidationInput,
    parse_requests,
    plan_reservation,
)
from memqos.results import MissingInput
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import kubelet_version_option, output_option
from memqos_cli.options.kubelet import read_reservations, reservation_options
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_manager.allocation import admission_fields, admission_text
from memqos_cli.output.memory_manager.next_step import config_text, remedy_fields, remedy_text
from memqos_cli.output.memory_manager.reservation import (
    reservation_fields,
    reservation_text,
    reservation_verdict,
)
from memqos_cli.output.results import HINTS, skipped_fields, skipped_text
from memqos_cli.output.screen import paragraph, sections, sentence
from memqos_cli.output.terminal import note, write


_HINTS = HINTS | {MissingInput.CHECKPOINT: "Run on the node, or pass a snapshot with --root."}


def _parse_pod_size(_ctx: Any, _param: Any, value: str | None) -> dict[str, int] | None:
    try:
        return None if value is None else parse_requests(value)
    except InputError as error:
        raise click.BadParameter(error.message) from None


@click.command(cls=GroupedCommand)
@reservation_options
@click.option(
    "--numa-node",
    "numa_nodes",
    type=click.IntRange(0),
    multiple=True,
    metavar="N",
    help="Reserve on this NUMA node. Repeatable. "
    " [default: split evenly across NUMA nodes with CPUs]",
)
@click.option(
    "--pod-size",
    "requests",
    metavar="QUANTITY[,hugepages-SIZE=QUANTITY]",
    callback=_parse_pod_size,
    help="Show whether kubelet admits a Guaranteed pod with one container of this size.",
)
@kubelet_version_option
@output_option("wide")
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
    """Calculate a valid reservedMemory, or check whether a pod would be admitted.

    The Static policy requires reservedMemory to equal the sum of systemReserved, kubeReserved and
    the hard eviction threshold. These are read from the options, --kubelet-config or the node.
    Pods that stay within SAFE FOR PODS still fit if the kernel moves to their NUMA node at boot.
    kubelet does not enforce that limit.

    --pod-size uses the current checkpoint and topology policy, and lists the assignments that
    block the pod. With a new reservation, it assumes an empty node. CPUs and devices are not
    modeled.

    Exits 1 if no valid reservation exists, or if the pod is rejected.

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
    validation = ValidationInput(
        machine=machine,
        checkpoint=None,
        kernel_image=image,
        config=config,
        minor_version=kubelet_version,
    )
    overrides = system_reserved | kube_reserved | eviction_hard
    is_remote = options["machine_info"] is not None and host.root == "/"
    # Only root can read the checkpoint, and a new reservation does not need it.
    if requests and not (overrides or numa_nodes or is_remote):
        validation = evolve(validation, checkpoint=read_own_checkpoint(host))
    plan = plan_reservation(
        validation,
        reservations=overrides,
        numa_nodes=numa_nodes,
        requests=requests,
        pod_names=read_pod_names(host),
    )
    _report(host, plan, requests, output)
    click.get_current_context().exit(OK if plan.accepted else FAIL)


def _report(
    host: Host, plan: ReservationPlan, requests: dict[str, int] | None, output: str
) -> None:
    reservation = plan.reservation
    warnings = list(plan.warnings)
    fields = reservation_fields(reservation) | {"pod": None, "next": None, "warnings": warnings}
    fields["skippedChecks"] = skipped_fields(reservation.skipped, _HINTS)
    verdict = reservation_verdict(reservation)
    steps = ""
    if rollout := plan.rollout:
        node = read_node_access(host)
        fields["next"] = remedy_fields(rollout, node)
        steps = paragraph(sentence(rollout.explanation)) + remedy_text(rollout, node)
    elif reservation.refusal is None:
        steps = config_text(reservation.fields)
    if requests and plan.admission and plan.allocation:
        fields["pod"] = admission_fields(plan.admission, requests)
        verdict = admission_text(plan.admission, plan.allocation)
        if reservation.fields:
            verdict += "This assumes an empty node with the following reservation.\n"
    if output in ("text", "wide"):
        proposal = (
            reservation_text(reservation, wide=output == "wide") if reservation.fields else ""
        )
        write(sections(verdict, proposal, steps, skipped_text(reservation.skipped, _HINTS)))
    else:
        write(document.render("MemoryReservation", fields, output))
    for warning in warnings:
        note(warning)
