"""Render a node's Memory Manager state as Prometheus metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from memqos.adapters.node.checkpoint.reader import NodeInputs
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import Verdict
from memqos_cli.output.prometheus import gauge, render


if TYPE_CHECKING:
    from prometheus_client import Metric

    from memqos.memory_manager.reports.scenarios import Scenario, Scenarios


def validation_metrics(
    inputs: NodeInputs, scenarios: Scenarios, *, before: ValidationResult | None = None
) -> str:
    """Format a node's gauges in the Prometheus text format.

    Args:
        inputs: The node's files.
        scenarios: The results to show.
        before: The validation result from before a re-baseline. If set,
            memqos_numa_node_memory_drift_bytes is taken from this result.
    """
    decision, results = scenarios
    gauges = _verdict_gauges(decision) if decision else []
    configured = scenarios.configured
    source = before or decision or configured
    drifts = source.drifts if source else ()
    size = inputs.image.size_bytes if inputs.image else None
    skipped = configured.skipped if configured else ()
    gauges += [
        gauge(
            "memqos_numa_node_memory_drift_bytes",
            "Change in a NUMA node's memory since the checkpoint was written.",
            tuple(({"numa_node": str(drift.numa_node)}, drift.drift_bytes) for drift in drifts),
        ),
        gauge(
            "memqos_kernel_image_bytes",
            "Size of the running kernel image.",
            () if size is None else (({}, size),),
        ),
        gauge(
            "memqos_checkpoint_decision",
            "Checkpoint verdict and reason under each configured or simulated drift tolerance.",
            tuple((_decision_labels(option, result), 1) for option, result in results.items()),
        ),
        gauge(
            "memqos_checkpoint_skipped_check",
            "Skipped startup checks, labeled with the missing input. Always 1.",
            tuple(({"check": item.check, "needs": item.needs}, 1) for item in skipped),
        ),
        gauge(
            "memqos_node_info",
            "kubelet and kernel versions, and whether a kubelet configuration was found.",
            ((_info_labels(inputs), 1),) if inputs.validation else (),
        ),
    ]
    return render(gauges)


def _verdict_gauges(decision: ValidationResult) -> list[Metric]:
    tolerance = decision.tolerance
    drifts = tuple(
        ({"numa_node": str(node)}, size) for node, size in decision.drift_metric.items()
    )
    return [
        gauge(
            "kubelet_memory_manager_drift_tolerance_bytes",
            "Maximum tolerated drift per NUMA node. 0 requires an exact match.",
            () if tolerance is None else (({}, tolerance.bytes),),
        ),
        gauge(
            "kubelet_memory_manager_drift_bytes",
            "Absolute drift of a NUMA node's memory at kubelet's last successful start.",
            drifts,
        ),
        gauge(
            "kubelet_memory_manager_memory_drift_bytes",
            "Same as kubelet_memory_manager_drift_bytes, as KEP-6232 named it in September 2026.",
            drifts,
        ),
        gauge(
            "memqos_checkpoint_verdict",
            "1 for the current Memory Manager checkpoint verdict, 0 for the others.",
            tuple(({"verdict": verdict}, int(verdict is decision.verdict)) for verdict in Verdict),
        ),
        gauge(
            "memqos_kubelet_starts",
            "Whether the startup checks pass for the next time that kubelet starts.",
            (({}, int(decision.starts)),),
        ),
    ]


def _decision_labels(option: str, scenario: Scenario) -> dict[str, str]:
    result, unknown_reason = scenario
    return {
        "drift_tolerance": option,
        "verdict": "unknown" if unknown_reason else result.verdict,
        "reason": unknown_reason or result.reason,
        "order_dependent": str(result.other_order is not None).lower(),
        "starts": "unknown" if unknown_reason else str(result.starts).lower(),
    }


def _info_labels(node: NodeInputs) -> dict[str, str]:
    inputs = node.require_validation()
    return {
        "kubelet": "unknown" if inputs.version_assumed else f"1.{inputs.minor_version}",
        "kernel": node.kernel_release or "",
        "configuration": "assumed" if inputs.config is None else "found",
    }
