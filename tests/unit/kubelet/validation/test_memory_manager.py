"""Tests for the Memory Manager's policy and reservedMemory, and for their corrections."""

from typing import Any

import pytest

from memqos.base.distributions import TALOS
from memqos.kubelet.validation.memory_manager import (
    reserved_memory_errors,
    static_policy_error,
    static_policy_uncertainty,
)
from memqos.kubelet.validation.review import Hardware, review_config
from tests.support.kubelet.rejections import config_of, corrections, reserved_memory
from tests.support.memory_qos.plans import STATIC


GIB = 1 << 30
PAGES = "hugepages-2Mi"
RESERVED = {"kubeReserved": {"memory": "100Mi"}}  # 200Mi with the default eviction threshold
WITH_PAGES = {"kubeReserved": {"memory": "100Mi", PAGES: "4Mi"}}


def threshold(memory: str) -> dict[str, Any]:
    """Build an ``evictionHard`` that also has a threshold for the disk."""
    return {"evictionHard": {"memory.available": memory, "nodefs.available": "10%"}}


@pytest.mark.parametrize(
    ("settings", "capacity_bytes", "corrected"),
    [
        (threshold("1") | reserved_memory("1"), None, None),
        (threshold("25%") | reserved_memory("256Mi"), GIB, None),
        (threshold("25%") | reserved_memory("255Mi"), None, None),
        (threshold("25%") | reserved_memory("255Mi"), GIB, threshold("255Mi")),
        (threshold("25%"), None, threshold("100Mi") | reserved_memory("100Mi")),
        # 1.1Gi is 1181116006.4 bytes.
        (threshold("1.1Gi"), None, threshold("1181116007") | reserved_memory("1181116007")),
        (reserved_memory("300Mi"), None, {"systemReserved": {"memory": "200Mi"}}),
        (RESERVED | reserved_memory("1Mi", "1Mi"), None, reserved_memory("100Mi", "100Mi")),
        (
            threshold("1Mi") | {"kubeReserved": {"memory": "0"}} | reserved_memory("1Mi", "1Mi"),
            None,
            reserved_memory("1Mi"),
        ),
        (
            WITH_PAGES | reserved_memory("150Mi", "50Mi"),
            None,
            reserved_memory({"memory": "150Mi", PAGES: "4Mi"}, "50Mi"),
        ),
        ({"memoryManagerPolicy": "On"}, None, {}),
        ({"memoryManagerPolicy": "Statik"} | reserved_memory("100Mi"), None, STATIC),
    ],
)
def test_correction_changes_only_what_keeps_the_policy_from_starting(
    settings: Any, capacity_bytes: int | None, corrected: Any
) -> None:
    hardware = Hardware(capacity_bytes=capacity_bytes)

    errors = review_config(config_of(STATIC | settings), 38, hardware).report.findings

    assert corrections(errors) == ([] if corrected is None else [corrected])


def test_fraction_of_a_byte_is_rejected_even_without_a_decimal_point() -> None:
    error = static_policy_error(config_of(reserved_memory("1500m")).reserved_memory, None)

    assert error is not None
    assert error.reason == "reserved-memory-mismatch"


@pytest.mark.parametrize(
    ("settings", "capacity_bytes", "is_uncertain"),
    [
        (threshold("25%") | reserved_memory("256Mi"), GIB, False),
        (threshold("25%") | reserved_memory("256Mi"), None, True),
        (threshold("0%"), None, True),  # The totals are equal, but kubelet rejects 0.
    ],
)
def test_partial_configuration_is_uncertain_unless_its_totals_match(
    settings: Any, capacity_bytes: int | None, is_uncertain: bool
) -> None:
    uncertainty = static_policy_uncertainty(
        config_of(STATIC | settings, is_partial=True), capacity_bytes
    )

    assert (uncertainty is not None) is is_uncertain


@pytest.mark.parametrize(("source", "kept"), [({}, "1Gi"), ({"distribution": TALOS}, "2Gi")])
def test_later_duplicate_wins_only_on_talos_where_a_patch_appends_it(
    source: Any, kept: str
) -> None:
    entries = [{"numaNode": 0, "limits": {"memory": size}} for size in ("1Gi", "2Gi")]

    errors = reserved_memory_errors(config_of({"reservedMemory": entries}, **source))

    assert corrections(errors) == [reserved_memory(kept)]


def test_misspelled_name_next_to_the_correct_one_gets_no_edit() -> None:
    entries = [{"numaNode": 0, "limits": {"memory": "1Gi", "memroy": "2Gi"}}]

    (error,) = reserved_memory_errors(config_of({"reservedMemory": entries}))

    assert (error.code, error.advice.edits) == ("reserved-memory-invalid", ())
