"""Write the steps that replace a checkpoint on Talos."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.manifests.names import node_argument
from memqos.memory_manager.remediation.node_access import (
    NodeAccess,
    rebaseline_command,
    state_path,
)
from memqos.memory_manager.remediation.remedy import Action, Remedy, edit_step
from memqos.memory_manager.remediation.talos import Method
from memqos.reporting.advice import Command, Step


TALOS_GUIDE = "memqos' guide docs/any-node.md"
_TALOS_SHELL = (
    "Open a shell with 'talosctl debug docker.io/library/busybox --args /bin/sh' (Talos 1.13 or "
    "later), which works without kubelet."
)
_TALOS_UPGRADE = (
    "If 'talosctl version' shows a release before 1.13, upgrade the node with 'talosctl upgrade'. "
    "Older releases cannot change the checkpoint while kubelet is down."
)
TALOS_CONFIRM = (
    "Confirm with 'talosctl version' that the node runs Talos 1.14.2 or later. An earlier "
    "release will keep the checkpoint, and kubelet will not start."
)
TALOS_RESTORE = (
    "Restore the policies and the reservations with which kubelet last ran, because "
    "Talos before 1.13 cannot change the checkpoint while kubelet is down. Once kubelet runs, "
    f"make the change in the order that {TALOS_GUIDE} describes."
)


def talos_steps(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    """Yield the steps of `_stopped_steps` for Talos; see `Method`."""
    method = node.talos.method(remedy)
    edits = [edit_step(remedy)] if remedy.fields else []
    apply = Step("Apply the machine configuration. Talos then restarts kubelet.")
    restart = Step("Restart kubelet with 'talosctl service kubelet restart'.")
    if method is Method.AUTOMATIC:
        yield from edits
        yield Step(
            "Apply the machine configuration. Talos then removes the old checkpoint and restarts "
            "kubelet."
        )
    elif method is Method.POD:
        # Talos exempts only kube-system from Pod Security admission.
        options = ("-n", "kube-system", "-it", "--profile=sysadmin", "--image=busybox")
        debug = Command(("kubectl", "debug", f"node/{node_argument(node.name)}", *options))
        restore = "If the change has already stopped kubelet, first restore the earlier settings."
        yield Step(f"Open a shell in a privileged pod while kubelet runs. {restore}", debug)
        yield from _talos_moves(remedy, node)
        yield Step("Leave the shell, and delete the pod.")
        yield from (*edits, apply if edits or node.talos.may_be_draft else restart)
    else:
        if method is Method.UPGRADE or node.talos.version is None:
            yield Step(_TALOS_UPGRADE)
        if edits or node.is_draft or node.talos.changes_settings(remedy):
            # Otherwise, the next start writes a new state file with the old settings.
            yield from (*edits, apply)
        yield from (*_talos_shell_steps(remedy, node), restart)


def _talos_shell_steps(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    is_rebaseline = remedy.action is Action.REBASELINE
    if is_rebaseline:
        arguments = node.arguments if node.local_copy else ("--root", "DIR")
        command = rebaseline_command(remedy, evolve(node, arguments=arguments, needs_root=False))
        yield Step(f"Update a current copy of the node's files with '{command}'.")
    yield Step(_TALOS_SHELL)
    yield from _talos_moves(remedy, node)
    if is_rebaseline:
        yield Step(
            f"Transfer the updated checkpoint to /host{node.checkpoint} with the base64 commands "
            f"in {TALOS_GUIDE}. Do not paste the file itself, because a terminal cuts long lines."
        )


def _talos_moves(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    for name in remedy.state_files:
        path = f"/host{state_path(name, node)}"
        command = str(Command(("mv", path, f"{path}.old")))
        # The step has no command of its own, because it does not run on this machine.
        yield Step(f"Move the old checkpoint aside in that shell: {command}", script=(command,))
