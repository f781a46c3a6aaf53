"""Tests for rendering advice and skipped checks."""

import shlex

import pytest

from memqos.adapters.package_data import check_names
from memqos.base.distributions import BOTTLEROCKET, TALOS
from memqos.memory_qos.advice import while_drained
from memqos.placement.syntax import edit_lines
from memqos.reporting.advice import Advice, AdviceType, Command, Edit, Step
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.rules.skipped import PHRASES, describe_check
from memqos_cli.output.advice import HINTS, advice_text, command_line, skipped_text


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


def test_skipped_text_has_one_entry_for_each_missing_input() -> None:
    skipped = [
        SkippedCheck("evictions", MissingInput.PODS),
        SkippedCheck("latency", MissingInput.QUERIES),
        SkippedCheck("pod-names", MissingInput.PODS),
    ]
    hints = {MissingInput.PODS: "Pass -f.", MissingInput.QUERIES: "Pass --query."}

    assert skipped_text(skipped, hints).splitlines() == [
        "Not checked: evictions, and pod names (pass -f)",
        "Not checked: the latency of the workloads (pass --query)",
    ]


def test_every_check_can_be_named_in_words() -> None:
    names = check_names()

    assert names >= PHRASES.keys()
    assert [name for name in names if "-" in name and describe_check(name) == name] == []


def test_every_hint_is_one_sentence() -> None:
    assert [hint for hint in HINTS.values() if ". " in hint or not hint.endswith(".")] == []


def test_every_missing_input_has_a_hint() -> None:
    assert set(HINTS) == set(MissingInput)


@pytest.mark.parametrize(("position", "line"), [(1, None), (2, "true && true")])
def test_json_has_no_command_line_that_skips_a_manual_step(
    position: int, line: str | None
) -> None:
    steps = [Step(command=Command(("true",)))] * 2
    steps.insert(position, Step("Stop kubelet."))

    assert Advice(AdviceType.FIX, "Fix it.", tuple(steps)).to_dict()["command"] == line


def test_drain_names_the_lost_data_once() -> None:
    advice = while_drained("Recreate the pods.", "a", Step("Restart kubelet."))

    assert advice_text(advice).count("emptyDir") == 1


@pytest.mark.parametrize(
    ("field", "line"),
    [
        ("evictionHard", 'eviction-hard = {"a.b" = "c"}'),
        ("evictionMinimumReclaim", 'evictionMinimumReclaim: {"a.b": "c"}'),  # no such setting
        ("cpuManagerPolicyOptions", 'cpuManagerPolicyOptions: {"a.b": "c"}'),  # a list there
    ],
)
def test_only_settings_that_bottlerocket_has_are_shown_as_toml(field: str, line: str) -> None:
    assert edit_lines(Edit(BOTTLEROCKET.place, {field: {"a.b": "c"}})) == [line]


@pytest.mark.parametrize(
    ("field", "line"),
    [
        ("kubeReserved", 'kube-reserved: ""'),
        ("cpuManagerPolicyOptions", "(remove cpu-manager-policy-options)"),
    ],
)
def test_flag_on_talos_is_removed_if_it_cannot_be_empty(field: str, line: str) -> None:
    edit = Edit(f"kubelet's flags in {TALOS.place}", {field: None}, as_flags=True)

    assert edit_lines(edit) == [line]
