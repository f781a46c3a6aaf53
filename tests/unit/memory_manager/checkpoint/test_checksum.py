"""Tests for the checkpoint checksum."""

import pytest

from memqos.formats.gojson import Object, parse
from memqos.memory_manager.checkpoint.checksum import (
    STRUCT_NAME_V1,
    content_checksums,
    data_checksum,
    dump,
    fnv1a_32,
)
from memqos.memory_manager.checkpoint.decoder import decode
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, load
from memqos.memory_manager.state import CheckpointContent
from tests.support.inputs.vectors import Case, checksum_bytes, named


@pytest.mark.parametrize("case", [p for p in named("checksum") if "dump" in p.values[0]])
def test_dump_and_checksum_match_kubelet(case: Case) -> None:

    content = decoded_content(case)

    text, checksums = dump(content), content_checksums(content)
    is_v2 = case["format"] == "v2"
    assert text.common + (text.v2_end if is_v2 else text.v1_end) == case["dump"]
    assert (checksums.v2 if is_v2 else checksums.v1) == case["checksum"]
    assert fnv1a_32(case["dump"].encode()) == case["checksum"]
    if "checksum_if_hashed_under_name_V1" in case:
        assert (
            content_checksums(content, STRUCT_NAME_V1).v1
            == case["checksum_if_hashed_under_name_V1"]
        )


def decoded_content(case: Case) -> CheckpointContent:
    """Decode a vector's checkpoint without verifying its checksum."""
    decoded = decode(parse(checksum_bytes(case)))
    assert decoded.type_error(("policyname", "machinestate", "entries", "podentries")) is None
    return decoded.content


@pytest.mark.parametrize("case", [p for p in named("checksum") if p.values[0]["format"] == "v3"])
def test_v3_data_and_compatibility_checksums_match_kubelet(case: Case) -> None:
    if case["checksum"] is None:
        assert not isinstance(load(checksum_bytes(case), minor_version=38), LoadedCheckpoint)
        return
    document = parse(checksum_bytes(case))
    assert isinstance(document, Object)
    members = dict(document)
    data = members.get("data", "")
    data = data if isinstance(data, str) else ""

    assert data_checksum(data) == case["checksum"]
    if case.get("embedded_v1_checksum") is not None:
        content = decoded_content(case)
        assert content_checksums(content).v1 == case["embedded_v1_checksum"]
