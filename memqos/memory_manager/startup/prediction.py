"""Predict whether kubelet starts, or refuse to if that depends on something memqos did not read.

`evaluate` takes its inputs at face value: a setting in an unseen file has its default, and unread
hugepages do not exist. That could fail a healthy node, or pass a broken one. This module raises
an error that names the missing input instead, but only if that input could change the verdict.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.arguments import require_booleans, require_type
from memqos.base.quantity import is_hugepages
from memqos.core.iomem import why_size_is_unknown
from memqos.errors import InputError
from memqos.kubelet.config import (
    KubeletConfig,
    require_settings,
    unknown_reservations,
    with_source,
)
from memqos.kubelet.validation.choices import require_known_policy
from memqos.kubelet.validation.decoding import decode_errors
from memqos.kubelet.validation.unit_mistakes import unit_errors
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint
from memqos.memory_manager.policy.config import ToleranceSource, reservation_uncertainty
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.reasons import ConfigRejection, Reason, UnknownReason
from memqos.memory_manager.startup.assumed_version import startup_uncertainty
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.validate import evaluate
from memqos.memory_manager.state import memory_map
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


class UnknownVerdictError(MissingInputError):
    """The verdict depends on data that was not collected from the node.

    Attributes:
        reason: The code that the metrics use for the missing data.
    """

    def __init__(self, reason: UnknownReason, needs: MissingInput, message: str) -> None:
        super().__init__(needs, message)
        self.reason = reason


class NothingCheckedError(MissingInputError):
    """There is neither a checkpoint nor a kubelet configuration to validate."""


class OtherMachineError(MissingInputError):
    """The checkpoint was written on a machine whose memory is unknown.

    Attributes:
        inputs: The checkpoint and the configuration. Their machine is not that of the node.
    """

    def __init__(self, inputs: ValidationInput) -> None:
        message = (
            "the checkpoint was probably copied from another machine, because the one that runs "
            "memqos does not match it and has not run kubelet"
        )
        super().__init__(MissingInput.MATCHING_MACHINE, message)
        self.inputs = inputs


def predict_startup(inputs: ValidationInput, *, first_start: bool = False) -> ValidationResult:
    """Return kubelet's verdict, without findings or advice.

    Args:
        inputs: The node to check.
        first_start: Whether to accept a node with neither a checkpoint nor a configuration.

    Raises:
        MissingInputError: The verdict depends on unknown configuration fields or node data, or
            there is nothing to check.
        InputError: memqos cannot interpret a setting that it needs.
    """
    require_type(inputs, ValidationInput, "inputs")
    require_booleans(first_start=first_start)
    _require_complete_config(inputs)
    result = evaluate(inputs)

    has_no_files = inputs.config is None and inputs.checkpoint is None
    if result.starts and has_no_files and not first_start:
        raise NothingCheckedError(
            MissingInput.KUBELET_CONFIG,
            "memqos found no checkpoint and no kubelet configuration, so all checks were skipped",
        )
    # `starts` also covers other failures, such as swap. Unread hugepages or an unknown kernel size
    # matter only if the Memory Manager itself rejects the checkpoint, which `verdict` shows.
    was_compared_with_machine = result.expected is not None
    if was_compared_with_machine and result.verdict not in STARTING:
        _require_hugepages(inputs, result)
        _require_kernel_image(inputs, result)

    config = inputs.config
    if result.starts and inputs.coverage.is_startup_check and config and config.source.other_nodes:
        # The nodes of a kind cluster share one machine, so the same inputs can check them too.
        others = config.source.other_nodes
        remaining = tuple(node for node in others if not _is_certain_to_start(inputs, node.config))
        return evaluate(evolve(inputs, config=with_source(config, other_nodes=remaining)))
    return result


def _is_certain_to_start(inputs: ValidationInput, config: KubeletConfig) -> bool:
    try:
        inputs = evolve(inputs, config=config)
        result = predict_startup(inputs)
    except InputError:
        return False
    return result.starts and not result.unchecked and not startup_uncertainty(inputs)


def with_unit_errors(result: ValidationResult, inputs: ValidationInput) -> ValidationResult:
    """Count it as a failure if systemd will not start a node's kubelet at all.

    Call this after the remedy is chosen, because no setting or checkpoint corrects the unit.
    """
    if not inputs.coverage.is_node:
        return result
    return evolve(result, other_failures=(*unit_errors(inputs.config), *result.other_failures))


def require_verdict(inputs: ValidationInput) -> None:
    """Raise MissingInputError if the verdict depends on unknown configuration or node data."""
    predict_startup(inputs, first_start=True)


def require_matching_machine(inputs: ValidationInput) -> None:
    """Raise OtherMachineError if the checkpoint does not match the machine's NUMA nodes.

    Call this when memqos runs on a machine that is not a node, such as a laptop. A mismatch there
    only shows that the checkpoint came from a different machine.
    """
    _require_complete_config(inputs)
    result = evaluate(inputs)
    if depends_on_machine(result) and not result.starts:
        raise OtherMachineError(inputs)


def depends_on_machine(result: ValidationResult) -> bool:
    """Return whether a result could be different on a machine with other NUMA nodes."""
    used_memory_sizes = bool(result.expected or result.excess)
    return used_memory_sizes or result.reason is Reason.RESERVED_MEMORY_UNKNOWN_NODE


def _require_complete_config(inputs: ValidationInput) -> None:
    """Raise InputError if the verdict depends on a setting that is unseen or not understood."""
    config, version = inputs.config, inputs.minor_version
    if config is None:
        checkpoint = inputs.resolved.loaded
        if isinstance(checkpoint, LoadedCheckpoint):  # The policy is then taken from it.
            implied_config = KubeletConfig(memory_manager_policy=checkpoint.policy_name)
            require_known_policy(implied_config, version)
        return
    if decode_errors(config, version).findings:
        return  # kubelet exits on a file that it cannot decode, whatever the settings are.
    require_settings(config, version)
    require_known_policy(config, version)
    _require_reservations(inputs, config)
    _require_stated_policy(inputs, config)


def _require_reservations(inputs: ValidationInput, config: KubeletConfig) -> None:
    """Raise MissingInputError if the total that ``reservedMemory`` must match is unknown.

    That total is the sum of kubeReserved, systemReserved and the hard eviction threshold.
    """
    settings = inputs.resolved.settings
    if settings.config_rejection:
        return  # kubelet exits before it creates the Memory Manager.

    # kubelet also rejects a NUMA node that does not exist before it compares the totals.
    # A reservation that a provisioning tool or a missing file adds is required even then.
    reserved_memory = settings.system_reserved
    names_absent_numa_node = (
        isinstance(reserved_memory, ConfigRejection)
        and reserved_memory.reason is Reason.RESERVED_MEMORY_UNKNOWN_NODE
    )
    if names_absent_numa_node and not unknown_reservations(config):
        return

    machine_known = inputs.coverage.machine_known
    if error := reservation_uncertainty(config, inputs.machine, machine_known=machine_known):
        raise error


def _require_stated_policy(inputs: ValidationInput, config: KubeletConfig) -> None:
    """Raise MissingInputError if a file that memqos did not see may set the policy."""
    source = config.source
    is_kubelets_whole_config = not source.is_partial and not source.is_pool
    if "memoryManagerPolicy" in source.stated or is_kubelets_whole_config:
        return

    needs = source.completing_input
    prefix = "the kubelet configuration does not specify memoryManagerPolicy"
    checkpoint = inputs.resolved.loaded
    if isinstance(checkpoint, LoadedCheckpoint):
        recorded_policy = checkpoint.policy_name
        if recorded_policy != config.memory_manager_policy:
            raise MissingInputError(needs, f"{prefix}, and the checkpoint uses {recorded_policy}")
    elif checkpoint is None:
        # A node pool's configuration (`is_pool`) that omits the policy has the default, because
        # provisioning tools set none. But the policy may be set elsewhere if the input is only
        # flags or a patch (`is_overlay`), names unread files, or is a part of a real node's
        # settings.
        may_have_other_files = source.is_partial and inputs.coverage.is_node
        may_be_set_elsewhere = source.is_overlay or source.missing_files or may_have_other_files
        if may_be_set_elsewhere and not _has_problem_under_any_policy(inputs):
            raise MissingInputError(needs, f"{prefix}, and there is no checkpoint")


def _has_problem_under_any_policy(inputs: ValidationInput) -> bool:
    """Return whether a check that does not need the policy fails, or is itself uncertain."""
    result = evaluate(inputs)
    return bool(
        inputs.resolved.settings.config_rejection or result.other_failures or result.unchecked
    )


def _require_hugepages(inputs: ValidationInput, result: ValidationResult) -> None:
    """Raise UnknownVerdictError if hugepages seem missing only because they were not read."""
    if result.reason not in (Reason.RESOURCE_SET_DIFFERS, Reason.ASSIGNMENT_RESOURCE_MISSING):
        return
    for node in inputs.machine.nodes:
        recorded = memory_map(inputs.resolved.stored_state.get(node.id))
        pools = [resource for resource in recorded if is_hugepages(resource)]
        if node.hugepages is None and pools:
            raise UnknownVerdictError(
                UnknownReason.HUGEPAGES,
                MissingInput.NUMA_TOPOLOGY,
                f"the checkpoint has {min(pools)} on NUMA node {node.id}, but the machine's "
                "hugepages are unknown; copy all of /sys/devices/system/node",
            )


def _require_kernel_image(inputs: ValidationInput, result: ValidationResult) -> None:
    """Raise UnknownVerdictError if the verdict depends on an unknown kernel image size.

    With ``memory-drift-tolerance: auto``, kubelet derives from that size how far the memory of a
    NUMA node may drift from the checkpoint.
    """
    image = inputs.kernel_image
    if image is not None and not image.is_inconclusive:
        return
    if result.tolerance is None or result.tolerance.source is not ToleranceSource.UNDERIVABLE:
        return

    # The size does not matter if even a tolerance that covers the whole drift would not help.
    sufficient_bytes = max(abs(result.largest_drift_bytes), 1)
    tolerant = evaluate(inputs, inputs.resolved.settings.with_tolerance(str(sufficient_bytes)))
    if tolerant.verdict not in STARTING:
        return

    message = (
        "memory-drift-tolerance is auto and a NUMA node has drifted, so the result depends on "
        "the kernel image size. That size is unknown"
    )
    message += f" because {why_size_is_unknown(image)}" if image else " without /proc/iomem"
    raise UnknownVerdictError(UnknownReason.KERNEL_IMAGE, MissingInput.IOMEM, message)
