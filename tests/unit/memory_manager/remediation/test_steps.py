"""Tests for the steps that apply a remedy."""

from memqos.kubelet.validation.error import MEMORY_CHECKPOINT
from memqos.memory_manager.remediation.advice import Action, Remedy
from memqos.memory_manager.remediation.steps import NodeAccess, plan_steps


def test_reset_on_talos_neither_stops_kubelet_nor_needs_a_pod() -> None:
    remedy = Remedy(action=Action.RESET, explanation="", state_files=(MEMORY_CHECKPOINT,))

    steps = plan_steps(remedy, NodeAccess(is_talos=True)).steps

    verbs = [step.description.split()[0] for step in steps]
    assert verbs == ["Drain", "Open", "Move", "Restart", "Uncordon"]
    assert "talosctl debug" in steps[1].description
    assert "/host/var/lib/kubelet/memory_manager_state" in steps[2].description


def test_settings_on_talos_are_applied_before_each_state_file_is_moved() -> None:
    remedy = Remedy(
        action=Action.RESET,
        explanation="",
        fields={"memoryManagerPolicy": "Static"},
        state_files=(MEMORY_CHECKPOINT, "cpu_manager_state"),
        needs_drain=False,
    )

    steps = plan_steps(remedy, NodeAccess(is_talos=True)).steps

    verbs = [step.description.split()[0] for step in steps]
    assert verbs == ["Set", "Apply", "Open", "Move", "Move", "Restart"]
    assert "/host/var/lib/kubelet/cpu_manager_state" in steps[4].description


def test_rebaseline_on_talos_updates_the_copy_before_it_opens_the_shell() -> None:
    node = NodeAccess(is_talos=True, local_copy="node/state", arguments=("--root", "node"))

    steps = plan_steps(Remedy(action=Action.REBASELINE, explanation=""), node).steps

    verbs = [step.description.split()[0] for step in steps]
    assert verbs == ["Update", "Open", "Transfer", "Restart"]
    assert "'memqos rebaseline-checkpoint --root node --write'" in steps[0].description
    assert "/host/var/lib/kubelet/memory_manager_state" in steps[2].description
