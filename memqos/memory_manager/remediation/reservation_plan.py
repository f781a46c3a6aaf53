"""Plan the ``reservedMemory`` of a node, and check whether a pod would be admitted with it.

The Memory Manager's Static policy needs the node's reserved memory to be split across its NUMA
nodes. kubelet records that split in its checkpoint and does not start with another one, so a new
split can need a *rollout*: the steps that reset the checkpoint.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from copy import deepcopy
from types import MappingProxyType
from typing import Any

from attrs import evolve, frozen

from memqos.base.arguments import require_type
from memqos.base.versions import NEWEST_KUBELET
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, require_settings
from memqos.kubelet.reservations import unknown_total
from memqos.kubelet.validation.choices import require_known_policy
from memqos.kubelet.validation.talos_resources import require_static_allowed
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.policy.allocation import Allocation, summarize_allocation
from memqos.memory_manager.policy.config import placeholder_machine, recorded_reservations
from memqos.memory_manager.policy.numa_admission import Admission, admit_container
from memqos.memory_manager.remediation.changes import Changes, find_changes
from memqos.memory_manager.remediation.node_access import NodeAccess, default_access
from memqos.memory_manager.remediation.numa_split import image_headroom
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.reservation_report import (
    find_version_doubt,
    report_reservation,
)
from memqos.memory_manager.remediation.reserved_memory import (
    Reservation,
    changed_fields,
    keep_reservation,
    propose_reservation,
)
from memqos.memory_manager.remediation.steps import plan_steps
from memqos.memory_manager.remediation.undo import with_undo_first
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.reading import has_numa_sizes
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Edit, Step, fix
from memqos.reporting.missing_inputs import MissingInput, MissingInputError, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.serialize import document, pick


#: New values for reservation fields, such as ``{"kubeReserved": {"memory": "1Gi"}}``.
type _Overrides = Mapping[str, Mapping[str, str]]


@frozen(kw_only=True)
class ReservationPlan:
    """The result of `reserve_memory`.

    Attributes:
        reservation: The proposed or current reservation.
        rollout: The checkpoint reset that the reservation requires, if any.
        advice: How to apply the reservation. None if it is rejected, or already in effect.
        report: Why kubelet rejects the configuration or the pod, and the assumptions.
        requests: The bytes that the pod requests, by resource name. None if no pod was given.
        allocation: The memory that pods already hold. None if no pod was tested.
        admission: Whether kubelet admits the pod. None if no pod was tested.
    """

    reservation: Reservation
    rollout: Remedy | None
    advice: Advice | None
    report: Report
    requests: Mapping[str, int] | None = None
    allocation: Allocation | None = None
    admission: Admission | None = None

    @property
    def fields(self) -> dict[str, Any]:
        """All KubeletConfiguration fields to set, by name. Empty if no valid reservation exists.

        Besides ``reservedMemory``, they can include ``evictionHard`` and ``systemReserved``. Each
        value replaces the whole field.
        """
        return {} if self.reservation.refusal else deepcopy(dict(self.reservation.fields))

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``MemoryReservation`` document. See `Report.failures` for `fail_on`."""
        reservation = self.reservation
        fields = {
            "kubeletConfiguration": reservation.fields,
            "explanation": reservation.explanation,
            "kernelImageBytes": reservation.image_bytes,
            "numaNodes": [
                pick(node, "numa_node memory_bytes reserved_bytes pods_bytes")
                for node in reservation.nodes
            ],
            "pod": self._pod_fields(),
            "advice": self.advice and self.advice.to_dict(),
        }
        return document("MemoryReservation", self.report.to_dict(fail_on), fields)

    def _pod_fields(self) -> dict[str, Any] | None:
        if self.admission is None or self.requests is None:
            return None
        return {
            "sizeBytes": self.requests["memory"],
            "requests": self.requests,
            **pick(self.admission, "admitted numa_nodes rejection message"),
            "blockedBy": [holding.to_dict() for holding in self.admission.blocked_by],
        }


def plan_reservation(
    inputs: ValidationInput,
    *,
    reservations: _Overrides = MappingProxyType({}),
    numa_nodes: Collection[int] = (),
    requests: Mapping[str, int] | None = None,
    pod_names: Mapping[str, str] | None = None,
) -> ReservationPlan:
    """Choose a valid ``reservedMemory``, and then test the pod in `requests` against it.

    To test a pod against the node's current state, pass only `requests`. If you also change the
    reservation, the pod is tested as if the node ran no other pods. The same applies if the
    current reservation is invalid.

    Source: kubelet's Memory Manager; see `propose_reservation` and `admit_container`.

    Args:
        inputs: The node. Unless its machine is known, the NUMA nodes are those of the checkpoint,
            or else those in `numa_nodes` and ``reservedMemory``, whose sizes are unknown.
        reservations: New values for ``systemReserved``, ``kubeReserved`` or ``evictionHard``.
        numa_nodes: The NUMA nodes to reserve on. See `split_reservation` for the default.
        requests: The bytes that a Guaranteed pod's only container requests, by resource name.
        pod_names: The ``namespace/name`` of each pod, by UID.

    Returns:
        The reservation, how to roll it out, and the admission decision for `requests`.

    Raises:
        InputError: An amount or a NUMA node is invalid, or the checkpoint cannot be loaded.
        MissingInputError: The answer depends on the unknown machine, or on a reservation that
            the configuration does not show.
    """
    require_type(inputs, ValidationInput, "inputs")
    requested_config = _apply_overrides(inputs, reservations)
    # If kubelet's version is unknown, the assumed one may reject reservations that the newest
    # accepts, such as hugepages. Then plan for the newest, and let the report say so.
    version_doubt = find_version_doubt(inputs, requested_config)
    if not has_numa_sizes(inputs):
        _require_answer_without_sizes(inputs, reservations, numa_nodes, has_pod=bool(requests))
        # A split needs only the IDs of the NUMA nodes, so continue with a machine of made-up size.
        inputs = evolve(inputs, machine=placeholder_machine(inputs.config, numa_nodes))

    # If the caller changes nothing, test the pod against the memory that other pods hold now.
    only_tests_pod = requests and not reservations and not numa_nodes
    if only_tests_pod and (current := keep_reservation(inputs)):
        reservation = current
    else:
        minor_version = NEWEST_KUBELET if version_doubt else inputs.minor_version
        reservation = _new_reservation(inputs, reservations, numa_nodes, minor_version)

    allocation = admission = None
    if requests and not reservation.refusal:
        allocation = summarize_allocation(reservation.state, pod_names or {})
        admission = admit_container(allocation, requests, inputs.config, inputs.minor_version)

    rollout = reservation.rollout(inputs)
    return ReservationPlan(
        reservation=reservation,
        rollout=rollout,
        advice=reservation_advice(reservation, rollout, inputs, default_access(inputs)),
        report=report_reservation(inputs, reservation, rollout, admission, version_doubt),
        requests=requests,
        allocation=allocation,
        admission=admission,
    )


def _apply_overrides(inputs: ValidationInput, reservations: _Overrides) -> KubeletConfig:
    """Return the configuration with `reservations`. Raise InputError if it cannot be planned."""
    require_settings(inputs.config, inputs.minor_version)
    config = inputs.config or KubeletConfig()
    require_known_policy(config, inputs.minor_version)
    require_static_allowed(config)
    requested_config = config.with_fields(changed_fields(config, reservations))
    if error := unknown_total(requested_config):
        raise error
    return requested_config


def _require_answer_without_sizes(
    inputs: ValidationInput,
    reservations: _Overrides,
    numa_nodes: Collection[int],
    *,
    has_pod: bool,
) -> None:
    """Raise InputError unless the IDs of the NUMA nodes are known, and are all that is needed."""
    if isinstance(inputs.resolved.loaded, LoadFailure):  # It would have had the sizes.
        raise InputError("the checkpoint is unreadable; run memqos validate-checkpoint")
    config = inputs.config or KubeletConfig()
    thresholds = reservations.get("evictionHard", config.eviction_hard)
    has_percentage = evolve(config, eviction_hard=thresholds).has_relative_threshold
    if has_pod or has_percentage:
        subject = "whether kubelet admits the pod" if has_pod else "a percentage in evictionHard"
        message = f"{subject} depends on the node's memory, which is unknown"
        raise MissingInputError(MissingInput.NODE_MEMORY, message)
    if not numa_nodes and not config.reserved_memory:
        raise MissingInputError(MissingInput.NUMA_NODES, "the node's NUMA nodes are unknown")


def _new_reservation(
    inputs: ValidationInput,
    reservations: _Overrides,
    numa_nodes: Collection[int],
    minor_version: int,
) -> Reservation:
    """Split the reserved memory across the NUMA nodes, by the rules of `minor_version`."""
    reservation = propose_reservation(
        inputs.config or KubeletConfig(),
        inputs.machine,
        reservations=reservations,
        recorded=recorded_reservations(inputs.resolved.loaded),
        image_bytes=image_headroom(inputs.kernel_image),
        numa_nodes=numa_nodes,
        minor_version=minor_version,
    )
    if has_numa_sizes(inputs):
        return reservation
    # The machine is a placeholder on which everything fits, so its sizes must not be reported.
    nodes = (evolve(node, memory_bytes=None, pods_bytes=None) for node in reservation.nodes)
    skipped = SkippedCheck("reservation-fits-machine", MissingInput.NUMA_TOPOLOGY)
    return evolve(reservation, nodes=tuple(nodes), skipped=(skipped,))


def reservation_advice(
    reservation: Reservation, rollout: Remedy | None, inputs: ValidationInput, node: NodeAccess
) -> Advice | None:
    """Return the steps that apply a reservation on `node`, or None if there is nothing to apply.

    The steps name the fields to edit. The caller adds the file or flag, with `place_advice`.
    """
    fields = reservation.fields
    if rollout:
        remedy = rollout
        advice = plan_steps(rollout, node)
    elif reservation.refusal or not fields or reservation.is_set_in(inputs.config):
        return None
    else:  # No checkpoint needs a reset, so the edit is the only step.
        remedy = Remedy(action=Action.CONFIGURE, explanation="", fields=fields)
        edit = Step(edit=Edit(KUBELET_CONFIGURATION, fields))
        advice = fix("Set the reservation.", edit, side_effects=node.talos.static_caution(fields))
    return with_undo_first(advice, remedy, _possible_mistakes(inputs), node)


def _possible_mistakes(inputs: ValidationInput) -> Changes:
    """Return how the node's own settings have changed since kubelet wrote its checkpoints.

    If such a change was an accident, undoing it can avoid the reset. A configuration that the
    user passed is not compared, because its differences are deliberate.
    """
    own_config = inputs.coverage.own_config
    if own_config is None:
        return Changes(config=inputs.config)
    return find_changes(evolve(inputs, config=own_config))
