"""Feature gates as a kubelet release has them: known names, defaults, and what depends on what.

Source: component-base/featuregate, asked in each release by hack/generate_gate_table.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import NamedTuple

from memqos._util import nearest
from memqos.kubelet._gate_table import KNOWN_GATES


_NEWEST = max(KNOWN_GATES)
#: KEP-6232, alpha in 1.38, which is not released yet.
_COMING = {38: "MemoryManagerDriftTolerance:a"}
_ALL = {"AllAlpha": "a", "AllBeta": "b"}


class FeatureGates(NamedTuple):
    """What a configuration comes to.

    Attributes:
        on: every gate that is on.
        errors: why kubelet refuses the configuration, in its words.
    """

    on: frozenset[str]
    errors: tuple[str, ...] = ()


def resolve_gates(configured: Mapping[str, bool], release: int) -> FeatureGates:
    """Apply ``featureGates`` to the defaults of kubelet 1.``release``.

    Releases that memqos does not know have the gates of the nearest one, and refuse none.
    """
    known = _gates(release)
    is_known = release in KNOWN_GATES
    errors = []
    values = {name: "+" in marks for name, marks in known.items()}
    for name, stage in _ALL.items():
        if name in configured:
            values |= {other: configured[name] for other in known if known[other][0] == stage}
    for name, value in configured.items():
        marks = known.get(name)
        if marks is None and is_known:
            return FeatureGates(
                frozenset(), (f"unrecognized feature gate: {name}{_hint(name, release)}",)
            )
        if marks and "!" in marks and ("+" in marks) is not value:
            errors.append(
                f"cannot set feature gate {name} to {str(value).lower()}, feature is locked to "
                f"{str('+' in marks).lower()}"
            )
        values[name] = value
    on = frozenset(name for name, value in values.items() if value)
    if is_known and not errors:
        for name in sorted(on & known.keys()):
            needs = known[name].partition("<")[2]
            missing = [other for other in needs.split(",") if other and other not in on]
            if missing:
                errors.append(
                    f"{name} is enabled, but depends on features that are disabled: "
                    f"[{' '.join(missing)}]"
                )
    return FeatureGates(on, tuple(errors))


def repair_gates(configured: Mapping[str, bool], release: int) -> dict[str, bool]:
    """Spell the gates as kubelet does, and leave out those that 1.``release`` refuses."""
    gates: dict[str, bool] = {}
    for name, value in [*configured.items()] * 2:  # a gate may need one that comes later
        known = name if name in _gates(release) else _nearest(name) or name
        if not resolve_gates({**gates, known: value}, release).errors:
            gates[known] = value
    return gates


def _hint(name: str, release: int) -> str:
    near = _nearest(name)
    if near and near != name:
        return f"; did you mean {near}?"
    others = [other for other in KNOWN_GATES if name in _gates(other)]
    return f"; 1.{others[-1]} has it, 1.{release} does not" if others else ""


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
    pairs = (word.split(":") for word in " ".join([*words, _COMING.get(release, "")]).split())
    return {name: marks for name, marks in dict(pairs).items() if marks[0] != "-"}
