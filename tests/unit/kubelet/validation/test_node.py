"""Tests for the settings that kubelet accepts only on some nodes."""

import pytest

from memqos.kubelet.validation.node import (
    active_swap_error,
    cgroup_v1_errors,
    systemd_driver_errors,
)
from tests.support.kubelet.rejections import config_of, corrections
from tests.support.memory_qos.plans import SWAP, SYSTEM


@pytest.mark.parametrize("is_partial", [False, True])
def test_swap_is_refused_only_by_a_complete_configuration(is_partial: bool) -> None:
    assert (active_swap_error(config_of({}, is_partial=is_partial)) is None) is is_partial


@pytest.mark.parametrize(("minor_version", "codes"), [(29, []), (30, ["cgroup-v1-refused"])])
def test_limited_swap_needs_cgroup_v2_from_1_30(minor_version: int, codes: list[str]) -> None:
    assert [item.code for item in cgroup_v1_errors(config_of(SWAP), minor_version)] == codes


@pytest.mark.parametrize(("others", "corrected"), [(["pods"], ["pods"]), ([], ["none"])])
def test_correction_stops_enforcing_only_the_reservation_of_a_service(
    others: list[str], corrected: list[str]
) -> None:
    settings = {
        "enforceNodeAllocatable": [*others, "system-reserved"],
        "systemReservedCgroup": "/a.service",
    }

    errors = systemd_driver_errors(config_of(SYSTEM | settings))

    assert corrections(errors) == [{"enforceNodeAllocatable": corrected}]
