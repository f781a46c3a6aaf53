"""Which of the things that happened in a tree is a problem, and whose."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from memqos._util import counted
from memqos.cgroup import MAX, MOUNT, PressureLine, parent_of
from memqos.memory_qos.advice import fix, workaround, write_file
from memqos.memory_qos.audit.events import CgroupState, EventDelta
from memqos.memory_qos.findings import Finding, FindingCode, Severity
from memqos.results import Advice, Command, Step


#: KEP-2570: "significant throttling", and what it suspects a livelock from.
PRESSURE_SIGNIFICANT = 5.0
PRESSURE_LIVELOCK = 10.0
_AVG10_US = 10 * 10**6


class _Cgroup(NamedTuple):
    """One cgroup with what its own counters do not tell.

    Attributes:
        path: absolute within the mount.
        delta: what happened in it.
        counts: growth of its own counters, so that nothing counts twice.
        killed: processes killed in it and below it.
        above: the nearest ancestor that met its own limit, None for none.
        limits: memory.max of each cgroup in bytes, None if unknown.
        mount: the directory of the tree.
    """

    path: str
    delta: EventDelta
    counts: Mapping[str, int]
    killed: int
    above: str | None
    limits: Mapping[str, int | None]
    mount: str

    def grown(self, key: str) -> int:
        """Return how much a counter has grown."""
        return self.counts.get(key, 0)

    @property
    def full(self) -> PressureLine | None:
        """The pressure that all tasks feel."""
        return None if self.delta.pressure is None else self.delta.pressure.full

    def finding(
        self, code: FindingCode, severity: Severity, message: str, value: object, step: Advice
    ) -> Finding:
        """Make a finding about it."""
        return Finding(
            code=code,
            severity=severity,
            path=self.path,
            message=message,
            actual=str(value),
            advice=step,
        )


def event_findings(deltas: Mapping[str, EventDelta], *, mount: str = MOUNT) -> Iterator[Finding]:
    """Judge what happened in a tree: each thing once, at the cgroup responsible.

    Where there is no memory.events.local, own counters are estimated: a parent's less its
    children's. Pressure and reclaim below memory.low are reported for the lowest cgroups with it.

    Args:
        deltas: by path, absolute within the mount.
        mount: the directory of the tree, for the commands.
    """
    children: dict[str, list[str]] = {}
    for path in deltas:
        children.setdefault(parent_of(path), []).append(path)
    local = {path: _own(path, deltas, children.get(path, ())) for path in deltas}
    killed: dict[str, int] = {}
    for path in sorted(deltas, key=_depth, reverse=True):
        total = local[path].get("oom_kill", 0) + sum(
            killed[child] for child in children.get(path, ())
        )
        killed[path] = max(total, (deltas[path].events or {}).get("oom_kill", 0))
    limits = {path: delta.limit for path, delta in deltas.items()}
    for path, delta in deltas.items():
        above = parent_of(path)
        while above and not local.get(above, {}).get("oom"):
            above = parent_of(above)
        cgroup = _Cgroup(path, delta, local[path], killed[path], above or None, limits, mount)
        inner = children.get(path, ())
        below = set()
        if any(_is_pressed(deltas[child]) for child in inner):
            below.add(FindingCode.PRESSURE)
        if any(local[child].get("low") for child in inner):
            below.add(FindingCode.LOW_BREACHED)  # reclaim counts each level that it passes
        for finding in _findings(cgroup):
            if finding.code not in below:
                yield finding


def _depth(path: str) -> int:
    return path.rstrip("/").count("/")


def _own(path: str, deltas: Mapping[str, EventDelta], inner: Iterable[str]) -> Mapping[str, int]:
    delta = deltas[path]
    if delta.local is not None or delta.events is None:
        return delta.local or {}
    return {
        key: max(0, value - sum((deltas[child].events or {}).get(key, 0) for child in inner))
        for key, value in delta.events.items()
    }


def _is_pressed(delta: EventDelta) -> bool:
    full = delta.pressure.full if delta.pressure is not None else None
    return full is not None and full.avg10 > PRESSURE_SIGNIFICANT


def _findings(cgroup: _Cgroup) -> Iterator[Finding]:
    if cgroup.delta.state is CgroupState.RESET:
        yield cgroup.finding(
            FindingCode.COUNTER_RESET,
            Severity.INFO,
            "the cgroup was replaced (a container restart): its counters began at 0",
            "reset",
            _measure(cgroup, "count from here on"),
        )
    yield from _throttled(cgroup)
    yield from _limited(cgroup)
    if cgroup.grown("low"):
        folder = f"{cgroup.mount}{cgroup.path}"
        yield cgroup.finding(
            FindingCode.LOW_BREACHED,
            Severity.WARNING,
            f"reclaimed below memory.low {_times(cgroup.grown('low'))}: it is not a hard limit, "
            "least of all with the multi-generational LRU, or more is promised than there is",
            cgroup.grown("low"),
            workaround(
                "protect what must stay with memory.min; for good, make it a Guaranteed pod under "
                "TieredReservation",
                Step(
                    command=Command(
                        ("cat", f"{folder}/memory.low"),
                        needs_root=True,
                        output_file=f"{folder}/memory.min",
                    )
                ),
            ),
        )
    full, stall = cgroup.full, cgroup.delta.stall_full_us
    if full is not None and full.avg10 > PRESSURE_SIGNIFICANT:
        yield cgroup.finding(
            FindingCode.PRESSURE,
            Severity.WARNING,
            f"all tasks stalled for memory {full.avg10:g} % of the last 10 s"
            + ("" if stall is None else f", {stall / 1e6:.2f} s between the readings"),
            full.avg10,
            _relieve(cgroup),
        )


def _throttled(cgroup: _Cgroup) -> Iterator[Finding]:
    """Judge memory.high."""
    high, full, delta = cgroup.grown("high"), cgroup.full, cgroup.delta
    if not high:
        return
    # Averages outlive what caused them: they must come from between the readings.
    stall = delta.stall_full_us
    recent = stall is None or stall >= PRESSURE_LIVELOCK / 100 * _AVG10_US
    flat = not any(map(cgroup.grown, ("max", "oom", "oom_kill")))
    if full is not None and full.avg10 > PRESSURE_LIVELOCK and recent and flat:
        yield cgroup.finding(
            FindingCode.LIVELOCK_SUSPECTED,
            Severity.ERROR,
            f"all tasks stall ({full.avg10:g} % of 10 s) at memory.high, and neither its limit "
            f"nor the OOM killer is ever reached{_rest(delta)}",
            full.avg10,
            _lift(cgroup, "for good, raise memoryThrottlingFactor, the limit or the request"),
        )
    yield cgroup.finding(
        FindingCode.THROTTLED,
        Severity.WARNING,
        f"throttled at memory.high {_times(high)}{_harm(delta)}{_rest(delta)}",
        high,
        _lift(cgroup, "nothing to do while pressure is low; else raise the limit or the factor"),
    )


def _limited(cgroup: _Cgroup) -> Iterator[Finding]:
    """Judge memory.max and OOM kills."""
    hit, killed, failed = map(cgroup.grown, ("max", "oom_kill", "oom"))
    if hit:
        yield cgroup.finding(
            FindingCode.MAX_HIT,
            Severity.WARNING,
            f"ran into memory.max {_times(hit)}; reclaim that then succeeds counts, too",
            hit,
            _raise_limit(cgroup),
        )
    if killed:
        group = cgroup.grown("oom_group_kill")
        whole = f", the whole cgroup {_times(group)}" if group else ""
        yield cgroup.finding(
            FindingCode.OOM_KILL,
            Severity.ERROR,
            f"the OOM killer struck {_times(killed)} here{whole}; "
            + _limit_met(failed, cgroup.above),
            killed,
            _raise_limit(cgroup)
            if failed or cgroup.above
            else fix(
                "Find the cause in the kernel log.",
                Step(
                    command=Command(("journalctl", "-k"), pipe_to=("memqos", "explain-oom", "-"))
                ),
            ),
        )
    elif failed:
        below = (
            f"the OOM killer struck {_times(cgroup.killed)} below"
            if cgroup.killed
            else "nothing was killed: processes with oom_score_adj -1000 look like that"
        )
        yield cgroup.finding(
            FindingCode.OOM,
            Severity.ERROR,
            f"{_failed(failed)} at its memory.max, and {below}",
            failed,
            _raise_limit(cgroup, "" if cgroup.killed else "or write 1 to its cgroup.kill; "),
        )


# --- what to do -------------------------------------------------------------------------------


def _lift(cgroup: _Cgroup, why: str) -> Advice:
    return workaround(why, write_file(f"{cgroup.mount}{cgroup.path}/memory.high", "max"))


def _raise_limit(cgroup: _Cgroup, more: str = "") -> Advice:
    """Raise the limit that was met by a quarter, if it was read; a pod's with its container's."""
    is_own = cgroup.grown("max") or cgroup.grown("oom")
    path = cgroup.path if is_own else cgroup.above or cgroup.path
    limit = cgroup.limits.get(path)
    if limit is None or limit >= MAX:
        return _measure(cgroup, f"{more}raise the limit, or find what fills it")
    size = limit * 5 // 4 // 4096 * 4096
    raised, above = [path], parent_of(path)
    while parent_of(above) not in ("", "/"):  # what lies at the top is the node's
        if (cgroup.limits.get(above) or MAX) < size:
            raised.insert(0, above)
        above = parent_of(above)
    return workaround(
        f"{more}or find what fills it; for good, raise the limit in the manifest",
        *(write_file(f"{cgroup.mount}{item}/memory.max", size) for item in raised),
    )


def _relieve(cgroup: _Cgroup) -> Advice:
    """End pressure, as far as the counters say where it comes from."""
    if cgroup.grown("high"):
        return _lift(cgroup, "memory.high throttles it: raise the limit or the factor")
    if cgroup.grown("max"):
        return _raise_limit(cgroup)
    return _measure(cgroup, "see what throttles or limits it, and give it memory")


def _measure(cgroup: _Cgroup, why: str) -> Advice:
    return fix(why, Step(command=Command(("memqos", "measure-events", cgroup.path))))


# --- sentences --------------------------------------------------------------------------------


def _times(count: int) -> str:
    return "once" if count == 1 else f"{count} times"


def _failed(count: int) -> str:
    return f"{counted(count, 'allocation')} failed"


def _harm(delta: EventDelta) -> str:
    """Say what a count of memory.high means: by itself nothing, with PSI a lot."""
    full = delta.pressure.full if delta.pressure is not None else None
    stall = (
        "" if delta.stall_full_us is None else f" and stalled {delta.stall_full_us / 1e6:.2f} s"
    )
    if full is None:
        return f"{stall}; without pressure (PSI) that says little of harm"
    if full.avg10 > PRESSURE_SIGNIFICANT:
        return f"{stall}, with full pressure at {full.avg10:g} %"
    return f"{stall}, with little harm: full pressure is {full.avg10:g} %"


def _rest(delta: EventDelta) -> str:
    """Say whether throttling can end by itself: only what can be reclaimed makes room."""
    if delta.reclaimable is None or delta.usage is None:
        return ""
    if delta.reclaimable < delta.usage / 100:
        return "; next to nothing in it can be reclaimed, so it stalls until it frees memory"
    return f"; {delta.reclaimable} of its {delta.usage} bytes can be reclaimed"


def _limit_met(own: int, above: str | None) -> str:
    if own:
        return f"its own limit was met ({_failed(own)})"
    if above is not None:
        return (
            f"the limit that was met is that of {above} (with one container the pod, which pays "
            "for its sandbox as well, meets the limit first)"
        )
    return "neither its own limit nor one seen above it was met: the node, or more, ran short"
