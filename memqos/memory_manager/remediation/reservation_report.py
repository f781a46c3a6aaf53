"""Report what is wrong with a planned reservation, and what it assumes.

A valid ``reservedMemory`` does not show that kubelet starts, because another setting or a
checkpoint can still stop it. The report names those too.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.versions import DEFAULT_KUBELET, NEWEST_KUBELET, kubelet_warning
from memqos.base.wording import sentence
from memqos.kubelet.config import KubeletConfig, config_notes, upgrade_notes
from memqos.kubelet.feature_gates import effective_gates, unverified_gates
from memqos.kubelet.gate_repairs import describe_gate_repairs
from memqos.kubelet.validation import misspellings, other_node_notes, uncertain_refusal
from memqos.kubelet.validation.allocatable import reservation_errors
from memqos.kubelet.validation.choices import new_values
from memqos.kubelet.validation.millibytes import millibyte_warnings
from memqos.kubelet.validation.rejections import state_caution
from memqos.kubelet.validation.review import review_config
from memqos.kubelet.validation.talos import UNREAD_OOM_CONFIG
from memqos.memory_manager.policy.numa_admission import Admission
from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.remediation.node_access import default_access
from memqos.memory_manager.remediation.remedy import Remedy
from memqos.memory_manager.remediation.reserved_memory import Reservation
from memqos.memory_manager.startup.assumed_version import startup_uncertainty
from memqos.memory_manager.startup.inputs import (
    ValidationInput,
    known_hardware,
    seen_state_files,
    unread_node_files,
    uses_kep_6232,
)
from memqos.memory_manager.startup.reading import has_numa_sizes
from memqos.memory_manager.startup.validate import evaluate
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.resize import LOWER_REQUEST
from memqos.reporting.rules import memory_manager as rules
from memqos.reporting.rules.kubelet import GATE_INVALID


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
#: The fix for a reservation such as 512m. It has no edit, because under the Static policy, kubelet
#: rejects a changed reservation unless reservedMemory changes with it.
_PASS_UNIT = fix("Run memqos again with the unit that you meant, such as Mi.")
_STALE = Note("kubelet will fail when it restarts; run memqos validate-checkpoint")


def report_reservation(
    inputs: ValidationInput,
    reservation: Reservation,
    rollout: Remedy | None,
    admission: Admission | None,
    version_doubt: Note | None,
) -> Report:
    """Return the report of a `ReservationPlan`. `version_doubt` is from `find_version_doubt`."""
    findings = [
        *_rejections(reservation, admission),
        *(evolve(typo, advice=_PASS_UNIT) for typo in millibyte_warnings(reservation.config)),
        # Talos can delete a valid checkpoint if a flag sets the policy or reservedMemory. On other
        # distributions, this yields nothing.
        *default_access(inputs).talos.flag_warnings(),
    ]
    unchecked = [version_doubt] if version_doubt else []
    unchecked += unread_node_files(inputs)

    notes = list(_config_notes(inputs, reservation))
    proposes_reservation = bool(reservation.fields)
    if proposes_reservation:
        if policy_note := _policy_note(inputs):
            notes.append(policy_note)
        notes += _checkpoint_notes(inputs, reservation, rollout)
        notes += _size_notes(inputs, reservation)
    else:
        notes += _current_state_notes(inputs, reservation)
    if admission:
        unchecked += admission.unchecked
        notes += admission.notes

    skipped = list(reservation.skipped)
    if reservation.config.source.extends_configz:
        skipped.append(SkippedCheck("removed-settings", MissingInput.EDITED_CONFIGZ))

    report = Report(findings=findings, skipped=skipped, unchecked=unchecked, notes=notes)
    return report + _remaining_errors(inputs, reservation)


def find_version_doubt(inputs: ValidationInput, config: KubeletConfig) -> Note | None:
    """Return a note if kubelet's version is unknown, and decides whether `config` is valid.

    That is so if the assumed version rejects its reservations, but the newest one accepts them,
    as with hugepages in ``systemReserved``.
    """
    if not inputs.version_assumed:
        return None
    # On a node, memqos infers the version from the files that kubelet uses there. A file that is
    # checked without a node may be meant for any kubelet, so judge it by the default version.
    assumed = inputs.minor_version if inputs.coverage.is_node else DEFAULT_KUBELET
    errors = list(reservation_errors(config, assumed))
    if not errors or any(reservation_errors(config, NEWEST_KUBELET)):
        return None
    return uncertain_refusal(errors, NEWEST_KUBELET)


def _rejections(reservation: Reservation, admission: Admission | None) -> Iterator[Finding]:
    if reservation.refusal:
        yield Finding(
            rule=rules.RESERVATION_REJECTED,
            message=sentence(reservation.refusal),
            setting="reservedMemory",
        )
    if admission and admission.rejection:
        # Other pods can tie NUMA nodes into a group that the topology policy rules out. Even the
        # smallest pod is then rejected, so a lower request would not help.
        advice = (
            fix(_AVOID_BLOCKERS)
            if admission.blocked_by
            else fix(_REQUEST_LESS, changes=[LOWER_REQUEST])
        )
        yield Finding(
            rule=rules.POD_REJECTED,
            message=admission.message,
            advice=advice,
            evidence={"rejection": admission.rejection},
        )


def _config_notes(inputs: ValidationInput, reservation: Reservation) -> Iterator[Note]:
    """Yield the assumptions about kubelet's configuration and version."""
    config = inputs.config
    if config is not None:
        yield from config_notes(config)
        yield from (Note(finding.message) for finding in misspellings(config))
    yield from upgrade_notes(config, inputs.kubelet_version)
    if warning := kubelet_warning(inputs.minor_version):
        yield Note(warning)
    yield from unverified_gates(inputs.resolved.config, inputs.minor_version)

    # kubelet may exit even if all checks pass, for example if its version is not the assumed one.
    # If there is a version doubt, `report_reservation` already lists that, so add no second note.
    uncertainty = startup_uncertainty(inputs)
    if uncertainty and not find_version_doubt(inputs, reservation.config):
        message = f"{uncertainty.message}. This result is for kubelet 1.{inputs.minor_version}"
        yield evolve(uncertainty, message=message)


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
    if not has_numa_sizes(inputs):
        return
    if inputs.kernel_image is None or inputs.kernel_image.size_bytes is None:
        headroom = format_bytes(reservation.image_bytes)
        yield Note(
            f"the kernel image size is unknown, so memqos assumes {headroom} when it calculates "
            "how much memory is safe for pods"
        )
    if any(node.hugepages is None for node in inputs.machine.nodes):
        yield _NO_HUGEPAGES


def _policy_note(inputs: ValidationInput) -> Note | None:
    """Return a note unless the configuration is known to have the Static policy."""
    config = inputs.config
    if config is None:
        return _NO_CONFIG
    if config.memory_manager_policy == "Static":
        return None
    message = _NOT_STATIC.format(config.memory_manager_policy)
    if inputs.resolved.content.policy_name == "Static":
        return Note(f"{message}. {_RESTORE_STATIC}")
    if inputs.checkpoint is None or config.source.distribution.rollout_resets_checkpoints:
        return Note(message)  # memqos knows of no checkpoint that the operator must replace.
    # The missing input is the copy of the configuration that the note asks for.
    return Note(f"{message}. {_ENABLE_STATIC}", MissingInput.KUBELET_CONFIG)


def _checkpoint_notes(
    inputs: ValidationInput, reservation: Reservation, rollout: Remedy | None
) -> Iterator[Note]:
    """Yield a caution about the checkpoints that are neither checked nor reset by the rollout."""
    checked_or_reset = (*seen_state_files(inputs), *(rollout.state_files if rollout else ()))
    if inputs.config is None:
        checked_or_reset = ()  # Without a configuration, no checkpoint was compared.
    # The reservation is meant for Static, so the caution applies even before that is set.
    static = evolve(reservation.config, memory_manager_policy="Static")
    yield from map(Note, state_caution(static, checked_or_reset))


def _remaining_errors(inputs: ValidationInput, reservation: Reservation) -> Report:
    """Return the errors that the configuration has even with the reservation."""
    if inputs.config is None or reservation.refusal:
        return Report()
    config, version = reservation.config, inputs.minor_version
    # Only a kubelet with KEP-6232 accepts the gate and the option that tolerate memory drift.
    # Assume such a kubelet if the caller simulates a tolerance, or the configuration asks for it.
    kep_6232 = inputs.drift_tolerance is not None or uses_kep_6232(inputs)
    report = review_config(config, version, known_hardware(inputs), kep_6232=kep_6232).report
    kubelet = f"kubelet 1.{version}{' (assumed)' if inputs.version_assumed else ''}"
    errors = []
    for error in report.findings:
        advice = _advice_without_edit(error, config, version)
        message = f"{kubelet} rejects the configuration. {error.message}"
        errors.append(evolve(error, message=message, advice=advice))
    # A kubelet that is newer than memqos may accept a value that memqos does not know, such as a
    # new policy name. That goes in `unchecked`, which makes the result UNKNOWN, as does a node
    # that may need another reservation. The other open questions, such as about a file that memqos
    # has not seen, become plain notes.
    unchecked = (*new_values(config, version).values(), *other_node_notes(config, version))
    other_doubts = [note for note in report.unchecked if note not in unchecked]
    skipped = [UNREAD_OOM_CONFIG] if config.source.has_oom_config else []
    return Report(findings=errors, skipped=skipped, unchecked=unchecked, notes=other_doubts)


def _advice_without_edit(error: Finding, config: KubeletConfig, version: int) -> Advice:
    """Replace an error's edit, which alone could invalidate the reservation or a checkpoint."""
    if error.rule is GATE_INVALID:  # Words are enough to say which gates to rename or remove.
        return fix(f"{describe_gate_repairs(effective_gates(config, version), version)}.")
    if error.advice.edits:
        return fix("For the steps, run memqos validate-checkpoint with this configuration.")
    return error.advice
