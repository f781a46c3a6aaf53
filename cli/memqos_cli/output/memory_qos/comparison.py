"""Render the comparison of two measurements."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.memory_qos.canary.comparison import (
    ContainerComparison,
    ContainerRates,
    MeasurementComparison,
    QueryComparison,
    Trend,
)
from memqos_cli.output.memory_qos.labels import short_text
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import printable, table, utc


_HEADER = ("WINDOW", "PODS", "THROTTLED/MIN", "LIMIT HITS/MIN", "KILLS/MIN", "STALL", "USAGE")


def comparison_text(comparison: MeasurementComparison) -> str:
    """Format each container's earlier and current measurements.

    Caveats and the results of the Prometheus queries follow the table.
    """
    windows = (("Earlier", comparison.earlier_window), ("Current", comparison.current_window))
    heading = "".join(
        f"{name} window: {window.seconds:.1f}s starting at "
        f"{utc(window.start, '%Y-%m-%d %H:%M:%S')} UTC\n"
        for name, window in windows
    )
    return sections(
        heading,
        _container_table(comparison.containers),
        _caveats(comparison.containers),
        _query_table(comparison.queries),
    )


def comparison_summary(comparison: MeasurementComparison) -> str:
    """Return a sentence that states how many containers had each kind of change."""
    counts = Counter(item.change for item in comparison.containers)
    summary = ", ".join(f"{counts[change]} {change}" for change in Trend if counts[change])
    return f"Compared {counted(len(comparison.containers), 'container')}: {summary or 'none'}."


def _name(item: ContainerComparison) -> str:
    return printable(f"{short_text(item.workload)} {item.container}")


def _container_table(containers: Sequence[ContainerComparison]) -> str:
    """Format a table with a heading and two rows for each container."""
    if not containers:
        return ""
    ordered = sorted(containers, key=lambda item: item.change is Trend.UNCHANGED)
    rows = [
        row
        for item in ordered
        for row in (_row("  earlier", item.earlier), _row("  current", item.current))
    ]
    header, *lines = table(_HEADER, rows, align_right=range(1, len(_HEADER))).splitlines(
        keepends=True
    )
    return header + "".join(
        f"{_name(item)}: {item.change}\n{earlier}{current}"
        for item, earlier, current in zip(ordered, lines[::2], lines[1::2], strict=True)
    )


def _row(window: str, rates: ContainerRates | None) -> tuple[str, ...]:
    if rates is None:
        return (window, "0", *["-"] * (len(_HEADER) - 2))
    return (
        window,
        str(rates.replicas),
        *("-" if rate is None else _number(rate) for rate in rates.event_rates),
        "-" if rates.stall_percent is None else f"{rates.stall_percent:.1f}%",
        "-" if rates.usage_bytes is None else format_bytes(rates.usage_bytes),
    )


def _caveats(containers: Sequence[ContainerComparison]) -> str:
    affected: dict[str, list[str]] = defaultdict(list)
    for item in containers:
        for caveat in item.caveats:
            affected[caveat].append(_name(item))
    text = ""
    for caveat, names in affected.items():
        subject = "all containers" if len(names) == len(containers) > 1 else ", ".join(names)
        text += paragraph(f"The measurements of {subject} are not comparable. {caveat}", 2).lstrip(
            " "
        )
    return text


def _query_table(queries: Sequence[QueryComparison]) -> str:
    rows = []
    for query in queries:
        means = [
            "no data" if mean is None else _number(mean) for mean in (query.earlier, query.current)
        ]
        change = "-"
        if query.earlier and query.current is not None:
            change = f"{(query.current - query.earlier) / abs(query.earlier):+.1%}"
        rows.append((query.name, *means, change))
    header = ("QUERY (MEAN)", "EARLIER", "CURRENT", "CHANGE")
    return table(header, rows, align_right=(1, 2, 3)) if rows else ""


def _number(value: float) -> str:
    return f"{value:.0f}" if abs(value) >= 1000 else f"{value:.4g}"
