"""Tests for encoding checkpoints."""

from __future__ import annotations

import pytest

from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v2, encode_v3
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, load
from tests.support.inputs.vectors import Case, checksum_bytes, vectors


WRITTEN = [
    case
    for case in vectors("checksum")
    if case["name"].endswith("-v3")
    or ("kubelet_file_text" in case and case["loaders"]["1.37+"]["format"] == case["format"])
]


@pytest.mark.parametrize("case", WRITTEN, ids=lambda case: str(case["name"]))
def test_encoded_checkpoint_matches_kubelet_byte_for_byte(case: Case) -> None:
    loaded = load(checksum_bytes(case), minor_version=38)
    assert isinstance(loaded, LoadedCheckpoint)
    encode = {"v1": encode_v1, "v2": encode_v2, "v3": encode_v3}[case["format"]]

    expected = case["checkpoint_json_text" if case["format"] == "v3" else "kubelet_file_text"]
    assert encode(loaded.content) == expected
