"""Decide which feature gates are on in a kubelet version, and whether kubelet accepts them.

kubelet exits if a gate is unknown, is locked to the other value, or depends on one that is off.
memqos has a *table* of the gates in a few releases. For a version outside the table, it accepts
whatever might be valid, and says in a note what it could not check.

Source: component-base/featuregate. hack/generate_gate_table.py extracts the table.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from attrs import field, frozen

from memqos.base.versions import LAST_WITHOUT_KEP_6232, OTHER_KUBELETS, may_have_kep_6232
from memqos.base.wording import format_names
from memqos.kubelet._gate_table import KNOWN_GATES
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.known_gates import (
    ALPHA,
    BETA,
    NEWEST_IN_TABLE,
    OLDEST_IN_TABLE,
    Gate,
    gates_of_version,
    intended_gate,
    versions_with_gate,
)
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput


#: The gate that KEP-6232 proposes, with which the Memory Manager tolerates a change in memory.
DRIFT_TOLERANCE_GATE = "MemoryManagerDriftTolerance"
#: What memqos assumes if a configuration names that gate, and kubelet's version is unknown.
PROPOSED_GATE_ASSUMED = Note(
    "this result assumes a kubelet with the drift tolerance that KEP-6232 proposes. "
    f"Releases up to 1.{LAST_WITHOUT_KEP_6232} reject the feature gate "
    f"{DRIFT_TOLERANCE_GATE} and do not start",
    MissingInput.KUBELET_VERSION,
)
#: The gates that change the default of every gate in a stage.
_STAGE_GATES = {"AllAlpha": ALPHA, "AllBeta": BETA}
#: This stands for any version that is older than the table.
_BEFORE_TABLE = OLDEST_IN_TABLE - 1


@frozen
class FeatureGates:
    """The effective feature gates of a configuration.

    Attributes:
        on: The names of all enabled gates.
        errors: kubelet's error messages, if it rejects the gates.
        cures: For each error about a dependency, the gates with which another file, which memqos
            has not seen, could resolve it. The rejected gate comes before its dependencies.
    """

    on: frozenset[str]
    errors: tuple[str, ...] = ()
    cures: Mapping[str, tuple[str, ...]] = field(factory=dict, eq=False)


def resolve_gates(
    configured: Mapping[str, bool], minor_version: int, *, kep_6232: bool = False
) -> FeatureGates:
    """Apply ``featureGates`` to the defaults of a kubelet version.

    If the table does not list the version, the gates of the nearest listed version are used.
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
    values = _default_values(known, configured)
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
    cures_by_error = _dependency_errors(on, known, configured)
    return FeatureGates(on, errors=tuple(cures_by_error), cures=cures_by_error)


def _default_values(known: Mapping[str, Gate], configured: Mapping[str, bool]) -> dict[str, bool]:
    """Return the value that each gate has unless it is configured by name."""
    by_stage = {
        stage: configured[name] for name, stage in _STAGE_GATES.items() if name in configured
    }
    return {name: by_stage.get(gate.stage, gate.default) for name, gate in known.items()}


def gate_error(name: str, minor_version: int, *, value: bool) -> str | None:
    """Return kubelet's error for one entry of ``featureGates``, or None if it may be valid."""
    gate = gates_of_version(minor_version).get(name)
    if gate is None:
        if _may_exist(name, minor_version):
            return None
        return f"unrecognized feature gate: {name}{_unknown_gate_hint(name, minor_version)}"
    if minor_version >= OLDEST_IN_TABLE and gate.is_locked and value is not gate.default:
        return (
            f"cannot set feature gate {name} to {str(value).lower()}, feature is locked to "
            f"{str(not value).lower()}"
        )
    return None


def _may_exist(name: str, minor_version: int) -> bool:
    """Return whether a version might have a gate that `gates_of_version` does not list."""
    if name == DRIFT_TOLERANCE_GATE:  # Once the table has this gate, the table decides.
        return may_have_kep_6232(minor_version) and not versions_with_gate(name)
    if minor_version in KNOWN_GATES:
        return False
    if minor_version > NEWEST_IN_TABLE:  # It can have new gates, but removed ones do not return.
        return not versions_with_gate(name)
    # An older version has gates that were removed before the table starts. Such a name can be one
    # letter from a known one, as KMSv2 is, so only a difference in case proves a typo.
    spelling = intended_gate(name) or name
    differs_only_in_case = spelling != name and spelling.lower() == name.lower()
    return not differs_only_in_case


def _unknown_gate_hint(name: str, minor_version: int) -> str:
    if name == DRIFT_TOLERANCE_GATE:
        last = LAST_WITHOUT_KEP_6232
        return f". KEP-6232 proposes this gate, but it is not in any release up to 1.{last}"
    if versions := versions_with_gate(name):
        nearest = versions[0] if minor_version < versions[0] else versions[-1]
        return f". This feature gate exists in 1.{nearest}, but not in 1.{minor_version}"
    similar = intended_gate(name)
    return f". Did you mean {similar}?" if similar else ""


def _dependency_errors(
    on: frozenset[str], known: Mapping[str, Gate], configured: Mapping[str, bool]
) -> dict[str, tuple[str, ...]]:
    """Return each error about a disabled dependency, with its `FeatureGates.cures`."""
    cures_by_error: dict[str, tuple[str, ...]] = {}
    for name in sorted(on & known.keys()):
        disabled = [other for other in known[name].dependencies if other not in on]
        if not disabled:
            continue
        names = " ".join(disabled)
        error = f"{name} is enabled, but depends on features that are disabled: [{names}]"
        # All dependencies must be on, so enabling the others is no cure if this file disables one.
        is_disabled_explicitly = any(other in configured for other in disabled)
        cures_by_error[error] = (name,) if is_disabled_explicitly else (name, *disabled)
    return cures_by_error


def is_upstream_gate(name: str) -> bool:
    """Return whether the named feature gate exists in any known Kubernetes release."""
    return name in _STAGE_GATES or bool(versions_with_gate(name))


def effective_gates(config: KubeletConfig, minor_version: int) -> Mapping[str, bool]:
    """Return ``featureGates`` without the entries that the distribution's kubelet ignores."""
    gates = config.feature_gates
    if not config.source.distribution.ignores_unknown_gates:
        return gates
    known = set(gates_of_version(minor_version))
    if may_have_kep_6232(minor_version):
        known.add(DRIFT_TOLERANCE_GATE)
    return {name: value for name, value in gates.items() if name in known}


# Versions outside the table


def versions_to_try(config: KubeletConfig) -> tuple[int, ...]:
    """Return the versions to try if kubelet's is unknown, and the assumed one rejects `config`."""
    if _may_predate_table(config):
        return (*OTHER_KUBELETS, _BEFORE_TABLE)
    return tuple(OTHER_KUBELETS)


def _may_predate_table(config: KubeletConfig) -> bool:
    """Return whether the gates point to an old kubelet rather than to a mistake."""
    # OpenShift 4.18 to 4.20 are older than the table, and set gates that no version in it accepts
    # together. For example, 4.20 disables NodeSwap, which 1.34 to 1.37 lock to true, and another
    # gate that 1.38 locks. `unverified_gates` returns a note for such a case: the oldest version
    # in the table rejects the gates, but an older one may accept them.
    is_like_openshift = config.source.distribution.ignores_unknown_gates
    if is_like_openshift and unverified_gates(config, _BEFORE_TABLE):
        return True
    # A running kubelet has accepted the gates on its command line, even if no known version does.
    # That does not excuse the other gates, because its files may have changed since it started.
    running = config.source.running_gates or {}
    unproven = {name: on for name, on in config.feature_gates.items() if running.get(name) != on}
    return not _suits_known_version(running) and _suits_known_version(unproven)


def _suits_known_version(gates: Mapping[str, bool]) -> bool:
    return any(not resolve_gates(gates, minor, kep_6232=True).errors for minor in KNOWN_GATES)


def unverified_gates(config: KubeletConfig, minor_version: int) -> tuple[Note, ...]:
    """Return a note if the gates are accepted only because the version predates the table."""
    if minor_version >= OLDEST_IN_TABLE:
        return ()
    configured = effective_gates(config, minor_version)
    errors = resolve_gates(configured, OLDEST_IN_TABLE).errors
    if not errors or resolve_gates(configured, minor_version).errors:
        return ()
    message = (
        f"featureGates is not checked for kubelet 1.{minor_version}, because memqos does not know "
        f"the feature gates of that version. "
        f"kubelet 1.{OLDEST_IN_TABLE} would report: {errors[0]}"
    )
    return (Note(message, is_essential=True),)


def names_proposed_gate(config: KubeletConfig) -> bool:
    """Return whether a kubelet without KEP-6232 exits on its gate, as it does even on false."""
    return DRIFT_TOLERANCE_GATE in effective_gates(config, LAST_WITHOUT_KEP_6232)


def unchecked_upgrade(
    config: KubeletConfig, current_version: int | None, new_version: int
) -> tuple[Note, ...]:
    """Return a note if an upgrade takes feature gates to a minor version that memqos lacks.

    Any release can remove or lock a gate. There is no upgrade if `current_version` is None.
    """
    configured = effective_gates(config, new_version)
    is_upgrade = current_version is not None and new_version > current_version
    if not configured or not is_upgrade or new_version <= NEWEST_IN_TABLE:
        return ()
    message = (
        f"memqos knows feature gates only up to kubelet 1.{NEWEST_IN_TABLE}, "
        f"and 1.{new_version} will not "
        f"start if it has removed or locked a configured gate ({format_names(configured)}). "
        "Upgrade memqos, or check the Kubernetes release notes"
    )
    return (Note(message),)
