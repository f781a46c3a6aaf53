"""The variables of the trigger, from the texts of a cgroup tree.

Source: Talos' OOM handler. A file that is missing or garbled counts as 0; one that is readable
but lacks a line or a span fails the cycle.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache, lru_cache
from typing import Any, NamedTuple

from attrs import Factory, field, frozen

from memqos._util import parse_int
from memqos.cgroup import meminfo_bytes
from memqos.oom.layout import CgroupSelector, Members, OOMClass, Tree


#: time_since_trigger before the first trigger: Go saturates there.
NEVER_NS = 2**63 - 1

_PRESSURE = "memory.pressure"
_LINES = ("some", "full")
_SPANS = ("avg10", "avg60", "avg300", "total")
_NO_PRESSURE = {f"memory_{line}_{span}": 0.0 for line in _LINES for span in _SPANS}
_FILES = {
    "memory_current": "memory.current",
    "memory_peak": "memory.peak",
    "memory_max": "memory.max",
    "memory_swap_current": "memory.swap.current",
}
_SWAP_TOTALS = {"swap_total": "SwapTotal", "swap_free": "SwapFree"}
_CLASSES = tuple(map(int, OOMClass))
_ROOT: Members = (("", OOMClass.SYSTEM),)
_MOST_PREVIOUS = 2_000
_INTEGER = re.compile(r"-?[0-9]{1,19}")
_DECIMAL = re.compile(r"-?[0-9]{1,20}(\.[0-9]{1,20})?")


class CollectError(Exception):
    """The cycle is skipped: a pressure file is readable but not whole."""

    def __init__(self, message: str, previous: Tree) -> None:
        super().__init__(message)
        self.message = message
        #: what the next sample's derivatives start from: with the cgroups read before the fault
        self.previous = previous


@frozen(kw_only=True)
class Variables(Mapping[str, Any]):
    """The trigger's variables in a sample: numbers, or numbers by class.

    Each is worked out when it is read, as a trigger reads few of them.

    Attributes:
        tree: the cgroups' files.
        previous: the files that derivatives start from; they are 0 for a cgroup without any.
        members: the cgroups that are added up, with their classes.
        interval_ns: the configured interval; derivatives are divided by it, not by the time that
            really passed.
        since_trigger_ns: time since the last trigger.
        swap: whether the variables of swap are among them. Swap that is not there is 0, too:
            0 bytes of free swap are no sign of pressure.
        meminfo: text of /proc/meminfo, for those of the node.
    """

    tree: Tree = Factory(dict)
    previous: Tree = Factory(dict)
    members: Members = ()
    interval_ns: int = 1
    since_trigger_ns: int = NEVER_NS
    swap: bool = False
    meminfo: str = ""
    _known: dict[str, Any] = field(factory=dict, init=False, eq=False, repr=False)

    def __getitem__(self, name: str) -> Any:
        if name not in self._known:
            self._known[name] = self._work_out(name)
        return self._known[name]

    def _work_out(self, name: str) -> Any:
        if name not in _names(swap=self.swap):
            raise KeyError(name)
        if name == "time_since_trigger":
            return self.since_trigger_ns
        if name in _SWAP_TOTALS:
            return meminfo_bytes(self.meminfo, _SWAP_TOTALS[name]) or 0
        figure = name.removeprefix("d_").removeprefix("qos_")
        is_rate, seconds = name.startswith("d_"), self.interval_ns / 1e9
        sums = dict.fromkeys(_CLASSES, 0.0)
        for path, oom_class in self.members if "qos_" in name else _ROOT:
            value = _figure(self.tree.get(path, {}), figure)
            if is_rate:
                before = self.previous.get(path)
                value = 0.0 if before is None else (value - _figure(before, figure)) / seconds
            sums[oom_class] += value
        return sums if "qos_" in name else sums[OOMClass.SYSTEM]

    def __iter__(self) -> Iterator[str]:
        return iter(_names(swap=self.swap))

    def __len__(self) -> int:
        return len(_names(swap=self.swap))


@cache
def _names(*, swap: bool) -> Mapping[str, None]:
    """Return the names of all variables, in order."""
    files = [name for name in _FILES if swap or "swap" not in name]
    names = [*_NO_PRESSURE, *(f"qos_{name}" for name in (*_NO_PRESSURE, *files))]
    rates = [each for name in names for each in (name, f"d_{name}")]
    return dict.fromkeys((*rates, *(_SWAP_TOTALS if swap else ()), "time_since_trigger"))


class TriggerInputs(NamedTuple):
    """What a trigger is worked out from.

    Attributes:
        parts: of the layout, whose cgroups count.
        files: of each cgroup.
        root: whether those of the root count, too.
    """

    parts: tuple[CgroupSelector, ...]
    files: tuple[str, ...]
    root: bool


@lru_cache  # the same trigger asks every cycle
def trigger_inputs(
    names: frozenset[str], keys: frozenset[int] | None, parts: tuple[CgroupSelector, ...]
) -> TriggerInputs:
    """Return what has to be read for some variables.

    Args:
        names: of the variables.
        keys: classes that matter, None for all.
        parts: of the layout.
    """
    figures = {name.removeprefix("d_").removeprefix("qos_") for name in names}
    return TriggerInputs(
        parts=tuple(part for part in parts if keys is None or part.oom_class in keys),
        files=(_PRESSURE, *(file for name, file in _FILES.items() if name in figures)),
        root=any(name.removeprefix("d_") in _NO_PRESSURE for name in names),
    )


def is_blind(names: frozenset[str], tree: Tree) -> bool:
    """Tell whether some variables come from stalls, and no cgroup has a ``memory.pressure``."""
    return _come_from_stalls(names) and not any(_PRESSURE in files for files in tree.values())


@lru_cache
def _come_from_stalls(names: frozenset[str]) -> bool:
    return any("_some_" in name or "_full_" in name for name in names)


def derivative_baseline(of: Variables) -> Tree:
    """Return what the next sample's derivatives start from.

    Talos keeps the figures of cgroups that are gone; here they are dropped once there are many.

    Raises:
        CollectError: a pressure file lacks a line or a span, or the interval is not positive.
    """
    if of.interval_ns <= 0:
        raise CollectError("the sample interval is not positive", of.previous)
    kept = dict(of.previous)
    for path in ("", *(path for path, _ in of.members)):
        files = of.tree.get(path, {})
        try:
            _pressure(files.get(_PRESSURE))
        except ValueError as error:
            where = path or "the root cgroup"
            message = f"cannot populate PSI context: {where}: {error}"
            raise CollectError(message, kept) from None
        kept[path] = files
    if len(kept) > _MOST_PREVIOUS:
        kept = {path: files for path, files in kept.items() if path in of.tree}
    return kept


def _figure(files: Mapping[str, str], name: str) -> float:
    if name in _FILES:
        return _int64(files.get(_FILES[name], ""))
    return _pressure(files.get(_PRESSURE))[name]


@lru_cache(maxsize=1024)  # at rest most files stay the same
def _pressure(text: str | None) -> Mapping[str, float]:
    """Read a pressure file; all is 0 where it is missing or garbled.

    Raises:
        ValueError: it lacks a line or a span, or a span is ``max``.
    """
    if text is None:
        return _NO_PRESSURE
    found = {}
    for line in filter(None, text.splitlines()):
        key, space, spans = line.partition(" ")
        for pair in spans.split():
            span, _, number = pair.partition("=")
            if _DECIMAL.fullmatch(number):
                found[f"memory_{key}_{span}"] = float(number)
            elif number != "max":
                return _NO_PRESSURE
        if not space:
            return _NO_PRESSURE
    for name in _NO_PRESSURE:
        if name not in found:
            _, key, span = name.split("_")
            raise ValueError(f"no {span} in the {key} line")
    return found


def _int64(text: str) -> float:
    value = text.strip()
    if not _INTEGER.fullmatch(value) or not -(2**63) <= parse_int(value) < 2**63:
        return 0.0
    return float(parse_int(value))
