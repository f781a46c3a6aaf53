"""Validate ``memoryManagerPolicyOptions`` as KEP-6232 specifies. Other kubelets ignore them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from memqos.base._util import parse_int
from memqos.base.quantity import parse_exact_quantity
from memqos.base.versions import Feature, kubelet_has
from memqos.base.wording import intended_name, nearest
from memqos.errors import QuantityError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE, resolve_gates
from memqos.kubelet.validation.memory_manager import ManagerError
from memqos.kubelet.validation.rejections import describe_entries, reject
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as rules


OPTIONS_FIELD = "memoryManagerPolicyOptions"
DRIFT_TOLERANCE = "memory-drift-tolerance"


def option_error(policy: str, options: Mapping[str, object], *, gate: bool) -> ManagerError | None:
    """Return the first error in ``memoryManagerPolicyOptions``, or None.

    `gate` is whether the MemoryManagerDriftTolerance feature gate is enabled.
    """
    if not options:
        return None
    if policy != "Static":
        return ManagerError(
            "option-unsupported-for-policy",
            f'policy "{policy}" does not support policy options: {" ".join(sorted(options))}',
        )
    if unknown := sorted(options.keys() - {DRIFT_TOLERANCE}):
        message = f'unknown Memory Manager Policy option: "{unknown[0]}"'
        return ManagerError("option-unknown", message)
    if not gate:
        return ManagerError(
            "option-requires-gate",
            f'memory manager policy option "{DRIFT_TOLERANCE}" requires the '
            f"{DRIFT_TOLERANCE_GATE} feature gate",
        )
    return _tolerance_error(options[DRIFT_TOLERANCE])


def policy_option_errors(
    config: KubeletConfig, minor_version: int, *, gate: bool
) -> Iterator[Finding]:
    """Yield the first error in ``memoryManagerPolicyOptions``, with the corrected options."""
    options = config.memory_manager_policy_options
    if error := option_error(config.memory_manager_policy, options, gate=gate):
        unclear = (
            name
            for name, value in options.items()
            if not (nearest(DRIFT_TOLERANCE, [name]) and _intended_tolerance(value))
        )
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            f"memoryManagerPolicyOptions is invalid: {error.message}",
            repair_options(config, minor_version),
            setting=OPTIONS_FIELD,
            unless=_cures(config, gate=gate),
            instruction=describe_entries(OPTIONS_FIELD, unclear, f"{DRIFT_TOLERANCE}: 128Mi"),
        )


def _cures(config: KubeletConfig, *, gate: bool) -> list[str]:
    """Return the first setting that valid options lack, if another file could add them all."""
    lacking = [] if config.memory_manager_policy == "Static" else ["memoryManagerPolicy"]
    lacking += [] if gate else [f"featureGates.{DRIFT_TOLERANCE_GATE}"]
    is_valid = option_error("Static", config.memory_manager_policy_options, gate=True) is None
    return lacking[:1] if is_valid and all(map(config.source.is_unset, lacking)) else []


def repair_options(config: KubeletConfig, minor_version: int) -> dict[str, object]:
    """Return the fields that make ``memoryManagerPolicyOptions`` valid with the least change."""
    options, gates = config.memory_manager_policy_options, config.feature_gates
    name = nearest(DRIFT_TOLERANCE, options)  # the name may be misspelled
    is_enabled = DRIFT_TOLERANCE_GATE in resolve_gates(gates, minor_version, kep_6232=True).on
    # Never enable the gate on an assumption, because it stops a kubelet that lacks it.
    can_enable = kubelet_has(minor_version, Feature.DRIFT_TOLERANCE)
    if not name or not (is_enabled or can_enable) or config.memory_manager_policy != "Static":
        return {OPTIONS_FIELD: None}
    valid = {DRIFT_TOLERANCE: _intended_tolerance(options[name]) or "auto"}
    fields: dict[str, object] = {} if valid == options else {OPTIONS_FIELD: valid}
    if not is_enabled:
        fields["featureGates"] = {**gates, DRIFT_TOLERANCE_GATE: True}
    return fields


def _tolerance_error(value: object) -> ManagerError | None:
    if value in ("off", "auto"):
        return None
    prefix = f'bad value for option "{DRIFT_TOLERANCE}"'
    if not isinstance(value, str):
        return ManagerError("option-bad-value", f"{prefix}: it must be a string in quotes")
    try:
        quantity = parse_exact_quantity(value)
    except QuantityError as error:
        message = f'{prefix}: {error.message}. Use "auto", "off" or a quantity'
        return ManagerError("option-bad-value", message)
    if quantity.nanos < 0:
        return ManagerError("option-negative", f"{prefix}: the quantity {value} is negative")
    if quantity.nanos == 0:
        message = f"{prefix}: the quantity {value} is zero, which kubelet does not allow"
        return ManagerError("option-bad-value", message)
    return None


def _intended_tolerance(value: object) -> str | None:
    """Return a tolerance as it was evidently meant, or None. Zero means ``off``."""
    written = "off" if value is False else str(value)  # YAML reads an unquoted off as false.
    if not _tolerance_error(written):
        return written
    text = written.strip().lower()
    size = re.fullmatch(r"(\d+)\s*([kmgt])i?b?", text)  # such as "64mb" or "128mib"
    if size and parse_int(size[1]):
        return f"{size[1]}{size[2].upper()}i"
    is_zero = not text.strip("+-.0kmgtib ")  # such as "0" or "0mi"
    return "off" if text == "off" or is_zero else intended_name(text, ["auto"])
