"""Decide what it means for a node's result that memqos did not see kubelet's flags.

Flags override the configuration file, and a copy of a node shows them only if it has kubelet's
unit. The user can usually supply them, so a result that depends on them is unknown. A pod and a
copy of a Talos node do not normally show them, so there they are only a skipped check, unless a
checkpoint has a policy or a reservation that nothing in sight sets.
"""

from __future__ import annotations

from memqos.base.distributions import UPSTREAM
from memqos.base.quantity import format_bytes
from memqos.base.wording import join_words
from memqos.kubelet.config import same_settings
from memqos.memory_manager.policy.config import (
    configured_reservations,
    node_reservation,
    recorded_reservations,
    recorded_total,
)
from memqos.memory_manager.policy.machine import SystemReserved
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.state import MEMORY
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck


_RESERVATIONS = (
    "reservedMemory",
    "systemReserved.memory",
    "kubeReserved.memory",
    "evictionHard.memory.available",
)


def check_unseen_flags(inputs: ValidationInput) -> Note | SkippedCheck | None:
    """Report that a node may have flags or drop-ins that override what the user passed."""
    config = inputs.config
    has_read_own_settings = inputs.coverage.own_config is not None
    if config is None or has_read_own_settings or not _may_have_unseen_flags(inputs):
        return None

    # If the node's own file is checked, the user has passed only flags, to supply those unseen.
    has_passed_file = not config.source.node_file_by_field
    if config.memory_manager_policy == "Static" and has_passed_file and _can_show_flags(inputs):
        return Note(
            "memqos did not see kubelet's flags and drop-ins. With the Static policy, one flag "
            "such as --kube-reserved can keep kubelet from starting",
            MissingInput.KUBELET_FLAGS,
        )
    return SkippedCheck("flags-and-drop-ins", MissingInput.KUBELET_FLAGS)


def confirm_swap_error(inputs: ValidationInput, error: Finding) -> Finding | Note | SkippedCheck:
    """Keep the error about swap only if kubelet cannot have an unseen ``--fail-swap-on=false``."""
    may_lack_flag = inputs.coverage.has_file_of_flags or _may_have_unseen_flags(inputs)
    if not may_lack_flag:
        return error
    if not _can_show_flags(inputs):
        return SkippedCheck(error.code, MissingInput.KUBELET_FLAGS)
    return Note(
        "the node has swap, so kubelet will exit unless it has the flag --fail-swap-on=false, and "
        "memqos did not see all of its flags",
        MissingInput.KUBELET_MOUNTS
        if inputs.coverage.is_partly_mounted
        else MissingInput.KUBELET_FLAGS,
    )


def unseen_policy(inputs: ValidationInput, setting: str, recorded: str) -> Note | None:
    """Return a note if a checkpoint's `recorded` policy can come from a source that was not seen.

    On Kubespray, for example, a pod finds only a ``config.yaml`` that kubelet does not use. That
    looks the same as an upgrade that has dropped the policy.
    """
    # If the node's own file has the policy, a passed file without it really removes that.
    configs = filter(None, (inputs.config, inputs.coverage.own_config))
    is_unset = all(config.source.is_unset(setting) for config in configs)
    if not is_unset or not _may_be_set_unseen(inputs, setting):
        return None
    return Note(
        f"kubelet last started with {setting} {recorded}, but none of the files that memqos can "
        "see sets that policy. Unless a flag or another file does, kubelet will not start again",
        MissingInput.KUBELET_MOUNTS if inputs.coverage.is_mounted else MissingInput.KUBELET_FLAGS,
    )


def unseen_reservation(inputs: ValidationInput) -> Note | None:
    """Return a note if the reservations in a pod's view may be only a part of the checkpoint's.

    On kubeadm, for example, ``--system-reserved`` can be in ``/etc/default/kubelet``.
    """
    config, own_config = inputs.resolved.config, inputs.coverage.own_config
    if own_config is not None and not same_settings(config, own_config):
        return None  # The user has passed an edited file.
    if config.source.distribution != UPSTREAM:
        return None  # Talos and k3s have all of their settings in the files that a pod mounts.
    unset = [path for path in _RESERVATIONS if config.source.is_unset(path)]
    if not unset or not _may_be_set_unseen(inputs, *(path.partition(".")[0] for path in unset)):
        return None

    # What is in sight must agree with the checkpoint as far as it goes.
    recorded = recorded_reservations(inputs.resolved.loaded)
    listed = configured_reservations(config.reserved_memory)
    if listed and _without_zeros(listed) != _without_zeros(recorded):
        return None
    reserved = node_reservation(config, inputs.machine).get(MEMORY)
    total = recorded_total(recorded)
    if not total or (reserved and reserved.value > total):
        return None
    return Note(
        f"kubelet last started with {format_bytes(total)} of reserved memory, but the files "
        f"that memqos can see lack {join_words(unset)}. Unless a flag or another file has the "
        "rest, kubelet will not start again",
        MissingInput.KUBELET_MOUNTS,
    )


def _without_zeros(reserved: SystemReserved) -> set[tuple[int, str, int]]:
    items = ((node, *item) for node, amounts in reserved.items() for item in amounts.items())
    return {(node, resource, size) for node, resource, size in items if size}


def _may_be_set_unseen(inputs: ValidationInput, *settings: str) -> bool:
    # A mistake in sight, in the name of the field or in the unit, explains a missing setting.
    source = inputs.resolved.config.source
    has_broken_unit = source.next_start is not None and source.next_start.is_uncertain
    is_misspelled = any(name in settings for name in source.misspelled_fields.values())
    return _may_have_unseen_flags(inputs) and not (has_broken_unit or is_misspelled)


def _may_have_unseen_flags(inputs: ValidationInput) -> bool:
    source = inputs.resolved.config.source
    if not inputs.coverage.is_node or source.shows_flags:
        return False
    if source.is_flags_only:  # k3s and RKE2 can have more in a unit or in drop-ins.
        return inputs.coverage.is_pod_view
    # Some distributions generate all of a node's settings from its node pool's configuration.
    is_only_source = source.is_pool and source.distribution.generates_config
    return not is_only_source


def _can_show_flags(inputs: ValidationInput) -> bool:
    return not inputs.coverage.is_pod_view and not inputs.resolved.config.source.is_talos
