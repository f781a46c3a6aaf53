"""Compute the trigger's variables from the files of a cgroup tree.

As in Talos, a missing or malformed file counts as 0, and a pressure file that lacks a line or a
field fails the cycle.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from attrs import Factory, field, frozen

from memqos.base._util import parse_int
from memqos.cgroup.pressure import pressure_fields
from memqos.cgroup.tree import TreeFiles
from memqos.core.expression import NEVER_NS, SINCE_TRIGGER, SIZE_FILES, TRIGGER_NAMES, OOMClass
from memqos.errors import InputError
from memqos.oom.layout import CgroupSelector, Members


_PRESSURE = "memory.pressure"
_LINES = ("some", "full")
_PSI_FIELDS = ("avg10", "avg60", "avg300", "total")
_NO_PRESSURE = {f"memory_{line}_{psi_field}": 0.0 for line in _LINES for psi_field in _PSI_FIELDS}
_CLASSES = tuple(map(int, OOMClass))
_ROOT: Members = (("", OOMClass.SYSTEM),)
_MAX_BASELINE_CGROUPS = 2_000
_INTEGER = re.compile(r"-?[0-9]{1,19}")


class CollectError(Exception):
    """A pressure file is incomplete, so the cycle is skipped."""

    def __init__(self, message: str, previous: TreeFiles) -> None:
        super().__init__(message)
        self.message = message
        #: The baseline for the next derivatives, including the cgroups read before the error.
        self.previous = previous


@frozen(kw_only=True)
class Variables(Mapping[str, Any]):
    """The trigger's variables for one sample, each computed on first access.

    Attributes:
        tree: The cgroup files.
        previous: The previous sample's files. Derivatives are 0 for a new cgroup.
        members: The cgroups whose values are added up for each class, as (path, class) pairs.
        interval_ns: The configured interval. To compute a rate, Talos divides the change in a
            value by this interval, not by the time that actually elapsed.
        since_trigger_ns: The time since the last trigger.
    """

    tree: TreeFiles = Factory(dict)
    previous: TreeFiles = Factory(dict)
    members: Members = ()
    interval_ns: int = 1
    since_trigger_ns: int = NEVER_NS
    _cache: dict[str, Any] = field(factory=dict, init=False, eq=False, repr=False)

    def __getitem__(self, name: str) -> Any:
        if name not in self._cache:
            self._cache[name] = self._compute(name)
        return self._cache[name]

    def _compute(self, name: str) -> Any:
        if name not in TRIGGER_NAMES:
            raise KeyError(name)
        if name == SINCE_TRIGGER:
            return self.since_trigger_ns
        metric = name.removeprefix("d_").removeprefix("qos_")
        is_rate = name.startswith("d_")
        seconds = self.interval_ns / 1e9
        sums = dict.fromkeys(_CLASSES, 0.0)
        for path, oom_class in self.members if "qos_" in name else _ROOT:
            value = _metric_value(self.tree.get(path, {}), metric)
            if is_rate:
                before = self.previous.get(path)
                value = (
                    0.0 if before is None else (value - _metric_value(before, metric)) / seconds
                )
            sums[oom_class] += value
        return sums if "qos_" in name else sums[OOMClass.SYSTEM]

    def __iter__(self) -> Iterator[str]:
        return iter(TRIGGER_NAMES)

    def __len__(self) -> int:
        return len(TRIGGER_NAMES)


class TriggerInputs(NamedTuple):
    """The cgroup files that a trigger needs.

    Attributes:
        parts: The selectors of the cgroups to read.
        files: The files to read in each cgroup.
        root: Whether to also read the root cgroup.
    """

    parts: tuple[CgroupSelector, ...]
    files: tuple[str, ...]
    root: bool


@lru_cache  # Called with the same arguments in every cycle.
def trigger_inputs(
    names: frozenset[str], keys: frozenset[int] | None, parts: tuple[CgroupSelector, ...]
) -> TriggerInputs:
    """Return the files needed to compute the named variables.

    Args:
        names: The variables that the trigger reads.
        keys: The classes that the trigger reads, or None for all classes.
        parts: The layout's metric selectors.
    """
    metrics = {name.removeprefix("d_").removeprefix("qos_") for name in names}
    return TriggerInputs(
        parts=tuple(part for part in parts if keys is None or part.oom_class in keys),
        files=(_PRESSURE, *(file for name, file in SIZE_FILES.items() if name in metrics)),
        root=any(name.removeprefix("d_") in _NO_PRESSURE for name in names),
    )


def is_psi_missing(names: frozenset[str], tree: TreeFiles) -> bool:
    """Return whether the trigger needs PSI, but no cgroup has a ``memory.pressure`` file."""
    return needs_psi(names) and not any(_PRESSURE in files for files in tree.values())


@lru_cache
def needs_psi(names: frozenset[str]) -> bool:
    """Return whether any of the named variables is a pressure."""
    return any("_some_" in name or "_full_" in name for name in names)


def derivative_baseline(variables: Variables) -> TreeFiles:
    """Validate a sample, and return the values that the next cycle uses to calculate rates.

    Talos keeps the values of removed cgroups forever. memqos prunes them to bound its memory.

    Raises:
        CollectError: A pressure file is incomplete, or the interval is not positive.
    """
    if variables.interval_ns <= 0:
        raise CollectError("the sample interval must be positive", variables.previous)
    baseline = dict(variables.previous)
    for path in ("", *(path for path, _ in variables.members)):
        files = variables.tree.get(path, {})
        try:
            _pressure_variables(files.get(_PRESSURE))
        except ValueError as error:
            location = path or "the root cgroup"
            message = f"cannot populate PSI context: {location}: {error}"
            raise CollectError(message, baseline) from None
        baseline[path] = files
    if len(baseline) > _MAX_BASELINE_CGROUPS:
        baseline = {path: files for path, files in baseline.items() if path in variables.tree}
    return baseline


def _metric_value(files: Mapping[str, str], name: str) -> float:
    if name in SIZE_FILES:
        return _int64_or_zero(files.get(SIZE_FILES[name], ""))
    return _pressure_variables(files.get(_PRESSURE))[name]


@lru_cache(maxsize=1024)  # Most files do not change on an idle node.
def _pressure_variables(text: str | None) -> Mapping[str, float]:
    """Return a pressure file's variables. All are 0 if the file is missing or malformed.

    Raises:
        ValueError: A line or a field is missing, or a field is ``max``.
    """
    if text is None:
        return _NO_PRESSURE
    values = {}
    for line in filter(None, text.splitlines()):
        try:
            kind, fields = pressure_fields(line)
        except InputError:
            return _NO_PRESSURE
        for psi_field, number in fields.items():
            values[f"memory_{kind}_{psi_field}"] = float(number)
    for name in _NO_PRESSURE:
        if name not in values:
            _, key, psi_field = name.split("_")
            raise ValueError(f"no {psi_field} in the {key} line")
    return values


def _int64_or_zero(text: str) -> float:
    value = text.strip()
    if not _INTEGER.fullmatch(value) or not -(2**63) <= parse_int(value) < 2**63:
        return 0.0
    return float(parse_int(value))
