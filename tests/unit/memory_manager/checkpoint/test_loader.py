"""Tests for loading and decoding checkpoints."""

import json
from typing import Any

import pytest

from memqos.memory_manager.checkpoint.checksum import STRUCT_NAME_V1, content_checksums
from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v2, encode_v3
from memqos.memory_manager.checkpoint.loader import (
    ChecksumStatus,
    Format,
    LoadedCheckpoint,
    LoadFailure,
    LoadFailureKind,
    load,
)
from memqos.memory_manager.state import Block, CheckpointContent, MemoryTable, NUMANodeState
from tests.support.inputs.vectors import Case, checksum_bytes, fnv1a, named


MINORS = {"1.37+": (37, 38, 99), "1.36": (36,), "<=1.35": (21, 35)}

WITHOUT_PODS = CheckpointContent(
    policy_name="Static",
    machine_state={0: NUMANodeState(0, {"memory": MemoryTable(10, 2, 8, 0, 8)}, (0,))},
    entries={},
    pod_entries={},
)
WITH_POD = CheckpointContent(
    policy_name="Static",
    machine_state=WITHOUT_PODS.machine_state,
    entries={"p": {"c": (Block((0,), "memory", 1),)}},
    pod_entries={"p": (Block((0,), "memory", 1),)},
)


def accepted(text: str, minor: int = 38) -> LoadedCheckpoint:
    """Load a checkpoint and assert that it is accepted."""
    result = load(text.encode(), minor_version=minor, pod_level_gate=True)
    assert isinstance(result, LoadedCheckpoint), result
    return result


def rejected(text: str | bytes, minor: int = 38) -> LoadFailure:
    """Load a checkpoint and assert that it is rejected."""
    data = text.encode() if isinstance(text, str) else text
    result = load(data, minor_version=minor)
    assert isinstance(result, LoadFailure), result
    return result


def v3(data: str, **extra: Any) -> str:
    """Build a v3 checkpoint with the given `data` field."""
    checksum = fnv1a(b"(string)" + data.encode())
    return json.dumps({"data": data, "dataChecksum": checksum} | extra)


@pytest.mark.parametrize("version", MINORS)
@pytest.mark.parametrize("case", named("checksum"))
def test_each_version_loads_the_vector_as_kubelet_does(case: Case, version: str) -> None:
    expected = case["loaders"][version]
    for minor in MINORS[version]:
        result = load(checksum_bytes(case), minor_version=minor, pod_level_gate=True)
        if isinstance(result, LoadedCheckpoint):
            actual: tuple[object, ...] = (
                True,
                str(result.format),
                result.content.policy_name,
                None,
            )
        else:
            actual = (False, None, None, str(result.kind))

        assert actual == (
            expected["ok"],
            expected["format"],
            expected["policy_name"],
            expected["error_kind"],
        )


def test_pod_entries_are_kept_by_v2_and_v3_only() -> None:
    """1.36 reads a v3 file through its v1 copy and loses the pod entries."""
    assert accepted(encode_v3(WITH_POD)).content.pod_entries == WITH_POD.pod_entries
    assert accepted(encode_v2(WITH_POD), 36).content.pod_entries == WITH_POD.pod_entries
    assert not accepted(encode_v3(WITH_POD), 36).content.pod_entries


def test_encoded_checkpoint_has_a_valid_checksum() -> None:
    for encode in (encode_v1, encode_v2, encode_v3):
        assert accepted(encode(WITH_POD)).checksum_status is ChecksumStatus.VALID


def test_1_36_without_the_gate_rejects_v2_and_accepts_the_v1_type_name() -> None:
    """Verified against kubelet 1.36.3."""
    checksum = content_checksums(WITHOUT_PODS, STRUCT_NAME_V1).v1
    named_v1 = json.dumps(json.loads(encode_v1(WITHOUT_PODS)) | {"checksum": checksum})
    assert isinstance(load(encode_v2(WITHOUT_PODS).encode(), minor_version=36), LoadFailure)
    assert isinstance(load(named_v1.encode(), minor_version=36), LoadedCheckpoint)
    with_gate = load(named_v1.encode(), minor_version=36, pod_level_gate=True)
    assert isinstance(with_gate, LoadFailure)


def test_v1_fallback_drops_pod_entries_in_1_37_but_not_1_36() -> None:
    document = json.loads(encode_v2(WITH_POD))
    document["checksum"] = 0

    dropped, kept = (accepted(json.dumps(document), version) for version in (37, 36))

    assert (dropped.format, dropped.dropped_pod_entries) == (Format.V1, True)
    assert dropped.content.pod_entries == {}
    assert (kept.format, kept.dropped_pod_entries) == (Format.V1, False)
    assert kept.content == WITH_POD


@pytest.mark.parametrize(
    ("change", "status"),
    [
        ({"checksum": 0}, ChecksumStatus.ZERO),
        ({"checksum": None}, ChecksumStatus.ABSENT),
    ],
)
def test_zero_or_missing_checksum_is_accepted_since_1_36(
    change: dict[str, Any], status: ChecksumStatus
) -> None:
    text = json.dumps(json.loads(encode_v1(WITHOUT_PODS)) | change)

    assert accepted(text, 36).checksum_status is status
    assert accepted(text, 37).checksum_status is status
    assert rejected(text, 35).kind is LoadFailureKind.CORRUPTED


def test_checksum_with_the_v1_type_name_is_rejected_with_a_hint() -> None:
    text = (
        '{"policyName":"static","machineState":{},"entries":{},"checksum":%d}'  # v1-entries-empty
    )

    hint = rejected(text % 366612212).hint or ""
    assert hint.startswith("a 1.36 kubelet calculated this checksum")
    assert hint.endswith("other versions reject it")
    assert rejected(text % 366612213).hint is None


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        (b"", LoadFailureKind.JSON_SYNTAX),
        (b"[]", LoadFailureKind.JSON_TYPE),
        (b'"text"', LoadFailureKind.JSON_TYPE),
        (b"7", LoadFailureKind.JSON_TYPE),
        (b'{"checksum":1}', LoadFailureKind.CORRUPTED),
        (b'{"checksum":1.0}', LoadFailureKind.JSON_TYPE),
        (b'{"checksum":1e3}', LoadFailureKind.JSON_TYPE),
        (b'{"checksum":-0}', LoadFailureKind.JSON_TYPE),
        (b'{"checksum":18446744073709551615}', LoadFailureKind.CORRUPTED),
        (b'{"checksum":18446744073709551616}', LoadFailureKind.JSON_TYPE),
        (b'{"checksum":true}', LoadFailureKind.JSON_TYPE),
        (b'{"policyName":{}}', LoadFailureKind.JSON_TYPE),
        (b'{"machineState":[]}', LoadFailureKind.JSON_TYPE),
        (b'{"machineState":{"0":7}}', LoadFailureKind.JSON_TYPE),
        (b'{"machineState":{"0":{"cells":"0"}}}', LoadFailureKind.JSON_TYPE),
        (b'{"machineState":{"0":{"memoryMap":[]}}}', LoadFailureKind.JSON_TYPE),
        (b'{"machineState":{"0":{"memoryMap":{"memory":1}}}}', LoadFailureKind.JSON_TYPE),
        (b'{"entries":[]}', LoadFailureKind.JSON_TYPE),
        (b'{"entries":{"p":[]}}', LoadFailureKind.JSON_TYPE),
        (b'{"entries":{"p":{"c":{}}}}', LoadFailureKind.JSON_TYPE),
        (b'{"entries":{"p":{"c":[7]}}}', LoadFailureKind.JSON_TYPE),
        (b'{"entries":{"p":{"c":[{"numaAffinity":{}}]}}}', LoadFailureKind.JSON_TYPE),
        # Go keeps decoding after a type error, so it sees `data` and does not fall back to v1.
        (b'{"policyName":7,"data":"x"}', LoadFailureKind.V3_BAD_OUTER),
        (b'{"dataChecksum":7,"machineState":[]}', LoadFailureKind.V3_BAD_OUTER),
        (b'{"data":7,"dataChecksum":7}', LoadFailureKind.V3_BAD_OUTER),
        (b'{"data":"x","dataChecksum":7}', LoadFailureKind.V3_BAD_DATA),
        (b'{"dataChecksum":7}', LoadFailureKind.V3_BAD_DATA),
        (b'{"data":"{}","dataChecksum":7}', LoadFailureKind.V3_CORRUPTED),
        (b'{"data":"{}"}', LoadFailureKind.V3_CORRUPTED),
        (v3('{"policyName":7}').encode(), LoadFailureKind.V3_BAD_DATA),
        (v3("[]").encode(), LoadFailureKind.V3_BAD_DATA),
        (v3('{"podEntries":{"p":7}}').encode(), LoadFailureKind.V3_BAD_DATA),
        (v3('{"podEntries":[]}').encode(), LoadFailureKind.V3_BAD_DATA),
    ],
)
def test_invalid_checkpoint_reports_its_failure_kind_on_one_line(
    text: bytes, kind: LoadFailureKind
) -> None:
    failure = rejected(text)

    assert failure.kind is kind
    assert failure.message
    assert "\n" not in failure.message


BLOCK = '{"entries":{"p":{"c":[{},{%s}]}}}'
TABLE = '{"machineState":{"0":{"memoryMap":{"memory":{%s}}}}}'


@pytest.mark.parametrize(
    ("text", "path", "actual", "expected"),
    [
        ('{"machineState":[]}', "$.machineState", "an array", "an object"),
        (
            TABLE % '"free":-1',
            "$.machineState.0.memoryMap.memory.free",
            "the number -1",
            "unsigned",
        ),
        ('{"entries":7}', "$.entries", "the number 7", "an object"),
        ('{"entries":{"p":"x"}}', "$.entries.p", "a string", "an object"),
        ('{"entries":{"p":{"c":{}}}}', "$.entries.p.c", "an object", "an array"),
        ('{"entries":{"p":{"c":[{},7]}}}', "$.entries.p.c[1]", "the number 7", "an object"),
        (
            BLOCK % '"numaAffinity":[0,"1"]',
            "$.entries.p.c[1].numaAffinity[1]",
            "a string",
            "64-bit",
        ),
        (BLOCK % '"type":7', "$.entries.p.c[1].type", "the number 7", "a string"),
        (BLOCK % '"size":-1', "$.entries.p.c[1].size", "the number -1", "unsigned 64-bit"),
        (v3('{"podEntries":[]}'), "$.data: $.podEntries", "an array", "an object"),
        (v3('{"podEntries":{"p":7}}'), "$.data: $.podEntries.p", "the number 7", "an object"),
        (
            v3('{"podEntries":{"p":{"memoryBlocks":7}}}'),
            "$.data: $.podEntries.p.memoryBlocks",
            "the number 7",
            "an array",
        ),
    ],
)
def test_type_error_reports_path_and_both_types(
    text: str, path: str, actual: str, expected: str
) -> None:
    message = rejected(text).message
    assert message.startswith(f"{path}: expected ")
    assert message.endswith(f", got {actual}")
    assert expected in message


def test_corruption_reports_format_policy_and_checksums() -> None:
    for text, format_ in ((encode_v1(WITHOUT_PODS), Format.V1), (encode_v2(WITH_POD), Format.V2)):
        document = json.loads(text)
        failure = rejected(json.dumps(document | {"checksum": 1}))
        assert failure.message.startswith("the checksum is 1, but the content hashes to ")
        assert (failure.format, failure.policy_name) == (format_, "Static")
        assert failure.checksum_status is ChecksumStatus.INVALID
    failure = rejected(json.dumps({"data": "{}", "dataChecksum": 1}))
    assert failure.message == f"dataChecksum is 1, but the data hashes to {fnv1a(b'(string){}')}"
    assert (failure.format, failure.checksum_status) == (Format.V3, ChecksumStatus.INVALID)


def test_syntax_error_reports_its_line() -> None:
    assert rejected('{"checksum":1,\n').message == "line 2: unexpected end of JSON input"


@pytest.mark.parametrize("text", ["{}", "null", " null\n", '{"checksum":null}'])
def test_empty_document_loads_as_v1_since_1_36(text: str) -> None:
    result = accepted(text)

    assert (result.format, result.content.policy_name) == (Format.V1, "")
    assert rejected(text, 35).kind is LoadFailureKind.CORRUPTED


def test_v3_data_is_hashed_without_normalization() -> None:
    data = ' {"machineState" : {}, "policyName":"\\u0053tatic", "extra": [1.5]}\n'

    assert accepted(v3(data)).content.policy_name == "Static"
    assert accepted(v3(data, policyName="other", checksum=9)).content.policy_name == "Static"
    escaped = v3(data).replace("machineState", "\\u006dachineState")
    assert accepted(escaped).content.policy_name == "Static"


def test_v2_with_empty_memory_blocks_does_not_pass_its_own_check() -> None:
    """Kubelet omits an empty block list from a v2 file but hashes it."""
    content = CheckpointContent(
        policy_name="Static", machine_state={}, entries={}, pod_entries={"p": ()}
    )

    assert rejected(encode_v2(content)).kind is LoadFailureKind.CORRUPTED


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            '{"machineState":{"0":null,"+1":null,"-0":null,"007":null}}',
            {0: None, 1: None, 7: None},
        ),
        ('{"machineState":{"0":null},"MACHINESTATE":{"1":null}}', {0: None, 1: None}),
        ('{"machineState":{"0":null},"machineState":null}', None),
        ('{"machineState":null,"machineState":{"1":null}}', {1: None}),
        (
            '{"machineState":{"0":{"cells":[1],"numberOfAssignments":2},"0":{"cells":[3]}}}',
            {0: NUMANodeState(0, None, (3,))},
        ),
        (
            '{"machineState":{"0":{"cells":[1,2],"cells":[null,5]}}}',
            {0: NUMANodeState(0, None, (1, 5))},
        ),
        ('{"machineState":{"0":{"cells":[1,2],"cells":[]}}}', {0: NUMANodeState(0, None, ())}),
        ('{"machineState":{"0":{"cells":[1,2],"cells":null}}}', {0: NUMANodeState(0, None, None)}),
        ('{"machineState":{"0":{"cells":[null,-0]}}}', {0: NUMANodeState(0, None, (0, 0))}),
        ('{"machineState":{"0":{"numberOfAssignments":-3}}}', {0: NUMANodeState(-3, None, None)}),
        (
            '{"machineState":{"0":{"numberOfAssignments":3,"numberOfAssignments":null}}}',
            {0: NUMANodeState(3, None, None)},
        ),
        (
            '{"machineState":{"0":{"memoryMap":{"a":null},"memoryMap":{"b":{"total":1}}}}}',
            {0: NUMANodeState(0, {"a": None, "b": MemoryTable(1)}, None)},
        ),
        (
            '{"machineState":{"0":{"memoryMap":{"a":{"total":1,"free":2},"a":{"free":3}}}}}',
            {0: NUMANodeState(0, {"a": MemoryTable(free=3)}, None)},
        ),
        (
            '{"machineState":{"0":{"memoryMap":{"a":{"TOTAL":1,"\u017fystemre\u017ferved":2,"nodes":3}}}}}',
            {0: NUMANodeState(0, {"a": MemoryTable(1, 2)}, None)},
        ),
        # Old releases called cells `nodes`.
        ('{"machineState":{"0":{"nodes":[0]}}}', {0: NUMANodeState(0, None, None)}),
    ],
)
def test_machine_state_decodes_as_in_go(
    text: str, expected: dict[int, NUMANodeState | None] | None
) -> None:
    assert accepted(text).content.machine_state == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{}", {}),
        ('{"entries":null}', None),
        ('{"entries":{"p":null}}', {"p": None}),
        ('{"entries":{"p":{}}}', {"p": {}}),
        ('{"entries":{"p":{"c":null}}}', {"p": {"c": None}}),
        ('{"entries":{"p":{"c":[null,{}]}}}', {"p": {"c": (Block(), Block())}}),
        ('{"entries":{"p":{"c":[]}},"entries":{"q":null}}', {"p": {"c": ()}, "q": None}),
        ('{"entries":{"p":{"c":[]},"p":{"d":[]}}}', {"p": {"d": ()}}),
        (
            '{"entries":{"p":{"c":[{"numaAffinity":[1,2],"numaAffinity":[null]}]}}}',
            {"p": {"c": (Block((1,)),)}},
        ),
        (
            '{"entries":{"p":{"c":[{"type":"a","type":null,"size":1,"size":18446744073709551615}]}}}',
            {"p": {"c": (Block(None, "a", 2**64 - 1),)}},
        ),
        ('{"entries":{"P":null,"p":null}}', {"P": None, "p": None}),
    ],
)
def test_entries_decode_as_in_go(text: str, expected: object) -> None:
    assert accepted(text).content.entries == expected


def test_repeated_array_keeps_fields_that_the_later_one_omits() -> None:
    data = (
        '{"podEntries":{"p":{"memoryBlocks":[{"type":"memory","size":5},{}],'
        '"memoryBlocks":[{"size":7}]},"q":{},"r":null}}'
    )

    assert accepted(v3(data)).content.pod_entries == {
        "p": (Block(None, "memory", 7),),
        "q": None,
        "r": None,
    }


def test_block_count_includes_pod_blocks_and_skips_nil() -> None:
    content = CheckpointContent(
        entries={"p": {"c": (Block(), Block()), "d": None}, "q": None},
        pod_entries={"p": (Block(),), "q": None},
    )

    assert content.block_count == 3
    assert CheckpointContent().block_count == 0
