"""Feature gates as a kubelet release has them: known names, defaults, and what depends on what.

Source: component-base/featuregate, asked in each release by hack/generate_gate_table.py.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import NamedTuple

from memqos._util import nearest
from memqos.kubelet._gate_table import KNOWN_GATES
from memqos.versions import may_have_kep_6232


_NEWEST = max(KNOWN_GATES)
#: The gate of KEP-6232. No verified release has it.
DRIFT_TOLERANCE_GATE = "MemoryManagerDriftTolerance"
_ALL = {"AllAlpha": "a", "AllBeta": "b"}


class FeatureGates(NamedTuple):
    """What a configuration comes to.

    Attributes:
        on: every gate that is on.
        errors: why kubelet refuses the configuration, in its words.
    """

    on: frozenset[str]
    errors: tuple[str, ...] = ()


def resolve_gates(
    configured: Mapping[str, bool], release: int, *, kep_6232: bool = False
) -> FeatureGates:
    """Apply ``featureGates`` to the defaults of kubelet 1.`release`.

    A version without a gate table uses the nearest table and accepts gates that it may have.
    With `kep_6232`, the kubelet is assumed to have `DRIFT_TOLERANCE_GATE`.
    """
    known = _gates(release)
    values = {name: "+" in marks for name, marks in known.items()}
    for name, stage in _ALL.items():
        if name in configured:
            values |= {other: configured[name] for other in known if known[other][0] == stage}
    errors = []
    for name, value in configured.items():
        is_assumed = kep_6232 and name == DRIFT_TOLERANCE_GATE
        if not is_assumed and (error := _gate_error(name, release, value=value)):
            errors.append(error)
        else:
            values[name] = value
    on = frozenset(name for name, value in values.items() if value)
    return FeatureGates(on, tuple(errors or _dependency_errors(on, known)))


def _gate_error(name: str, release: int, *, value: bool) -> str | None:
    marks = _gates(release).get(name)
    if marks is None:
        if _may_exist(name, release):
            return None
        return f"unrecognized feature gate: {name}{_hint(name, release)}"
    if "!" in marks and ("+" in marks) is not value:
        return (
            f"cannot set feature gate {name} to {str(value).lower()}, feature is locked to "
            f"{str(not value).lower()}"
        )
    return None


def _may_exist(name: str, release: int) -> bool:
    """Return whether a version could have a gate that is missing from the nearest table."""
    if name == DRIFT_TOLERANCE_GATE:
        return may_have_kep_6232(release)
    if release > _NEWEST:
        return not _versions_with(name)  # Removed gates do not come back.
    return release not in KNOWN_GATES


def _dependency_errors(on: frozenset[str], known: Mapping[str, str]) -> Iterator[str]:
    for name in sorted(on & known.keys()):
        dependencies = known[name].partition("<")[2].split(",")
        missing = " ".join(other for other in dependencies if other and other not in on)
        if missing:
            yield f"{name} is enabled, but depends on features that are disabled: [{missing}]"


def repair_gates(configured: Mapping[str, bool], release: int) -> dict[str, bool]:
    """Correct misspelled gates, and drop those that kubelet 1.`release` rejects.

    In a conflict, a disabled gate wins over the gates that depend on it, so that the repair does
    not undo a rollback.
    """
    candidates = {}
    for name, value in configured.items():
        spelling = (_nearest(name) or name) if _gate_error(name, release, value=value) else name
        if not _gate_error(spelling, release, value=value):
            candidates[spelling] = configured.get(spelling, value)
    if not resolve_gates(candidates, release).errors:
        return candidates
    gates: dict[str, bool] = {}
    disabled_first = sorted(candidates, key=candidates.__getitem__)
    for name in disabled_first * 2:  # A gate may depend on a later one.
        if not resolve_gates({**gates, name: candidates[name]}, release).errors:
            gates[name] = candidates[name]
    return gates


def describe_gate_repair(configured: Mapping[str, bool], release: int) -> str:
    """Name the lines to remove from ``featureGates``. A drop-in cannot remove them."""
    repaired = repair_gates(configured, release)
    lines = [
        f'"{name}: {str(value).lower()}"'
        for name, value in configured.items()
        if name not in repaired
    ]
    return f"Remove {', '.join(lines)} from featureGates"


def _versions_with(name: str) -> list[int]:
    return [release for release in KNOWN_GATES if name in _gates(release)]


def _hint(name: str, release: int) -> str:
    if name == DRIFT_TOLERANCE_GATE:
        return f"; KEP-6232 is not in any release up to 1.{_NEWEST}"
    if versions := _versions_with(name):
        return f"; 1.{versions[-1]} has it, 1.{release} does not"
    similar = _nearest(name)
    return f"; did you mean {similar}?" if similar else ""


def _nearest(name: str) -> str | None:
    """Name the gate of any release that is spelt nearly like this one."""
    every = {other.lower(): other for release in KNOWN_GATES for other in _gates(release)}
    near = nearest(name.lower(), every, 0.8)
    return every[near] if near else None


@cache
def _gates(release: int) -> Mapping[str, str]:
    """Return the marks of each gate, as `memqos.kubelet._gate_table` explains them."""
    nearest = min(max(release, min(KNOWN_GATES)), _NEWEST)
    words = [words for minor, words in KNOWN_GATES.items() if minor <= nearest]
    pairs = (word.split(":") for word in " ".join(words).split())
    return {name: marks for name, marks in dict(pairs).items() if marks[0] != "-"}
