"""Validate the CPU Manager's policy, options and reserved CPUs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from memqos.base.quantity import Quantity, parse_exact_quantity
from memqos.base.versions import CPU_OPTIONS, NEWEST_KUBELET, cpu_option_stage
from memqos.base.wording import intended_name, join_words, nearest
from memqos.errors import InputError, redact
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.kubelet.config import RESERVABLE, KubeletConfig, with_source
from memqos.kubelet.feature_gates import gate_error, resolve_gates
from memqos.kubelet.sources.flags.values import GO_BOOLEANS
from memqos.kubelet.validation.choices import CPU_POLICIES
from memqos.kubelet.validation.rejections import (
    RESERVED_CPU,
    Instruction,
    describe_entries,
    reject,
    reject_choice,
)
from memqos.kubelet.validation.talos_resources import partition_errors
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as rules


_OPTIONS_FIELD = "cpuManagerPolicyOptions"
_OPTIONS_GATE = "CPUManagerPolicyOptions"
_GATE_OF_STAGE = {"alpha": "CPUManagerPolicyAlphaOptions", "beta": "CPUManagerPolicyBetaOptions"}
_LIST_CPUS = Instruction("Set reservedSystemCPUs to a list of online CPUs", '"0-1,4"')


def cpu_manager_errors(
    config: KubeletConfig, online_cpus: frozenset[int] | None = None
) -> Iterator[Finding]:
    """Yield the errors in the CPU Manager's settings."""
    yield from partition_errors(config, online_cpus)
    policy = config.cpu_manager_policy
    if policy not in CPU_POLICIES:
        message = 'cpuManagerPolicy must be "none" or "static"'
        yield reject_choice("cpuManagerPolicy", policy, CPU_POLICIES, message)
    if _intended_policy(config) == "none" and config.cpu_manager_policy_options:
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            "cpuManagerPolicyOptions can be set only if cpuManagerPolicy is static",
            {_OPTIONS_FIELD: None},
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
        and not lists_reserved_cpus(config)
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
            # These values only mark the fields as wrong. The advice is the instruction.
            dict.fromkeys(names),
            unless=("reservedSystemCPUs",),  # If another file sets this, it replaces the amounts.
            instruction=f"Lower cpu in {settings}. For example, 500m is half of a CPU.",
        )


def cpu_option_errors(config: KubeletConfig, minor_version: int) -> Iterator[Finding]:
    """Yield the errors in the names, values and feature gates of ``cpuManagerPolicyOptions``.

    Source: ``NewStaticPolicyOptions`` in kubelet's CPU Manager.
    """
    options = config.cpu_manager_policy_options
    if not options or _intended_policy(config) != "static":
        return
    if minor_version <= NEWEST_KUBELET:  # A newer kubelet can have other options and stages.
        yield from _option_name_errors(options, minor_version)
        yield from _option_gate_errors(config, minor_version)
    yield from _option_value_errors(options)


def _option_name_errors(options: Mapping[str, str], minor_version: int) -> Iterator[Finding]:
    # A loose match (0.8) finds an option to suggest, but only a close one (0.9) is advised as an
    # edit. "full-cpus-only" is corrected to "full-pcpus-only", whereas
    # "distribute-cpus-across-sockets" only gets the suggestion "distribute-cpus-across-cores".
    nearest_names = {
        name: nearest(name.lower().replace("_", "-"), CPU_OPTIONS, 0.8) or name for name in options
    }
    corrected = {
        similar: options[name]
        for name, similar in nearest_names.items()
        if cpu_option_stage(similar, minor_version)
    }
    for name, similar in nearest_names.items():
        if name in corrected:
            continue
        if similar not in corrected:
            instruction = (
                f'Remove "{redact(name)}", which kubelet 1.{minor_version} does not have.'
            )
        elif len(corrected) == len(options) and nearest(name.lower(), [similar], 0.9):
            instruction = None  # The intended name is evident, and the edit drops no option.
        else:
            instruction = f'Replace "{name}" with an option such as {similar}.'
        message = f'{_OPTIONS_FIELD} has the unknown option "{redact(name)}"'
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            message,
            {_OPTIONS_FIELD: corrected},
            instruction=instruction,
        )


def _option_gate_errors(config: KubeletConfig, minor_version: int) -> Iterator[Finding]:
    gates = config.feature_gates
    enabled = resolve_gates(gates, minor_version).on
    options_by_gate: dict[str, list[str]] = {}
    for name in config.cpu_manager_policy_options:
        gate = _GATE_OF_STAGE.get(cpu_option_stage(name, minor_version) or "")
        if gate and gate not in enabled:
            options_by_gate.setdefault(gate, []).append(name)
    # A version that has locked or removed this gate rejects the entry itself.
    if gates.get(_OPTIONS_GATE) is False and not gate_error(
        _OPTIONS_GATE, minor_version, value=False
    ):
        options_by_gate[_OPTIONS_GATE] = ["any option"]

    for gate, names in options_by_gate.items():
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            f"{_OPTIONS_FIELD} can have {join_words(names)} only with the feature gate {gate}",
            {"featureGates": {**gates, **dict.fromkeys(options_by_gate, True)}},
            setting=_OPTIONS_FIELD,
            unless=(f"featureGates.{gate}",),
        )


def _option_value_errors(options: Mapping[str, str]) -> Iterator[Finding]:
    invalid = [
        name for name in options if name in CPU_OPTIONS and options[name] not in GO_BOOLEANS
    ]
    if invalid:
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            f"{_OPTIONS_FIELD} is invalid. {join_words(invalid)} must be true or false",
            {_OPTIONS_FIELD: {name: options[name] for name in options if name not in invalid}},
            instruction=describe_entries(_OPTIONS_FIELD, invalid, f'{invalid[0]}: "true"'),
        )


def unreserved_cpu_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Yield an error if the static policy has no reserved CPU.

    Source: ``NewManager`` in kubelet's ``cpu_manager.go``.
    """
    if _intended_policy(config) != "static" or lists_reserved_cpus(config):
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
    return GO_BOOLEANS.get(config.cpu_manager_policy_options.get(name, ""), False)


def lists_reserved_cpus(config: KubeletConfig) -> bool:
    """Return whether kubelet gets a ``reservedSystemCPUs``, from the user or from Talos."""
    return bool(config.reserved_system_cpus or config.source.talos_resources.pod_cpus)


def listed_reserved_cpus(config: KubeletConfig, online: frozenset[int]) -> frozenset[int]:
    """Return ``reservedSystemCPUs``. If Talos bounds kubepods, it lists all other `online` CPUs.

    Raises:
        InputError: The list is malformed.
    """
    if pod_cpus := config.source.talos_resources.pod_cpus:
        return online - pod_cpus
    return parse_cpu_list(config.reserved_system_cpus)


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
