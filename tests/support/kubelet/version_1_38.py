"""Helpers for the tests of kubelet 1.38."""

import json
from pathlib import Path
from typing import Any

import yaml

from tests.support.commands.program import memqos


DRIFT_GATE, POLICY_GATE = "MemoryManagerDriftTolerance", "NodeMemoryReservationPolicy"


def configure(path: Path, **fields: Any) -> Path:
    config = yaml.safe_load(path.read_text()) if path.exists() else {}
    header = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    path.write_text(json.dumps(header | config | fields))
    return path


def run(*arguments: str | Path) -> tuple[int, str]:
    """Return the exit status, and all output without line wrapping."""
    result = memqos(*arguments)
    return result.code, " ".join((result.out + result.err).split())
