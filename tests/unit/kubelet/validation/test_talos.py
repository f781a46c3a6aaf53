"""Tests for the kubelet fields that Talos refuses."""

from typing import Any

import pytest

from memqos.base.versions import NEWEST_KUBELET
from memqos.kubelet.sources.settings.talos_patch import DELETE
from memqos.kubelet.validation.talos import receives_options, talos_errors, talos_warnings
from tests.support.kubelet.rejections import config_of
from tests.support.memory_qos.plans import TIERED


TALOS_1_12 = (1, 12, 0)  # built with Kubernetes 1.35, which lacks memoryReservationPolicy
OPTIONS = {"memoryManagerPolicyOptions": {"memory-drift-tolerance": "auto"}}


@pytest.mark.parametrize(
    ("minor_version", "stated_version", "severity"),
    [(35, None, "error"), (36, None, "warning"), (36, 35, "warning"), (35, 36, "warning")],
)
def test_field_beyond_the_installer_image_is_only_a_warning_if_kubelet_has_it(
    minor_version: int, stated_version: int | None, severity: str
) -> None:
    config = config_of(
        {}, talos_settings=TIERED, talos_version=TALOS_1_12, minor_version=stated_version
    )

    result = (
        *talos_errors(config, minor_version).findings,
        *talos_warnings(config, minor_version),
    )

    assert [item.severity for item in result] == [severity]


def test_field_of_a_later_kubelet_is_unchecked_without_a_talos_release() -> None:
    config = config_of({}, talos_settings={"serverCertificateKeyAlgorithm": "RSA-2048"})

    assert talos_errors(config, 37).status() == "UNKNOWN"


@pytest.mark.parametrize(
    ("settings", "refused"),
    [
        ({"first": 1, "second": 1}, ["first", "second"]),
        ({"first": DELETE, "second": 1}, ["second"]),
        (TIERED | {"second": 1}, ["second"]),
        ({"authentication": {"first": 1}}, ["authentication"]),
        ({"token=abc 123": 1}, ["***"]),
    ],
)
def test_each_unknown_or_protected_field_is_refused_once(
    settings: Any, refused: list[str]
) -> None:
    errors = talos_errors(config_of({}, talos_settings=settings), 37).findings

    assert [item.setting for item in errors] == refused


def test_unknown_field_is_not_refused_for_a_kubelet_that_is_newer_than_memqos() -> None:
    config = config_of({}, talos_settings={"first": 1})

    assert not talos_errors(config, NEWEST_KUBELET + 1).findings


@pytest.mark.parametrize(
    ("settings", "talos_settings", "expected"),
    [(OPTIONS, None, True), (OPTIONS, OPTIONS, False), ({}, None, False)],
)
def test_kubelet_receives_policy_options_unless_talos_refuses_them(
    settings: Any, talos_settings: Any, expected: bool
) -> None:
    assert receives_options(config_of(settings, talos_settings=talos_settings)) is expected
