"""What a node tells Prometheus about its Memory Manager."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.memory_manager import NodeResult, ValidationResult, Verdict
from memqos_cli.output.prometheus import gauge, render


if TYPE_CHECKING:
    from prometheus_client import Metric


def validation_metrics(
    inputs: NodeInputs,
    decision: ValidationResult | None,
    results: Mapping[str, NodeResult],
    *,
    before: ValidationResult | None = None,
) -> str:
    """Write the gauges of a node in the text exposition of Prometheus.

    Args:
        inputs: what the decision was made on.
        decision: kubelet's, None when it depends on something that was not seen.
        results: what `memqos.memory_manager.what_if` gives; empty for a log of kubelet.
        before: the decision before a re-baseline, whose drift is reported instead.
    """
    gauges = _decided(decision) if decision else []
    drifts = (before or decision or results["configured"]).drifts
    size = inputs.image.size_bytes if inputs.image else None
    node = results.get("configured")
    move = node.largest_move_bytes if node else None
    gauges += [
        gauge(
            "memqos_numa_node_memory_drift_bytes",
            "Current minus recorded memory of a NUMA node, whatever the verdict.",
            tuple(({"numa_node": str(drift.numa_node)}, drift.drift_bytes) for drift in drifts),
        ),
        gauge(
            "memqos_kernel_image_bytes",
            "Span of the running kernel's image.",
            () if size is None else (({}, size),),
        ),
        gauge(
            "memqos_checkpoint_decision",
            "What kubelet decides and why, as it is configured and with other drift tolerances.",
            tuple((_decision(option, result), 1) for option, result in results.items()),
        ),
        gauge(
            "memqos_node_info",
            "The node's kubelet and kernel, and whether a kubelet configuration was found.",
            ((_info(node, inputs), 1),) if node else (),
        ),
        gauge(
            "memqos_recorded_reboots",
            "Reboots in the record that memqos record-boot keeps.",
            (({}, node.reboots),) if node and node.reboots else (),
        ),
        gauge(
            "memqos_largest_reboot_move_bytes",
            "By how much one of them changed the memory of a NUMA node at most.",
            () if move is None else (({}, move),),
        ),
    ]
    return render(gauges)


def _decided(decision: ValidationResult) -> list[Metric]:
    tolerance = decision.tolerance
    return [
        gauge(
            "kubelet_memory_manager_drift_tolerance_bytes",
            "Tolerated drift of a NUMA node's memory; 0 is exact comparison.",
            () if tolerance is None else (({}, tolerance.bytes),),
        ),
        gauge(
            "kubelet_memory_manager_drift_bytes",
            "Absolute drift of a NUMA node's memory at the last start that succeeds.",
            tuple(
                ({"numa_node": str(node)}, size) for node, size in decision.drift_metric.items()
            ),
        ),
        gauge(
            "memqos_checkpoint_verdict",
            "What kubelet decides about its Memory Manager checkpoint: 1 for the verdict.",
            tuple(({"verdict": verdict}, int(verdict is decision.verdict)) for verdict in Verdict),
        ),
        gauge(
            "memqos_kubelet_starts",
            "Whether kubelet starts the next time, as far as memory decides it.",
            (({}, int(decision.starts)),),
        ),
    ]


def _decision(option: str, result: NodeResult) -> dict[str, str]:
    return {
        "drift_tolerance": option,
        "verdict": result.verdict or "unknown",
        "reason": result.reason,
        "order_dependent": str(result.order_dependent).lower(),
        "starts": "unknown" if result.starts is None else str(result.starts).lower(),
    }


def _info(result: NodeResult, inputs: NodeInputs) -> dict[str, str]:
    is_assumed = inputs.validation is None or inputs.validation.version_assumed
    return {
        "kubelet": "unknown" if is_assumed else f"1.{result.kubelet_version}",
        "kernel": result.kernel_release or "",
        "configuration": "assumed" if result.assumed else "found",
    }
