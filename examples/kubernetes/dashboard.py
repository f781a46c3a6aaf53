"""Generate dashboard.json for Grafana 10.1 or later. It needs prometheus-fleet-rules.yaml.

Edit this script instead of the JSON, then run::

    pip install grafana-foundation-sdk==1769699998!10.1.0
    python dashboard.py > dashboard.json
"""

from __future__ import annotations

import sys

from grafana_foundation_sdk.builders import common, dashboard, prometheus, stat, table, timeseries
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.common import LegendPlacement, StackingMode
from grafana_foundation_sdk.models.dashboard import (
    DataSourceRef,
    DataTransformerConfig,
    Threshold,
    ThresholdsMode,
)
from grafana_foundation_sdk.models.prometheus import PromQueryFormat


SOURCE = DataSourceRef(type_val="prometheus", uid="${source}")
NODES = 'fleet:memqos_nodes:count{drift_tolerance="configured"'

# Title and expression.
STATS = (
    ("kubelet would not start", f'sum({NODES},verdict=~"rejected|error"}}) or vector(0)'),
    ("Not reporting", "fleet:memqos_silent_nodes:count"),
    ("Unknown", f'sum({NODES},verdict="unknown"}}) or vector(0)'),
    ("Drift tolerated", f'sum({NODES},verdict="tolerated"}}) or vector(0)'),
)
# Title, description, unit, expression, legend.
TIME_SERIES = (
    (
        "Nodes by reason",
        "The verdict and reason for the next kubelet start.",
        "short",
        f"sum by (verdict, reason) ({NODES}}})",
        "{{verdict}}: {{reason}}",
    ),
    (
        "Failing or unknown nodes by drift tolerance",
        "The configured tolerance, compared with simulations of off and auto (KEP-6232).",
        "short",
        'sum by (drift_tolerance) (fleet:memqos_nodes:count{verdict=~"rejected|error|unknown"})',
        "{{drift_tolerance}}",
    ),
    (
        "NUMA memory drift",
        "The absolute difference from the checkpoint. Quantile 1 is the maximum.",
        "bytes",
        "fleet:memqos_memory_drift_bytes:quantile",
        "quantile {{quantile}}",
    ),
    (
        "Automatic drift tolerance used, by kernel",
        "The maximum for each kernel release. KASLR cannot explain drift above 100%.",
        "percentunit",
        "kernel:memqos_memory_drift_bound:max_ratio",
        "{{kernel}}",
    ),
    (
        "Cgroup audit findings",
        "Codes that start with stale are values left by an earlier configuration.",
        "short",
        'sum by (code) (fleet:memqos_cgroup_findings:sum{severity!="info"})',
        "{{code}}",
    ),
    (
        "Pod throttling and OOM kills",
        "high counts throttling at memory.high. oom_kill counts kernel OOM kills.",
        "ops",
        'fleet:memqos_pod_memory_events:rate1h{event=~"high|oom_kill"}',
        "{{event}}",
    ),
    (
        "OOM handler actions",
        "Actions per hour, by outcome.",
        "short",
        "fleet:memqos_oom_actions:increase1h > 0",
        "{{outcome}}",
    ),
)
FAILING_NODES = (
    'topk(50, memqos_checkpoint_decision{drift_tolerance="configured",'
    'verdict=~"rejected|error|unknown"})'
)


def query(expression: str, legend: str = "") -> prometheus.Dataquery:
    """Build a query against the selected Prometheus data source."""
    builder = prometheus.Dataquery().expr(expression).legend_format(legend).datasource(SOURCE)
    return builder.ref_id("A")


def stat_panel(title: str, expression: str) -> stat.Panel:
    """Build a panel that shows a node count and changes color above zero."""
    color = "blue" if title.endswith("tolerated") else "red"
    steps = [Threshold(value=None, color="green"), Threshold(value=1, color=color)]
    thresholds = dashboard.ThresholdsConfig().mode(ThresholdsMode.ABSOLUTE).steps(steps)
    panel = stat.Panel().title(title).datasource(SOURCE).thresholds(thresholds)
    last = common.ReduceDataOptions().calcs(["lastNotNull"])
    return panel.reduce_options(last).with_target(query(expression)).span(6).height(4)


def time_series_panel(
    title: str, description: str, unit: str, expression: str, legend: str
) -> timeseries.Panel:
    """Build a time series panel."""
    panel = timeseries.Panel().title(title).description(description).unit(unit).min(0)
    panel.legend(common.VizLegendOptions().show_legend(True).placement(LegendPlacement.BOTTOM))
    if title == "Nodes by reason":
        panel.stacking(common.StackingConfig().mode(StackingMode.NORMAL)).fill_opacity(30)
    return panel.datasource(SOURCE).with_target(query(expression, legend)).span(12).height(8)


def build_dashboard() -> dashboard.Dashboard:
    """Build the dashboard."""
    source = dashboard.DatasourceVariable("source").label("Prometheus").type("prometheus")
    board = dashboard.Dashboard("memqos: cluster memory").uid("memqos-fleet")
    board.tags(["kubernetes", "memory"]).time("now-7d", "now").refresh("5m").with_variable(source)
    panels: list[stat.Panel | timeseries.Panel | table.Panel]
    panels = [
        *(stat_panel(*item) for item in STATS),
        *(time_series_panel(*item) for item in TIME_SERIES),
    ]
    columns = {"excludeByName": {"Time": True, "Value": True, "__name__": True}}
    nodes = (
        table.Panel()
        .title("Nodes that need attention")
        .datasource(SOURCE)
        .span(12)
        .height(8)
        .show_header(True)
    )
    nodes.with_target(query(FAILING_NODES).instant().format(PromQueryFormat.TABLE))
    nodes.with_transformation(DataTransformerConfig(id_val="organize", options=columns))
    for identifier, panel in enumerate([*panels, nodes], start=1):
        board.with_panel(panel.id(identifier))
    return board


if __name__ == "__main__":
    sys.stdout.write(
        JSONEncoder(sort_keys=True, indent=2).encode(build_dashboard().build()) + "\n"
    )
