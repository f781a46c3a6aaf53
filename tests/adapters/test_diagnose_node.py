"""Tests of the public `diagnose_node`."""

import json
from typing import Any

import pytest

from memqos import MissingInput, parse_manifests
from memqos.adapters import diagnose_node
from tests.support.docs.examples import EXAMPLES


NODE = EXAMPLES / "worker-1"
SNAPSHOT = NODE / "before.tar.gz"


def test_snapshot_without_a_log_skips_that_check() -> None:
    report = diagnose_node(SNAPSHOT).report

    assert MissingInput.KERNEL_LOG in {item.needs for item in report.skipped}
    assert report.is_conclusive


def test_empty_log_is_not_taken_for_a_missing_one() -> None:
    assert not diagnose_node(SNAPSHOT, kernel_log="").report.is_conclusive


def test_node_with_a_log_device_has_its_own_log_read(monkeypatch: pytest.MonkeyPatch) -> None:
    log = (EXAMPLES / "dmesg.txt").read_text()
    monkeypatch.setattr("memqos.adapters.doctor.has_kernel_log", lambda _host: True)
    monkeypatch.setattr("memqos.adapters.doctor.read_kernel_log", lambda _host: log)

    findings = diagnose_node(SNAPSHOT).report.findings

    assert any(item.location and item.location.file.endswith("kmsg") for item in findings)


@pytest.mark.parametrize("use_ignores", [True, False])
def test_annotation_is_honored_unless_told_not_to(use_ignores: bool) -> None:
    pods = json.loads((NODE / "pods.json").read_text())
    for pod in pods["items"]:
        pod["metadata"]["annotations"]["memqos/ignore"] = "min-equals-max: accepted"

    report = diagnose_node(SNAPSHOT, pods=parse_manifests(pods), use_ignores=use_ignores).report

    assert any("min-equals-max" in item.codes for item in report.findings) is not use_ignores


@pytest.mark.parametrize("name", ["pods", "kernel_log", "kubelet_version", "use_ignores"])
def test_path_instead_of_a_value_is_refused(name: str) -> None:
    arguments: dict[str, Any] = {name: EXAMPLES / "dmesg.txt"}
    with pytest.raises(TypeError, match=name):
        diagnose_node(SNAPSHOT, **arguments)
