"""Render a node's Memory Manager state as Prometheus metrics."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.memory_manager import ValidationResult, Verdict
from memqos_cli.output.prometheus import gauge, render


if TYPE_CHECKING:
    from prometheus_client import Metric

    from memqos.memory_manager.fleet.results import NodeResult


def validation_metrics(
    inputs: NodeInputs,
    decision: ValidationResult | None,
    results: Mapping[str, NodeResult],
    *,
    before: ValidationResult | None = None,
) -> str:
    """Format a node's gauges in the Prometheus text format.

    Args:
        inputs: The node's files.
        decision: The validation result, or None if a required input is missing.
        results: The output of `what_if`; empty for a kubelet log.
        before: The validation result from before a re-baseline. If set,
            memqos_numa_node_memory_drift_bytes is taken from this result instead of `decision`.
    """
    gauges = _verdict_gauges(decision) if decision else []
    drifts = (before or decision or results["configured"]).drifts
    size = inputs.image.size_bytes if inputs.image else None
    node = results.get("configured")
    move = node.largest_move_bytes if node else None
    skipped = node.skipped if node else ()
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
            ((_info_labels(node, inputs), 1),) if node else (),
        ),
        gauge(
            "memqos_recorded_reboots",
            "Number of reboots recorded by memqos record-boot.",
            (({}, node.reboots),) if node and node.reboots else (),
        ),
        gauge(
            "memqos_largest_reboot_move_bytes",
            "Largest change of a NUMA node's memory in any recorded reboot.",
            () if move is None else (({}, move),),
        ),
    ]
    return render(gauges)


def _verdict_gauges(decision: ValidationResult) -> list[Metric]:
    tolerance = decision.tolerance
    return [
        gauge(
            "kubelet_memory_manager_drift_tolerance_bytes",
            "Maximum tolerated drift per NUMA node. 0 requires an exact match.",
            () if tolerance is None else (({}, tolerance.bytes),),
        ),
        gauge(
            "kubelet_memory_manager_drift_bytes",
            "Absolute drift of a NUMA node's memory at kubelet's last successful start.",
            tuple(
                ({"numa_node": str(node)}, size) for node, size in decision.drift_metric.items()
            ),
        ),
        gauge(
            "memqos_checkpoint_verdict",
            "1 for the current Memory Manager checkpoint verdict, 0 for the others.",
            tuple(({"verdict": verdict}, int(verdict is decision.verdict)) for verdict in Verdict),
        ),
        gauge(
            "memqos_kubelet_starts",
            "Whether the startup checks pass for kubelet's next start.",
            (({}, int(decision.starts)),),
        ),
    ]


def _decision_labels(option: str, result: NodeResult) -> dict[str, str]:
    return {
        "drift_tolerance": option,
        "verdict": result.verdict or "unknown",
        "reason": result.reason,
        "order_dependent": str(result.order_dependent).lower(),
        "starts": "unknown" if result.starts is None else str(result.starts).lower(),
    }


def _info_labels(result: NodeResult, inputs: NodeInputs) -> dict[str, str]:
    is_assumed = inputs.validation is None or inputs.validation.version_assumed
    return {
        "kubelet": "unknown" if is_assumed else f"1.{result.kubelet_version}",
        "kernel": result.kernel_release or "",
        "configuration": "assumed" if result.assumed else "found",
    }
