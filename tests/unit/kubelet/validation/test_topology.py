"""Tests for the Topology Manager's settings. The source is NewPolicyOptions in kubelet."""

from typing import Any

import pytest

from memqos.kubelet.validation import validate_config
from memqos.kubelet.validation.topology import numa_limit_error, topology_errors
from tests.support.kubelet.rejections import config_of, corrections
from tests.support.memory_qos.plans import ALIGNED


POLICY, OPTIONS = "topologyManagerPolicy", "topologyManagerPolicyOptions"
ALPHA_GATE = "TopologyManagerPolicyAlphaOptions"
GATE_OFF = {"featureGates": {"TopologyManagerPolicyOptions": False}}
CLOSEST = {"prefer-closest-numa-nodes": "true"}
STRATEGY = {"numa-allocation-strategy": "most-allocated"}
LIMIT = "max-allowable-numa-nodes"


@pytest.mark.parametrize(
    ("settings", "minor_version", "corrected"),
    [
        ({POLICY: "SingleNUMANode"}, 37, {POLICY: "single-numa-node"}),
        ({POLICY: "xyz"}, 37, {}),
        (GATE_OFF, 31, None),
        (
            GATE_OFF | {OPTIONS: CLOSEST},
            31,
            {"featureGates": {"TopologyManagerPolicyOptions": True}},
        ),
        ({OPTIONS: CLOSEST | {"xyz": "1"}}, 38, {}),
        ({OPTIONS: {LIMIT: "16"}}, 30, {OPTIONS: None}),
        ({OPTIONS: STRATEGY}, 38, None),
        ({OPTIONS: {"numa-allocation-strategy": "most"}}, 38, {}),
        ({OPTIONS: {"numa-score-weights": "cpu=1,"}}, 38, None),
        ({OPTIONS: {"numa-score-weights": "cpu=1,gpu=1"}}, 38, {}),
    ],
)
def test_only_an_invalid_policy_or_option_is_corrected(
    settings: Any, minor_version: int, corrected: Any
) -> None:
    errors = topology_errors(config_of(ALIGNED | settings), [ALPHA_GATE], minor_version)

    assert corrections(errors) == ([] if corrected is None else [corrected])


@pytest.mark.parametrize(
    ("options", "status"), [(STRATEGY, "UNKNOWN"), (STRATEGY | {"xyz": "1"}, "FAIL")]
)
def test_partial_configuration_is_unchecked_if_it_lacks_only_the_alpha_gate(
    options: Any, status: str
) -> None:
    config = config_of(ALIGNED | {OPTIONS: options}, is_partial=True)

    assert validate_config(config, 38).status() == status


@pytest.mark.parametrize(
    ("limit", "minor_version", "code"),
    [("16", 30, "numa-node-limit"), ("16", 31, None), ("many", 31, "manager-policy-invalid")],
)
def test_nine_numa_nodes_need_an_integer_limit_and_kubelet_1_31(
    limit: str, minor_version: int, code: str | None
) -> None:
    error = numa_limit_error(config_of(ALIGNED | {OPTIONS: {LIMIT: limit}}), minor_version, 9)

    assert (error.code if error else None) == code
