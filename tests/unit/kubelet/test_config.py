"""Tests for parsing KubeletConfiguration fields."""

from typing import Any

import attrs
import pytest

from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config, same_settings
from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.kubelet.thresholds import eviction_threshold_bytes


@pytest.mark.parametrize(
    ("threshold", "expected"),
    [
        (None, 0),
        ("100Mi", 100 * 2**20),
        ("0.5", 1),
        ("0%", 0),
        ("100%", 0),
        # As a float32, 5% is 13421773/2^28, and 10Gi/2^28 is 40.
        ("5%", 13421773 * 40),
        ("10%", 1073741840),
        ("50%", 5 * 2**30),
    ],
)
def test_threshold_converts_to_bytes_with_float32_percentages(
    threshold: str | None, expected: int
) -> None:
    assert eviction_threshold_bytes(threshold, 10 * 2**30) == expected


@pytest.mark.parametrize(
    "threshold", ["", "x", "%", "x%", "-1%", "101%", "nan%", "inf%", "-1Mi", "1e99999%", "-1e99%"]
)
def test_invalid_threshold_raises(threshold: str) -> None:
    with pytest.raises(InputError):
        eviction_threshold_bytes(threshold, 2**30)


def test_null_fields_get_their_defaults() -> None:
    names = (
        "memoryManagerPolicy",
        "reservedMemory",
        "featureGates",
        "evictionHard",
        "systemReserved",
    )

    assert same_settings(parse_kubelet_config(dict.fromkeys(names)), parse_kubelet_config({}))


@pytest.mark.parametrize(
    ("document", "path"),
    [
        (None, "$"),
        ([], "$"),
        ({"kind": "Pod"}, "$.kind"),
        ({"memoryManagerPolicy": True}, "$.memoryManagerPolicy"),
        ({"memoryManagerPolicyOptions": []}, "$.memoryManagerPolicyOptions"),
        ({"reservedMemory": {}}, "$.reservedMemory"),
        ({"reservedMemory": [{"numaNode": -1}]}, "$.reservedMemory[0].numaNode"),
        ({"reservedMemory": [{"limits": {"memory": "1Zi"}}]}, "$.reservedMemory[0].limits.memory"),
        ({"featureGates": {"X": "true"}}, "$.featureGates.X"),
        ({"evictionHard": {"memory.available": 5}}, "$.evictionHard['memory.available']"),
        ({"mergeDefaultEvictionSettings": "yes"}, "$.mergeDefaultEvictionSettings"),
    ],
)
def test_wrong_type_raises_with_the_json_path(document: object, path: str) -> None:
    with pytest.raises(InputError) as caught:
        parse_kubelet_config(document)
    assert caught.value.path == path


def test_each_setting_is_read_as_the_type_of_its_attribute() -> None:
    settings = [attribute for attribute in attrs.fields(KubeletConfig) if attribute.metadata]
    read = {item.name: item.metadata["read"].__annotations__["return"] for item in settings}
    assert read == {item.name: str(item.type).removesuffix(" | None") for item in settings}


def test_an_error_in_a_nested_setting_names_its_whole_path() -> None:
    with pytest.raises(InputError) as caught:
        parse_kubelet_config({"memorySwap": {"swapBehavior": 1}})
    assert caught.value.path == "$.memorySwap.swapBehavior"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({}, {"memoryThrottlingFactr": 0.9}),
        ({"kubeReserved": {"memory": "1Gi"}}, "--kube-reserved=memory=1Gi"),
        (
            {"reservedMemory": [{"limits": {"memory": "1536Mi"}}]},
            {"reservedMemory": [{"limits": {"memory": "1.5Gi"}}]},
        ),
    ],
)
def test_configurations_that_give_different_results_are_unequal(first: Any, second: Any) -> None:
    assert parse_kubelet(first) != parse_kubelet(second)
    assert parse_kubelet(second) == parse_kubelet(second)
