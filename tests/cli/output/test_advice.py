"""Tests for rendering advice and skipped checks."""

import shlex

import pytest

from memqos.advice import Advice, AdviceType, Command, Edit, MissingInput, SkippedCheck, Step
from memqos_cli.output.advice import (
    HINTS,
    advice_text,
    brief_skipped_text,
    command_line,
    skipped_text,
)


@pytest.mark.parametrize("name", ["db$(touch marker)", "a; b", "it's", "`id`", ""])
def test_command_line_keeps_a_hostile_name_as_one_argument(name: str) -> None:
    line = command_line(Command(("kubectl", "describe", name)))
    assert line.startswith("kubectl describe '")
    assert shlex.split(line) == ["kubectl", "describe", name]


def test_command_line_redirects_as_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    command = Command(("echo", "max"), needs_root=True, output_file="/memory.high")
    assert command_line(command) == "sudo sh -c 'echo max > /memory.high'"


def test_advice_text_lists_steps_in_order_then_side_effects() -> None:
    steps = (
        Step("Drain the node.", Command(("kubectl", "drain", "a"))),
        Step("Set the policy.", edit=Edit("kubelet.yaml", {"memoryManagerPolicy": "None"})),
    )
    advice = Advice(AdviceType.FIX, "Change the policy.", steps, ("Pods lose NUMA pinning.",))
    assert advice_text(advice).splitlines() == [
        "Fix: Change the policy.",
        "  1. Drain the node.",
        "       kubectl drain a",
        "  2. Set the policy.",
        '       memoryManagerPolicy: "None"',
        "Caution: Pods lose NUMA pinning.",
    ]


def test_skipped_text_groups_checks_by_missing_input() -> None:
    skipped = [SkippedCheck(name, MissingInput.PODS) for name in ("limits", "requests")]
    assert skipped_text(skipped) == "Skipped: limits, requests. Pass the pods with -f.\n"


# No check is skipped for a lack of pods in the manifests. That makes a report inconclusive.
@pytest.mark.parametrize("needs", sorted({*MissingInput} - {MissingInput.MANIFESTS_WITH_PODS}))
def test_skipped_text_does_not_grow_with_the_checks(needs: MissingInput) -> None:
    skipped = [SkippedCheck(f"version-dependent-value{number}", needs) for number in range(9)]

    assert len(brief_skipped_text(skipped)) == len(brief_skipped_text(skipped[:6]))


def test_brief_skipped_text_names_the_most_useful_input() -> None:
    inputs = (MissingInput.CPUSETS, MissingInput.PRESSURE, MissingInput.PODS)

    text = brief_skipped_text([SkippedCheck(needs, needs) for needs in inputs])

    assert text == "Skipped: pods. Pass the pods with -f. 2 more skipped.\n"


def test_every_missing_input_has_a_hint() -> None:
    assert set(HINTS) == set(MissingInput)


@pytest.mark.parametrize(("position", "line"), [(1, None), (2, "true && true")])
def test_json_has_no_command_line_that_skips_a_manual_step(
    position: int, line: str | None
) -> None:
    steps = [Step(command=Command(("true",)))] * 2
    steps.insert(position, Step("Stop kubelet."))

    assert Advice(AdviceType.FIX, "Fix it.", tuple(steps)).to_dict()["command"] == line
