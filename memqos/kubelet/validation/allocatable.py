"""Validate the Node Allocatable settings: reservations and their enforcement."""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.base.versions import Feature, kubelet_has
from memqos.base.wording import intended_name, sentence
from memqos.kubelet.config import RESERVABLE, KubeletConfig
from memqos.kubelet.reservation_entries import (
    needs_binary_units,
    repair_reservation,
    reservation_error,
)
from memqos.kubelet.validation.choices import ENFORCE_KEYS
from memqos.kubelet.validation.rejections import confirm_rejections, describe_entries, reject
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Rule
from memqos.reporting.rules import kubelet as rules


_RESERVATION_FORM = 'cpu: 500m, memory: 1Gi, ephemeral-storage: 10Gi or pid: "1000"'


def enforce_errors(config: KubeletConfig, minor_version: int) -> Iterator[Finding]:
    """Validate ``enforceNodeAllocatable``."""
    keys = config.enforce_node_allocatable
    if config.reserved_system_cpus and (
        config.system_reserved_cgroup or config.kube_reserved_cgroup
    ):
        fields = dict.fromkeys(("systemReservedCgroup", "kubeReservedCgroup"))
        yield reject(
            rules.RESERVATION_INVALID,
            "reservedSystemCPUs cannot be used with systemReservedCgroup or kubeReservedCgroup",
            {"enforceNodeAllocatable": enforceable_keys(config), **fields},
            setting="reservedSystemCPUs",
        )
    errors = list(_enforce_problems(config, minor_version))
    yield from errors
    if confirm_rejections(config, errors).findings:
        return
    # kubelet makes the remaining checks only after validation has passed.
    for name, amounts in (
        ("system-reserved", config.system_reserved),
        ("kube-reserved", config.kube_reserved),
    ):
        if {name, f"{name}-compressible"} & set(keys) and not amounts:
            field = name.replace("-reserved", "Reserved")
            yield reject(
                rules.ENFORCE_NOTHING_RESERVED,
                f'enforceNodeAllocatable enforces "{name}", but {field} is empty',
                {"enforceNodeAllocatable": enforceable_keys(config)},
                unless=(field,),
            )


def _enforce_problems(config: KubeletConfig, minor_version: int) -> Iterator[Finding]:
    def problem(rule: Rule, message: str, unless: tuple[str, ...] = ()) -> Finding:
        fields = {"enforceNodeAllocatable": enforceable_keys(config)}
        return reject(rule, message, fields, unless=unless)

    keys = config.enforce_node_allocatable
    for key in sorted(set(keys) - set(ENFORCE_KEYS)):
        instruction = f'Replace "{key}" with one of: {", ".join(ENFORCE_KEYS)}.'
        yield reject(
            rules.ENFORCE_UNKNOWN,
            f'enforceNodeAllocatable has the unknown option "{key}"',
            {"enforceNodeAllocatable": enforceable_keys(config)},
            instruction=instruction if key and not intended_name(key, ENFORCE_KEYS) else None,
        )
    if kubelet_has(minor_version, Feature.UNIQUE_ENFORCEMENT):
        for key in sorted({key for key in keys if keys.count(key) > 1}):
            yield problem(rules.ENFORCE_DUPLICATE, f'enforceNodeAllocatable has "{key}" twice')
    if "none" in keys and len(set(keys)) > 1:
        yield problem(
            rules.ENFORCE_NONE_EXCLUSIVE,
            'enforceNodeAllocatable cannot combine "none" with other values',
        )
    for name, cgroup, rule in (
        (
            "system-reserved",
            config.system_reserved_cgroup,
            rules.SYSTEM_RESERVED_CGROUP_MISSING,
        ),
        ("kube-reserved", config.kube_reserved_cgroup, rules.KUBE_RESERVED_CGROUP_MISSING),
    ):
        both = {name, f"{name}-compressible"}
        if both & set(keys) and not cgroup:
            field = name.replace("-reserved", "ReservedCgroup")
            yield problem(
                rule,
                f'enforceNodeAllocatable enforces "{name}", which requires {field}',
                unless=(field,),
            )
        if both <= set(keys):
            yield problem(
                rules.ENFORCE_COMPRESSIBLE_CONFLICT,
                f'enforceNodeAllocatable cannot have both "{name}" and "{name}-compressible"',
            )
    if not config.cgroups_per_qos and set(keys) - {"none"}:
        yield problem(
            rules.ENFORCE_NEEDS_CGROUPS_PER_QOS,
            "enforceNodeAllocatable requires cgroupsPerQOS to be true",
            unless=("enforceNodeAllocatable",),
        )


def enforceable_keys(config: KubeletConfig) -> list[str]:
    """Return ``enforceNodeAllocatable`` with typos corrected and invalid values removed."""
    keys: list[str] = []
    for key in config.enforce_node_allocatable if config.cgroups_per_qos else ():
        similar = intended_name(key, ENFORCE_KEYS)
        if similar and similar not in ("none", *keys):
            keys.append(similar)
    for name, cgroup, amounts in (
        ("system-reserved", config.system_reserved_cgroup, config.system_reserved),
        ("kube-reserved", config.kube_reserved_cgroup, config.kube_reserved),
    ):
        if not cgroup or not amounts or config.reserved_system_cpus:
            keys = [key for key in keys if not key.startswith(name)]
        elif name in keys and f"{name}-compressible" in keys:
            keys.remove(name)
    return keys or ["none"]


def reservation_errors(config: KubeletConfig, minor_version: int) -> Iterator[Finding]:
    """Validate every quantity in ``systemReserved`` and ``kubeReserved``."""
    for name, amounts in (
        ("systemReserved", config.system_reserved),
        ("kubeReserved", config.kube_reserved),
    ):
        errors = (
            reservation_error(resource, text, minor_version) for resource, text in amounts.items()
        )
        if message := " ".join(sentence(error) for error in errors if error):
            is_binary = needs_binary_units(config)
            repaired, unclear = repair_reservation(amounts, minor_version, prefer_binary=is_binary)
            yield reject(
                rules.RESERVATION_INVALID,
                f"{name} is invalid. {message}",
                {name: repaired},
                instruction=describe_entries(name, unclear, _RESERVATION_FORM),
            )


def qos_reserved_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Validate ``qosReserved``, which kubelet parses even if its feature gate is off."""
    valid = {
        resource: percent
        for resource, percent in config.qos_reserved.items()
        # Matches "0%" to "100%", but not "50", "101%" or "-1%".
        if resource == "memory" and re.fullmatch(r"(\+?0*([0-9]{1,2}|100)|-0+)%+", percent)
    }
    if valid != config.qos_reserved:
        message = "qosReserved accepts only memory, as an integer percentage from 0% to 100%"
        unsupported = set(RESERVABLE) - {"memory"}
        unclear = sorted(config.qos_reserved.keys() - valid.keys() - unsupported)
        yield reject(
            rules.RESERVATION_INVALID,
            message,
            {"qosReserved": valid or None},
            instruction=describe_entries("qosReserved", unclear, "memory: 50%"),
        )
