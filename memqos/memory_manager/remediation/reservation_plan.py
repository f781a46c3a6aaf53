"""Plan a ``reservedMemory`` setting, and check whether a pod would be admitted with it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from copy import deepcopy
from typing import Any

from attrs import evolve, frozen

from memqos.base.arguments import require_type
from memqos.base.quantity import format_bytes
from memqos.base.versions import DEFAULT_KUBELET, NEWEST_KUBELET, kubelet_warning
from memqos.base.wording import sentence
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, config_notes, require_settings
from memqos.kubelet.feature_gates import effective_gates, unverified_gates
from memqos.kubelet.gate_repairs import describe_gate_repairs
from memqos.kubelet.reservations import unknown_total
from memqos.kubelet.validation import misspellings
from memqos.kubelet.validation.allocatable import reservation_errors
from memqos.kubelet.validation.choices import new_values, require_known_policy
from memqos.kubelet.validation.rejections import state_caution, uncertain_refusal
from memqos.kubelet.validation.review import review_config
from memqos.kubelet.validation.talos import require_static_allowed
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.policy.allocation import Allocation, summarize_allocation
from memqos.memory_manager.policy.config import placeholder_machine, recorded_reservations
from memqos.memory_manager.policy.numa_admission import Admission, admit_container
from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.remediation.changes import Changes, find_changes
from memqos.memory_manager.remediation.node_access import NodeAccess, default_access
from memqos.memory_manager.remediation.numa_split import image_headroom
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.reserved_memory import (
    Reservation,
    changed_fields,
    keep_reservation,
    propose_reservation,
)
from memqos.memory_manager.remediation.steps import plan_steps
from memqos.memory_manager.remediation.undo import with_undo_first
from memqos.memory_manager.startup.prediction import startup_uncertainty
from memqos.memory_manager.startup.validate import (
    ValidationInput,
    evaluate,
    known_hardware,
    seen_state_files,
    uses_kep_6232,
)
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Advice,
    Edit,
    MissingInput,
    MissingInputError,
    SkippedCheck,
    Step,
    fix,
)
from memqos.reporting.findings import Finding, Note, Report
from memqos.reporting.rules import memory_manager as rules
from memqos.reporting.rules.kubelet import GATE_INVALID
from memqos.reporting.serialize import document, pick


_NO_CONFIG = Note(
    "no kubelet configuration was found, so memqos assumes the defaults for unset fields",
    MissingInput.KUBELET_CONFIG,
)
_NOT_STATIC = "memoryManagerPolicy is {}, but kubelet uses reservedMemory only with Static"
_ENABLE_STATIC = (
    "Changing the policy will stop kubelet unless you drain the node and replace its checkpoint. "
    "For the steps, repeat this command with a copy of the configuration that sets Static"
)
_RESTORE_STATIC = (
    "The checkpoint has that policy, so it may have been lost. Before you change a reservation, "
    "run memqos validate-checkpoint for the settings to restore"
)
_NO_HUGEPAGES = Note(
    "the machine's hugepages are unknown. If it has any, less memory is left for pods"
)
_AVOID_BLOCKERS = "Run the pod on another node, or after the blocking pods have ended."
_REQUEST_LESS = "Request less memory, or run the pod on a node with more memory per NUMA node."
_STALE = Note("kubelet will fail at its next start; run memqos validate-checkpoint")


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
    reservations: Mapping[str, Mapping[str, str]] | None = None,
    numa_nodes: Collection[int] = (),
    requests: Mapping[str, int] | None = None,
    pod_names: Mapping[str, str] | None = None,
) -> ReservationPlan:
    """Calculate a valid ``reservedMemory``, or check whether kubelet would admit a pod.

    To test a pod against the node's current state, pass only `requests`. If you also change the
    reservation, the pod is tested as if the node ran no other pods. The same applies if the
    current reservation is invalid.

    Source: kubelet's Memory Manager; see `propose_reservation` and `admit_container`.

    Args:
        inputs: The node. Unless its machine is known, the NUMA nodes are those of the checkpoint,
            or else those in `numa_nodes` and ``reservedMemory``, whose sizes are unknown.
        reservations: Overrides such as ``{"kubeReserved": {"memory": "1Gi"}}``.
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
    require_settings(inputs.config, inputs.minor_version)
    config = inputs.config or KubeletConfig()
    require_known_policy(config, inputs.minor_version)
    require_static_allowed(config)
    proposed = config.with_fields(changed_fields(config, reservations or {}))
    if error := unknown_total(proposed):
        raise error
    uncertainties = _version_uncertainties(inputs, proposed)
    has_sizes = _has_numa_sizes(inputs)
    if not has_sizes:
        inputs = _without_sizes(inputs, reservations or {}, numa_nodes, has_pod=bool(requests))
    reservation = None
    only_tests_pod = requests and not reservations and not numa_nodes
    if only_tests_pod:
        reservation = keep_reservation(inputs)
    if reservation is None:
        reservation = propose_reservation(
            config,
            inputs.machine,
            reservations=reservations or {},
            recorded=recorded_reservations(inputs.resolved.loaded),
            image_bytes=image_headroom(inputs.kernel_image),
            numa_nodes=numa_nodes,
            minor_version=NEWEST_KUBELET if uncertainties else inputs.minor_version,
        )
    if not has_sizes:
        nodes = (evolve(node, memory_bytes=None, pods_bytes=None) for node in reservation.nodes)
        skipped = SkippedCheck("reservation-fits-machine", MissingInput.NUMA_TOPOLOGY)
        reservation = evolve(reservation, nodes=tuple(nodes), skipped=(skipped,))
    allocation = admission = None
    if requests and not reservation.refusal:
        allocation = summarize_allocation(reservation.state, pod_names or {})
        admission = admit_container(allocation, requests, inputs.config, inputs.minor_version)
    rollout = reservation.rollout(inputs)
    return ReservationPlan(
        reservation=reservation,
        rollout=rollout,
        advice=reservation_advice(reservation, rollout, inputs, default_access(inputs)),
        report=Report(
            findings=(
                *_findings(reservation, admission),
                *default_access(inputs).talos.flag_warnings(),
            ),
            skipped=reservation.skipped,
            unchecked=(*uncertainties, *(admission.unchecked if admission else ())),
            notes=(*_notes(inputs, reservation, rollout), *(admission.notes if admission else ())),
        )
        + _remaining_errors(inputs, reservation),
        requests=requests,
        allocation=allocation,
        admission=admission,
    )


def _has_numa_sizes(inputs: ValidationInput) -> bool:
    """Return whether the machine or its checkpoint shows the size of each NUMA node."""
    return inputs.coverage.machine_known or bool(inputs.resolved.stored_state)


def _version_uncertainties(inputs: ValidationInput, config: KubeletConfig) -> tuple[Note, ...]:
    """Return a note if the assumed version rejects reservations that the newest one accepts."""
    # A node's own files can show that it runs the newest version.
    assumed = inputs.minor_version if inputs.coverage.is_node else DEFAULT_KUBELET
    errors = list(reservation_errors(config, assumed)) if inputs.version_assumed else []
    if not errors or any(reservation_errors(config, NEWEST_KUBELET)):
        return ()
    return (uncertain_refusal(errors, NEWEST_KUBELET),)


def _without_sizes(
    inputs: ValidationInput,
    reservations: Mapping[str, Mapping[str, str]],
    numa_nodes: Collection[int],
    *,
    has_pod: bool,
) -> ValidationInput:
    """Return the inputs with the NUMA nodes that the caller named, if their IDs are enough."""
    if isinstance(inputs.resolved.loaded, LoadFailure):
        raise InputError("the checkpoint is unreadable; run memqos validate-checkpoint")
    config = inputs.config or KubeletConfig()
    eviction = reservations.get("evictionHard", config.eviction_hard)
    if has_pod or evolve(config, eviction_hard=eviction).has_relative_threshold:
        subject = "whether kubelet admits the pod" if has_pod else "a percentage in evictionHard"
        message = f"{subject} depends on the node's memory, which is unknown"
        raise MissingInputError(MissingInput.NODE_MEMORY, message)
    if not numa_nodes and not config.reserved_memory:
        raise MissingInputError(MissingInput.NUMA_NODES, "the node's NUMA nodes are unknown")
    return evolve(inputs, machine=placeholder_machine(config, numa_nodes))


def reservation_advice(
    reservation: Reservation, rollout: Remedy | None, inputs: ValidationInput, node: NodeAccess
) -> Advice | None:
    """Return the `ReservationPlan.advice` with a node's commands. No edit is placed."""
    fields = reservation.fields
    if rollout:
        advice = plan_steps(rollout, node)
    elif reservation.refusal or not fields or reservation.is_set_in(inputs.config):
        return None
    else:
        edit = Step(edit=Edit(KUBELET_CONFIGURATION, fields))
        advice = fix("Set the reservation.", edit, side_effects=node.talos.static_caution(fields))
    remedy = rollout or Remedy(action=Action.CONFIGURE, explanation="", fields=fields)
    # What the caller passed is meant, so only the node's own settings can be a mistake.
    own = inputs.coverage.own_config
    changes = find_changes(evolve(inputs, config=own)) if own else Changes(config=inputs.config)
    return with_undo_first(advice, remedy, changes, node)


def _findings(reservation: Reservation, admission: Admission | None) -> Iterator[Finding]:
    if reservation.refusal:
        yield Finding(
            rule=rules.RESERVATION_REJECTED,
            message=sentence(reservation.refusal),
            setting="reservedMemory",
        )
    if admission and admission.rejection:
        # Beside a NUMA group that the policy rules out, even the smallest pod is rejected.
        remedy = _AVOID_BLOCKERS if admission.blocked_by else _REQUEST_LESS
        yield Finding(
            rule=rules.POD_REJECTED,
            message=admission.message,
            advice=fix(remedy),
            evidence={"rejection": admission.rejection},
        )


def _notes(
    inputs: ValidationInput, reservation: Reservation, rollout: Remedy | None
) -> Iterator[Note]:
    config = inputs.config
    if config is not None:
        yield from config_notes(config)
        yield from (Note(finding.message) for finding in misspellings(config))
    if warning := kubelet_warning(inputs.minor_version):
        yield Note(warning)
    yield from unverified_gates(inputs.resolved.config, inputs.minor_version)
    uncertainty = startup_uncertainty(inputs)
    if uncertainty and not _version_uncertainties(inputs, reservation.config):
        message = f"{uncertainty.message}. This result is for kubelet 1.{inputs.minor_version}"
        yield evolve(uncertainty, message=message)
    proposes_reservation = bool(reservation.fields)
    if proposes_reservation:
        yield from _policy_notes(inputs, reservation, rollout)
        yield from _size_notes(inputs, reservation)
    else:
        yield from _current_state_notes(inputs, reservation)


def _current_state_notes(inputs: ValidationInput, reservation: Reservation) -> Iterator[Note]:
    """Yield why the node's current state, which the result describes, may not last."""
    result = evaluate(inputs)
    if result.reason is Reason.POLICY_MISMATCH:
        yield Note(
            f"the checkpoint has the policy {inputs.resolved.content.policy_name}, but the "
            f"configuration has {inputs.resolved.settings.policy_name}. This result is for "
            f"{reservation.state.policy_name}"
        )
    if not result.starts and inputs.coverage.machine_known:
        yield _STALE


def _size_notes(inputs: ValidationInput, reservation: Reservation) -> Iterator[Note]:
    """Yield the assumptions behind the memory that is left for pods, if that is calculated."""
    if not _has_numa_sizes(inputs):
        return
    if inputs.kernel_image is None or inputs.kernel_image.size_bytes is None:
        headroom = format_bytes(reservation.image_bytes)
        yield Note(
            f"the kernel image size is unknown, so memqos assumes {headroom} when it calculates "
            "how much memory is safe for pods"
        )
    if any(node.hugepages is None for node in inputs.machine.nodes):
        yield _NO_HUGEPAGES


def _policy_notes(
    inputs: ValidationInput, reservation: Reservation, rollout: Remedy | None
) -> Iterator[Note]:
    """Yield what the Static policy needs apart from the advice."""
    config = inputs.config
    handled = (*seen_state_files(inputs), *(rollout.state_files if rollout else ()))
    if config is None:
        yield _NO_CONFIG
        handled = ()  # `Reservation.rollout` compares no checkpoint without a configuration.
    elif config.memory_manager_policy != "Static":
        message = _NOT_STATIC.format(config.memory_manager_policy)
        if inputs.resolved.content.policy_name == "Static":
            yield Note(f"{message}. {_RESTORE_STATIC}")
        elif inputs.checkpoint is None or config.source.distribution.rollout_resets_checkpoints:
            yield Note(message)
        else:
            yield Note(f"{message}. {_ENABLE_STATIC}", MissingInput.KUBELET_CONFIG)
    static = evolve(reservation.config, memory_manager_policy="Static")
    yield from map(Note, state_caution(static, handled))


def _remaining_errors(inputs: ValidationInput, reservation: Reservation) -> Report:
    """Return the errors that the configuration has even with the reservation."""
    if inputs.config is None or reservation.refusal:
        return Report()
    config, version = reservation.config, inputs.minor_version
    has_kep = inputs.drift_assumption is not None or uses_kep_6232(inputs)
    report = review_config(config, version, known_hardware(inputs), kep_6232=has_kep).report
    kubelet = f"kubelet 1.{version}{' (assumed)' if inputs.version_assumed else ''}"
    gate_repair = describe_gate_repairs(effective_gates(config, version), version)
    errors = []
    for error in report.findings:
        advice = error.advice
        if error.rule is GATE_INVALID:
            advice = fix(f"{gate_repair}.")
        elif advice.edits:  # The edit alone could invalidate the reservation or a checkpoint.
            advice = fix("For the steps, run memqos validate-checkpoint with this configuration.")
        message = f"{kubelet} rejects the configuration. {error.message}"
        errors.append(evolve(error, message=message, advice=advice))
    # A value that only a newer kubelet may accept makes the result UNKNOWN. The review's other
    # doubts, such as about a file that memqos has not seen, are only mentioned.
    unknown_values = new_values(config, version).values()
    other_doubts = [note for note in report.unchecked if note not in unknown_values]
    return Report(findings=errors, unchecked=unknown_values, notes=other_doubts)
