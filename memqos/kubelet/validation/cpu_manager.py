"""Validate the CPU Manager's policy and reserved CPUs."""

from __future__ import annotations

from collections.abc import Iterator

from memqos.errors import InputError
from memqos.findings import Finding
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.validation.choices import CPU_POLICIES
from memqos.kubelet.validation.rejections import RESERVED_CPU, reject
from memqos.quantity import Quantity, parse_quantity
from memqos.rules import kubelet as rules


def cpu_manager_errors(
    config: KubeletConfig, online_cpus: frozenset[int] | None = None
) -> Iterator[Finding]:
    """Yield the errors in the CPU Manager's settings."""
    policy = config.cpu_manager_policy
    if policy not in CPU_POLICIES:
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            'cpuManagerPolicy must be "none" or "static"',
            {"cpuManagerPolicy": _intended_policy(config)},
        )
    if _intended_policy(config) == "none" and config.cpu_manager_policy_options:
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            "cpuManagerPolicyOptions can be set only if cpuManagerPolicy is static",
            {"cpuManagerPolicyOptions": None},
            unless=("cpuManagerPolicy",),
        )
    try:
        reserved = parse_cpu_list(config.reserved_system_cpus)
    except InputError as error:
        yield reject(
            rules.RESERVATION_INVALID,
            f"reservedSystemCPUs is invalid: {error.message}",
            {"reservedSystemCPUs": _nearest_cpu_list(config.reserved_system_cpus)},
        )
        return
    if online_cpus and not reserved <= online_cpus:
        yield reject(
            rules.RESERVATION_INVALID,
            f"reservedSystemCPUs includes {format_cpu_list(reserved - online_cpus)}, but only "
            f"CPUs {format_cpu_list(online_cpus)} are online",
            {"reservedSystemCPUs": format_cpu_list(reserved & online_cpus or [min(online_cpus)])},
        )


def unreserved_cpu_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Yield an error if the static policy has no reserved CPU.

    Source: ``NewManager`` in kubelet's ``cpu_manager.go``.
    """
    if _intended_policy(config) != "static" or config.reserved_system_cpus:
        return
    try:
        if reserved_cpu_count(config):
            return
    except InputError:  # another check reports the amount
        return
    yield reject(
        rules.RESERVATION_INVALID,
        "cpuManagerPolicy static requires a CPU reservation in reservedSystemCPUs, "
        "systemReserved or kubeReserved",
        # Not systemReserved, which the fix for reservedMemory may replace at the same time.
        {"kubeReserved": {**config.kube_reserved, "cpu": "1"}},
        setting="cpuManagerPolicy",
        unless=RESERVED_CPU,
    )


def infer_reserved_cpu(config: KubeletConfig, recorded_policy: str | None) -> KubeletConfig:
    """Allow for an unseen CPU reservation, given the policy in a node's ``cpu_manager_state``.

    kubelet records the static policy only after it has started with reserved CPUs.
    """
    if recorded_policy == "static" and any(unreserved_cpu_errors(config)):
        return with_source(config, may_hide_reserved_cpu=True)
    return config


def _intended_policy(config: KubeletConfig) -> str:
    """Return ``cpuManagerPolicy``, with any misspelling corrected."""
    return "static" if config.cpu_manager_policy.lower().startswith("s") else "none"


def has_cpu_option(config: KubeletConfig, name: str) -> bool:
    """Return whether an entry of ``cpuManagerPolicyOptions`` is true, as Go parses a boolean."""
    return config.cpu_manager_policy_options.get(name, "").lower() in ("1", "t", "true")


def reserved_cpu_count(config: KubeletConfig) -> int:
    """Return the CPUs in ``systemReserved`` and ``kubeReserved``, rounded up as kubelet does.

    Raises:
        InputError: A reservation is not a quantity.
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
