"""Resolve feature gates for a kubelet version: valid names, defaults and dependencies.

Source: component-base/featuregate. hack/generate_gate_table.py extracts the data per version.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache, lru_cache

from attrs import field, frozen

from memqos.base.versions import LAST_WITHOUT_KEP_6232, OTHER_KUBELETS, may_have_kep_6232
from memqos.base.wording import format_names, nearest
from memqos.kubelet._gate_table import KNOWN_GATES
from memqos.kubelet.config import KubeletConfig
from memqos.reporting.findings import Note


_OLDEST = min(KNOWN_GATES)
_NEWEST = max(KNOWN_GATES)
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
    known = _gates(minor_version)
    values = {name: "+" in marks for name, marks in known.items()}
    for name, stage in _STAGE_GATES.items():
        if name in configured:
            values |= {other: configured[name] for other in known if known[other][0] == stage}
    errors: list[str] = []
    for name, value in configured.items():
        is_assumed = kep_6232 and name == DRIFT_TOLERANCE_GATE
        if not is_assumed and (error := _gate_error(name, minor_version, value=value)):
            errors.append(error)
        else:
            values[name] = value
    on = frozenset(name for name, value in values.items() if value)
    if errors or minor_version < _OLDEST:
        return FeatureGates(on, tuple(errors))
    cures = dict(_dependency_errors(on, known, configured))
    return FeatureGates(on, tuple(cures), cures)


def effective_gates(config: KubeletConfig, minor_version: int) -> Mapping[str, bool]:
    """Return ``featureGates`` without the entries that the distribution's kubelet ignores."""
    gates = config.feature_gates
    if not config.source.distribution.ignores_unknown_gates:
        return gates
    known = set(_gates(minor_version))
    if may_have_kep_6232(minor_version):
        known.add(DRIFT_TOLERANCE_GATE)
    return {name: value for name, value in gates.items() if name in known}


def versions_to_try(config: KubeletConfig) -> tuple[int, ...]:
    """Return the minor versions that may accept what the default version refuses.

    OpenShift 4.18 to 4.20 set gates that no version in `KNOWN_GATES` accepts together. A
    running kubelet has accepted the gates on its command line, but its files may have changed.
    """
    earlier = _OLDEST - 1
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
    errors = resolve_gates(configured, _OLDEST).errors if minor_version < _OLDEST else ()
    if not errors or resolve_gates(configured, minor_version).errors:
        return ()
    message = (
        f"featureGates is not checked for kubelet 1.{minor_version}, because memqos does not know "
        f"the feature gates of that version. kubelet 1.{_OLDEST} would report: {errors[0]}"
    )
    return (Note(message, is_essential=True),)


def unchecked_upgrade(
    config: KubeletConfig, current_version: int | None, new_version: int
) -> tuple[Note, ...]:
    """Return a note if an upgrade takes feature gates to a minor version that memqos lacks.

    Any release can remove or lock a gate. There is no upgrade if `current_version` is None.
    """
    configured = effective_gates(config, new_version)
    if not configured or current_version is None or new_version <= max(current_version, _NEWEST):
        return ()
    message = (
        f"memqos knows feature gates only up to kubelet 1.{_NEWEST}, and 1.{new_version} will not "
        f"start if it has removed or locked a configured gate ({format_names(configured)}). "
        "Upgrade memqos, or check the Kubernetes release notes"
    )
    return (Note(message),)


def is_upstream_gate(name: str) -> bool:
    """Return whether the named feature gate exists in any known Kubernetes release."""
    return name in _STAGE_GATES or bool(_versions_with(name))


def _gate_error(name: str, minor_version: int, *, value: bool) -> str | None:
    marks = _gates(minor_version).get(name)
    if marks is None:
        if _may_exist(name, minor_version):
            return None
        return f"unrecognized feature gate: {name}{_unknown_gate_hint(name, minor_version)}"
    if minor_version >= _OLDEST and "!" in marks and ("+" in marks) is not value:
        return (
            f"cannot set feature gate {name} to {str(value).lower()}, feature is locked to "
            f"{str(not value).lower()}"
        )
    return None


def _may_exist(name: str, minor_version: int) -> bool:
    """Return whether an unrecognized feature gate might still exist in this kubelet version."""
    if name == DRIFT_TOLERANCE_GATE:
        return may_have_kep_6232(minor_version) and not _versions_with(name)
    if minor_version > _NEWEST:
        return not _versions_with(name)  # Removed gates do not come back.
    # A removed gate can be one letter from a known one, as KMSv2 is. None differs only in case.
    known = _nearest(name) or name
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


def repair_gates(configured: Mapping[str, bool], minor_version: int) -> dict[str, bool]:
    """Correct misspelled gates, and remove those that the kubelet version rejects.

    If a gate depends on a disabled gate, remove the dependent one. Enabling the dependency could
    undo a deliberate rollback.
    """
    candidates = {}
    for name, value in configured.items():
        spelling = (
            (_nearest(name) or name) if _gate_error(name, minor_version, value=value) else name
        )
        if not _gate_error(spelling, minor_version, value=value):
            candidates[spelling] = configured.get(spelling, value)
    if not resolve_gates(candidates, minor_version).errors:
        return candidates
    gates: dict[str, bool] = {}
    disabled_first = sorted(candidates, key=candidates.__getitem__)
    for name in disabled_first * 2:  # A gate may depend on a later one.
        if not resolve_gates({**gates, name: candidates[name]}, minor_version).errors:
            gates[name] = candidates[name]
    return gates


def describe_gate_repairs(configured: Mapping[str, bool], minor_version: int) -> str:
    """Describe which entries of ``featureGates`` the user must rename or remove."""
    repaired = repair_gates(configured, minor_version)
    sentences = []
    removed = []
    for name, enabled in configured.items():
        if name in repaired:
            continue
        spelling = _nearest(name)
        if spelling in repaired and spelling not in configured:
            sentences.append(f"Rename {name} to {spelling} in featureGates")
        else:
            removed.append(f'"{name}: {str(enabled).lower()}"')
    if removed:
        sentences.append(f"Remove {', '.join(removed)} from featureGates")
    return ". ".join(sentences)


def _versions_with(name: str) -> list[int]:
    return [minor_version for minor_version in KNOWN_GATES if name in _gates(minor_version)]


def _unknown_gate_hint(name: str, minor_version: int) -> str:
    if name == DRIFT_TOLERANCE_GATE:
        last = LAST_WITHOUT_KEP_6232
        return f". KEP-6232 proposes this gate, but it is not in any release up to 1.{last}"
    if versions := _versions_with(name):
        return f". This feature gate exists in 1.{versions[-1]}, but not in 1.{minor_version}"
    similar = _nearest(name)
    return f". Did you mean {similar}?" if similar else ""


@lru_cache(maxsize=4096)  # the search is slow, and several checks ask about each rejected gate
def _nearest(name: str) -> str | None:
    """Return the gate of any version that a name misspells by one letter, or None.

    A name that differs more may be a gate that was removed before the oldest known version.
    So may one with another number, such as KMSv2.
    """
    names = _names_by_lower_case()
    similar = nearest(name.lower(), names, max(0.8, 1 - 1.2 / (len(name) or 1)))
    if similar is None:
        return None
    has_other_number = name[-1] != similar[-1] and (name[-1] + similar[-1]).isdigit()
    return None if has_other_number else names[similar]


@cache
def _names_by_lower_case() -> Mapping[str, str]:
    return {name.lower(): name for minor_version in KNOWN_GATES for name in _gates(minor_version)}


@cache
def _gates(minor_version: int) -> Mapping[str, str]:
    """Return the encoded stage, default and dependencies of each gate, keyed by gate name.

    `memqos.kubelet._gate_table` explains the encoding.
    """
    table_version = min(max(minor_version, _OLDEST), _NEWEST)
    words = [words for minor, words in KNOWN_GATES.items() if minor <= table_version]
    pairs = (word.split(":") for word in " ".join(words).split())
    return {name: marks for name, marks in dict(pairs).items() if marks[0] != "-"}
