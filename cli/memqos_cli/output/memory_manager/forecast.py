"""What the next reboot does to one node, or to many: as fields and as text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from memqos._util import counted
from memqos.adapters.fleet.forecast import NodeForecast
from memqos.adapters.fs.host import Host
from memqos.memory_manager import Forecast, NodeAccess, Placement, RebootOutcome, Remedy
from memqos.quantity import mebibytes
from memqos.results import MissingInput
from memqos_cli.output import document
from memqos_cli.output.memory_manager.assumptions import verdict_message
from memqos_cli.output.memory_manager.next_step import remedy_fields, remedy_text
from memqos_cli.output.results import HINTS, skipped_fields, skipped_text
from memqos_cli.output.terminal import colour, printable, table, wrap


_WORDS = {
    RebootOutcome.STARTS: ("starts", "green"),
    RebootOutcome.UNCERTAIN: ("may stay down", "yellow"),
    RebootOutcome.STAYS_DOWN: ("stays down", "red"),
}
_SOURCES = {
    "measured": "as an earlier boot shows",
    "iomem": "by /proc/iomem",
    "given": "as at least three quarters of the given size stay occupied",
}
_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.IOMEM: "Run as root, or take the snapshot as root.",
}
_UNIT = "memqos-rebaseline.service in examples/systemd does it"


def fields(reports: Sequence[NodeForecast]) -> dict[str, Any]:
    """Lay out forecasts as the schema has it."""
    return {"nodes": [_node_fields(report) for report in reports]}


def _message(forecast: Forecast) -> str:
    return verdict_message(forecast.message, forecast.decision.assumption)


def _node_fields(report: NodeForecast) -> dict[str, Any]:
    forecast = report.forecast
    image = forecast.image_bytes if forecast else None
    return {
        "name": report.name,
        "outcome": forecast.outcome if forecast else None,
        "message": _message(forecast) if forecast else report.error,
        "kubeletVersion": report.kubelet_version and f"1.{report.kubelet_version}",
        "rebaselined": report.rebaselined,
        "kernelImage": forecast
        and image
        and {
            "numaNode": forecast.image_node,
            "lowestBytes": image.lowest,
            "highestBytes": image.highest,
            "source": forecast.image_source,
        },
        "landings": [
            _landing_fields(landing, report.pods)
            for landing in (forecast.placements if forecast else ())
        ],
        "next": [remedy_fields(step, report.access) for step in report.steps],
        "skippedChecks": skipped_fields(forecast.decision.skipped if forecast else (), _HINTS),
        "warnings": list(report.warnings),
    }


def _landing_fields(landing: Placement, pods: Mapping[str, str]) -> dict[str, Any]:
    return {
        "numaNode": landing.numa_node,
        "chance": round(landing.probability, 3),
        **document.pick(landing, "outcome reason"),
        "memory": [
            document.pick(node, "numa_node now_bytes lowest_bytes highest_bytes")
            for node in landing.memory
        ],
        "misfits": [
            {
                "uid": misfit.pod,
                "pod": pods.get(misfit.pod),
                "container": misfit.container or None,
                "resource": misfit.resource,
                "missingBytes": misfit.missing_bytes,
            }
            for misfit in landing.unsatisfiable
        ],
    }


def fleet_text(reports: Sequence[NodeForecast]) -> str:
    """Lay out many nodes, one a line, those that may stay down first; before them what is due."""
    order = (RebootOutcome.STAYS_DOWN, RebootOutcome.UNCERTAIN, None, RebootOutcome.STARTS)
    steps = Counter(_sentence(step) for report in reports for step in report.steps)
    numbers = {text: str(number) for number, (text, _) in enumerate(steps.most_common(), 1)}

    def rank(report: NodeForecast) -> int:
        return order.index(report.forecast.outcome if report.forecast else None)

    rows = [
        (
            report.name,
            _WORDS[report.forecast.outcome][0] if report.forecast else "unknown",
            ", ".join(numbers[_sentence(step)] for step in report.steps) or "-",
            _message(report.forecast) if report.forecast else report.error or "",
        )
        for report in sorted(reports, key=rank)
    ]
    text = f"{_fleet_head(reports)}\n\n"
    if steps:
        due = ((number, f"{steps[step]:,}", step) for step, number in numbers.items())
        text += table(("STEP", "NODES", "WHAT TO DO"), due) + "\n"
    text += table(("NODE", "KUBELET", "STEPS", "WHY"), rows)
    skipped = Counter(
        item for report in reports if report.forecast for item in report.forecast.decision.skipped
    )
    return text + "".join(
        wrap(f"Skipped on {counted(count, 'node')}: {item.check}. {_HINTS[item.needs]}", 2) + "\n"
        for item, count in skipped.items()
    )


def _fleet_head(reports: Sequence[NodeForecast]) -> str:
    known = [report.forecast for report in reports if report.forecast is not None]
    up = sum(forecast.outcome is RebootOutcome.STARTS for forecast in known)
    down = sum(forecast.failure_probability for forecast in known)
    is_other = any(forecast.image_source == "given" for forecast in known)
    text = (
        f"{up:,} of {counted(len(reports), 'kubelet')} will pass the checks after a reboot with "
    )
    text += "the other kernel" if is_other else "the same kernel"
    if down:  # another kernel leaves other sizes everywhere, and hardly ever the same to the page
        about = "at least about" if is_other else "about"
        text += f", and {about} {max(1, round(down)):,} will stay down"
    if unknown := len(reports) - len(known):
        text += f"; of {unknown:,} it is not known"
    return text


def fleet_warnings(reports: Sequence[NodeForecast]) -> Iterator[str]:
    """Say each warning once, with the first node that it is about."""
    found: dict[str, list[str]] = {}
    for report in reports:
        for text in report.warnings:
            found.setdefault(text.replace(f"{report.name}/", ""), []).append(report.name)
    for text, names in found.items():
        more = f" and {len(names) - 1:,} more" if names[1:] else ""
        yield f"{names[0]}{more}: {text}"


def node_text(report: NodeForecast, host: Host) -> str:
    """Lay out one node for somebody who has to decide now.

    `host` shows where kubelet's configuration is.
    """
    forecast = report.forecast
    assert forecast is not None  # noqa: S101  # the caller has raised the error
    word, shade = _WORDS[forecast.outcome]
    text = wrap(f"{word.upper()}: {_message(forecast)}") + "\n"
    text = text.replace(word.upper(), colour(word.upper(), shade), 1)
    steps = "".join(_step(step, forecast.message, report.access, host) for step in report.steps)
    steps += skipped_text(forecast.decision.skipped, _HINTS)
    if not forecast.placements:
        return text + (f"\n{steps}" if steps else "")
    rows = [row for landing in forecast.placements for row in _rows(landing, forecast.image_node)]
    header = ("IMAGE ON", "CHANCE", "KUBELET", "NUMA NODE", "BYTES NOW", "BYTES AFTER", "CHANGE")
    text += "\n" + table(header, rows)
    if forecast.image_bytes is not None:
        lowest, highest = forecast.image_bytes
        source = _SOURCES[forecast.image_source or ""]
        text += f"\nimage       {_range(lowest, highest)}, {source}"
        if report.steps and forecast.image_source != "given":
            text += "; --kernel-image-size forecasts another kernel"
        text += "\n"
    if report.rebaselined:
        text += "start       the checkpoint is re-baselined before each start of kubelet\n"
    return text + _misfits(forecast, report.pods) + steps


def _misfits(forecast: Forecast, pods: Mapping[str, str]) -> str:
    """Name each pod that no longer fits, with the landing that leaves it the least."""
    worst: dict[tuple[str, str], tuple[int, int, str]] = {}
    for landing in forecast.placements:
        for misfit in landing.unsatisfiable:
            key = (misfit.pod, misfit.container)
            found = (misfit.missing_bytes or 0, landing.numa_node, misfit.resource or "memory")
            worst[key] = max(worst.get(key, found), found)
    text = ""
    for (uid, container), (missing, node, resource) in worst.items():
        name = f"{pods.get(uid, uid)} {container}".strip()
        short = f"{mebibytes(missing)} of {resource} short with the image on node {node}"
        text += f"no room     {printable(name)}: {short}\n"
    return text


def _rows(landing: Placement, image_node: int | None) -> list[tuple[str, ...]]:
    """Show the nodes whose memory changes; a node that is not shown stays as it is."""
    place = f"node {landing.numa_node}{' (now)' if landing.numa_node == image_node else ''}"
    rows = []
    for node in landing.memory:
        if node.lowest_bytes == node.highest_bytes == node.now_bytes:
            continue
        lowest, highest = node.lowest_bytes, node.highest_bytes
        after = str(lowest) if lowest == highest else f"{lowest} to {highest}"
        change = _range(lowest - node.now_bytes, highest - node.now_bytes, sign=True)
        rows.append((str(node.numa_node), str(node.now_bytes), after, change))
    rows = rows or [("all", "-", "as now", "a few pages at most")]
    first = (place, f"{landing.probability:.0%}", _WORDS[landing.outcome][0])
    heads = [first] + [("", "", "")] * (len(rows) - 1)
    return [(*head, *row) for head, row in zip(heads, rows)]


def _range(lowest: int, highest: int, *, sign: bool = False) -> str:
    if lowest == highest:
        return mebibytes(lowest, sign=sign)
    return f"{mebibytes(lowest, sign=sign)} to {mebibytes(highest, sign=sign)}"


def _step(remedy: Remedy, message: str, node: NodeAccess, host: Host) -> str:
    is_known = remedy.at_every_boot or remedy.explanation in message
    cause = "" if is_known else f"why         {wrap(remedy.explanation, 12)}\n"
    return cause + remedy_text(remedy, node, host=host)


def _sentence(step: Remedy) -> str:
    if step.at_every_boot:
        return f"{step.explanation}; {_UNIT}"
    return f"{step.explanation}; forecast this node alone for the steps"
