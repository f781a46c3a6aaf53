"""Adapt advice to Talos, which has no shell, and whose settings are changed with patches."""

from __future__ import annotations

from attrs import evolve

from memqos.cgroup.paths import MOUNT
from memqos.formats.talos import talosctl
from memqos.reporting.advice import Advice, Command, Step


# These talosctl arguments replace each program.
_COMMANDS = {
    "journalctl": ("dmesg",),
    "slabtop": ("read", "/proc/slabinfo"),
    "ss": ("netstat", "--all", "--pods"),
    "df": ("mounts",),
    "ipcs": ("read", "/proc/sysvipc/shm"),
    "numastat": ("read", "/proc/zoneinfo"),
}
_CONTAINER = Step(f"Talos has no shell, so mount the node's {MOUNT} in a privileged container.")


def without_shell(advice: Advice, node: str) -> Advice:
    """Replace the steps that need a shell or systemd on the node."""
    steps: list[Step] = []
    for step in advice.steps:
        replacement = _replace(step.on_talos or step, node)
        needs_container = step.command and step.command.needs_root and not replacement.command
        if needs_container and _CONTAINER not in steps:
            steps.append(_CONTAINER)
        if not (step.on_talos and replacement in steps):
            steps.append(replacement)
    alternative = advice.alternative and _replace(advice.alternative, node)
    return evolve(advice, steps=tuple(steps), alternative=alternative)


def _replace(step: Step, node: str) -> Step:
    command = step.command
    if command and (arguments := _COMMANDS.get(command.argv[0])):
        return evolve(step, command=Command(talosctl(node, *arguments), pipe_to=command.pipe_to))
    if command and command.needs_root:
        return Step(f"Run '{command}' in that container.")
    if command and command.argv[:2] == ("memqos", "audit-cgroups"):
        plugin = Command(("kubectl", *command.argv, "--node", "NODE", "--image", "IMAGE"))
        return Step(step.description, plugin)
    return step


def as_patches(advice: Advice) -> Advice:
    """Allow for the edits that have another effect as a patch; see `merge_talos_patch`."""
    return evolve(advice, steps=tuple(map(_as_patch, advice.steps)))


def _as_patch(step: Step) -> Step:
    if step.edit is None:
        return step
    fields, description = step.edit.fields, step.description
    lists = [name for name, value in fields.items() if isinstance(value, list)]
    if lists and not step.edit.as_flags:
        description = (
            f"A Talos patch will append to an existing {' or '.join(lists)} list, so do not send "
            "this change with 'talosctl patch'. To apply it later, use 'talosctl edit "
            "machineconfig', or merge the edited files again and use 'talosctl apply-config'. "
        ) + description
    # A patch that sets a field to null fails.
    return evolve(step, description=description, edit=evolve(step.edit, accepts_null=False))
