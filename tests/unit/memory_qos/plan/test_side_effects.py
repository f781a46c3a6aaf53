"""Tests for the side effects of advised manifest edits."""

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
    monkeypatch.setattr("memqos.memory_qos.plan.pod_checks._ADVISED_RATIO", 2)
    assert side_effects() == ()
