"""Build Prometheus metrics and render them in the text exposition format.

Importing prometheus-client is slow, so it happens on first use.
"""

# ruff: noqa: PLC0415 - prometheus-client is slow to import

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from memqos_cli.output.terminal import escape


if TYPE_CHECKING:
    from prometheus_client import Metric

#: Pairs of labels and a value.
type Samples = Iterable[tuple[Mapping[str, str], float]]


def gauge(name: str, documentation: str, samples: Samples) -> Metric:
    """Return a gauge with the given samples."""
    from prometheus_client.core import GaugeMetricFamily

    return _add_samples(GaugeMetricFamily(name, documentation), name, samples)


def counter(name: str, documentation: str, samples: Samples) -> Metric:
    """Return a counter with the given samples. The name must end in ``_total``."""
    from prometheus_client.core import CounterMetricFamily

    return _add_samples(CounterMetricFamily(name, documentation), name, samples)


def render(metrics: Iterable[Metric]) -> str:
    """Format metrics in the Prometheus text format. Metrics without samples are omitted."""
    from prometheus_client import generate_latest

    collector = _StaticCollector([metric for metric in metrics if metric.samples])
    return generate_latest(collector).decode()


def _add_samples(metric: Metric, name: str, samples: Samples) -> Metric:
    for labels, value in samples:
        # A cgroup name can contain control characters and invalid UTF-8.
        metric.add_sample(name, {label: escape(text) for label, text in labels.items()}, value)
    return metric


class _StaticCollector(NamedTuple):
    metrics: list[Metric]

    def collect(self) -> list[Metric]:
        return self.metrics
