"""Validate the CPU Manager's policy and reserved CPUs."""

from __future__ import annotations

from memqos.errors import InputError
from memqos.findings import Finding
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.kubelet.config import KubeletConfig, source_of
from memqos.kubelet.validation.error import POOL_ASSUMPTION, reject
from memqos.quantity import Quantity, parse_quantity
from memqos.rules import kubelet as rules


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
    is_incomplete = source_of(config).is_piece or source_of(config).missing_files
    if policy == "none" and config.cpu_manager_policy_options and not is_incomplete:
        assumption = f"; {POOL_ASSUMPTION}" if source_of(config).is_pool else ""
        return reject(
            rules.MANAGER_POLICY_INVALID,
            f"cpuManagerPolicyOptions requires cpuManagerPolicy static{assumption}",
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


def unreserved_cpu_error(config: KubeletConfig) -> Finding | None:
    """Return an error if the static policy has no reserved CPU, or None.

    Nothing is reported if a tool, another file or an unseen flag may reserve one.

    Source: ``NewManager`` in kubelet's ``cpu_manager.go``.
    """
    if config.cpu_manager_policy != "static" or config.reserved_system_cpus:
        return None
    is_incomplete = (
        source_of(config).is_piece
        or source_of(config).missing_files
        or source_of(config).added_reservations
    )
    if is_incomplete or source_of(config).may_hide_reserved_cpu:
        return None
    try:
        if reserved_cpu_count(config):
            return None
    except InputError:  # another check reports the amount
        return None
    return reject(
        rules.RESERVATION_INVALID,
        "cpuManagerPolicy static requires reservedSystemCPUs, or cpu in systemReserved or "
        "kubeReserved",
        # Not systemReserved, which the fix for reservedMemory may replace at the same time.
        {"kubeReserved": {**config.kube_reserved, "cpu": "1"}},
        setting="cpuManagerPolicy",
    )


def reserved_cpu_count(config: KubeletConfig) -> int:
    """Return the CPUs in ``systemReserved`` and ``kubeReserved``, rounded up as kubelet does.

    Raises:
        InputError: An amount is not a quantity.
    """
    reservations = (config.system_reserved, config.kube_reserved)
    nanos = sum(parse_quantity(amounts.get("cpu", "0")).nanos for amounts in reservations)
    return Quantity(nanos).value


def _nearest_cpu_list(text: str) -> str:
    """Suggest a correction for a malformed CPU list, falling back to the first CPU."""
    cpu_list = ",".join(text.replace(",", " ").split())
    try:
        return format_cpu_list(parse_cpu_list(cpu_list) or [0])
    except InputError:
        return "0"
