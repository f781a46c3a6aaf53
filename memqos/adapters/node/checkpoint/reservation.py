"""Plan the reserved memory of a node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint.access import read_node_access, read_pod_names
from memqos.adapters.node.checkpoint.reservation_input import read_reservation_input
from memqos.adapters.node.distribution import read_distribution, read_talos_version
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.given_config import includes_copy
from memqos.kubelet.config import with_source
from memqos.kubelet.validation.next_start import (
    explain_failures,
    report_next_start,
    without_checked,
)
from memqos.memory_manager.remediation.reservation_plan import (
    ReservationPlan,
    plan_reservation,
    reservation_advice,
)
from memqos.memory_manager.remediation.talos import TalosNode
from memqos.memory_manager.startup.inputs import ValidationInput, is_draft
from memqos.placement.site import site_of
from memqos.placement.steps import place_advice
from memqos.placement.undo import place_undo


def plan_node_reservation(
    host: Host,
    *,
    reservations: Mapping[str, Any],
    numa_nodes: Sequence[int] = (),
    requests: Mapping[str, int] | None = None,
    kubelet_version: int | None = None,
    kubelet_config: Sequence[str] = (),
    machine_info: str | None = None,
    checkpoint: str | None = None,
) -> tuple[ReservationPlan, str]:
    """Return the result of `plan_reservation` for a node, and the source of its NUMA topology.

    That function and `read_reservation_input` describe the arguments and the errors.
    """
    kubelet = KubeletReader(host, kubelet_config, version=kubelet_version)
    inputs, machine_source = read_reservation_input(
        host,
        kubelet,
        machine_info=machine_info,
        checkpoint=checkpoint,
        needs_checkpoint=bool(requests) and not (reservations or numa_nodes),
    )
    if config := inputs.config:  # An upgrade of Talos does not update the installer image.
        release = read_talos_version(host, config)
        inputs = evolve(inputs, config=with_source(config, talos_version=release))
    plan = plan_reservation(
        inputs,
        reservations=reservations,
        numa_nodes=numa_nodes,
        requests=requests,
        pod_names=read_pod_names(host),
    )
    report = explain_failures(plan.report, config)
    if config and (start := config.source.next_start):
        report += report_next_start(without_checked(start, reservations), report)
    return _place_advice(evolve(plan, report=report), host, inputs, kubelet), machine_source


def _place_advice(
    plan: ReservationPlan, host: Host, inputs: ValidationInput, kubelet: KubeletReader
) -> ReservationPlan:
    """Return the plan with the node's own files, flags and commands in its advice."""
    config = inputs.config
    if plan.advice is None:
        return plan
    site = site_of(config, read_distribution(host), files=kubelet.config_files)
    access = evolve(
        read_node_access(host, config.root_dir if config and kubelet.files else None),
        is_draft=is_draft(inputs),
        edits_copy=includes_copy(kubelet.files, host),
        distribution=site.distribution,
        is_k0s=config is not None and config.source.is_k0s,
        talos=TalosNode(read_talos_version(host, config), inputs),
        shows_flags=config is not None and config.source.shows_flags,
    )
    advice = reservation_advice(plan.reservation, plan.rollout, inputs, access)
    if advice and advice.undo:  # It restores the node's own settings, not those that were passed.
        files = KubeletReader(host).config_files
        advice = place_undo(advice, evolve(site, config=inputs.coverage.own_config, files=files))
    return evolve(plan, advice=advice and place_advice(advice, site))
