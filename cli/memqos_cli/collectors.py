"""The collectors of ``serve-metrics``, and the cache between them and the HTTP server."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from attrs import define, evolve, field, frozen

from memqos.adapters.cluster.api import in_cluster_client
from memqos.adapters.node.audit import prepare_audit
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.errors import InputError, MemqosError
from memqos.manifests.node import parse_node
from memqos.memory_manager.reports.scenarios import what_if
from memqos.memory_manager.startup.prediction import NothingCheckedError, predict_startup
from memqos_cli.options.kubelet import CheckpointOptions
from memqos_cli.output.advice import error_text
from memqos_cli.output.memory_manager.metrics import validation_metrics
from memqos_cli.output.memory_qos.metrics import audit_metrics
from memqos_cli.output.prometheus import counter, gauge, render
from memqos_cli.output.terminal import note


_API_TIMEOUT_SECONDS: Final = 15


@define
class NodeCollectors:
    """The metric collectors for one node. Each returns metrics as Prometheus text."""

    options: CheckpointOptions

    def version(self, node_name: str) -> str:
        """Read the kubelet version from the Node object, for the other collectors to use.

        kubelet can be upgraded while this pod keeps running. This collector returns no metrics.
        """
        node = parse_node(in_cluster_client().get_node(node_name, _API_TIMEOUT_SECONDS))
        if node.minor_version is None:
            raise InputError("the Node object does not report a kubelet version", source=node_name)
        self.options = evolve(self.options, kubelet_version=node.minor_version)
        return ""

    def checkpoint(self) -> str:
        """Validate the Memory Manager checkpoint."""
        inputs = self.options.read(allow_unread=True)
        if inputs.validation is None:
            raise InputError("expected a checkpoint, not a log", source=inputs.checkpoint_path)
        scenarios = what_if(inputs.validation)
        if scenarios.decision is None:  # a result too: the dashboard counts such nodes
            return validation_metrics(inputs, scenarios)
        try:
            predict_startup(inputs.validation, first_start=self.options.first_start)
        except NothingCheckedError:
            message = "found neither a checkpoint nor a kubelet configuration; check --root"
            raise InputError(message, source=inputs.checkpoint_path) from None
        return validation_metrics(inputs, scenarios)

    def audit(self) -> str:
        """Audit the cgroup tree."""
        host, version = self.options.host, self.options.kubelet_version
        auditor = prepare_audit(
            host,
            KubeletReader(host, self.options.kubelet_config, version=version, allow_unread=True),
            feature_gates=self.options.feature_gates,
            events=True,
        )
        return audit_metrics(auditor.audit_for_metrics(), auditor.inputs.tree)


@frozen
class _Collection:
    metrics: str | None = None
    finished_ns: int = 0
    failures: int = 0


@define
class MetricsCache:
    """A cache of each collector's latest metrics. A failed collector's metrics are dropped.

    Attributes:
        collectors: The collectors by name, in the order in which they run.
        now_ns: A monotonic clock.
        max_age_ns: A collector is reported as failed once its metrics are older than this.
    """

    collectors: Mapping[str, Callable[[], str]]
    now_ns: Callable[[], int]
    max_age_ns: int
    _latest: dict[str, _Collection] = field(init=False, factory=dict)

    def collect(self) -> None:
        """Run every collector and cache its metrics. Log each collector that fails."""
        for name, collector in self.collectors.items():
            previous = self._latest.get(name, _Collection())
            try:
                metrics = collector()
            except Exception as error:  # noqa: BLE001  # even a bug must not stop the other collectors
                self._latest[name] = _Collection(failures=previous.failures + 1)
                reason = error_text(error) if isinstance(error, MemqosError) else repr(error)
                note(f"the {name} collector failed: {reason}")
            else:
                self._latest[name] = evolve(previous, metrics=metrics, finished_ns=self.now_ns())

    def render(self) -> str:
        """Return all current metrics. Another thread may call this during `collect`."""
        latest = {name: self._latest.get(name, _Collection()) for name in self.collectors}
        oldest_ns = self.now_ns() - self.max_age_ns
        current = {
            name: collection.metrics
            for name, collection in latest.items()
            if collection.metrics is not None and collection.finished_ns >= oldest_ns
        }
        success = gauge(
            "memqos_collection_success",
            "Whether the latest collection succeeded. If not, its metrics are omitted.",
            [({"collector": name}, name in current) for name in latest],
        )
        failures = counter(
            "memqos_collection_failures_total",
            "Collections that ended with an error.",
            [({"collector": name}, collection.failures) for name, collection in latest.items()],
        )
        return "".join(current.values()) + render([success, failures])
