"""Tests for the side effects of advised manifest edits."""

import re

import pytest

from memqos import plan_cgroups


POD = """
apiVersion: v1
kind: Pod
metadata: {name: db}
spec:
  containers:
    - {name: app, resources: {limits: {cpu: 1, memory: 1Gi}}}
"""
CONFIG = {"memoryReservationPolicy": "TieredReservation"}


def test_finding_with_an_invalid_edit_loses_only_its_side_effects(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def side_effects() -> tuple[str, ...]:
        report = plan_cgroups(CONFIG, pods=POD, kubelet_version="1.37").report
        (finding,) = report.failures(["min-equals-max"])
        assert finding.advice.edits
        return finding.advice.side_effects

    assert side_effects()
    # The edit now sets a request above the limit.
    monkeypatch.setattr("memqos.memory_qos.plan.sizes.min_advice.ADVISED_RATIO", 2)
    assert side_effects() == ()


def test_node_finding_that_the_edit_extends_to_the_pod_is_not_called_new() -> None:
    """On 1.36, a pod that becomes Burstable loses its protection, as the others already have."""
    config = {**CONFIG, "featureGates": {"MemoryQoS": True}}
    burstable = POD.replace("db", "web").replace("limits", "requests")

    report = plan_cgroups(config, pods=f"{POD}---{burstable}", kubelet_version="1.36").report

    (finding,) = (item for item in report.findings if item.code == "min-equals-max")
    assert "burstable-protection-void" in {item.code for item in report.findings}
    assert re.findall(r"\[(.+?)\]", finding.advice.side_effects[-1]) == [
        "burstable-protection-void"
    ]
