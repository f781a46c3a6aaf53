"""Detect startup failures of the CPU, Topology and Container Managers.

A check returns a `Finding` if kubelet fails, a `SkippedCheck` if an input is missing, a `Note` if
the outcome depends on kubelet's unknown version, and None if it passes. `check_numa_limit` returns
the same outcomes in a `Report`.

Source: ``validateState`` in ``cpumanager/policy_static.go``. The rules for the configuration are
in `memqos.kubelet.validation`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from attrs import evolve

from memqos.base.versions import Feature, first_kubelet
from memqos.errors import InputError
from memqos.formats.cpu_list import format_cpu_list
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.validation import uncertain_refusal
from memqos.kubelet.validation.cpu_manager import (
    has_cpu_option,
    listed_reserved_cpus,
    lists_reserved_cpus,
    reserved_cpu_count,
    unreserved_cpu_errors,
)
from memqos.kubelet.validation.node import (
    SWITCH_TO_CGROUP_V2,
    active_swap_error,
    cgroup_v1_errors,
    requires_cgroup_v2,
    systemd_driver_errors,
)
from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    confirm_rejections,
    describe_changes,
    placeholder_fields,
    reject,
)
from memqos.kubelet.validation.review import cpu_errors
from memqos.kubelet.validation.topology import DEFAULT_NUMA_LIMIT, numa_limit_error
from memqos.memory_manager.checkpoint.cpu import CPUState, is_first_format, parse_cpu_state
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules.kubelet import CGROUP_V1_REFUSED, NUMA_NODE_LIMIT, SWAP_REFUSED
from memqos.reporting.rules.memory_manager import CPU_MANAGER_STATE


#: What is wrong with a ``cpu_manager_state`` in format v1.
FIRST_FORMAT: Final = (
    "is in the oldest format (v1), which kubelet "
    f"1.{first_kubelet(Feature.NO_CPU_CHECKPOINT_V1)} and later reject as corrupted"
)


def check_numa_limit(config: KubeletConfig | None, node_count: int, minor_version: int) -> Report:
    """Check the number of NUMA nodes against the Topology Manager's limit."""
    # In a partial configuration, "none" may be just the default, which an unseen file overrides.
    if config is None or (config.source.is_partial and config.topology_manager_policy == "none"):
        skipped = SkippedCheck(NUMA_NODE_LIMIT.code, _needed_config(config))
        return Report(skipped=[skipped] if node_count > DEFAULT_NUMA_LIMIT else [])
    error = numa_limit_error(config, minor_version, node_count)
    return confirm_rejections(config, [error] if error else [], minor_version)


def check_swap(
    config: KubeletConfig | None, *, has_swap: bool | None
) -> Finding | SkippedCheck | None:
    """Check that ``failSwapOn`` is false if the node has swap. `has_swap` is None if unknown."""
    if has_swap is False or (config is not None and not config.fail_swap_on):
        return None
    if has_swap is None:
        return SkippedCheck(SWAP_REFUSED.code, MissingInput.SWAP_DEVICES)
    if config is not None and (error := active_swap_error(config)):
        return error
    return SkippedCheck(SWAP_REFUSED.code, _needed_config(config))


def check_cgroup_version(
    config: KubeletConfig | None,
    cgroup_version: int | None,
    minor_version: int,
    *,
    version_assumed: bool,
    is_running: bool = False,
) -> Finding | Note | SkippedCheck | None:
    """Check the settings that require cgroup v2. `cgroup_version` is None if it is unknown."""
    check = CGROUP_V1_REFUSED.code
    settings = config or with_source(KubeletConfig(), is_partial=True)
    # `cgroup_v1_errors` finds settings that cannot work on cgroup v1, such as LimitedSwap.
    # `requires_cgroup_v2` is the value of failCgroupV1, which defaults to true since 1.35.
    error = next(cgroup_v1_errors(settings, minor_version), None)
    if cgroup_version == 2 or not (error or requires_cgroup_v2(settings, minor_version)):
        return None
    if cgroup_version is None:
        return SkippedCheck(check, MissingInput.CGROUP_VERSION)
    if error is not None:
        return error
    if settings.fail_cgroup_v1 is None and settings.source.is_partial:
        return SkippedCheck(check, _needed_config(config))
    refusal = reject(
        CGROUP_V1_REFUSED,
        "the node uses cgroup v1, but failCgroupV1 is true",
        {"failCgroupV1": False},
        alternative=SWITCH_TO_CGROUP_V2,
        side_effects=(
            (
                "The node will stay on cgroup v1, which is deprecated and does not support Memory "
                "QoS."
            ),
        ),
    )
    if settings.fail_cgroup_v1 or not version_assumed:
        return refusal
    # The refusal rests only on the default of an assumed version, and an older kubelet would
    # start. One that is running has evidently accepted cgroup v1.
    if is_running:
        return SkippedCheck(check, MissingInput.KUBELET_VERSION)
    return uncertain_refusal([refusal], first_kubelet(Feature.FAIL_CGROUP_V1) - 1)


def check_reserved_cgroups(config: KubeletConfig | None) -> Finding | SkippedCheck | None:
    """Check that kubeReserved and systemReserved can be enforced with the cgroup driver."""
    if config is None or config.cgroup_driver == "cgroupfs":
        return None
    error = next(systemd_driver_errors(config), None)
    if error is None:
        return None
    if not config.cgroup_driver:
        return SkippedCheck(error.code, MissingInput.CGROUP_DRIVER)
    return error


def check_cpu_state(
    config: KubeletConfig | None,
    checkpoint: bytes | None,
    online_cpus: frozenset[int] | None,
    *,
    minor_version: int,
    pod_level_gate: bool,
    version_assumed: bool = False,
    unseen_policy: Note | None = None,
) -> Finding | Note | SkippedCheck | None:
    """Check that ``cpu_manager_state`` is intact and matches the policy and the online CPUs.

    If the file has both a mismatch and a wrong checksum, the mismatch is reported.
    `unseen_policy` is set if a source that memqos did not see may select the static policy.
    """
    # Text before the JSON comes from the tool that copied the file.
    if checkpoint is None or (b"\n{" in checkpoint and checkpoint.lstrip()[:1] != b"{"):
        return SkippedCheck(CPU_MANAGER_STATE.code, MissingInput.CPU_CHECKPOINT)
    try:
        state = parse_cpu_state(checkpoint, minor_version)
    except InputError:
        return _stale("is corrupted")
    if pod_level_gate and state.shared:
        state = state.with_pod_cpus_assigned()
    outcome: Finding | Note | SkippedCheck | None
    if config is None or (config.source.is_partial and config.cpu_manager_policy == "none"):
        outcome = _offline_cpus(state, online_cpus) or SkippedCheck(
            CPU_MANAGER_STATE.code, _needed_config(config)
        )
    elif unseen_policy and state.policy == "static":
        outcome = _offline_cpus(state, online_cpus) or unseen_policy
    elif _has_unclear_cpu_setting(config, minor_version, online_cpus):
        outcome = SkippedCheck(CPU_MANAGER_STATE.code, MissingInput.VALID_KUBELET_CONFIG)
    else:
        outcome = _check_with_config(state, config, online_cpus)
    if isinstance(outcome, Finding):
        return outcome
    if state.has_valid_checksum:
        # kubelet migrates assignments by container ID only if the runtime has those containers.
        skipped = SkippedCheck(CPU_MANAGER_STATE.code, MissingInput.RUNTIME_CONTAINERS)
        return skipped if state.has_container_ids else outcome
    if is_first_format(checkpoint):
        refusal, earlier = _stale(FIRST_FORMAT), first_kubelet(Feature.NO_CPU_CHECKPOINT_V1) - 1
        return uncertain_refusal([refusal], earlier) if version_assumed else refusal
    return _stale("is corrupted (its checksum does not match its contents)")


def _has_unclear_cpu_setting(
    config: KubeletConfig, minor_version: int, online_cpus: frozenset[int] | None
) -> bool:
    """Return whether a CPU setting is invalid, and memqos cannot tell which value was meant."""
    # `is_running` leaves out a missing reservation, which does not prevent the comparison.
    errors = cpu_errors(config, minor_version, online_cpus, is_running=True).findings
    return any(placeholder_fields(error) for error in errors)


def _needed_config(config: KubeletConfig | None) -> MissingInput:
    return MissingInput.KUBELET_CONFIG if config is None else config.source.completing_input


def _offline_cpus(state: CPUState, online: frozenset[int] | None) -> Finding | None:
    """Check that every CPU in ``cpu_manager_state`` is still online, which needs no settings.

    An online CPU that is missing from the file is not an error. kubelet omits reserved CPUs from
    the file if strict-cpu-reservation is enabled.
    """
    recorded = state.shared | state.assigned
    if state.policy == "static" and online is not None and not recorded <= online:
        return _changed_cpus(recorded, online)
    return None


def _check_with_config(
    state: CPUState, config: KubeletConfig, online: frozenset[int] | None
) -> Finding | SkippedCheck | None:
    becomes_static = state.policy != "static" and config.cpu_manager_policy == "static"
    if becomes_static and _lacks_reserved_cpus(config):
        # A drain and a new state file would not be enough.
        return reject(
            CPU_MANAGER_STATE,
            f"{CPU_CHECKPOINT} was written with the policy {state.policy}, and the new "
            "cpuManagerPolicy static also requires a CPU reservation",
            {"systemReserved": {**config.system_reserved, "cpu": "1"}},
            setting="cpuManagerPolicy",
        )
    if state.policy != config.cpu_manager_policy:
        stale = _stale(
            f"was written with the policy {state.policy}, but cpuManagerPolicy is now "
            f"{config.cpu_manager_policy}",
            # The new policy takes effect only with the reset, so the reset has its side effects.
            describe_changes({"cpuManagerPolicy": config.cpu_manager_policy}),
        )
        cause = explain_lost_policy(config, "cpuManagerPolicy")
        return evolve(stale, evidence={"diagnosis": cause}) if cause else stale
    if state.policy != "static":
        return None
    if not state.shared:
        return _stale("has assignments, but no shared CPUs") if state.assigned else None
    if overlap := state.shared & state.assigned:
        return _stale(f"lists CPUs {format_cpu_list(overlap)} as both shared and exclusive")
    if online is None:
        return SkippedCheck(CPU_MANAGER_STATE.code, MissingInput.CPU_TOPOLOGY)
    return compare_cpus(state, config, online)


def compare_cpus(
    state: CPUState, config: KubeletConfig, online: frozenset[int]
) -> Finding | SkippedCheck | None:
    """Check the CPUs in a checkpoint of the static policy against the online and reserved ones."""
    if lists_reserved_cpus(config):
        return _compare_reserved_cpus(state, config, online)
    return _compare_cpu_count(state, config, online)


def _compare_reserved_cpus(
    state: CPUState, config: KubeletConfig, online: frozenset[int]
) -> Finding | None:
    recorded = state.shared | state.assigned
    reserved = listed_reserved_cpus(config, online)
    available = online - reserved if has_cpu_option(config, "strict-cpu-reservation") else online
    if recorded != available:
        return _changed_cpus(recorded, available)
    if overlap := format_cpu_list(reserved & state.assigned):
        return _stale(f"assigns CPUs {overlap}, which are now in reservedSystemCPUs")
    return None


def _compare_cpu_count(
    state: CPUState, config: KubeletConfig, online: frozenset[int]
) -> Finding | SkippedCheck | None:
    """Check ``cpu_manager_state`` against the number of reserved CPUs.

    The IDs of the reserved CPUs are not checked, because kubelet chooses them based on the CPU
    topology.
    """
    recorded = state.shared | state.assigned
    count = reserved_cpu_count(config)
    if count is None:
        return SkippedCheck(CPU_MANAGER_STATE.code, MissingInput.VALID_KUBELET_CONFIG)
    if has_cpu_option(config, "strict-cpu-reservation"):
        # The static policy needs a reservation, so a count of 0 means that it was not seen.
        if not recorded <= online or (count and len(online - recorded) != count):
            return _stale(
                f"records CPUs {format_cpu_list(recorded)}, but CPUs {format_cpu_list(online)} "
                f"are online and strict-cpu-reservation excludes {count} of them"
            )
    elif recorded != online:
        return _changed_cpus(recorded, online)
    elif count > len(state.shared):
        return _stale(
            f"lists only CPUs {format_cpu_list(state.shared)} as shared, "
            f"but the shared set must include all {count} reserved CPUs"
        )
    # If every CPU is shared, so are the reserved ones. Otherwise, their unknown IDs decide.
    if state.shared == online:
        return None
    return SkippedCheck("reserved-cpus", MissingInput.RESERVED_CPUS)


def _lacks_reserved_cpus(config: KubeletConfig) -> bool:
    # An unseen flag could reserve CPUs, which normally leaves this error unconfirmed. Here the
    # changed policy stops kubelet in any case, so the fix should not count on such a flag.
    config = with_source(config, may_hide_reserved_cpu=False)
    return bool(confirm_rejections(config, unreserved_cpu_errors(config)).findings)


def _changed_cpus(recorded: Iterable[int], available: Iterable[int]) -> Finding:
    return _stale(
        f"records CPUs {format_cpu_list(recorded)}, but CPUs {format_cpu_list(available)} are "
        "now available"
    )


def _stale(problem: str, side_effects: Iterable[str] = ()) -> Finding:
    """Return the finding that kubelet rejects its CPU Manager checkpoint because of `problem`."""
    return Finding(
        rule=CPU_MANAGER_STATE,
        message=f"{CPU_CHECKPOINT} {problem}",
        summary="kubelet cannot start because it rejects its CPU Manager checkpoint",
        advice=fix(f"Let kubelet write a new {CPU_CHECKPOINT}.", side_effects=side_effects),
    )


def explain_lost_policy(config: KubeletConfig, setting: str) -> str | None:
    """Say that a manager's policy may have been lost, or return None if something sets it."""
    if not config.source.is_unset(setting):
        return None
    return (
        f"Nothing sets {setting} now, so it may have been lost, for example to a repeated key, an "
        "open quote, or a file that memqos cannot see."
    )
