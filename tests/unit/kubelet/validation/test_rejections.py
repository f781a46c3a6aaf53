"""Tests for which rejections stand, and for the cautions of their corrections."""

from typing import Any

import pytest

from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    MEMORY_CHECKPOINT,
    confirm_rejections,
    reject,
    state_caution,
)
from memqos.kubelet.validation.review import combine_stages
from memqos.reporting.report import Report
from memqos.reporting.rules.kubelet import RESERVATION_INVALID
from tests.support.kubelet.rejections import config_of
from tests.support.memory_qos.plans import STATIC


@pytest.mark.parametrize(
    ("missing_files", "cure", "outcome"),
    [
        ((), "kubeReservedCgroup", "findings"),
        (("config.yaml",), "kubeReservedCgroup", "unchecked"),
        (("config.yaml",), "kubeReserved.cpu", "skipped"),
    ],
)
def test_rejection_stands_unless_a_missing_file_can_cure_it(
    missing_files: tuple[str, ...], cure: str, outcome: str
) -> None:
    error = reject(RESERVATION_INVALID, "a setting is missing", {}, unless=[cure])

    report = confirm_rejections(config_of({}, missing_files=missing_files), [error])

    assert [name for name in ("findings", "unchecked", "skipped") if getattr(report, name)] == [
        outcome
    ]


@pytest.mark.parametrize(
    ("settings", "handled", "has_caution"),
    [({}, [], False), (STATIC, [CPU_CHECKPOINT], True), (STATIC, [MEMORY_CHECKPOINT], False)],
)
def test_only_an_unhandled_checkpoint_of_a_static_policy_needs_a_caution(
    settings: Any, handled: list[str], has_caution: bool
) -> None:
    assert bool(state_caution(config_of(settings), handled)) is has_caution


def test_edit_is_withheld_if_a_later_stage_leaves_its_field_to_the_operator() -> None:
    fields = {"kubeReserved": {"memory": "1Gi"}}
    evident = reject(RESERVATION_INVALID, "a unit is misspelled", fields)
    unclear = reject(RESERVATION_INVALID, "a size is wrong", fields, instruction="Choose a size.")

    (finding,) = combine_stages(Report(findings=[evident]), Report(findings=[unclear])).findings

    assert not finding.advice.edits
    assert "kubeReserved" in finding.advice.explanation
