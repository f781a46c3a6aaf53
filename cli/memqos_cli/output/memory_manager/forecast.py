"""Render the reboot forecast for a node or a fleet as text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from attrs import evolve

from memqos._util import counted
from memqos.memory_manager.reboot.forecast import Forecast, Placement, RebootOutcome
from memqos.memory_manager.reboot.report import NodeForecast
from memqos.memory_manager.remediation.advice import Remedy
from memqos.quantity import format_bytes, format_change
from memqos.results import MissingInput
from memqos_cli.output.memory_manager.formatting import (
    assumption_text,
    describe_finding,
    doubt_headline,
)
from memqos_cli.output.report import Screen
from memqos_cli.output.results import HINTS
from memqos_cli.output.screen import paragraph, sections, sentence
from memqos_cli.output.terminal import color, table


#: The KUBELET column, worst outcome first. None is a node without a forecast.
_STATUS = {
    RebootOutcome.FAILS: "fails",
    RebootOutcome.UNCERTAIN: "may fail",
    None: "unknown",
    RebootOutcome.STARTS: "starts",
}
_IMAGE_SOURCES = {
    "measured": "measured on an earlier boot",
    "iomem": "estimated from /proc/iomem",
    "given": "75% to 100% of --kernel-image-size",
}
FORECAST_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.IOMEM: "Run as root, or take the snapshot as root.",
}


def forecast_screen(reports: Sequence[NodeForecast], *, wide: bool) -> Screen:
    """Lay out the forecast of one node, or a table of several nodes."""
    forecasts = [report.forecast for report in reports if report.forecast]
    if len(reports) == len(forecasts) == 1:
        screen = _node_screen(reports[0], forecasts[0], wide=wide)
        if (doubt := reports[0].doubt) and forecasts[0].outcome is RebootOutcome.STARTS:
            screen = evolve(screen, headline=doubt_headline(doubt))
    else:
        screen = _fleet_screen(reports, wide=wide)
    assumptions = (forecast.decision.assumption for forecast in forecasts)
    return evolve(screen, shown_notes={item.note for item in assumptions if item})


def _fleet_screen(reports: Sequence[NodeForecast], *, wide: bool) -> Screen:
    """Lay out a table of nodes with the most urgent first, followed by the fixes.

    `wide` adds each node's message.
    """
    reports = sorted(reports, key=_rank)
    forecasts = [report.forecast for report in reports if report.forecast]
    fixes = Counter(_fix_summary(remedy, report) for report in reports for remedy in report.steps)
    numbers = {text: str(number) for number, (text, _) in enumerate(fixes.most_common(), 1)}
    rows = [
        (
            report.name,
            _node_status(report),
            f"{report.forecast.failure_probability:.0%}" if report.forecast else "-",
            " then ".join(numbers[_fix_summary(remedy, report)] for remedy in report.steps) or "-",
            report.forecast.message if wide and report.forecast else "",
        )
        for report in reports
    ]
    assumptions = dict.fromkeys(forecast.decision.assumption for forecast in forecasts)
    findings = [
        (f"Fix {number} ({counted(fixes[text], 'node')}):", text)
        for text, number in numbers.items()
    ]
    header = ("NODE", "KUBELET", "RISK", "FIX", "MESSAGE" if wide else "")
    return Screen(
        headline=_fleet_headline(reports),
        header="".join(map(assumption_text, assumptions)),
        body=sections(
            table(header, rows, align_right=(2,)),
            "".join(
                paragraph(f"{label} {text}", hanging=2).replace(label, color(label, bold=True), 1)
                for label, text in findings
            ),
        ),
        findings=(),
        footer=_failing_now(reports) + _fleet_summary(forecasts),
        scope=counted(len(reports), "node"),
    )


def _outcome(report: NodeForecast) -> RebootOutcome | None:
    return report.forecast.outcome if report.forecast else None


def _rank(report: NodeForecast) -> tuple[bool, int]:
    return report.starts_now is not False, list(_STATUS).index(_outcome(report))


def _node_status(report: NodeForecast) -> str:
    if report.starts_now is False:
        return "fails now"
    forecast = report.forecast
    if forecast is None or forecast.outcome is RebootOutcome.STARTS:
        return _STATUS[_outcome(report)]
    return "fails" if _always_fails(forecast) else "may fail"


def _always_fails(forecast: Forecast) -> bool:
    return all(item.outcome is RebootOutcome.FAILS for item in forecast.placements)


def _fix_summary(remedy: Remedy, report: NodeForecast) -> str:
    if remedy.at_every_boot and not report.access.is_talos:
        return "Enable memqos-rebaseline.service (memqos rebaseline-checkpoint --print-unit)."
    return f"{sentence(remedy.explanation)} For the steps, run memqos forecast-reboot SNAPSHOT."


def _fleet_headline(reports: Sequence[NodeForecast]) -> str:
    total = counted(len(reports), "node")
    if at_risk := sum(map(_is_at_risk, reports)):
        return f"kubelet may not start after a reboot on {at_risk:,} of {total}."
    if unknown := sum(report.forecast is None for report in reports):
        return f"no forecast for {unknown:,} of {total}."
    return f"the startup checks pass after a reboot on all {total}."


def _is_at_risk(report: NodeForecast) -> bool:
    if report.forecast is None:
        return report.starts_now is False
    return report.forecast.outcome is not RebootOutcome.STARTS


def _failing_now(reports: Sequence[NodeForecast]) -> str:
    count = sum(report.starts_now is False for report in reports)
    if not count:
        return ""
    return paragraph(
        f"Even without a reboot, kubelet does not start on {counted(count, 'node')}. For the "
        "steps, run memqos validate-checkpoint SNAPSHOT.",
        hanging=2,
    )


def _fleet_summary(forecasts: Sequence[Forecast]) -> str:
    expected = sum(forecast.failure_probability for forecast in forecasts)
    if not expected:
        return ""
    nodes = counted(max(1, round(expected)), "node")
    # A new kernel almost always changes the sizes, even on the same NUMA node.
    if any(forecast.image_source == "given" for forecast in forecasts):
        return paragraph(f"With the new kernel, expect at least {nodes} to fail.", hanging=2)
    return paragraph(f"With the same kernel, expect about {nodes} to fail.", hanging=2)


def _node_screen(report: NodeForecast, forecast: Forecast, *, wide: bool) -> Screen:
    passes = forecast.outcome is RebootOutcome.STARTS
    if forecast.is_config_only:
        headline = "the configuration checks pass. The forecast was skipped."
    elif passes:
        headline = "the startup checks pass after a reboot."
    elif _always_fails(forecast):
        headline = "kubelet will not start after a reboot."
    else:
        headline = "kubelet may not start after a reboot."
    return Screen(
        headline=headline,
        header=assumption_text(forecast.decision.assumption),
        body=sections(
            _placement_table(forecast, wide=wide) if forecast.placements else "",
            paragraph(sentence(forecast.detail)) if passes and not forecast.placements else "",
            "" if passes else _unsatisfiable_text(forecast, report.pods),
        ),
        describe=describe_finding,
        footer=_node_summary(report, forecast),
    )


def _node_summary(report: NodeForecast, forecast: Forecast) -> str:
    lines = []
    if forecast.placements and not report.starts_now:  # without placements, the finding says so
        lines.append("Even without a reboot, kubelet does not start. Run validate-checkpoint.")
    if report.rebaselined:
        lines.append("The checkpoint is re-baselined before each start of kubelet.")
    if (image := forecast.image_bytes) and forecast.image_source:
        size = _range(format_bytes(image.lowest), format_bytes(image.highest))
        lines.append(
            f"The kernel image occupies {size} ({_IMAGE_SOURCES[forecast.image_source]})."
        )
        if forecast.image_source != "given":
            lines.append("For a kernel upgrade, pass --kernel-image-size.")
    return "".join(map(paragraph, lines))


def _unsatisfiable_text(forecast: Forecast, pods: Mapping[str, str]) -> str:
    """List the pods whose assigned memory might no longer fit after a reboot.

    Each line shows how much memory is missing for the worst placement of the kernel image.
    """
    worst: dict[tuple[str, str], tuple[int, int, str]] = {}
    for placement in forecast.placements:
        for item in placement.unsatisfiable:
            key = (item.pod, item.container)
            shortfall = (item.missing_bytes or 0, placement.numa_node, item.resource or "memory")
            worst[key] = max(worst.get(key, shortfall), shortfall)
    text = ""
    for (uid, container), (missing_bytes, node, resource) in worst.items():
        name = pods.get(uid, uid) + (f" ({container})" if container else "")
        amount = f"{format_bytes(missing_bytes)} of {resource}"
        text += paragraph(
            f"{name} lacks {amount} if the kernel is on NUMA node {node}.", hanging=2
        )
    return text


def _placement_table(forecast: Forecast, *, wide: bool) -> str:
    header = ["KERNEL ON", "PROBABILITY", "KUBELET", "NUMA NODE", "MEMORY CHANGE"]
    if wide:
        header += ["BYTES NOW", "BYTES AFTER"]
    rows = []
    for placement in forecast.placements:
        location = f"node {placement.numa_node}"
        if placement.numa_node == forecast.image_node:
            location += " (now)"
        first, *others = _memory_changes(placement)
        rows.append((location, f"{placement.probability:.0%}", _STATUS[placement.outcome], *first))
        rows += [("", "", "", *change) for change in others]
    return table(header, (row[: len(header)] for row in rows), align_right=(1,))


def _memory_changes(placement: Placement) -> list[tuple[str, ...]]:
    """Return table cells for each NUMA node whose memory would change."""
    changes: list[tuple[str, ...]] = []
    for node in placement.memory:
        lowest = node.lowest_bytes - node.now_bytes
        highest = node.highest_bytes - node.now_bytes
        if lowest or highest:
            change = _range(format_change(lowest), format_change(highest))
            after = _range(str(node.lowest_bytes), str(node.highest_bytes))
            changes.append((str(node.numa_node), change, str(node.now_bytes), after))
    return changes or [("all", "a few pages at most", "-", "-")]


def _range(lowest: str, highest: str) -> str:
    return lowest if lowest == highest else f"{lowest} to {highest}"
