"""The vectors whose rules stand in one function each."""

from __future__ import annotations

import pytest

from memqos.kubelet.config import parse_kubelet_config
from memqos.memory_manager import Machine, NUMANode
from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v2, encode_v3
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, load
from memqos.memory_manager.config import (
    DRIFT_TOLERANCE,
    Tolerance,
    ToleranceSource,
    resolve_tolerance,
    settings_from_config,
)
from memqos.memory_manager.reasons import ConfigRejection, Reason
from tests.support.vectors import Case, checksum_bytes, vectors


@pytest.mark.parametrize("case", vectors("quantity"), ids=lambda case: repr(case["text"]))
def test_tolerance(case: Case) -> None:
    """Each spelling gives its bytes, or is refused: as malformed, or as negative."""
    result = resolve_tolerance({DRIFT_TOLERANCE: case["text"]}, gate=True, image=None)

    if case["accepted_as_tolerance"]:
        assert result == Tolerance(case["bytes"], ToleranceSource.EXPLICIT)
    else:
        assert isinstance(result, ConfigRejection)
        negative = case["ok"] and case["sign"] < 0
        assert result.reason is (Reason.OPTION_NEGATIVE if negative else Reason.OPTION_BAD_VALUE)


WRITTEN = [
    case
    for case in vectors("checksum")
    if case["name"].endswith("-v3")
    or ("kubelet_file_text" in case and case["loaders"]["1.37+"]["format"] == case["format"])
]


@pytest.mark.parametrize("case", WRITTEN, ids=lambda case: str(case["name"]))
def test_file(case: Case) -> None:
    """The content of each file is written as kubelet writes it, byte for byte."""
    loaded = load(checksum_bytes(case), minor_version=38)
    assert isinstance(loaded, LoadedCheckpoint)
    encode = {"v1": encode_v1, "v2": encode_v2, "v3": encode_v3}[case["format"]]

    expected = case["checkpoint_json_text" if case["format"] == "v3" else "kubelet_file_text"]
    assert encode(loaded.content) == expected


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({"reservedMemory": [{"numaNode": 0, "limits": {"memory": "512Mi"}}]}, '"536870920"'),
        ({"kubeReserved": {"memory": "1MB"}}, "1MB"),
        ({"evictionHard": {"memory.available": "101%"}}, "101%"),
    ],
)
def test_reservations(config: dict[str, object], words: str) -> None:
    """5% of 10Gi in single precision is 8 bytes more than the exact value; nonsense is refused."""
    machine = Machine((NUMANode(0, 10 << 30, ()),), 10 << 30)
    eviction = {"evictionHard": {"memory.available": "5%"}, "memoryManagerPolicy": "Static"}

    found = settings_from_config(
        parse_kubelet_config(eviction | config), machine, minor_version=38
    )

    refusal = found.config_rejection or found.system_reserved
    assert isinstance(refusal, ConfigRejection)
    assert words in refusal.message
