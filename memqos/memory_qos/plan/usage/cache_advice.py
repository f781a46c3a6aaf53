"""Say how to settle a working set above memory.high, which may or may not be page cache."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from memqos.base.subjects import Subject
from memqos.manifests.pods.owners import MAX_NAME_PREFIX
from memqos.reporting.advice import Advice, Step, fix
from memqos.reporting.resize import RAISE_LIMIT_ALONE
from memqos.reporting.rules import memory_qos as rules


#: The path of a workload, and the name of a container. None stands for the whole pod.
type WorkloadContainer = tuple[str, str | None]

_HOURS_PER_WEEK: Final = 168
_REASON: Final = "It uses page cache, and no shared or kernel memory."


def settle_working_sets(containers: Sequence[WorkloadContainer], hours: int | None) -> Advice:
    """Build the fix for some containers. `hours` is the period of their peaks, if it is known."""
    query = rules.UNRECLAIMABLE_QUERY.format(
        selector=_selector(containers), period=f"{hours or _HOURS_PER_WEEK}h"
    )
    return fix(
        "Find out how much the kernel cannot reclaim. If that comes near memory.high, raise the "
        "container's limit.",
        _script_step("Run this query in Prometheus, which answers in bytes:", [query]),
        Step(rules.WITHOUT_CACHE_METRIC.replace("`", "")),
        _script_step(
            "If it stays well below memory.high, accept that container in .memqos.yaml:",
            _ignore_rules(containers),
        ),
        side_effects=[rules.HOT_FILES_CAN_STALL],
        changes=[RAISE_LIMIT_ALONE],
    )


def _script_step(introduction: str, lines: Sequence[str]) -> Step:
    return Step(" ".join((introduction, *lines)), script=tuple(lines))


def _selector(containers: Sequence[WorkloadContainer]) -> str:
    """Select the present and former pods of the workloads. It can select a few others too."""
    workloads = [Subject.parse(workload) for workload, _ in containers]
    namespaces = _any_of(workload.namespace or "" for workload in workloads)
    pods = _any_of(workload.name[:MAX_NAME_PREFIX] for workload in workloads)
    names = _any_of(container or "" for _, container in containers)
    return f'{{namespace=~"{namespaces}",pod=~"({pods}).*",container=~"{names}"}}'


def _any_of(names: Iterable[str]) -> str:
    # The names have passed `parse_name`, so only a dot is special, and that matches a dot too.
    return "|".join(dict.fromkeys(names))


def _ignore_rules(containers: Sequence[WorkloadContainer]) -> list[str]:
    lines = ["ignore:"]
    for workload, container in containers:
        name = "/".join(filter(None, (Subject.parse(workload).object_path, container)))
        lines.append(f"  - code: {rules.CACHE_ABOVE_HIGH.code}")
        lines += [f"    object: {name}", f"    reason: {_REASON}"]
    return lines
