"""Render the reboot forecast for a node or a fleet as JSON or text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from attrs import evolve

from memqos._util import counted
from memqos.adapters.fleet.forecast import NodeForecast
from memqos.adapters.fs.host import Host
from memqos.memory_manager import Forecast, Placement, RebootOutcome, Remedy
from memqos.quantity import format_bytes, format_change
from memqos.results import MissingInput
from memqos.serialize import pick
from memqos_cli.output.memory_manager.formatting import assumption_text, verdict_message
from memqos_cli.output.memory_manager.location import remedy_location, result_location
from memqos_cli.output.memory_manager.next_step import remedy_fields, remedy_text
from memqos_cli.output.results import HINTS, append_hint, skipped_fields, skipped_text
from memqos_cli.output.screen import finding_block, paragraph, sections, sentence, verdict_line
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
_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.IOMEM: "Run as root, or take the snapshot as root.",
}


def forecast_fields(reports: Sequence[NodeForecast]) -> dict[str, Any]:
    """Convert forecasts to a RebootForecast document."""
    return {"nodes": [_node_fields(report) for report in reports]}


def _message(forecast: Forecast) -> str:
    return verdict_message(forecast.message, forecast.decision.assumption)


def _node_fields(report: NodeForecast) -> dict[str, Any]:
    forecast = report.forecast
    return {
        "name": report.name,
        "outcome": forecast.outcome if forecast else None,
        "message": _message(forecast) if forecast else report.error,
        "kubeletVersion": report.kubelet_version and f"1.{report.kubelet_version}",
        "rebaselined": report.rebaselined,
        "kernelImage": _image_fields(forecast),
        "landings": [
            _placement_fields(placement, report.pods)
            for placement in (forecast.placements if forecast else ())
        ],
        "next": [remedy_fields(remedy, report.access) for remedy in report.steps],
        "skippedChecks": skipped_fields(forecast.decision.skipped if forecast else ()),
        "warnings": list(report.warnings),
    }


def _image_fields(forecast: Forecast | None) -> dict[str, Any] | None:
    if forecast is None or forecast.image_bytes is None:
        return None
    return {
        "numaNode": forecast.image_node,
        "lowestBytes": forecast.image_bytes.lowest,
        "highestBytes": forecast.image_bytes.highest,
        "source": forecast.image_source,
    }


def _placement_fields(placement: Placement, pods: Mapping[str, str]) -> dict[str, Any]:
    return {
        "numaNode": placement.numa_node,
        "chance": round(placement.probability, 3),
        **pick(placement, "outcome reason"),
        "memory": [
            pick(node, "numa_node now_bytes lowest_bytes highest_bytes")
            for node in placement.memory
        ],
        "misfits": [
            {
                "uid": assignment.pod,
                "pod": pods.get(assignment.pod),
                "container": assignment.container or None,
                "resource": assignment.resource,
                "missingBytes": assignment.missing_bytes,
            }
            for assignment in placement.unsatisfiable
        ],
    }


def fleet_text(reports: Sequence[NodeForecast], *, wide: bool) -> str:
    """Format a table of nodes with the worst forecast first, followed by the fixes.

    `wide` adds each node's message.
    """
    reports = sorted(reports, key=lambda report: list(_STATUS).index(_outcome(report)))
    forecasts = [report.forecast for report in reports if report.forecast]
    fixes = Counter(_fix_summary(remedy) for report in reports for remedy in report.steps)
    numbers = {text: str(number) for number, (text, _) in enumerate(fixes.most_common(), 1)}
    rows = [
        (
            report.name,
            _node_status(report),
            f"{report.forecast.failure_probability:.0%}" if report.forecast else "-",
            " then ".join(numbers[_fix_summary(remedy)] for remedy in report.steps) or "-",
            _message(report.forecast) if wide and report.forecast else "",
        )
        for report in reports
    ]
    assumptions = dict.fromkeys(forecast.decision.assumption for forecast in forecasts)
    findings = [
        (f"Fix {number} ({counted(fixes[text], 'node')}):", text)
        for text, number in numbers.items()
    ]
    findings += [("Unknown:", _named_error(report)) for report in reports if report.error]
    return sections(
        _fleet_verdict(reports) + "".join(map(assumption_text, assumptions)),
        table(
            ("NODE", "KUBELET", "RISK", "FIX", "MESSAGE" if wide else ""), rows, align_right=(2,)
        ),
        "".join(
            paragraph(f"{label} {text}", hanging=2).replace(label, color(label, bold=True), 1)
            for label, text in findings
        ),
        _fleet_summary(forecasts),
    )


def fleet_warnings(reports: Sequence[NodeForecast]) -> Iterator[str]:
    """Yield each distinct warning once.

    Each warning is prefixed with the first affected node and the number of other affected nodes.
    """
    nodes_by_warning: dict[str, list[str]] = {}
    for report in reports:
        for warning in report.warnings:
            text = warning.replace(f"{report.name}/", "")
            nodes_by_warning.setdefault(text, []).append(report.name)
    for text, (first, *others) in nodes_by_warning.items():
        suffix = f" and {len(others):,} more" if others else ""
        yield f"{first}{suffix}: {text}"


def _outcome(report: NodeForecast) -> RebootOutcome | None:
    return report.forecast.outcome if report.forecast else None


def _node_status(report: NodeForecast) -> str:
    forecast = report.forecast
    if forecast is None or forecast.outcome is RebootOutcome.STARTS:
        return _STATUS[_outcome(report)]
    return "fails" if _always_fails(forecast) else "may fail"


def _always_fails(forecast: Forecast) -> bool:
    return all(item.outcome is RebootOutcome.FAILS for item in forecast.placements)


def forecast_error(report: NodeForecast) -> str:
    """Format the error that prevented a node's forecast.

    If the kubelet configuration is missing or incomplete, suggest --kubelet-config.
    """
    if report.needs in (MissingInput.KUBELET_CONFIG, MissingInput.COMPLETE_KUBELET_CONFIG):
        return append_hint(str(report.error), MissingInput.KUBELET_CONFIG)
    return str(report.error)


def _named_error(report: NodeForecast) -> str:
    error = forecast_error(report)
    return error if error.startswith(report.name) else f"{report.name}: {error}"


def _fix_summary(remedy: Remedy) -> str:
    if remedy.at_every_boot:
        return "Enable memqos-rebaseline.service (examples/systemd)."
    return f"{sentence(remedy.explanation)} For the steps, run memqos forecast-reboot SNAPSHOT."


def _fleet_verdict(reports: Sequence[NodeForecast]) -> str:
    outcomes = Counter(map(_outcome, reports))
    total = counted(len(reports), "node")
    if at_risk := outcomes[RebootOutcome.FAILS] + outcomes[RebootOutcome.UNCERTAIN]:
        return verdict_line(
            False, f"kubelet may not start after a reboot on {at_risk:,} of {total}."
        )
    if outcomes[None]:
        return verdict_line(None, f"no forecast for {outcomes[None]:,} of {total}.")
    return verdict_line(True, f"the startup checks pass after a reboot on all {total}.")


def _fleet_summary(forecasts: Sequence[Forecast]) -> str:
    skipped = Counter(item for forecast in forecasts for item in forecast.decision.skipped)
    lines = [
        f"Skipped on {counted(count, 'node')}: {item.check}. {_HINTS[item.needs]}"
        for item, count in skipped.items()
    ]
    if expected := sum(forecast.failure_probability for forecast in forecasts):
        nodes = counted(max(1, round(expected)), "node")
        # A new kernel almost always changes the sizes, even on the same NUMA node.
        if any(forecast.image_source == "given" for forecast in forecasts):
            lines.append(f"With the new kernel, expect at least {nodes} to fail.")
        else:
            lines.append(f"With the same kernel, expect about {nodes} to fail.")
    return "".join(paragraph(line, hanging=2) for line in lines)


def node_text(report: NodeForecast, host: Host, *, wide: bool) -> str:
    """Format one node's forecast. `host` is used to locate its kubelet configuration."""
    forecast = report.forecast
    assert forecast is not None  # noqa: S101  # the caller raises report.error instead
    passes = forecast.outcome is RebootOutcome.STARTS
    if forecast.is_config_only:
        headline = "the configuration checks pass. The forecast was skipped."
    elif passes:
        headline = "the startup checks pass after a reboot."
    elif _always_fails(forecast):
        headline = "kubelet will not start after a reboot."
    else:
        headline = "kubelet may not start after a reboot."
    return sections(
        verdict_line(passes, headline) + assumption_text(forecast.decision.assumption),
        _placement_table(forecast, wide=wide) if forecast.placements else "",
        _finding(report, forecast, host),
        skipped_text(forecast.decision.skipped, _HINTS) + _node_summary(report, forecast),
    )


def _finding(report: NodeForecast, forecast: Forecast, host: Host) -> str:
    # The assumption is already part of the verdict.
    message = evolve(forecast, decision=evolve(forecast.decision, assumption=None)).message
    if forecast.outcome is RebootOutcome.STARTS:
        return "" if forecast.placements else paragraph(sentence(message))
    checkpoint = report.checkpoint_path
    if forecast.decision.memory_checks_pass and report.steps:
        location = remedy_location(report.steps[0], checkpoint, host)
    else:
        location = result_location(forecast.decision, report.steps, checkpoint, host)
    text = finding_block("error", forecast.outcome, "", sentence(message), location=location)
    text += _unsatisfiable_text(forecast, report.pods)
    for remedy in report.steps:
        if not remedy.at_every_boot and remedy.explanation not in message:
            text += paragraph(f"Cause: {sentence(remedy.explanation)}", indent=2, hanging=2)
        text += remedy_text(remedy, report.access, host=host, indent=2)
    return text


def _node_summary(report: NodeForecast, forecast: Forecast) -> str:
    lines = []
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
        text += paragraph(f"{name} lacks {amount} if the kernel is on NUMA node {node}.", 2, 2)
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
