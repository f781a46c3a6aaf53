"""Resolve feature gates for a kubelet version: valid names, defaults and dependencies.

Source: component-base/featuregate. hack/generate_gate_table.py extracts the data per version.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache

from attrs import field, frozen

from memqos.base.versions import LAST_WITHOUT_KEP_6232, OTHER_KUBELETS, may_have_kep_6232
from memqos.base.wording import format_names
from memqos.kubelet._gate_table import KNOWN_GATES
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.known_gates import (
    NEWEST_IN_TABLE,
    OLDEST_IN_TABLE,
    gates_of_version,
    intended_gate,
    versions_with_gate,
)
from memqos.reporting.findings import Note


#: The gate of KEP-6232.
DRIFT_TOLERANCE_GATE = "MemoryManagerDriftTolerance"
_STAGE_GATES = {"AllAlpha": "a", "AllBeta": "b"}


@frozen
class FeatureGates:
    """The effective feature gates of a configuration.

    Attributes:
        on: The names of all enabled gates.
        errors: kubelet's error messages, if it rejects the gates.
        cures: For each error about a dependency, the gates whose value could resolve it.
    """

    on: frozenset[str]
    errors: tuple[str, ...] = ()
    cures: Mapping[str, tuple[str, ...]] = field(factory=dict, eq=False)


def resolve_gates(
    configured: Mapping[str, bool], minor_version: int, *, kep_6232: bool = False
) -> FeatureGates:
    """Apply ``featureGates`` to the defaults of a kubelet version.

    If `KNOWN_GATES` does not list the version, the gates of the nearest listed version are used.
    In that case, an unrecognized gate is accepted if it might exist in the requested version.
    An older version also accepts any value, because locks and dependencies may have come later.

    If `kep_6232` is true, assume that kubelet has the MemoryManagerDriftTolerance gate.
    """
    return _resolve_gates(tuple(configured.items()), minor_version, kep_6232=kep_6232)


@lru_cache(maxsize=512)  # many checks need the gates, and the nodes of a fleet share them
def _resolve_gates(
    settings: tuple[tuple[str, bool], ...], minor_version: int, *, kep_6232: bool
) -> FeatureGates:
    configured = dict(settings)
    known = gates_of_version(minor_version)
    values = {name: "+" in marks for name, marks in known.items()}
    for name, stage in _STAGE_GATES.items():
        if name in configured:
            values |= {other: configured[name] for other in known if known[other][0] == stage}
    errors: list[str] = []
    for name, value in configured.items():
        is_assumed = kep_6232 and name == DRIFT_TOLERANCE_GATE
        if not is_assumed and (error := gate_error(name, minor_version, value=value)):
            errors.append(error)
        else:
            values[name] = value
    on = frozenset(name for name, value in values.items() if value)
    if errors or minor_version < OLDEST_IN_TABLE:
        return FeatureGates(on, tuple(errors))
    cures = dict(_dependency_errors(on, known, configured))
    return FeatureGates(on, tuple(cures), cures)


def effective_gates(config: KubeletConfig, minor_version: int) -> Mapping[str, bool]:
    """Return ``featureGates`` without the entries that the distribution's kubelet ignores."""
    gates = config.feature_gates
    if not config.source.distribution.ignores_unknown_gates:
        return gates
    known = set(gates_of_version(minor_version))
    if may_have_kep_6232(minor_version):
        known.add(DRIFT_TOLERANCE_GATE)
    return {name: value for name, value in gates.items() if name in known}


def versions_to_try(config: KubeletConfig) -> tuple[int, ...]:
    """Return the minor versions that may accept what the default version refuses.

    OpenShift 4.18 to 4.20 set gates that no version in `KNOWN_GATES` accepts together. A
    running kubelet has accepted the gates on its command line, but its files may have changed.
    """
    earlier = OLDEST_IN_TABLE - 1
    if config.source.distribution.ignores_unknown_gates and unverified_gates(config, earlier):
        return (*OTHER_KUBELETS, earlier)
    running = config.source.running_gates or {}
    others = {name: on for name, on in config.feature_gates.items() if running.get(name) != on}
    if not _suits_known_version(running) and _suits_known_version(others):
        return (*OTHER_KUBELETS, earlier)
    return tuple(OTHER_KUBELETS)


def _suits_known_version(gates: Mapping[str, bool]) -> bool:
    return any(not resolve_gates(gates, minor, kep_6232=True).errors for minor in KNOWN_GATES)


def unverified_gates(config: KubeletConfig, minor_version: int) -> tuple[Note, ...]:
    """Return a note if the gates are accepted only because the version predates `KNOWN_GATES`."""
    configured = effective_gates(config, minor_version)
    errors = (
        resolve_gates(configured, OLDEST_IN_TABLE).errors
        if minor_version < OLDEST_IN_TABLE
        else ()
    )
    if not errors or resolve_gates(configured, minor_version).errors:
        return ()
    message = (
        f"featureGates is not checked for kubelet 1.{minor_version}, because memqos does not know "
        f"the feature gates of that version. "
        f"kubelet 1.{OLDEST_IN_TABLE} would report: {errors[0]}"
    )
    return (Note(message, is_essential=True),)


def unchecked_upgrade(
    config: KubeletConfig, current_version: int | None, new_version: int
) -> tuple[Note, ...]:
    """Return a note if an upgrade takes feature gates to a minor version that memqos lacks.

    Any release can remove or lock a gate. There is no upgrade if `current_version` is None.
    """
    configured = effective_gates(config, new_version)
    if (
        not configured
        or current_version is None
        or new_version <= max(current_version, NEWEST_IN_TABLE)
    ):
        return ()
    message = (
        f"memqos knows feature gates only up to kubelet 1.{NEWEST_IN_TABLE}, "
        f"and 1.{new_version} will not "
        f"start if it has removed or locked a configured gate ({format_names(configured)}). "
        "Upgrade memqos, or check the Kubernetes release notes"
    )
    return (Note(message),)


def is_upstream_gate(name: str) -> bool:
    """Return whether the named feature gate exists in any known Kubernetes release."""
    return name in _STAGE_GATES or bool(versions_with_gate(name))


def gate_error(name: str, minor_version: int, *, value: bool) -> str | None:
    """Return kubelet's error for one entry of ``featureGates``, or None if it may be valid."""
    marks = gates_of_version(minor_version).get(name)
    if marks is None:
        if _may_exist(name, minor_version):
            return None
        return f"unrecognized feature gate: {name}{_unknown_gate_hint(name, minor_version)}"
    if minor_version >= OLDEST_IN_TABLE and "!" in marks and ("+" in marks) is not value:
        return (
            f"cannot set feature gate {name} to {str(value).lower()}, feature is locked to "
            f"{str(not value).lower()}"
        )
    return None


def _may_exist(name: str, minor_version: int) -> bool:
    """Return whether an unrecognized feature gate might still exist in this kubelet version."""
    if name == DRIFT_TOLERANCE_GATE:
        return may_have_kep_6232(minor_version) and not versions_with_gate(name)
    if minor_version > NEWEST_IN_TABLE:
        return not versions_with_gate(name)  # Removed gates do not come back.
    # A removed gate can be one letter from a known one, as KMSv2 is. None differs only in case.
    known = intended_gate(name) or name
    is_miscased = known != name and known.lower() == name.lower()
    return minor_version not in KNOWN_GATES and not is_miscased


def _dependency_errors(
    on: frozenset[str], known: Mapping[str, str], configured: Mapping[str, bool]
) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each error about a disabled dependency, with the gates that could still resolve it."""
    for name in sorted(on & known.keys()):
        dependencies = known[name].partition("<")[2].split(",")
        if missing := [other for other in dependencies if other and other not in on]:
            names = " ".join(missing)
            yield (
                f"{name} is enabled, but depends on features that are disabled: [{names}]",
                (name, *missing) if configured.keys().isdisjoint(missing) else (name,),
            )


def _unknown_gate_hint(name: str, minor_version: int) -> str:
    if name == DRIFT_TOLERANCE_GATE:
        last = LAST_WITHOUT_KEP_6232
        return f". KEP-6232 proposes this gate, but it is not in any release up to 1.{last}"
    if versions := versions_with_gate(name):
        return f". This feature gate exists in 1.{versions[-1]}, but not in 1.{minor_version}"
    similar = intended_gate(name)
    return f". Did you mean {similar}?" if similar else ""
