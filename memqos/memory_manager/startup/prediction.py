"""Predict whether kubelet starts, from inputs that may be incomplete.

`evaluate` assumes that it has every fact. The functions here decide whether its result depends
on a fact that memqos did not read, such as kubelet's version or the size of the kernel image.

An unknown version is handled in three steps. While a node is read, `choose_version` assumes the
version that fits it best. `predict_startup` then gives that version's verdict. Afterward,
`startup_uncertainty` and `depends_on_version` say whether another version would disagree.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.arguments import require_booleans, require_type
from memqos.base.quantity import is_hugepages
from memqos.base.versions import DEFAULT_KUBELET, OLDER_KUBELETS, OTHER_KUBELETS
from memqos.core.iomem import why_size_is_unknown
from memqos.kubelet.config import KubeletConfig, require_settings, unknown_reservations
from memqos.kubelet.feature_gates import unchecked_upgrade, versions_to_try
from memqos.kubelet.validation import uncertain_refusal
from memqos.kubelet.validation.choices import require_known_policy
from memqos.kubelet.validation.decoding import decode_errors
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.policy.config import ToleranceSource, reservation_uncertainty
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.reasons import ConfigRejection, Reason, UnknownReason
from memqos.memory_manager.startup.validate import ValidationInput, evaluate, with_coverage
from memqos.memory_manager.state import memory_map
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Note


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

    The arguments and errors are those of `memqos.validate_checkpoint`.
    """
    require_type(inputs, ValidationInput, "inputs")
    require_booleans(first_start=first_start)
    _require_complete_config(inputs)
    result = evaluate(inputs)
    if result.starts and not inputs.has_input and not first_start:
        raise NothingCheckedError(
            MissingInput.KUBELET_CONFIG,
            "memqos found no checkpoint and no kubelet configuration, so all checks were skipped",
        )
    if result.expected is not None and result.verdict not in STARTING:
        _require_hugepages(inputs, result)
        _require_kernel_image(inputs, result)
    return result


def require_verdict(inputs: ValidationInput) -> None:
    """Raise MissingInputError if the verdict depends on unknown configuration or node data."""
    predict_startup(inputs, first_start=True)


def choose_version(inputs: ValidationInput) -> ValidationInput:
    """For a node of unknown version, assume the supported version that objects the least.

    A refusal that remains is one that every version makes. `startup_uncertainty` reports those
    that depend on the version.
    """
    if not (inputs.coverage.is_node and inputs.version_assumed) or evaluate(inputs).starts:
        return inputs
    versions = versions_to_try(inputs.resolved.config)
    candidates = [inputs, *(with_coverage(inputs, assumed_version=minor) for minor in versions)]
    return min(candidates, key=_objections)


def _objections(inputs: ValidationInput) -> tuple[bool, bool, bool, int]:
    """Return a sort key that is lowest for the kubelet version that best fits the inputs."""
    result = evaluate(inputs)
    loaded = inputs.resolved.loaded
    return (
        not result.starts,
        isinstance(loaded, LoadFailure),  # such a version did not write the checkpoint
        result.reason is Reason.CONFIG_INVALID,
        len(result.memory_failures) + len(result.other_failures),
    )


def without_incomplete_config(inputs: ValidationInput) -> ValidationInput:
    """Treat a failing configuration as unknown if flags that a shell computes can correct it."""
    source = inputs.config.source if inputs.config else None
    if not (source and source.next_start and source.next_start.computes_flags):
        return inputs
    if source.faults or source.flag_faults:  # No other flag corrects these.
        return inputs
    result = evaluate(inputs)
    if not (result.memory_failures or result.other_failures):
        return inputs
    gap = Note(
        "a shell computes flags in kubelet's unit, so memqos needs a file with all of the flags",
        MissingInput.KUBELET_CONFIG,
    )
    return with_coverage(evolve(inputs, config=None), config_gap=gap, own_config=None)


def startup_uncertainty(inputs: ValidationInput) -> Note | None:
    """Say why kubelet may exit even if all checks pass, such as what `choose_version` ignored."""
    if inputs.coverage.config_gap:
        return inputs.coverage.config_gap
    if uncertainty := upgrade_uncertainty(inputs):
        return uncertainty
    if not inputs.version_assumed or inputs.minor_version == DEFAULT_KUBELET:
        return None
    refusal = evaluate(with_coverage(inputs, assumed_version=DEFAULT_KUBELET))
    failures = (*refusal.memory_failures, *refusal.other_failures)
    return uncertain_refusal(failures, inputs.minor_version, evaluate(inputs).memory_failures)


def upgrade_uncertainty(inputs: ValidationInput) -> Note | None:
    """Return the `unchecked_upgrade` from the node's version to the one that is being checked.

    A configuration without a node or a checkpoint counts as an upgrade, because nothing shows that
    the version has ever accepted it.
    """
    stated = inputs.config.source.minor_version if inputs.config else None
    current = inputs.coverage.installed_version or stated
    if current is None and not inputs.coverage.is_node and inputs.checkpoint is None:
        current = DEFAULT_KUBELET
    uncertainties = unchecked_upgrade(inputs.resolved.config, current, inputs.minor_version)
    return next(iter(uncertainties), None)


def depends_on_version(inputs: ValidationInput, result: ValidationResult) -> bool:
    """Return whether the version is assumed, and another one has the opposite outcome.

    A refusal is also compared with the versions before the supported ones, which still had the
    feature gates that were since removed.
    """
    # `startup_uncertainty` covers a node that passes. A simulation of KEP-6232 is not a release.
    if (inputs.coverage.is_node and result.starts) or result.assumption:
        return False
    versions = OTHER_KUBELETS if result.starts else (*OTHER_KUBELETS, *OLDER_KUBELETS)
    others = (with_coverage(inputs, assumed_version=minor) for minor in versions)
    return inputs.version_assumed and any(
        evaluate(other).starts is not result.starts for other in others
    )


def hidden_excess(inputs: ValidationInput, result: ValidationResult) -> ValidationResult | None:
    """Return the result without a checkpoint, if it has an excess reservation that `result` hides.

    kubelet stops at a rejected checkpoint. The only setting that it checks afterward is whether
    the reservations fit the node, so no other error in the configuration can be hidden.
    """
    if result.verdict in STARTING:
        return None
    first_start = evaluate(evolve(inputs, checkpoint=None))
    return None if first_start.excess is None else first_start


def _require_complete_config(inputs: ValidationInput) -> None:
    """Raise MissingInputError if the verdict depends on fields that the configuration omits."""
    config = inputs.config
    if config is None and isinstance(recorded := inputs.resolved.loaded, LoadedCheckpoint):
        implied = KubeletConfig(memory_manager_policy=recorded.policy_name)
        require_known_policy(implied, inputs.minor_version)
    if config is None or decode_errors(config, inputs.minor_version).findings:
        return
    require_settings(config, inputs.minor_version)
    require_known_policy(config, inputs.minor_version)
    if uncertainty := _reservation_uncertainty(inputs, config):
        raise uncertainty
    _require_stated_policy(inputs, config)


def _require_stated_policy(inputs: ValidationInput, config: KubeletConfig) -> None:
    """Raise MissingInputError if a file that memqos did not see may set the policy."""
    source = config.source
    if "memoryManagerPolicy" in source.stated or not (source.is_partial or source.is_pool):
        return
    needs = MissingInput.COMPLETE_KUBELET_CONFIG
    prefix = "the kubelet configuration does not specify memoryManagerPolicy"
    loaded = inputs.resolved.loaded
    # A complete node pool configuration without a policy has the policy None. That does not hold
    # for a patch, for an input that names unseen files, or for a node that may have other files.
    may_be_set_elsewhere = (
        source.is_overlay
        or source.missing_files
        or (source.is_partial and inputs.coverage.is_node)
    )
    if loaded is None and may_be_set_elsewhere and not _objects_under_any_policy(inputs):
        raise MissingInputError(needs, f"{prefix}, and there is no checkpoint")
    if isinstance(loaded, LoadedCheckpoint) and loaded.policy_name != config.memory_manager_policy:
        raise MissingInputError(needs, f"{prefix}, and the checkpoint uses {loaded.policy_name}")


def _objects_under_any_policy(inputs: ValidationInput) -> bool:
    """Return whether a check that does not need the policy fails, or is itself uncertain."""
    result = evaluate(inputs)
    return bool(
        inputs.resolved.settings.config_rejection or result.other_failures or result.unchecked
    )


def _reservation_uncertainty(
    inputs: ValidationInput, config: KubeletConfig
) -> MissingInputError | None:
    """Return the `reservation_uncertainty`, unless kubelet fails before it compares the totals."""
    settings = inputs.resolved.settings
    reserved = settings.system_reserved
    if settings.config_rejection or (
        isinstance(reserved, ConfigRejection)
        and reserved.reason is Reason.RESERVED_MEMORY_UNKNOWN_NODE
        and not unknown_reservations(config)
    ):
        return None
    return reservation_uncertainty(
        config, inputs.machine, machine_known=inputs.coverage.machine_known
    )


def fails_on_any_machine(checkpoint: bytes | None, config: KubeletConfig | None) -> bool:
    """Return whether a Static configuration meets a checkpoint of the policy None."""
    if checkpoint is None or config is None or config.memory_manager_policy != "Static":
        return False
    return load(checkpoint, minor_version=DEFAULT_KUBELET).policy_name == "None"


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
    return bool(
        result.expected or result.excess or result.reason is Reason.RESERVED_MEMORY_UNKNOWN_NODE
    )


def _require_hugepages(inputs: ValidationInput, result: ValidationResult) -> None:
    """Raise UnknownVerdictError if the verdict depends on unknown hugepage counts."""
    if result.reason not in (Reason.RESOURCE_SET_DIFFERS, Reason.ASSIGNMENT_RESOURCE_MISSING):
        return
    for node in inputs.machine.nodes:
        recorded = memory_map(inputs.resolved.stored_state.get(node.id))
        names = sorted(filter(is_hugepages, recorded))
        if node.hugepages is None and names:
            raise UnknownVerdictError(
                UnknownReason.HUGEPAGES,
                MissingInput.NUMA_TOPOLOGY,
                f"the checkpoint has {names[0]} on NUMA node {node.id}, but the machine's "
                "hugepages are unknown; copy all of /sys/devices/system/node",
            )


def _require_kernel_image(inputs: ValidationInput, result: ValidationResult) -> None:
    """Raise UnknownVerdictError if the verdict depends on an unknown kernel image size."""
    image = inputs.kernel_image
    if image is not None and not image.is_inconclusive:
        return
    if result.tolerance is None or result.tolerance.source is not ToleranceSource.UNDERIVABLE:
        return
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
