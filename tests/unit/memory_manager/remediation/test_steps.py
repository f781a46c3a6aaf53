"""Tests for the steps that apply a remedy."""

import pytest
from attrs import evolve

from memqos.base.distributions import TALOS
from memqos.kubelet.validation.rejections import MEMORY_CHECKPOINT
from memqos.memory_manager.remediation.node_access import NodeAccess
from memqos.memory_manager.remediation.reboot_steps import reboot_advice
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.steps import plan_steps
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, AdviceType, Edit


LOCAL = NodeAccess(name="n1", checkpoint="/data/state", unit="k3s", is_local=True)


def test_reset_on_talos_neither_stops_kubelet_nor_needs_a_pod() -> None:
    remedy = Remedy(action=Action.RESET, explanation="", state_files=(MEMORY_CHECKPOINT,))

    steps = plan_steps(remedy, NodeAccess(distribution=TALOS)).steps

    verbs = [step.description.split()[0] for step in steps]
    assert verbs == ["Drain", "If", "Open", "Move", "Restart", "Uncordon"]
    assert "talosctl debug" in steps[2].description
    assert "/host/var/lib/kubelet/memory_manager_state" in steps[3].description


def test_settings_on_talos_are_applied_before_each_state_file_is_moved() -> None:
    remedy = Remedy(
        action=Action.RESET,
        explanation="",
        fields={"memoryManagerPolicy": "Static"},
        state_files=(MEMORY_CHECKPOINT, "cpu_manager_state"),
        needs_drain=False,
    )

    steps = plan_steps(remedy, NodeAccess(distribution=TALOS)).steps

    verbs = [step.description.split()[0] for step in steps]
    assert verbs == ["If", "Set", "Apply", "Open", "Move", "Move", "Restart"]
    assert "/host/var/lib/kubelet/cpu_manager_state" in steps[5].description


def test_rebaseline_on_talos_updates_the_copy_before_it_opens_the_shell() -> None:
    node = NodeAccess(distribution=TALOS, local_copy="node/state", arguments=("--root", "node"))

    steps = plan_steps(Remedy(action=Action.REBASELINE, explanation=""), node).steps

    verbs = [step.description.split()[0] for step in steps]
    assert verbs == ["If", "Update", "Open", "Transfer", "Restart"]
    assert "'memqos rebaseline-checkpoint --root node --write'" in steps[1].description
    assert "/host/var/lib/kubelet/memory_manager_state" in steps[3].description


def commands(remedy: Remedy, node: NodeAccess) -> list[tuple[str, bool]]:
    """Return each command of a remedy, and whether it needs root."""
    return [(" ".join(item.argv), item.needs_root) for item in plan_steps(remedy, node).commands]


def test_node_stays_cordoned_until_the_evicted_pods_release_their_memory() -> None:
    uncordon = plan_steps(Remedy(action=Action.RESET, explanation=""), LOCAL).steps[-1]

    assert "Terminating" in uncordon.description


def test_reset_moves_the_files_while_the_node_is_drained_and_kubelet_is_stopped() -> None:
    files = (MEMORY_CHECKPOINT, "cpu_manager_state")
    options = "--ignore-daemonsets --delete-emptydir-data --skip-wait-for-delete-timeout=60"

    assert commands(Remedy(action=Action.RESET, explanation="", state_files=files), LOCAL) == [
        (f"kubectl drain n1 {options}", False),
        ("systemctl stop k3s", True),
        ("mv /data/state /data/state.old", True),
        ("mv /data/cpu_manager_state /data/cpu_manager_state.old", True),
        ("systemctl start k3s", True),
        ("kubectl uncordon n1", False),
    ]


@pytest.mark.parametrize("is_local", [True, False])
def test_path_that_starts_with_a_dash_is_not_an_option_of_mv(*, is_local: bool) -> None:
    remedy = Remedy(action=Action.RESET, explanation="", needs_drain=False)
    node = NodeAccess(checkpoint="-f", needs_root=False, is_local=is_local)

    assert commands(remedy, node) == [("mv ./-f ./-f.old", not is_local)]


def test_rebaseline_has_the_tolerance_and_starts_kubelet_even_after_a_refusal() -> None:
    remedy = Remedy(action=Action.REBASELINE, explanation="", tolerance="512Mi")

    assert commands(remedy, LOCAL) == [
        ("systemctl stop k3s", True),
        ("memqos rebaseline-checkpoint --drift-tolerance 512Mi --write", True),
        ("systemctl start k3s", True),
    ]
    _, _, start, boot_unit = plan_steps(remedy, LOCAL).steps
    assert start.always
    assert "memqos rebaseline-checkpoint --print-unit > " in boot_unit.description


@pytest.mark.parametrize("pipe", ["-", "/dev/stdin", "/dev/fd/63"])
def test_piped_input_is_saved_before_kubelet_is_stopped(pipe: str) -> None:
    node = NodeAccess(arguments=("--iomem", pipe))

    steps = plan_steps(Remedy(action=Action.REBASELINE, explanation=""), node).steps

    assert f"'{pipe}'" in steps[0].description


def test_configuration_is_edited_before_a_restart_whose_command_is_only_for_this_node() -> None:
    remedy = Remedy(action=Action.CONFIGURE, explanation="", fields={"failSwapOn": False})

    assert plan_steps(remedy, LOCAL).steps[0].edit == Edit(KUBELET_CONFIGURATION, remedy.fields)
    assert commands(remedy, LOCAL) == [("systemctl restart k3s", True)]
    assert commands(remedy, evolve(LOCAL, is_local=False)) == []
    assert commands(remedy, evolve(LOCAL, distribution=TALOS)) == []


def test_check_is_repeated_as_root_only_where_that_can_help() -> None:
    remedy = Remedy(action=Action.INVESTIGATE, explanation="", needs_recheck=True)

    assert commands(remedy, LOCAL) == [("memqos validate-checkpoint", True)]
    assert commands(remedy, evolve(LOCAL, recheck_helps=False)) == []
    assert commands(remedy, evolve(LOCAL, distribution=TALOS)) == []


def test_boot_unit_is_not_advised_on_talos() -> None:
    systemd, talos = reboot_advice(LOCAL), reboot_advice(NodeAccess(distribution=TALOS))

    assert (systemd.type, len(systemd.steps)) == (AdviceType.FIX, 1)
    assert (talos.type, talos.steps) == (AdviceType.WORKAROUND, ())


@pytest.mark.parametrize("action", [Action.INVESTIGATE, Action.RESET])
@pytest.mark.parametrize("node", [LOCAL, NodeAccess(distribution=TALOS)], ids=["systemd", "talos"])
def test_advice_keeps_the_fields_type_and_side_effects(action: Action, node: NodeAccess) -> None:
    remedy = Remedy(
        action=action,
        explanation="",
        fields={"failSwapOn": False},
        type=AdviceType.WORKAROUND,
        side_effects=("Pods can swap.",),
    )

    advice = plan_steps(remedy, node)

    assert [step.edit.fields for step in advice.steps if step.edit] == [remedy.fields]
    assert (advice.type, advice.side_effects[0]) == (AdviceType.WORKAROUND, "Pods can swap.")


def test_healthy_node_gets_no_steps() -> None:
    advice = plan_steps(Remedy(action=Action.NONE, explanation="Healthy."), LOCAL)

    assert advice == Advice(AdviceType.NO_ACTION, "Healthy.")


def test_rebaseline_on_a_live_talos_node_works_on_a_copy() -> None:
    remedy = Remedy(action=Action.REBASELINE, explanation="")

    steps = plan_steps(remedy, NodeAccess(distribution=TALOS)).steps

    assert "'memqos rebaseline-checkpoint --root DIR --write'" in steps[1].description


def test_drain_says_how_to_keep_a_daemonset_pod_away() -> None:
    advice = plan_steps(Remedy(action=Action.RESET, explanation="the policy changed"), LOCAL)

    assert any("nodeSelector" in caution for caution in advice.side_effects)
