"""Tests for the checkpoint that a re-baseline builds, and for its refusals."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from attrs import evolve
from hypothesis import example, given
from hypothesis import strategies as st

from memqos.base.distributions import TALOS
from memqos.kubelet.config import with_source
from memqos.memory_manager.checkpoint.checksum import (
    STRUCT_NAME_V1,
    content_checksums,
    data_checksum,
)
from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v2, encode_v3
from memqos.memory_manager.checkpoint.loader import Format
from memqos.memory_manager.policy.config import Tolerance, ToleranceSource
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_manager.remediation.rebaseline import _ENCODERS, StateChange, rebaseline
from memqos.memory_manager.remediation.remedy import Action
from memqos.memory_manager.reports.validation import validate_checkpoint
from memqos.memory_manager.startup.inputs import with_coverage
from memqos.memory_manager.state import CheckpointContent
from tests.support.inputs.vectors import content, v3_text
from tests.support.memory_manager.static_node import (
    GIB,
    MIB,
    checkpoint,
    machine,
    reserved_memory,
    static_node,
    vector_node,
)


DRIFTED = machine((-40 * MIB, 0))


@pytest.mark.parametrize(
    ("encode", "version"),
    [(encode_v1, 34), (encode_v1, 37), (encode_v2, 36), (encode_v3, 34), (encode_v3, 37)],
)
def test_sizes_change_but_the_format_and_the_assignments_stay(
    encode: Callable[[CheckpointContent], str], version: int
) -> None:
    document = checkpoint()
    document["podEntries"] = {"db": {"memoryBlocks": document["entries"]["db"]["main"]}}
    old = encode(content(document)).encode()
    gates = {"PodLevelResourceManagers": True} if encode is encode_v2 else {}
    sizes = {"total": 8 * GIB, "allocatable": 6 * GIB, "free": 5 * GIB}
    for name in sizes:
        document["machineState"]["0"]["memoryMap"]["memory"][name] -= 40 * MIB

    result = rebaseline(
        static_node(machine=DRIFTED, checkpoint=old, kubelet_version=version, feature_gates=gates)
    )

    assert result.checkpoint == encode(content(document)).encode()
    assert result.decision.verdict is Verdict.TOLERATED
    assert result.changes == tuple(
        StateChange(f"$.machineState.0.memoryMap.memory.{name}", size, size - 40 * MIB)
        for name, size in sizes.items()
    )


def test_newer_talos_image_does_not_choose_a_format_that_the_node_cannot_read() -> None:
    node = static_node(machine=DRIFTED, kubelet_version=35)
    assert node.config is not None
    draft = with_source(node.config, distribution=TALOS, minor_version=37)
    v1, v2 = (encode(content(checkpoint())).encode() for encode in (encode_v1, encode_v2))

    updated = rebaseline(evolve(node, config=draft, checkpoint=v1)).checkpoint

    assert validate_checkpoint(evolve(node, checkpoint=updated)).result.verdict is Verdict.EXACT
    assert rebaseline(evolve(node, config=draft, checkpoint=v2)).checkpoint is None


def test_checksum_that_only_1_36_accepts_does_not_prevent_the_update() -> None:
    recorded = content(checkpoint())
    checksum = content_checksums(recorded, STRUCT_NAME_V1).v1
    state = json.dumps(json.loads(encode_v1(recorded)) | {"checksum": checksum}).encode()
    inputs = static_node(machine=DRIFTED, checkpoint=state, kubelet_version=36)

    updated = evolve(inputs, checkpoint=rebaseline(inputs).checkpoint)

    assert rebaseline(updated).decision.reason is Reason.EQUAL


def test_matching_checkpoint_is_neither_written_nor_refused() -> None:
    result = rebaseline(static_node())

    assert (result.decision.reason, result.checkpoint, result.refusal) == (
        Reason.EQUAL,
        None,
        None,
    )


def test_matching_checkpoint_needs_no_tolerance() -> None:
    assert rebaseline(static_node()).decision.tolerance == Tolerance(0, ToleranceSource.UNSET)


def test_tolerance_is_ignored_under_the_policy_none() -> None:
    state = v3_text({"policyName": "None"}).encode()

    result = rebaseline(static_node(config=None, checkpoint=state, drift_tolerance="1Gi"))

    assert (result.checkpoint, result.refusal) == (None, None)


@pytest.mark.parametrize(("tolerance", "bound"), [(None, 108 * MIB), ("8Mi", 8 * MIB)])
def test_drift_is_repaired_only_up_to_the_tolerance(tolerance: str | None, bound: int) -> None:
    within = rebaseline(static_node(machine=machine((-bound, 0)), drift_tolerance=tolerance))
    beyond = rebaseline(static_node(machine=machine((-bound - 1, 0)), drift_tolerance=tolerance))

    assert within.checkpoint is not None
    assert (beyond.checkpoint, beyond.decision.reason) == (None, Reason.DRIFT_EXCEEDS_TOLERANCE)


OTHER_NUMBERS = st.sampled_from(["systemReserved", "allocatable", "reserved", "free"])


@given(
    numa_node=st.sampled_from(["0", "1"]),
    drift=st.integers(108 * MIB + 1, 16 * GIB) | st.integers(-8 * GIB, -108 * MIB - 1),
    following_total=st.sets(OTHER_NUMBERS),
    replaced=st.dictionaries(OTHER_NUMBERS, st.integers(0, 2**64 - 1)),
)
@example(numa_node="0", drift=10 * GIB, following_total=set(), replaced={})
@example(numa_node="0", drift=10 * GIB, following_total={"allocatable", "free"}, replaced={})
def test_drift_above_the_tolerance_is_never_accepted_or_repaired(
    numa_node: str, drift: int, following_total: set[str], replaced: dict[str, int]
) -> None:
    document = checkpoint()
    table = document["machineState"][numa_node]["memoryMap"]["memory"]
    for name in ("total", *following_total):
        table[name] = (table[name] + drift) % 2**64
    table.update(replaced)

    for tolerance in (None, "auto"):
        node = static_node(checkpoint=v3_text(document).encode(), drift_tolerance=tolerance)
        validation = validate_checkpoint(node)

        assert validation.result.verdict is Verdict.REJECTED
        assert validation.remedy.action is not Action.REBASELINE
        assert rebaseline(node).checkpoint is None


@pytest.mark.parametrize(
    ("changes", "facts"),
    [
        ({"machine": machine((MIB, -200 * MIB))}, ["node 1 lost 200Mi", "at most 108Mi"]),
        ({"machine": machine((9 * MIB, 0)), "drift_tolerance": "8Mi"}, ["0 gained 9Mi", "8Mi"]),
        ({"machine": DRIFTED, "drift_tolerance": "off"}, ["40Mi", "off"]),
        ({"machine": DRIFTED, "kernel_image": None}, ["40Mi", "kernel image"]),
        ({"machine": machine(pages=256)}, ["a different problem"]),
        ({"machine": machine((MIB, 0), pages=256)}, ["a different problem"]),
        ({"checkpoint": b"{"}, ["a different problem"]),
    ],
)
def test_refusal_gives_the_largest_drift_and_its_bound(
    changes: dict[str, Any], facts: list[str]
) -> None:
    result = rebaseline(static_node(**changes))

    assert result.checkpoint is None
    assert [fact for fact in facts if fact not in str(result.refusal)] == []


def test_tolerable_drift_is_refused_if_startup_depends_on_the_order_of_pods() -> None:
    inputs = vector_node("derived/order-dependent-fit-a")
    first, second = inputs.machine.nodes
    grown = Machine((first, evolve(second, memory_bytes=3 * GIB + MIB)), 6 * GIB + MIB)

    result = rebaseline(evolve(inputs, machine=grown))

    assert (result.decision.verdict, result.checkpoint) == (Verdict.TOLERATED, None)
    assert result.refusal


@pytest.mark.parametrize("damage", [{"dataChecksum": 1}, json.loads(v3_text(checkpoint(2 * GIB)))])
def test_v3_data_that_contradicts_the_copy_for_older_kubelets_is_refused(
    damage: dict[str, Any],
) -> None:
    state = json.dumps(json.loads(encode_v3(content(checkpoint()))) | damage).encode()

    result = rebaseline(static_node(machine=DRIFTED, checkpoint=state, kubelet_version=34))

    assert (result.decision.verdict, result.checkpoint) == (Verdict.TOLERATED, None)
    assert result.refusal


@pytest.mark.parametrize("version", [34, 37])
@pytest.mark.parametrize("is_embedded", [False, True])
@pytest.mark.parametrize(
    ("sibling", "path"),
    [
        ("policyName", "added"),
        ("cells", "machineState.0.added"),
        ("free", "machineState.0.memoryMap.hugepages-2Mi.added"),
        ("size", "entries.db.main[0].added"),
    ],
)
def test_unknown_field_is_refused_at_any_depth(
    sibling: str, path: str, version: int, *, is_embedded: bool
) -> None:
    text = encode_v3(content(checkpoint()))
    old, new = f'"{sibling}"', f'"added":1,"{sibling}"'
    if is_embedded:
        document = json.loads(text)
        data = document["data"].replace(old, new, 1)
        text = json.dumps(document | {"data": data, "dataChecksum": data_checksum(data)})
    else:
        text = text.replace(old, new, 1)
    node = static_node(checkpoint=text.encode(), kubelet_version=version)

    result = rebaseline(evolve(node, machine=DRIFTED))

    assert result.checkpoint is None
    assert (f"$.data.{path}" if is_embedded else f"$.{path}") in str(result.refusal)
    assert rebaseline(node).refusal is None
    assert validate_checkpoint(with_coverage(node, is_rebaselined=True)).reboot_risk is not None


def test_unrelated_errors_are_reported_but_do_not_prevent_the_update() -> None:
    result = rebaseline(
        static_node({"memoryThrottlingFactor": 90}, machine=DRIFTED, has_swap=True)
    )

    assert result.refusal is None
    assert result.checkpoint == rebaseline(static_node(machine=DRIFTED)).checkpoint
    assert [error.code for error in result.decision.other_failures] == [
        "factor-range",
        "swap-refused",
    ]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"memoryManagerPolicy": "None"}, Reason.POLICY_MISMATCH),
        ({"reservedMemory": reserved_memory("2Gi")}, Reason.RESERVED_MEMORY_MISMATCH),
    ],
)
def test_error_in_the_memory_settings_prevents_the_update(
    fields: dict[str, Any], reason: Reason
) -> None:
    result = rebaseline(static_node(fields, machine=DRIFTED))

    assert (result.decision.reason, result.checkpoint) == (reason, None)
    assert result.refusal


@pytest.mark.parametrize(("entries", "is_refused"), [(None, True), ({}, False)])
def test_hand_made_checkpoint_is_refused_if_its_new_checksum_would_be_wrong(
    entries: object, is_refused: bool
) -> None:
    """Go hashes a null map differently from the empty one that an omitted field becomes."""
    state = json.dumps(checkpoint(pinned=0) | {"entries": entries, "checksum": 0}).encode()

    result = rebaseline(static_node(machine=DRIFTED, checkpoint=state, kubelet_version=37))

    assert result.decision.verdict is Verdict.TOLERATED
    assert (result.checkpoint is None, result.refusal is not None) == (is_refused, is_refused)


SABOTAGED_ENCODERS: dict[str, Callable[[Any], str]] = {
    "truncated": lambda new: encode_v1(new)[:-1],
    "wrong checksum": lambda new: encode_v1(new).replace('"checksum":', '"checksum":1'),
    "old sizes": lambda _: encode_v1(content(checkpoint())),
    "no state": lambda new: encode_v1(evolve(new, machine_state={}, entries={})),
    "other policy": lambda new: encode_v1(evolve(new, policy_name="None")),
    "other pod": lambda new: encode_v1(evolve(new, entries={"web": new.entries["db"]})),
}


@pytest.mark.parametrize("fault", SABOTAGED_ENCODERS)
def test_output_of_a_faulty_encoder_is_refused(
    fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    inputs = static_node(machine=DRIFTED, checkpoint=encode_v1(content(checkpoint())).encode())
    assert rebaseline(inputs).checkpoint is not None
    monkeypatch.setitem(_ENCODERS, Format.V1, SABOTAGED_ENCODERS[fault])

    result = rebaseline(inputs)

    assert result.checkpoint is None
    assert result.refusal is not None
