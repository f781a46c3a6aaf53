"""Answer what to reserve for the Memory Manager, and say where to set it.

`plan_reservation` calculates the fields. Its advice is then *placed*, that is, told which file or
flag to change on the node's distribution.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import SupportsIndex

from attrs import evolve

from memqos.base.arguments import plain_int, require_type, require_unsigned
from memqos.kubelet.sources.files.loader import ConfigInput, as_config
from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.remediation.reservation_plan import ReservationPlan, plan_reservation
from memqos.memory_manager.startup.inputs import Coverage, ValidationInput
from memqos.memory_manager.startup.reading import assess_reservation
from memqos.placement.site import site_of
from memqos.placement.steps import place_advice


def reserve_memory(
    config: ConfigInput | None,
    machine: Machine | None = None,
    *,
    numa_nodes: Iterable[SupportsIndex] = (),
    kubelet_version: str | int | None = None,
) -> ReservationPlan:
    """Calculate a valid ``reservedMemory``, as ``memqos reserve-memory`` does.

    The Static policy requires it to equal the sum of ``systemReserved``, ``kubeReserved`` and the
    hard eviction threshold. This function splits that sum across the NUMA nodes.

    Source: ``validateReservedMemory`` in kubelet's ``memory_manager.go``.

    Args:
        config: The kubelet configuration, as YAML or JSON text, a mapping or a `KubeletConfig`.
            None assumes kubelet's defaults.
        machine: The NUMA topology. Without it, the check that the reservation fits is skipped.
        numa_nodes: The IDs of the NUMA nodes to reserve on. Defaults to those in
            ``reservedMemory``, then to all of `machine` that have CPUs.
        kubelet_version: Such as ``"1.38"``. Defaults to the one that `config` states, or else is
            assumed.

    Returns:
        The fields to set. If no valid reservation exists, there are none, and the report says why.
        A new ``reservedMemory`` stops a kubelet that has a checkpoint with the old one, so follow
        ``to_dict()["advice"]`` and the report's notes on an existing node.

    Raises:
        InputError: An input is invalid, or the answer depends on NUMA nodes, a memory size or a
            reservation that the arguments do not show.
        TypeError: An argument has the wrong type.

    Example:
        >>> reserve_memory({"kubeReserved": {"memory": "924Mi"}}, numa_nodes=[0]).fields
        {'reservedMemory': [{'numaNode': 0, 'limits': {'memory': '1Gi'}}]}
    """
    kubelet = None if config is None else as_config(config)
    require_type(numa_nodes, Iterable, "numa_nodes")
    node_ids = [plain_int(node_id) for node_id in numa_nodes]
    for node_id in node_ids:
        require_unsigned(node_id, "an item of numa_nodes")
    inputs = ValidationInput(
        machine=placeholder_machine(kubelet) if machine is None else machine,
        checkpoint=None,
        kernel_image=None,
        config=kubelet,
        kubelet_version=kubelet_version,
        coverage=Coverage(machine_known=machine is not None),
    )
    plan = plan_reservation(assess_reservation(inputs), numa_nodes=node_ids)
    if plan.advice is None:
        return plan
    return evolve(plan, advice=place_advice(plan.advice, site_of(kubelet)))
