"""Report what Talos 1.15 rejects in its documents for resources, or beside them.

Talos derives some of kubelet's settings from the documents, and refuses any setting of the user
that would compete with that. See `memqos.kubelet.talos_resources` for the documents.

Source: pkg/machinery/kubelet, and ``validateWorkloadResourceKubelet`` and
``CheckCPUPartitionOnline`` in pkg/machinery/config/container, of Talos 1.15.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from attrs import evolve

from memqos.base.versions import NEWEST_TALOS, TalosFeature, talos_has
from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.formats.cpu_list import format_cpu_list
from memqos.formats.fields import lookup
from memqos.formats.talos import DELETE
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.reservations import pods_limit_problem
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.kubelet.talos_resources import (
    PARTITION_KIND,
    PODS_LIMIT,
    WORKLOAD_KIND,
    ResourceFault,
)
from memqos.kubelet.validation.rejections import Rejection, reject
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.report import Report
from memqos.reporting.rules.kubelet import (
    CONFIG_UNDECODABLE,
    RESERVATION_EXCEEDS_CAPACITY,
    RESERVATION_INVALID,
)


#: The fields whose flags Talos refuses beside a limit for kubepods, whatever their values.
_FIELDS_WITHOUT_FLAGS: Final = (
    "systemReserved",
    "kubeReserved",
    "systemReservedCgroup",
    "kubeReservedCgroup",
    "enforceNodeAllocatable",
    "cgroupsPerQOS",
    "cgroupRoot",
    "cgroupDriver",
    "memoryManagerPolicy",
    "reservedMemory",
    "evictionHard",
)
#: The cgroups whose memory.max Talos writes, even without a WorkloadResourceConfig.
_LIMITED_CGROUPS: Final = ("/taloscontainers", "/virtualmachines.partition")
_MANAGED_CGROUPS: Final = (*_LIMITED_CGROUPS, "/system/extensions")
_REMOVE_LIMIT: Final = f"kubepods from the {WORKLOAD_KIND}"
_REFUSAL: Final = "so it refuses this machine configuration"


class _Conflict(NamedTuple):
    """A setting of kubelet that Talos refuses beside one of the documents."""

    setting: str  # the field, or the flag if there is no field
    label: str  # a noun phrase
    remedy: str | None  # an imperative clause; None if only the document should change


def resource_errors(config: KubeletConfig) -> Report:
    """Return the reasons why ``talosctl validate`` rejects the documents, or kubelet's section."""
    resources, release = config.source.talos_resources, config.source.talos_version
    if release is None or not talos_has(release, TalosFeature.WORKLOAD_RESOURCES):
        return Report()
    errors, unchecked = [], []
    for fault in resources.faults:
        if fault.is_unknown_field and release[1] > NEWEST_TALOS:
            problem = f"in the {fault.kind}, {fault.problem} to Talos 1.{NEWEST_TALOS}"
            unchecked.append(Note(f"{problem}, so memqos cannot tell what it does"))
        else:
            errors.append(_document_error(fault))

    errors += _managed_cgroup_errors(config)
    if resources.pods_limit:
        conflicts = [*_limit_conflicts(config), *_drop_in_conflicts(config)]
        errors += _conflict_errors(conflicts, "a kubepods limit", _REMOVE_LIMIT)
    elif resources.has_any_limit:
        conflicts = list(_drop_in_conflicts(config))
        errors += _conflict_errors(conflicts, "a memory limit", f"the {WORKLOAD_KIND}'s limits")
    if resources.pod_cpus:
        conflicts = list(_partition_conflicts(config))
        bound = f"kubepods from the {PARTITION_KIND}"
        errors += _conflict_errors(conflicts, "CPUs for kubepods", bound)
    return Report(findings=errors, unchecked=unchecked)


def pods_limit_error(config: KubeletConfig, capacity_bytes: int | None) -> Rejection | None:
    """Reject a limit for kubepods from which Talos cannot derive a reservation."""
    limit = config.source.talos_resources.pods_limit
    message = pods_limit_problem(config, capacity_bytes)
    if limit is None or message is None:
        return None
    instruction = (
        f"Set {PODS_LIMIT} to what the pods need, between the hard eviction threshold and the "
        "node's memory."
    )
    if limit.percent:
        instruction += " A percentage is a share of that memory minus reserved.memory."
    placeholder = {"systemReserved": dict(config.system_reserved)}  # which Talos would derive
    error = reject(RESERVATION_EXCEEDS_CAPACITY, message, placeholder, instruction=instruction)
    summary = "Talos cannot apply the kubepods limit, so kubelet cannot start"
    return evolve(error, summary=summary, location=limit.location)


def partition_errors(config: KubeletConfig, online: frozenset[int] | None) -> Iterator[Finding]:
    """Yield an error if the CPUs of kubepods do not fit the machine's `online` CPUs."""
    resources = config.source.talos_resources
    if resources.pod_cpus is None or online is None or resources.pod_cpus < online:
        return
    error = reject(
        RESERVATION_INVALID,
        f"The {PARTITION_KIND} gives kubepods CPUs {format_cpu_list(resources.pod_cpus)}, and "
        f"CPUs {format_cpu_list(online)} are online. Talos cannot apply that at the next boot, "
        "and then does not start kubelet.",
        {"reservedSystemCPUs": None},  # This placeholder is what Talos would derive.
        instruction="Name only online CPUs in kubepods.cpus, and leave at least one of them out.",
    )
    summary = "Talos cannot give kubepods its CPUs, so kubelet cannot start"
    yield evolve(error, summary=summary, location=resources.pod_cpus_location)


def require_static_allowed(config: KubeletConfig) -> None:
    """Raise InputError if Talos refuses the only policy that uses ``reservedMemory``."""
    if config.source.talos_resources.pods_limit:
        raise InputError(
            "reservedMemory is for the Static policy, which Talos rejects together with "
            f"{PODS_LIMIT}. Remove {_REMOVE_LIMIT} first"
        )


def _limit_conflicts(config: KubeletConfig) -> Iterator[_Conflict]:
    """Source: ``ValidateMemoryLimitConfiguration``."""
    stated, flag_fields = _stated_fields(config), config.source.flag_fields
    if config.memory_manager_policy == "Static":  # A change of the policy needs its own procedure.
        yield _Conflict("memoryManagerPolicy", "the Static policy", None)
    for name in _FIELDS_WITHOUT_FLAGS:
        if name in flag_fields:
            flag = f"--{flag_name(name)}"
            yield _Conflict(name, flag, _remedy_for_flag(flag, name))

    # The effective kubeReserved can also come from configz, and the systemReserved from Talos.
    system_reserved = stated.get("systemReserved")
    if isinstance(system_reserved, dict) and system_reserved.get("memory", DELETE) != DELETE:
        yield _Conflict("systemReserved", "systemReserved.memory", "remove systemReserved.memory")
    if "memory" in config.kube_reserved:
        yield _Conflict("kubeReserved", "kubeReserved.memory", "remove kubeReserved.memory")
    if stated.get("cgroupsPerQOS") is False:
        yield _Conflict("cgroupsPerQOS", "cgroupsPerQOS: false", "remove cgroupsPerQOS")
    if stated.get("cgroupDriver") not in (None, "cgroupfs"):
        yield _Conflict("cgroupDriver", "this cgroupDriver", "remove cgroupDriver")

    setting = "enforceNodeAllocatable"
    enforced = stated.get(setting, ["pods"])
    if not isinstance(enforced, list) or "pods" not in enforced:
        yield _Conflict(setting, f"this {setting}", f'set {setting} to ["pods"]')
        return
    refused_keys = ["system-reserved"]
    if _clean(config.kube_reserved_cgroup) == "/kubepods":
        refused_keys.append("kube-reserved")
    for key in refused_keys:
        if key in enforced:
            yield _Conflict(setting, f"enforcing {key}", f'remove "{key}" from {setting}')


def _remedy_for_flag(flag: str, field: str) -> str:
    if field == "cgroupRoot":  # Talos sets that field itself.
        return f"remove {flag}"
    if field in ("systemReserved", "kubeReserved"):
        return f"remove {flag} after you move its entries other than memory to {field}"
    return f"replace {flag} with the field {field}"


def _drop_in_conflicts(config: KubeletConfig) -> Iterator[_Conflict]:
    if "config-dir" in config.source.talos_flags:
        remedy = "move the settings of the drop-ins into kubelet's section, and remove the flag"
        yield _Conflict("config-dir", "--config-dir", remedy)


def _partition_conflicts(config: KubeletConfig) -> Iterator[_Conflict]:
    """Source: ``ValidateCPUReservationConfiguration``."""
    stated, flag_fields = _stated_fields(config), config.source.flag_fields
    for name in ("reservedSystemCPUs", "systemReservedCgroup", "kubeReservedCgroup"):
        if name in stated:
            yield _Conflict(name, name, f"remove {name}")
        if name in flag_fields:
            yield _Conflict(name, f"--{flag_name(name)}", f"remove --{flag_name(name)}")
    setting = "cpuManagerPolicy"
    if stated.get(setting, "static") != "static":
        yield _Conflict(setting, f"this {setting}", f"remove {setting}")
    if config.cpu_manager_policy != "static":  # Only a flag overrides the policy that Talos sets.
        yield _Conflict(setting, f"--{flag_name(setting)}", f"remove --{flag_name(setting)}")


def _managed_cgroup_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Source: ``ValidateWorkloadRootReservations``, ``ValidateWorkloadRootMemoryReservations``."""
    source, enforced = config.source, config.enforce_node_allocatable
    # Talos' check does not count the memory that it adds to the user's other entries.
    stated_system = _stated_fields(config).get("systemReserved")
    if "systemReserved" in source.flag_fields:
        system_has_memory = "memory" in config.system_reserved
    else:
        system_has_memory = not stated_system or lookup(stated_system, "memory") is not None
    for key, cgroup, has_memory in (
        ("system-reserved", _clean(config.system_reserved_cgroup), system_has_memory),
        ("kube-reserved", _clean(config.kube_reserved_cgroup), "memory" in config.kube_reserved),
    ):
        if source.talos_resources.has_workload_document:
            is_enforced = key in enforced or f"{key}-compressible" in enforced
            is_refused = is_enforced and cgroup in _MANAGED_CGROUPS
        else:
            is_refused = key in enforced and has_memory and cgroup in _LIMITED_CGROUPS
        if is_refused:
            yield Finding(
                rule=CONFIG_UNDECODABLE,
                summary=f"Talos rejects {key} on a cgroup that it manages",
                message=f"enforceNodeAllocatable enforces {key} on {cgroup}. Talos sets the "
                f"limits of that cgroup itself, {_REFUSAL}.",
                advice=fix(f"Remove the entry for {key} from enforceNodeAllocatable."),
                setting=key.replace("-reserved", "ReservedCgroup"),
            )


def _stated_fields(config: KubeletConfig) -> Mapping[str, Any]:
    """Return the user's own fields, which Talos checks before it adds its own."""
    settings = config.source.talos_settings or {}
    return {name: value for name, value in settings.items() if value != DELETE}


def _clean(cgroup: str) -> str:
    return posixpath.normpath("/" + cgroup.lstrip("/"))


def _document_error(fault: ResourceFault) -> Finding:
    return Finding(
        rule=CONFIG_UNDECODABLE,
        summary=f"Talos rejects the {fault.kind}",
        message=f"In the {fault.kind}, {fault.problem}, so Talos refuses this machine "
        "configuration.",
        advice=fix(fault.fix),
        location=fault.location,
    )


def _conflict_errors(conflicts: list[_Conflict], cause: str, removal: str) -> Iterator[Finding]:
    """Yield one error for all conflicts with a `cause`, which ends if one removes `removal`."""
    if not conflicts:
        return
    first = conflicts[0]
    advice = f"Remove {removal}."
    if all(conflict.remedy for conflict in conflicts):
        remedies = join_words([str(conflict.remedy) for conflict in conflicts])
        advice = f"In kubelet's settings, {remedies}. You can instead remove {removal}."
    labels = join_words([conflict.label for conflict in conflicts])
    yield Finding(
        rule=CONFIG_UNDECODABLE,
        summary=f"Talos rejects {first.label} together with {cause}",
        message=f"Talos does not allow {labels} together with {cause}, {_REFUSAL}.",
        advice=fix(advice),
        setting=first.setting,
    )
