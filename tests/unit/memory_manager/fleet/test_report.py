"""Tests for the fleet drift report."""

from __future__ import annotations

from typing import Any

import pytest
from attrs import evolve

from memqos.errors import InputError
from memqos.memory_manager.fleet.report import DriftReport, report_drift
from memqos.memory_manager.fleet.results import NodeResult, parse_validation
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_manager.result import NodeDrift


MIB = 1 << 20
GRACE = 64 * MIB
BOUND = 108 * MIB


def result(name: str, *drifts: int, **changes: Any) -> NodeResult:
    """Build a tolerated result with one drift per NUMA node."""
    tolerated = NodeResult(
        name=name,
        verdict=Verdict.TOLERATED,
        starts=True,
        reason=Reason.DRIFT_WITHIN_TOLERANCE,
        message="",
        drifts=tuple(NodeDrift(node, drift) for node, drift in enumerate(drifts)),
        tolerance_bytes=BOUND,
        auto_tolerance_bytes=BOUND,
    )
    return evolve(tolerated, **changes)


def rejected(name: str, *drifts: int, **changes: Any) -> NodeResult:
    """Make a rejected result."""
    reason = Reason.DRIFT_EXCEEDS_TOLERANCE
    return result(name, *drifts, verdict=Verdict.REJECTED, starts=False, reason=reason, **changes)


def names(summary: DriftReport) -> list[str]:
    """Return the names of the nodes that need attention."""
    return [named.name for named in summary.attention]


@pytest.mark.parametrize(
    ("drift", "bucket"),
    [
        (1, 0),
        (-1, 0),
        (MIB - 1, 0),
        (MIB, 1),
        (-38559744, 36),  # 36.77 MiB
        (GRACE, 64),
        (1024 * MIB - 1, 1023),
        (1024 * MIB, 1024),
        (-(1 << 40), 1024),
    ],
)
def test_histogram_uses_1mi_buckets_up_to_1gi(drift: int, bucket: int) -> None:
    assert report_drift([result("a", drift)], attention=0).histogram == {bucket: 1}


@pytest.mark.parametrize(
    ("drift", "grace_used", "over_tolerance"),
    [(-44 * MIB, 0, 0), (44 * MIB + 1, 1, 0), (BOUND, GRACE, 0), (-BOUND - 1, None, 1)],
)
def test_drift_beyond_the_image_size_uses_the_safety_margin(
    drift: int, grace_used: int | None, over_tolerance: int
) -> None:
    summary = report_drift([result("a", drift)], attention=0)

    assert (summary.grace_used_bytes, summary.over_tolerance) == (grace_used, over_tolerance)


def test_recorded_reboots_count_toward_the_safety_margin() -> None:
    nodes = [
        result("a", 0, largest_move_bytes=50 * MIB),
        result("b", 0, largest_move_bytes=1 << 40),
    ]

    assert report_drift(nodes, attention=0).grace_used_bytes == 6 * MIB


def test_nodes_are_ranked_by_verdict_then_tolerance_used() -> None:
    summary = report_drift(
        [
            result("near", 54 * MIB),
            result("nearer", -81 * MIB),
            result("same-b", 9 * MIB),
            result("same-a", -9 * MIB),
            result("wide", 54 * MIB, auto_tolerance_bytes=540 * MIB),  # a tenth of its bound
            result("random", 0, order_dependent=True),
            result("quiet", 0),
            rejected("far", 216 * MIB),
            rejected("hugepages", 0),
        ],
        attention=20,
    )

    assert names(summary) == [
        "far",
        "hugepages",
        "random",
        "nearer",
        "near",
        "wide",
        "same-a",
        "same-b",
    ]


def test_unknown_tolerance_is_ranked_as_64mi() -> None:
    unknown = result("unknown", 48 * MIB, auto_tolerance_bytes=None)

    assert names(report_drift([result("known", 75 * MIB), unknown], attention=1)) == ["unknown"]


# --- from a document -----------------------------------------------------------------------------


def document(**changes: Any) -> dict[str, Any]:
    """Build a minimal CheckpointValidation document."""
    return {
        "apiVersion": "memqos/v1",
        "kind": "CheckpointValidation",
        "verdict": "tolerated",
        "reason": "drift-within-bound",
        "message": "kubelet starts",
        "toleranceBytes": 0,
        "kernelImageBytes": 46137344,
        "driftPerNode": {"10": 4096, "9": -8192},
        "orderDependent": False,
        "findings": [],
    } | changes


@pytest.mark.parametrize(
    ("wrong", "path"),
    [
        (None, "$: "),
        ([], "$: "),
        ({}, "$: "),
        (document(kind="DriftTolerance"), "$: "),
        (document(apiVersion="memqos/v2"), "$: "),
        (document(verdict="maybe"), "$.verdict"),
        (document(verdict=None), "$.verdict"),
        (document(reason="because"), "$.reason"),
        (document(message=None), "$.message"),
        (document(name=7), "$.name"),
        (document(toleranceBytes=-1), "$.toleranceBytes"),
        (document(toleranceBytes="0"), "$.toleranceBytes"),
        (document(kernelImageBytes=1.5), "$.kernelImageBytes"),
        (document(driftPerNode={"0": "1"}), "$.driftPerNode"),
        (document(driftPerNode={"0": 2**64}), "$.driftPerNode"),
        (document(driftPerNode={"a": 1}), "$.driftPerNode"),
        (document(driftPerNode={"\u0663": 1}), "$.driftPerNode"),
        (document(driftPerNode={"9" * 5000: 1}), "$.driftPerNode"),
        (document(driftPerNode=[]), "$.driftPerNode"),
        (document(orderDependent=1), "$.orderDependent"),
        (document(findings="no"), "$.findings"),
    ],
)
def test_invalid_document_is_rejected_with_its_path(wrong: object, path: str) -> None:
    with pytest.raises(InputError) as caught:
        parse_validation(wrong, "n")

    assert path in str(caught.value)
