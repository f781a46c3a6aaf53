"""Validate the CPU Manager's policy and reserved CPUs."""

from __future__ import annotations

from collections.abc import Iterator

from memqos.base.quantity import Quantity, parse_exact_quantity
from memqos.base.versions import NEWEST_KUBELET
from memqos.base.wording import intended_name, nearest
from memqos.errors import InputError
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.kubelet.config import RESERVABLE, KubeletConfig, with_source
from memqos.kubelet.validation.choices import CPU_POLICIES
from memqos.kubelet.validation.rejections import RESERVED_CPU, reject, reject_choice
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as rules


#: Source: ``policy_options.go`` in kubelet's CPU Manager.
_OPTIONS = (
    "align-by-socket",
    "distribute-cpus-across-cores",
    "distribute-cpus-across-numa",
    "full-pcpus-only",
    "prefer-align-cpus-by-uncorecache",
    "strict-cpu-reservation",
)
_LIST_CPUS = 'Set reservedSystemCPUs to a list of online CPUs, in a form such as "0-1,4".'


def cpu_manager_errors(
    config: KubeletConfig, online_cpus: frozenset[int] | None = None
) -> Iterator[Finding]:
    """Yield the errors in the CPU Manager's settings."""
    policy = config.cpu_manager_policy
    if policy not in CPU_POLICIES:
        message = 'cpuManagerPolicy must be "none" or "static"'
        yield reject_choice("cpuManagerPolicy", policy, CPU_POLICIES, message)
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
        intended = _intended_cpu_list(config.reserved_system_cpus)
        yield reject(
            rules.RESERVATION_INVALID,
            f"reservedSystemCPUs is invalid: {error.message}",
            {"reservedSystemCPUs": intended},
            instruction=None if intended else _LIST_CPUS,
        )
        return
    if online_cpus and not reserved <= online_cpus:
        yield reject(
            rules.RESERVATION_INVALID,
            f"reservedSystemCPUs includes {format_cpu_list(reserved - online_cpus)}, but only "
            f"CPUs {format_cpu_list(online_cpus)} are online",
            {"reservedSystemCPUs": format_cpu_list(reserved & online_cpus)},
            instruction=None if reserved & online_cpus else _LIST_CPUS,
        )
    if (
        online_cpus
        and not reserved
        and (count := reserved_cpu_count(config) or 0) > len(online_cpus)
    ):
        reservations = {
            "systemReserved": config.system_reserved,
            "kubeReserved": config.kube_reserved,
        }
        names = [name for name, amounts in reservations.items() if "cpu" in amounts]
        settings = " and ".join(names)
        yield reject(
            rules.RESERVATION_EXCEEDS_CAPACITY,
            f"the reservation in {settings} needs {count} CPUs, but the node has "
            f"{len(online_cpus)}",
            dict.fromkeys(names),
            unless=("reservedSystemCPUs",),
            instruction=f"Lower cpu in {settings}. For example, 500m is half of a CPU.",
        )


def cpu_option_errors(config: KubeletConfig, minor_version: int) -> Iterator[Finding]:
    """Yield an error for each name in ``cpuManagerPolicyOptions`` that misspells a known one."""
    if _intended_policy(config) != "static" or minor_version > NEWEST_KUBELET:
        return
    options = config.cpu_manager_policy_options
    known = {
        name: nearest(name.lower().replace("_", "-"), _OPTIONS, 0.8) or name for name in options
    }
    renamed = {known[name]: value for name, value in options.items()}
    for name, similar in known.items():
        if name != similar:
            is_evident = len(renamed) == len(options) and nearest(name.lower(), [similar], 0.9)
            yield reject(
                rules.MANAGER_POLICY_INVALID,
                f'cpuManagerPolicyOptions has the unknown option "{name}"',
                {"cpuManagerPolicyOptions": renamed},
                instruction=None
                if is_evident
                else f'Replace "{name}" with an option such as {similar}.',
            )


def unreserved_cpu_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Yield an error if the static policy has no reserved CPU.

    Source: ``NewManager`` in kubelet's ``cpu_manager.go``.
    """
    if _intended_policy(config) != "static" or config.reserved_system_cpus:
        return
    if reserved_cpu_count(config) != 0:
        return
    yield reject(
        rules.RESERVATION_INVALID,
        "cpuManagerPolicy static requires a CPU reservation in reservedSystemCPUs, "
        "systemReserved or kubeReserved",
        {"reservedSystemCPUs": "0"},
        setting="cpuManagerPolicy",
        unless=RESERVED_CPU,
        instruction="Reserve the CPUs that the node's daemons need in reservedSystemCPUs, "
        "systemReserved or kubeReserved.",
    )


def infer_reserved_cpu(config: KubeletConfig, recorded_policy: str | None) -> KubeletConfig:
    """Allow for an unseen CPU reservation, given the policy in a node's ``cpu_manager_state``.

    kubelet records the static policy only after it has started with reserved CPUs.
    """
    if recorded_policy == "static" and any(unreserved_cpu_errors(config)):
        return with_source(config, may_hide_reserved_cpu=True)
    return config


def _intended_policy(config: KubeletConfig) -> str | None:
    """Return ``cpuManagerPolicy`` with any misspelling corrected, or None if it is unclear."""
    return intended_name(config.cpu_manager_policy, CPU_POLICIES)


def has_cpu_option(config: KubeletConfig, name: str) -> bool:
    """Return whether an entry of ``cpuManagerPolicyOptions`` is true, as Go parses a boolean."""
    return config.cpu_manager_policy_options.get(name, "").lower() in ("1", "t", "true")


def reserved_cpu_count(config: KubeletConfig) -> int | None:
    """Return the CPUs in ``systemReserved`` and ``kubeReserved``, rounded up as kubelet does.

    Return None if a quantity is malformed. A misspelled ``cpu`` counts. Other checks report both.
    """
    entries = (*config.system_reserved.items(), *config.kube_reserved.items())
    amounts = (text for name, text in entries if intended_name(name, RESERVABLE) == "cpu")
    try:
        return Quantity(sum(parse_exact_quantity(text).nanos for text in amounts)).value
    except InputError:
        return None


def _intended_cpu_list(text: str) -> str | None:
    """Correct the separators of a malformed CPU list, or return None if that is not enough."""
    try:
        return format_cpu_list(parse_cpu_list(",".join(text.replace(",", " ").split())))
    except InputError:
        return None
