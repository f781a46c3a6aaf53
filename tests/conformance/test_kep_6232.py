"""Compare memqos with responses recorded from the unmerged implementation of KEP-6232."""

import json
from hashlib import sha256

import pytest

from memqos.base.versions import NEWEST_KUBELET
from memqos.core.iomem import parse_iomem
from memqos.memory_manager.remediation.rebaseline import rebaseline
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from tests.support.inputs.vectors import VECTORS_DIR, Case, machine_of


CASES = json.loads((VECTORS_DIR / "kep-6232-responses.json").read_bytes())["cases"]

#: The default hard eviction threshold, which the recorded reservation includes.
EVICTION_BYTES = 100 << 20


def node_of(query: Case) -> ValidationInput:
    """Return the node that the implementation was started on."""
    reservation = query["reservation"]
    system_bytes = int(reservation["memory"]) - EVICTION_BYTES
    return ValidationInput(
        machine=machine_of(query["nodes"]),
        checkpoint=query["checkpoint"].encode() if query["checkpoint"] else None,
        kernel_image=parse_iomem(query["iomem"]) if "iomem" in query else None,
        config={
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "featureGates": query["gates"],
            "memoryManagerPolicy": query["policy"],
            "memoryManagerPolicyOptions": query["options"],
            "reservedMemory": query["reserved"],
            "systemReserved": {**reservation, "memory": str(system_bytes)},
        },
        kubelet_version=NEWEST_KUBELET + 1,
    )


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_result_and_gauges_match_the_implementation(case: Case) -> None:
    response = case["response"]

    result = predict_startup(node_of(case["query"]))

    assert result.starts == response["starts"]
    if result.starts:
        drifts = {str(node): size for node, size in result.drift_metric.items()}
        assert drifts == response["drift_bytes"]
        assert result.tolerance is not None
        assert result.tolerance.bytes == response["tolerance_bytes"]


@pytest.mark.parametrize(
    "case",
    [case for case in CASES if "after_sha256" in case["response"]],
    ids=lambda case: case["name"],
)
def test_repaired_checkpoint_has_the_bytes_that_the_implementation_wrote(case: Case) -> None:
    repaired = rebaseline(node_of(case["query"])).checkpoint

    assert repaired is not None
    assert sha256(repaired).hexdigest() == case["response"]["after_sha256"]
