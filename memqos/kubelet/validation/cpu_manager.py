"""Validate the CPU Manager's policy and reserved CPUs."""

from __future__ import annotations

from memqos.errors import InputError
from memqos.findings import Finding
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.kubelet import rules
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.error import reject


def cpu_manager_error(
    config: KubeletConfig, online_cpus: frozenset[int] | None = None
) -> Finding | None:
    """Return the first error in the CPU Manager's settings, or None."""
    policy = config.cpu_manager_policy
    if policy not in ("none", "static"):
        return reject(
            rules.MANAGER_POLICY_INVALID,
            "cpuManagerPolicy must be none or static",
            {"cpuManagerPolicy": "static" if policy.lower().startswith("s") else "none"},
        )
    if policy == "none" and config.cpu_manager_policy_options and not config.is_partial:
        return reject(
            rules.MANAGER_POLICY_INVALID,
            "cpuManagerPolicyOptions requires cpuManagerPolicy static",
            {"cpuManagerPolicyOptions": None},
        )
    try:
        reserved = parse_cpu_list(config.reserved_system_cpus)
    except InputError as error:
        return reject(
            rules.RESERVATION_INVALID,
            f"reservedSystemCPUs: {error.message}",
            {"reservedSystemCPUs": _nearest_cpu_list(config.reserved_system_cpus)},
        )
    if online_cpus and not reserved <= online_cpus:
        return reject(
            rules.RESERVATION_INVALID,
            f"reservedSystemCPUs includes {format_cpu_list(reserved - online_cpus)}, but only "
            f"CPUs {format_cpu_list(online_cpus)} are online",
            {"reservedSystemCPUs": format_cpu_list(reserved & online_cpus or [min(online_cpus)])},
        )
    return None


def _nearest_cpu_list(text: str) -> str:
    """Suggest a correction for a malformed CPU list, falling back to the first CPU."""
    cpu_list = ",".join(text.replace(",", " ").split())
    try:
        return format_cpu_list(parse_cpu_list(cpu_list) or [0])
    except InputError:
        return "0"
