"""Tests for the pods that the Memory Manager rejects because their shared pool is empty."""

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


CASE = CASES / "plan-cgroups" / "pod-level-memory-leaves-no-shared-pool"
SHIPPER = "  - {name: shipper, image: shipper}"
SIDECAR = "{name: shipper, image: shipper, restartPolicy: Always}"
WHOLE_POD = "{limits: {cpu: 1, memory: 6Gi}}"


def is_rejected(directory, *replacements):
    pod, config = directory / "pod.yaml", directory / "kubelet.yaml"
    for file in (pod, config):
        text = (CASE / file.name).read_text()
        for old, new in replacements:
            text = text.replace(old, new)
        file.write_text(text)
    result = memqos("plan-cgroups", pod, "--kubelet-config", config, "-ojson")
    has_error = any(item["code"] == "empty-shared-pool" for item in result.json["findings"])
    assert result.code == int(has_error)
    return has_error


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("single-numa-node", "best-effort", True),
        (SHIPPER, f"  initContainers: [{SIDECAR}]", True),
        (SHIPPER, "  - {name: shipper, image: a, resources: {limits: {cpu: 1}}}", True),
        ("  - {name: shipper", "  initContainers:\n  - {name: shipper", False),
        ("  - {name: shipper", "  ephemeralContainers:\n  - {name: shipper", False),
        (SHIPPER, "", False),
        ("cpu: 2, memory: 6Gi", "cpu: 2, memory: 5Gi", False),
        ("requests: {cpu: 2", "requests: {cpu: 1", False),
        ("limits: {cpu: 3", "limits: {cpu: 4", False),
        ("single-numa-node", "none", False),
        ("Managers: true", "Managers: false", False),
        ("Static", "None", False),
    ],
)
def test_pod_is_rejected_only_if_a_container_needs_an_empty_pool(old, new, expected, tmp_path):
    assert is_rejected(tmp_path, (old, new)) is expected


def test_sidecar_can_take_the_memory_of_a_later_init_container(tmp_path):
    sidecar = f"{{name: proxy, image: a, restartPolicy: Always, resources: {WHOLE_POD}}}"
    init = f"  initContainers: [{sidecar}, {{name: setup, image: a}}]"

    assert is_rejected(tmp_path, (SHIPPER, init), ("cpu: 2, memory: 6Gi", "cpu: 1"))
