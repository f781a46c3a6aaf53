"""Tests for resolving feature gates."""

import pytest

from memqos.kubelet.feature_gates import resolve_gates


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("MemoryManager", ". This feature gate exists in 1.35, but not in 1.37"),
        ("CSIMigrationAWS", ""),
        ("MemoryQOS", ". Did you mean MemoryQoS?"),
    ],
)
def test_unknown_gate_error_suggests_a_version_or_spelling(name: str, hint: str) -> None:
    (error,) = resolve_gates({name: True}, 37).errors
    assert error == f"unrecognized feature gate: {name}{hint}"


def test_gate_of_later_versions_is_reported_with_the_first_of_them() -> None:
    """This gate was added in 1.36, and later versions have it too."""
    (error,) = resolve_gates({"PodLevelResourceManagers": True}, 34).errors
    assert error.endswith("exists in 1.36, but not in 1.34")


@pytest.mark.parametrize(
    "gates",
    [{"SidecarContainers": False}, {"NodeSwap": False}, {"DynamicResourceAllocation": False}],
)
def test_older_version_accepts_a_value_that_was_locked_later(gates: dict[str, bool]) -> None:
    """In 1.30, these gates are alpha or beta."""
    resolved = resolve_gates(gates, 30)

    assert not resolved.errors
    assert resolved.on.isdisjoint(gates)


@pytest.mark.parametrize(
    ("name", "is_rejected"), [("MemoryQOS", True), ("KMSv2", False), ("DevicePlugins", False)]
)
def test_older_version_rejects_only_a_gate_in_the_wrong_case(name: str, is_rejected: bool) -> None:
    """1.27 has KMSv2, which is one letter from KMSv1, and DevicePlugins. Both were removed."""
    assert bool(resolve_gates({name: True}, 27).errors) is is_rejected
