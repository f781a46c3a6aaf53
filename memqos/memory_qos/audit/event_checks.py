"""Turn the events and stalls of a measurement window into findings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from attrs import frozen

from memqos._util import counted
from memqos.cgroup import DEFAULT_PAGE_SIZE, MAX, MOUNT, parent_of
from memqos.memory_qos.advice import fix, no_action, workaround, write_file
from memqos.memory_qos.audit.events import CgroupState, EventDelta
from memqos.memory_qos.duplicates import mark_duplicates
from memqos.memory_qos.findings import Finding, FindingCode, Severity
from memqos.quantity import format_bytes
from memqos.results import Advice, AdviceType, Command, Step


#: The stall percentages at which KEP-2570 reports significant throttling and suspects a livelock.
PRESSURE_SIGNIFICANT = 5.0
PRESSURE_LIVELOCK = 10.0
# A negligible stall is below both bounds, because a long window can hide an outage.
_NEGLIGIBLE_PERCENT = 1.0
_NEGLIGIBLE_SECONDS = 10.0
_AVG10_SECONDS = 10
_TEMPORARY = "The command's effect ends when the container restarts."


@frozen(kw_only=True)
class _Cgroup:
    """A cgroup's activity, in the context of its tree.

    Attributes:
        path: absolute within the mount.
        delta: what changed during the window.
        own_events: the growth of its counters, without those of its descendants.
        subtree_kills: the processes killed in it and its descendants.
        oom_ancestor: the nearest ancestor that ran out of memory.
        limits: memory.max of every cgroup, in bytes.
        mount: the directory of the tree.
    """

    path: str
    delta: EventDelta
    own_events: Mapping[str, int]
    subtree_kills: int
    oom_ancestor: str | None
    limits: Mapping[str, int | None]
    mount: str

    def count(self, event: str) -> int:
        """Return how often an event occurred in this cgroup itself."""
        return self.own_events.get(event, 0)

    def finding(
        self, code: FindingCode, severity: Severity, message: str, value: object, advice: Advice
    ) -> Finding:
        """Build a finding about this cgroup. One that needs no action is informational."""
        return Finding(
            code=code,
            severity=Severity.INFO if advice.type is AdviceType.NO_ACTION else severity,
            path=self.path,
            message=message,
            actual=str(value),
            advice=advice,
        )


def event_findings(deltas: Mapping[str, EventDelta], *, mount: str = MOUNT) -> Iterator[Finding]:
    """Report throttling, limit hits, OOM kills and stalls at the cgroup responsible for each.

    Stalls are evaluated as the time stalled over the window. If the window's length is unknown,
    the final 10-second average can show a problem, but never that there was none.

    Args:
        deltas: the result of `measure_events`.
        mount: the directory of the tree, for suggested commands.
    """
    yield from mark_duplicates(_check_tree(deltas, mount))


def _check_tree(deltas: Mapping[str, EventDelta], mount: str) -> Iterator[Finding]:
    children: dict[str, list[str]] = defaultdict(list)
    for path in deltas:
        children[parent_of(path)].append(path)
    own_events = {
        path: _own_events(delta, [deltas[child] for child in children[path]])
        for path, delta in deltas.items()
    }
    kills: dict[str, int] = {}
    for path in sorted(deltas, key=len, reverse=True):
        total = own_events[path].get("oom_kill", 0) + sum(kills[child] for child in children[path])
        kills[path] = max(total, (deltas[path].events or {}).get("oom_kill", 0))
    limits = {path: delta.limit for path, delta in deltas.items()}
    for path, delta in deltas.items():
        ancestor = parent_of(path)
        while ancestor and not own_events.get(ancestor, {}).get("oom"):
            ancestor = parent_of(ancestor)
        cgroup = _Cgroup(
            path=path,
            delta=delta,
            own_events=own_events[path],
            subtree_kills=kills[path],
            oom_ancestor=ancestor or None,
            limits=limits,
            mount=mount,
        )
        for check in (_check_reset, _check_throttling, _check_limit_hits, _check_oom):
            yield from check(cgroup)
        # The kernel counts the next two at every level, so only the lowest level is reported.
        if not any(own_events[child].get("low") for child in children[path]):
            yield from _check_low(cgroup)
        if not any(_is_under_pressure(deltas[child]) for child in children[path]):
            yield from _check_pressure(cgroup)


def _own_events(delta: EventDelta, children: Sequence[EventDelta]) -> Mapping[str, int]:
    """Return memory.events.local, or estimate it by subtracting the children's events."""
    if delta.local is not None or delta.events is None:
        return delta.local or {}
    return {
        event: max(0, count - sum((child.events or {}).get(event, 0) for child in children))
        for event, count in delta.events.items()
    }


def _final_avg10(delta: EventDelta) -> float:
    return delta.pressure.full.avg10 if delta.pressure and delta.pressure.full else 0.0


def _stall_level(delta: EventDelta) -> float:
    """Return the stall percentage of the window, or of its last 10 seconds if that is higher."""
    recent = _final_avg10(delta)
    if delta.stall_seconds is not None:
        # The average decays slowly, so it can still reflect a stall from before the window.
        recent = min(recent, 100 * delta.stall_seconds / _AVG10_SECONDS)
    return round(max(delta.stall_percent or 0.0, recent), 2)


def _pressure_level(delta: EventDelta) -> float:
    return _final_avg10(delta) if delta.stall_percent is None else _stall_level(delta)


def _is_under_pressure(delta: EventDelta) -> bool:
    return _pressure_level(delta) > PRESSURE_SIGNIFICANT


def _is_negligible(delta: EventDelta) -> bool:
    if delta.stall_percent is None or delta.stall_seconds is None:
        return False
    return _stall_level(delta) < _NEGLIGIBLE_PERCENT and delta.stall_seconds < _NEGLIGIBLE_SECONDS


def _check_reset(cgroup: _Cgroup) -> Iterator[Finding]:
    if cgroup.delta.state is CgroupState.RESET:
        message = "The cgroup was recreated during the window."
        advice = no_action("Its counts cover only the time since then.")
        yield cgroup.finding(FindingCode.COUNTER_RESET, Severity.INFO, message, "reset", advice)


def _check_throttling(cgroup: _Cgroup) -> Iterator[Finding]:
    count, delta = cgroup.count("high"), cgroup.delta
    if not count:
        return
    message = f"Throttled at memory.high {counted(count, 'time')}. {_describe_stall(delta)}"
    advice = no_action("The stalls were negligible.")
    if not _is_negligible(delta):
        message += _describe_reclaim(delta)
        advice = _stop_throttling(cgroup)
    level = _stall_level(delta)
    reached_limit = any(map(cgroup.count, ("max", "oom", "oom_kill")))
    if level > PRESSURE_LIVELOCK and not reached_limit:
        livelock = (
            f"{message} The cgroup never reached its limit, so no OOM kill ends such a stall."
        )
        yield cgroup.finding(
            FindingCode.LIVELOCK_SUSPECTED, Severity.ERROR, livelock, level, advice
        )
    yield cgroup.finding(FindingCode.THROTTLED, Severity.WARNING, message, count, advice)


def _check_limit_hits(cgroup: _Cgroup) -> Iterator[Finding]:
    count = cgroup.count("max")
    if not count:
        return
    message = f"Reached memory.max {counted(count, 'time')}. {_describe_stall(cgroup.delta)}"
    advice = _raise_limit(cgroup)
    if _is_negligible(cgroup.delta) and not (cgroup.count("oom") or cgroup.subtree_kills):
        advice = no_action("The kernel reclaimed enough memory each time.")
    yield cgroup.finding(FindingCode.MAX_HIT, Severity.WARNING, message, count, advice)


def _check_oom(cgroup: _Cgroup) -> Iterator[Finding]:
    kills, failures = cgroup.count("oom_kill"), cgroup.count("oom")
    if kills:
        advice = _raise_limit(cgroup)
        if failures:
            reason = "The cgroup reached its own limit."
        elif cgroup.oom_ancestor:
            reason = f"Its ancestor {cgroup.oom_ancestor} reached its limit."
        else:
            reason = "No measured cgroup reached its limit; the node may have run out of memory."
            explain = Command(("journalctl", "-k"), pipe_to=("memqos", "explain-oom", "-"))
            advice = fix("Find the cause in the kernel log.", Step(command=explain))
        scope = " (the whole cgroup)" if cgroup.count("oom_group_kill") else ""
        message = f"The OOM killer killed {counted(kills, 'process')}{scope}. {reason}"
        yield cgroup.finding(FindingCode.OOM_KILL, Severity.ERROR, message, kills, advice)
    elif failures:
        result = "nothing was killed. Processes with oom_score_adj -1000 hang until you kill them"
        if cgroup.subtree_kills:
            result = f"the OOM killer killed {counted(cgroup.subtree_kills, 'process')} below it"
        message = f"{counted(failures, 'allocation')} failed at its memory.max, and {result}."
        yield cgroup.finding(
            FindingCode.OOM, Severity.ERROR, message, failures, _raise_limit(cgroup)
        )


def _check_low(cgroup: _Cgroup) -> Iterator[Finding]:
    count = cgroup.count("low")
    if not count:
        return
    directory = f"{cgroup.mount}{cgroup.path}"
    copy = Command(
        ("cat", f"{directory}/memory.low"), needs_root=True, output_file=f"{directory}/memory.min"
    )
    advice = workaround(
        "Use memory.min, which Guaranteed pods get under TieredReservation. For now, run:",
        Step(command=copy),
        side_effects=[_TEMPORARY, "The kernel OOM-kills instead of reclaiming below memory.min."],
    )
    message = f"Memory protected by memory.low was reclaimed {counted(count, 'time')}."
    yield cgroup.finding(FindingCode.LOW_BREACHED, Severity.WARNING, message, count, advice)


def _check_pressure(cgroup: _Cgroup) -> Iterator[Finding]:
    if not _is_under_pressure(cgroup.delta):
        return
    if cgroup.count("high"):
        advice = _stop_throttling(cgroup)
    elif cgroup.count("max"):
        advice = _raise_limit(cgroup)
    else:
        advice = _measure(cgroup, "Check whether a limit or the node's memory causes the stalls.")
    message, level = _describe_stall(cgroup.delta), _pressure_level(cgroup.delta)
    yield cgroup.finding(FindingCode.PRESSURE, Severity.WARNING, message, level, advice)


def _stop_throttling(cgroup: _Cgroup) -> Advice:
    return workaround(
        "Raise the memory limit or memoryThrottlingFactor. To stop the throttling now, run:",
        write_file(f"{cgroup.mount}{cgroup.path}/memory.high", "max"),
        side_effects=[f"The container can then reach its limit and be OOM-killed. {_TEMPORARY}"],
    )


def _raise_limit(cgroup: _Cgroup) -> Advice:
    """Advise raising the reached limit by 25%, along with the pod's limit."""
    is_own_limit = cgroup.count("max") or cgroup.count("oom")
    path = cgroup.path if is_own_limit else cgroup.oom_ancestor or cgroup.path
    limit = cgroup.limits.get(path)
    if limit is None or limit >= MAX:
        return _measure(cgroup, "Reduce memory usage or raise the limit, then measure again.")
    new_limit = limit * 5 // 4 // DEFAULT_PAGE_SIZE * DEFAULT_PAGE_SIZE
    paths, ancestor = [path], parent_of(path)
    while parent_of(ancestor) not in ("", "/"):  # A top-level limit protects the node.
        if (cgroup.limits.get(ancestor) or MAX) < new_limit:
            paths.insert(0, ancestor)
        ancestor = parent_of(ancestor)
    return workaround(
        "Reduce memory usage or raise the limit in the manifest. To raise it now, run:",
        *(write_file(f"{cgroup.mount}{target}/memory.max", new_limit) for target in paths),
        side_effects=[_TEMPORARY],
    )


def _measure(cgroup: _Cgroup, explanation: str) -> Advice:
    return fix(explanation, Step(command=Command(("memqos", "measure-events", cgroup.path))))


def _describe_stall(delta: EventDelta) -> str:
    parts = []
    if delta.stall_percent is not None:
        parts.append(f"{delta.stall_seconds:.2f}s ({delta.stall_percent:.1f}% of the window)")
    elif delta.stall_seconds is not None:
        parts.append(f"{delta.stall_seconds:.2f}s in a window of unknown length")
    if _is_under_pressure(delta) and _final_avg10(delta) > PRESSURE_SIGNIFICANT:
        parts.append(f"{_final_avg10(delta):g}% of the last 10s")
    return (
        f"All tasks stalled for {', and for '.join(parts)}."
        if parts
        else "Stalls were not measured."
    )


def _describe_reclaim(delta: EventDelta) -> str:
    if delta.reclaimable is None or delta.usage is None:
        return ""
    if delta.reclaimable < delta.usage / 100:
        return " Almost none of its memory can be reclaimed."
    return (
        f" {format_bytes(delta.reclaimable)} of its {format_bytes(delta.usage)} can be reclaimed."
    )
