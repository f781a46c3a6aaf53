"""Find the settings of the CPU Manager that have changed since kubelet last started.

Its checkpoint records the policy and the CPUs that pods can use, but not the reserved CPUs. With
strict-cpu-reservation it omits those, so they look like CPUs that the machine has gained.

The checkpoint has two sets: the CPUs that are *assigned* exclusively, and the *shared* rest. If
CPUs 0-7 are online, 2-3 assigned and 4-7 shared, it *omits* 0-1, which were strictly reserved.
"""

from __future__ import annotations

from memqos.errors import InputError
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.choices import CPU_POLICIES
from memqos.kubelet.validation.cpu_manager import has_cpu_option, unreserved_cpu_errors
from memqos.memory_manager.checkpoint.cpu import CPUState, parse_cpu_state
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.other_managers import compare_cpus
from memqos.reporting.advice import UndoStep
from memqos.reporting.findings import Finding


_STRICT = "strict-cpu-reservation"
#: If a checkpoint lacks a larger share of the highest CPUs, they are new rather than reserved.
_MAX_RESERVED_SHARE = 0.25


def changed_cpu_policy(inputs: ValidationInput, config: KubeletConfig) -> dict[str, object]:
    """Return ``cpuManagerPolicy`` with its recorded value if it differs, or else no field."""
    state = _comparable_state(inputs, config)
    if state and state.policy != config.cpu_manager_policy:
        return {"cpuManagerPolicy": state.policy}
    return {}


def restore_reserved_cpus(inputs: ValidationInput, config: KubeletConfig) -> UndoStep | None:
    """Return how to restore the reserved CPUs, or None if they are not what stops kubelet.

    `config` must already have the recorded policy.
    """
    state = _comparable_state(inputs, config)
    if state is None or state.policy != "static":
        return None
    try:
        reserved = parse_cpu_list(config.reserved_system_cpus)
    except InputError:  # A malformed list has its own fix.
        return None
    online = inputs.online_cpus or frozenset()
    omitted = online - state.shared - state.assigned
    if _was_removed_with_policy(inputs.resolved.config, restored=config):
        return _describe_step(config, reserved, omitted=omitted)
    if not _may_have_same_cpus(state, online, reserved):
        return None  # No setting brings back the CPUs that the checkpoint was written for.
    # The comparison can also pass, or be skipped.
    rejects_checkpoint = isinstance(compare_cpus(state, config, online), Finding)
    return _describe_step(config, reserved, omitted=omitted) if rejects_checkpoint else None


def _was_removed_with_policy(current: KubeletConfig, *, restored: KubeletConfig) -> bool:
    """Return whether the reserved CPUs were removed along with the static policy.

    That policy needs reserved CPUs, so kubelet would not start if only the policy were restored.
    """
    return current.cpu_manager_policy != "static" and any(unreserved_cpu_errors(restored))


def _comparable_state(inputs: ValidationInput, config: KubeletConfig) -> CPUState | None:
    """Return the checkpoint, unless it is missing or damaged, or the current policy is unknown."""
    if config.source.is_partial and config.source.is_unset("cpuManagerPolicy"):
        return None
    if config.source.talos_resources.pod_cpus:  # Talos would reject an edit of these settings.
        return None
    try:
        state = parse_cpu_state(inputs.cpu_checkpoint or b"", inputs.minor_version)
    except InputError:
        return None
    if not state.has_valid_checksum or state.policy not in CPU_POLICIES:
        return None
    # `check_cpu_state` counts a pod's CPUs only with PodLevelResourceManagers, as kubelet does.
    # Here they always count: if that gate was since disabled, they must not look reserved.
    return state.with_pod_cpus_assigned()


def _may_have_same_cpus(state: CPUState, online: frozenset[int], reserved: frozenset[int]) -> bool:
    """Return whether kubelet can have written the checkpoint with the CPUs that are online now."""
    recorded = state.shared | state.assigned
    is_consistent = state.shared and state.shared.isdisjoint(state.assigned)
    has_lost_cpus = not recorded <= online
    if not is_consistent or has_lost_cpus:
        return False
    highest_known = max(recorded | reserved)
    possibly_new = [cpu for cpu in online if cpu > highest_known]
    return len(possibly_new) <= len(online) * _MAX_RESERVED_SHARE


def _describe_step(
    config: KubeletConfig, reserved: frozenset[int], *, omitted: frozenset[int]
) -> UndoStep:
    """Name the settings that can differ, given the online CPUs that the checkpoint omits."""
    sentences, settings = [], []
    was_strict = bool(omitted)
    if was_strict != has_cpu_option(config, _STRICT):
        sentences.append(f"Restore the earlier {_STRICT} setting in cpuManagerPolicyOptions.")
        settings.append("cpuManagerPolicyOptions")
    if not reserved:
        sentences.append(
            "Reserve the same CPUs as before, with reservedSystemCPUs or with cpu in "
            "systemReserved and kubeReserved."
        )
        settings += ["reservedSystemCPUs", "systemReserved", "kubeReserved"]
    elif reserved != omitted:
        sentences.append("Make sure that reservedSystemCPUs has its earlier value.")
        settings.append("reservedSystemCPUs")
    if unexplained := format_cpu_list(omitted - reserved):
        sentences.append(f"That will not help if CPUs {unexplained} are new to this machine.")
    return UndoStep(" ".join(sentences), settings=tuple(settings))
