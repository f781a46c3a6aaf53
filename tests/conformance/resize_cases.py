"""Record the cgroup values that kubelet writes during an in-place resize (`make conformance`).

The oracle runs kubelet's computePodResizeAction and doPodResizeAction. test_resize.py compares
plans and audits with the recording.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from memqos.base.versions import VERIFIED_KUBELETS
from tests.conformance.compare import Oracle


RECORDS = Path(__file__).parents[1] / "data" / "conformance" / "resize"
MINORS = tuple(minor for minor in VERIFIED_KUBELETS if minor >= 37)  # older Go APIs differ

_GATE = {"featureGates": {"NodeMemoryReservationPolicy": True}}
_CONFIGS: dict[str, dict[str, Any]] = {
    "gate-off": {"featureGates": {"MemoryQoS": False}},
    "defaults": {},
    "throttling": {"memoryThrottlingFactor": 0.8},
    "tiered": {"memoryReservationPolicy": "TieredReservation"},
    "both": {"memoryThrottlingFactor": 0.9, "memoryReservationPolicy": "TieredReservation"},
}
_CONFIGS_SINCE_1_38 = {
    "hard": {**_GATE, "memoryReservationPolicy": "Hard"},
    "soft": {**_GATE, "memoryReservationPolicy": "Soft"},
}


def configs(minor: int) -> dict[str, dict[str, Any]]:
    """Return the kubelet configurations to test, by name."""
    return _CONFIGS | (_CONFIGS_SINCE_1_38 if minor >= 38 else {})


def _pod(request: str, limit: str, cpu: str = "1") -> dict[str, Any]:
    resources = {
        "requests": {"cpu": cpu, "memory": request},
        "limits": {"cpu": cpu, "memory": limit},
    }
    return {
        "kind": "Pod",
        "metadata": {"name": "web", "namespace": "default", "uid": "a"},
        "spec": {"containers": [{"name": "app", "resources": resources}]},
    }


PODS = {"Burstable": _pod("1Gi", "3Gi"), "Guaranteed": _pod("1Gi", "1Gi")}
_RESIZED = {
    ("Burstable", "memory-request"): _pod("2Gi", "3Gi"),
    ("Burstable", "memory-limit"): _pod("1Gi", "4Gi"),
    ("Burstable", "cpu"): _pod("1Gi", "3Gi", "2"),
    ("Guaranteed", "memory-limit"): _pod("2Gi", "2Gi"),
    ("Guaranteed", "cpu"): _pod("1Gi", "1Gi", "2"),
}


def record(minor: int) -> None:
    """Resize each pod under each configuration, and save the values that kubelet writes."""
    oracle = Oracle(minor)
    header = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    lines = []
    for name, config in configs(minor).items():
        for (qos, resize), resized in _RESIZED.items():
            query = {
                "kind": "resize",
                "files": {"kubelet.json": json.dumps(header | config)},
                "args": ["--config=FOLDER/kubelet.json"],
                "capacity": 8 << 30,
                "pods": [PODS[qos], resized],
            }
            response = oracle.ask(query)
            assert "error" not in response, response
            case = {"config": name, "qos": qos, "resize": resize, **response["cgroups"]}
            lines.append(f"{json.dumps(case)}\n")
    oracle.process.kill()
    RECORDS.mkdir(exist_ok=True)
    (RECORDS / f"1.{minor}.jsonl").write_text("".join(lines), encoding="utf-8")


if __name__ == "__main__":
    for minor_version in MINORS:
        record(minor_version)
