"""Expand a remedy into ordered steps for one node."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from attrs import Factory, evolve, frozen

from memqos.base.distributions import TALOS, UPSTREAM, BootService, Distribution, Rollout
from memqos.base.wording import join_words, sentence
from memqos.kubelet.sources.flags import format_flag
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE, OPTIONS_FIELD
from memqos.kubelet.validation.rejections import MEMORY_CHECKPOINT
from memqos.manifests.names import node_argument
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.talos import Method, TalosNode
from memqos.memory_manager.startup.validate import ValidationInput, is_draft
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, AdviceType, Command, Edit, Step
from memqos.reporting.rules.kubelet import INSTALLER_CAUTION


_DRAIN_OPTIONS = (
    "--ignore-daemonsets",
    # Without this, kubectl evicts nothing if any pod has an emptyDir.
    "--delete-emptydir-data",
    # While kubelet is down, nothing confirms that a pod is deleted, and a plain drain never ends.
    "--skip-wait-for-delete-timeout=60",
)
_TALOS_GUIDE = "memqos' guide docs/any-node.md"
_TALOS_SHELL = (
    "Open a shell with 'talosctl debug docker.io/library/busybox --args /bin/sh' (Talos 1.13 or "
    "later), which works without kubelet."
)
_TALOS_UPGRADE = (
    "If 'talosctl version' shows a release before 1.13, upgrade the node with 'talosctl upgrade'. "
    "Older releases cannot change the checkpoint while kubelet is down."
)
_TALOS_CONFIRM = (
    "Confirm with 'talosctl version' that the node runs Talos 1.14.2 or later. An earlier "
    "release will keep the checkpoint, and kubelet will not start."
)
_TALOS_RESTORE = (
    "Restore the policies and the reservations with which kubelet last ran, because "
    "Talos before 1.13 cannot change the checkpoint while kubelet is down. Once kubelet runs, "
    f"make the change in the order that {_TALOS_GUIDE} describes."
)
_SET_TOLERANCE = (
    "Before the next reboot, set kubelet's own drift tolerance as follows. It will take effect "
    "when kubelet next starts."
)
_CHECK_AGAIN = "Run memqos again before you restart kubelet."
_TOLERANCE_OPTION = "--drift-tolerance"
_REBASELINE = "rebaseline-checkpoint"
#: The summary of a fix that consists of edits.
CORRECT_CONFIG = "Correct the kubelet configuration."
#: The fields whose kubelet flag is replaced by the same option of ``validate-checkpoint``.
OPTION_FIELDS = frozenset(
    {"memoryManagerPolicy", "reservedMemory", "systemReserved", "kubeReserved", "evictionHard"}
)


@frozen(kw_only=True)
class InputNames:
    """The files and settings that a check was given. Any file can be ``-`` for standard input.

    Attributes:
        checkpoint: The checkpoint or log, or None for the node's own checkpoint.
        root: The node's root directory or snapshot.
        config_files: The kubelet configuration files that replace the node's.
        machine_info: The file that replaces ``/sys``.
        iomem: The file that replaces ``/proc/iomem``.
        flags: The KubeletConfiguration fields that additional flags set.
        feature_gates: Overrides for the feature gates.
        version: The minor version that replaces the node's.
    """

    checkpoint: str | None
    root: str
    config_files: Sequence[str]
    machine_info: str | None
    iomem: str | None
    flags: Mapping[str, Any]
    feature_gates: Mapping[str, bool]
    version: int | None

    def arguments(self) -> Iterator[str]:
        """Yield the arguments with which a memqos command reads the same inputs.

        Without them, an advised command would repair the wrong machine.
        """
        if self.checkpoint is not None:
            yield f"./{self.checkpoint}" if self.checkpoint.startswith("-") else self.checkpoint
        if self.root != "/":
            yield from ("--root", self.root)
        for name in filter(None, self.config_files):
            yield from ("--kubelet-config", name)
        if self.machine_info:
            yield from ("--machine-info", self.machine_info)
        if self.iomem:
            yield from ("--iomem", self.iomem)
        gates = {"featureGates": self.feature_gates} if self.feature_gates else {}
        for field, value in {**self.flags, **gates}.items():
            yield from f"--{format_flag(field, value)}".split("=", 1)
        if self.version is not None:
            yield from ("--kubelet-version", f"1.{self.version}")


@frozen(kw_only=True)
class NodeAccess:
    """The paths and privileges needed to build commands for a node.

    Attributes:
        name: The name of the Node object, or None if it is unknown.
        checkpoint: The path of ``memory_manager_state``.
        local_copy: The path of the checkpoint in a local snapshot, or None on a live node.
        unit: The systemd unit that runs kubelet, None if unknown.
        is_local: Whether memqos is running on the node itself.
        needs_root: Whether changing the checkpoint requires root.
        recheck_helps: Whether running again as root on the node could provide more data.
        shows_flags: Whether memqos saw kubelet's flags, which override its configuration file.
        is_draft: Whether the node has other policies or reservations than those that were checked.
        edits_copy: Whether edits rely on supplied files or options that kubelet may not have.
        distribution: The node's distribution.
        talos: What decides the steps if that is Talos.
        program: The command that starts memqos.
        arguments: The arguments with which memqos reads the same inputs again.
        repair_tolerance: The tolerance without which memqos-rebaseline.service repairs nothing.
        needs_service: Whether that service is missing, or may lack that tolerance.
        kubelet_tolerance: The ``memory-drift-tolerance`` to advise instead of that service.
    """

    name: str | None = None
    checkpoint: str = "/var/lib/kubelet/memory_manager_state"
    local_copy: str | None = None
    unit: str | None = None
    is_local: bool = False
    needs_root: bool = True
    recheck_helps: bool = True
    shows_flags: bool = True
    is_draft: bool = False
    edits_copy: bool = False
    distribution: Distribution = UPSTREAM
    talos: TalosNode = Factory(TalosNode)
    program: tuple[str, ...] = ("memqos",)
    arguments: tuple[str, ...] = ()
    repair_tolerance: str | None = None
    needs_service: bool = True
    kubelet_tolerance: str | None = None

    @property
    def is_talos(self) -> bool:
        """Whether the node runs Talos, which has no shell and no systemd."""
        return self.distribution == TALOS


def default_access(inputs: ValidationInput) -> NodeAccess:
    """Return the usual paths, with what the configuration shows about the node."""
    source = inputs.resolved.config.source
    return NodeAccess(
        shows_flags=source.shows_flags,
        is_draft=is_draft(inputs),
        distribution=source.distribution,
        talos=TalosNode(source.talos_version, inputs),
    )


def plan_steps(remedy: Remedy, node: NodeAccess) -> Advice:
    """Expand a remedy into the commands and edits that apply it.

    Args:
        remedy: The result of `advise`.
        node: The paths and privileges to use in commands.

    Returns:
        The steps in order, including any drain and restart, and their side effects.
    """
    if remedy.action is Action.NONE:
        return Advice(AdviceType.NO_ACTION, remedy.explanation)
    if node.is_talos:  # It has neither a shell nor systemd.
        cautions = node.talos.static_caution(remedy.fields)
        remedy = evolve(remedy, needs_recheck=False, precautions=cautions + remedy.precautions)
        node = evolve(node, unit=None)
    effects = remedy.precautions + remedy.side_effects
    if remedy.instructions and (
        remedy.action is Action.CONFIGURE or is_rolled_out(remedy, node) or node.is_talos
    ):
        summary = " ".join((*remedy.instructions, _CHECK_AGAIN))
        steps = [_edit_step(remedy)] if remedy.fields else []
    elif remedy.action is Action.INVESTIGATE:
        summary = "Confirm the cause before you change the node."
        command = Command((*node.program, "validate-checkpoint", *node.arguments), needs_root=True)
        recheck = Step("Run the check on the node as root.", command)
        steps = [recheck] if remedy.needs_recheck and node.recheck_helps else []
        if remedy.fields:
            steps.append(_edit_step(remedy))
    elif remedy.action is Action.CONFIGURE or is_rolled_out(remedy, node):
        return _configure(remedy, node)
    elif node.is_talos and node.talos.method(remedy) is Method.RESTORE:
        return Advice(AdviceType.WORKAROUND, _TALOS_RESTORE)
    else:
        summary = _state_summary(remedy)
        steps = [*map(Step, remedy.instructions), *_state_steps(remedy, node)]
        if remedy.needs_drain:
            effects += _drain_effects(node)
        if node.is_draft and node.distribution == UPSTREAM:  # The draft replaces the main file.
            effects += (INSTALLER_CAUTION,)
        if node.is_talos and node.talos.method(remedy) is Method.POD:
            race = (
                "kubelet will write the checkpoint again if it restarts, or if a Guaranteed pod "
                "starts or stops, before you apply the change. If the change then stops kubelet, "
                "restore the earlier settings and start these steps again."
            )
            effects += (race,)
        if node.is_talos:
            effects += ("These steps have not been tried on Talos.",)
    return Advice(remedy.type, summary, tuple(steps), effects)


def is_rolled_out(remedy: Remedy, node: NodeAccess) -> bool:
    """Return whether a platform applies the remedy by draining the node and resetting it."""
    changes_settings = bool(remedy.fields) or node.is_draft
    return changes_settings and node.distribution.rollout_resets_checkpoints


def flag_check(flags: Mapping[str, Any], names: InputNames, node: NodeAccess) -> Advice:
    """Return how to repeat a check with new values for some of the `OPTION_FIELDS`."""
    names = evolve(names, flags={**names.flags, **flags})
    words = (*node.program, "validate-checkpoint", *names.arguments())
    step = Step(command=Command(words, needs_root=node.is_local))
    return Advice(AdviceType.FIX, "Check the new flags before you restart kubelet.", (step,))


def check_node(name: str) -> Step:
    """Return the step that validates a node of which only a log was read."""
    argv = ("memqos", "validate-checkpoint")
    collect = f"Collect the files of {name} as {_TALOS_GUIDE} describes, and then run:"
    on_talos = Step(collect, Command((*argv, "--root", "DIR")))
    return Step(f"Run this on {name}:", Command(argv, needs_root=True), on_talos=on_talos)


def reboot_advice(node: NodeAccess) -> Advice:
    """Return how to keep the drift of a reboot from stopping kubelet."""
    if node.kubelet_tolerance:
        return Advice(AdviceType.FIX, _SET_TOLERANCE, (_set_tolerance(node.kubelet_tolerance),))
    if node.distribution.boot_service is BootService.UNSUPPORTED:
        summary = (
            f"{node.distribution.name} cannot update the checkpoint at boot. Check that kubelet "
            "has started before you reboot the next node."
        )
        return Advice(AdviceType.WORKAROUND, summary)
    summary = "Prevent this failure before the next reboot."
    return Advice(AdviceType.FIX, summary, (_install_unit(node),))


def _configure(remedy: Remedy, node: NodeAccess) -> Advice:
    """Return the advice for a change of settings after which the user resets no checkpoint."""
    distribution = node.distribution
    summary = CORRECT_CONFIG
    steps = [_edit_step(remedy)]
    if remedy.fields and not any(map(distribution.can_change, remedy.fields)):
        summary = f"{distribution.name} generates kubelet's configuration."
        return Advice(remedy.type, summary, tuple(steps))
    if distribution.generates_config:
        summary = f"Change kubelet's settings through {distribution.name}."
    if distribution.generates_config and not remedy.fields:
        hint = distribution.hints.get("memoryManagerPolicy", "")
        steps = [Step(f"Make the change in {distribution.place}. {hint}".rstrip())]
    elif distribution.generates_config and node.is_draft:
        others = "any other change in the settings that you passed, such as a new policy"
        steps.append(Step(f"Make sure that {distribution.name} also gets {others}."))
    if distribution.rollout is Rollout.MANUAL:
        steps += _install_draft(node, has_edits=True)
    steps += map(Step, remedy.precautions)
    if distribution.rollout is Rollout.MANUAL:
        steps.append(_service_step("restart", node))
    elif distribution.rollout is Rollout.RESTART:
        steps.append(Step(f"Apply the change. {distribution.name} then restarts kubelet."))
    elif distribution.rollout is Rollout.NEW_NODES:
        steps.append(Step("Replace the node through its node group or autoscaler."))
    effects = filter(None, (*remedy.side_effects, distribution.rollout_caution))
    return Advice(remedy.type, summary, tuple(steps), tuple(dict.fromkeys(effects)))


def _state_summary(remedy: Remedy) -> str:
    is_rebaseline = remedy.action is Action.REBASELINE
    actions = {
        "correct the kubelet configuration": remedy.fields or remedy.instructions,
        "update the checkpoint's sizes": is_rebaseline,
        "let kubelet write a new checkpoint": remedy.state_files,
    }
    # One sentence, so that a condition before it covers every action.
    sentences = [sentence(join_words([action for action in actions if actions[action]]))]
    if is_rebaseline and not remedy.needs_drain:
        sentences.append("Pods will keep their NUMA assignments.")
    if remedy.state_files and not remedy.needs_drain:
        sentences.append("No running pod depends on it, so the node needs no drain.")
    return " ".join(sentences)


def _drain_effects(node: NodeAccess) -> tuple[str, ...]:
    manifests, listing = "staticPodPath", "crictl pods"
    if node.is_talos:
        manifests, listing = node.distribution.place, "talosctl containers -k"
    return (
        "If kubelet is down, the evicted pods will keep running until it starts again.",
        (
            "The drain will skip DaemonSet and static pods. If Guaranteed ones remain, kubelet "
            "may kill them or run them unpinned. A deleted DaemonSet pod will return to the "
            "cordoned node, so give its DaemonSet a nodeSelector that only the other nodes match. "
            "That edit can also restart its pods on those nodes. To remove a static pod, move its "
            f"manifest out of {manifests}. Restore these pods only after kubelet has started "
            f"again and '{listing}' no longer lists the old ones."
        ),
    )


def _talos_steps(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    """Yield the steps of `_stopped_steps` for Talos; see `Method`."""
    method = node.talos.method(remedy)
    edits = [_edit_step(remedy)] if remedy.fields else []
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
            f"in {_TALOS_GUIDE}. Do not paste the file itself, because a terminal cuts long lines."
        )


def _talos_moves(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    for name in remedy.state_files:
        path = f"/host{_state_path(name, node)}"
        command = str(Command(("mv", path, f"{path}.old")))
        # The step has no command of its own, because it does not run on this machine.
        yield Step(f"Move the old checkpoint aside in that shell: {command}", script=(command,))


def rebaseline_command(remedy: Remedy, node: NodeAccess) -> Command:
    """Return the command that repairs a drift."""
    tolerance = (_TOLERANCE_OPTION, remedy.tolerance) if remedy.tolerance else ()
    argv = (*node.program, _REBASELINE, *node.arguments, *tolerance, "--write")
    return Command(argv, node.needs_root)


def _check_flags_step(node: NodeAccess) -> Step:
    files = ("--kubelet-config", "CONFIG_FILE", "--kubelet-config", "FLAGS_FILE")
    command = Command((*node.program, "...", *files))
    place = (
        "the extraArgs of the machine configuration"
        if node.is_talos
        else "its systemd unit or command line"
    )
    return Step(
        f"Check kubelet's flags in {place}, because memqos may not have "
        "seen all of them. If one sets a policy or a reservation (such as --cpu-manager-policy, "
        "--memory-manager-policy, or --kube-reserved), stop here, save all the flags to a file, "
        f"and repeat your command as '{command}'."
    )


def _save_piped_input(node: NodeAccess) -> Iterator[Step]:
    # Otherwise, the command would wait for its input while kubelet is stopped.
    for name in node.arguments:
        if name in ("-", "/dev/stdin") or name.startswith("/dev/fd/"):
            yield Step(f"Save the piped input to a file, and use its name instead of '{name}'.")


def _set_tolerance(value: str) -> Step:
    edit = Edit(KUBELET_CONFIGURATION, {OPTIONS_FIELD: {DRIFT_TOLERANCE: value}})
    return Step("Set this field.", edit=edit)


def service_limit(tolerance: str) -> str:
    """Say what memqos-rebaseline.service needs on a node that has no automatic tolerance."""
    return (
        f"/proc/iomem does not list the kernel, so the service needs {_TOLERANCE_OPTION} "
        f"{tolerance}, and repairs no more than that."
    )


def _install_unit(node: NodeAccess) -> Step:
    tolerance = (_TOLERANCE_OPTION, node.repair_tolerance) if node.repair_tolerance else ()
    command = Command((*node.program, _REBASELINE, *tolerance, "--print-unit"))
    limit = f" {service_limit(node.repair_tolerance)}" if node.repair_tolerance else ""
    if node.distribution.boot_service is BootService.PROVISIONED:
        return Step(
            "To update the checkpoint at every boot, have the node's provisioning install and "
            "enable memqos-rebaseline.service before kubelet starts, because /etc does not "
            f"survive a reboot on this {node.distribution.name} node. '{command}' prints the unit."
            f"{limit}"
        )
    text = (
        "To update the checkpoint at every boot, install a systemd service. The service will take "
        f"effect at the next boot.{limit}"
    )
    if node.distribution.rollout_resets_checkpoints:
        text += (
            " A node that replaces this one will not have the service, so also install memqos "
            "and the service wherever you set up new nodes, such as in their user data."
        )
    unit = "memqos-rebaseline.service"
    script = (
        # A failed command leaves an empty file, which systemd would take for a masked unit.
        f"{command} > {unit} &&",
        f"install -m 644 {unit} /etc/systemd/system &&",
        # With runc 1.1.5, a reload of systemd resets memory.oom.group in every running container.
        f"systemctl enable --no-reload {unit}",
    )
    # The step has no `command`, so that a scripted repair does not install a service.
    return Step(f"{text} As root on the node, run: {' '.join(script)}", script=script)


def _state_path(name: str, node: NodeAccess) -> str:
    if name == MEMORY_CHECKPOINT:
        return node.checkpoint
    return posixpath.join(posixpath.dirname(node.checkpoint), name)


def _move_state_file(name: str, node: NodeAccess) -> Step:
    path = _state_path(name, node)
    if path.startswith("-"):
        path = f"./{path}"
    command = Command(("mv", path, f"{path}.old"), node.needs_root or not node.is_local)
    return Step("Move the old checkpoint aside.", command)


def _state_steps(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    """Yield the steps that change the settings and state files, with any drain."""
    name = node_argument(node.name)
    is_rebaseline = remedy.action is Action.REBASELINE
    if remedy.state_files and not node.shows_flags:
        yield _check_flags_step(node)
    if is_rebaseline:
        yield from _save_piped_input(node)
    if node.is_talos and node.talos.method(remedy) is Method.AUTOMATIC:
        yield Step(_TALOS_CONFIRM)
    if remedy.needs_drain:
        drain = Command(("kubectl", "drain", name, *_DRAIN_OPTIONS))
        yield Step(
            "Drain the node, and remove any Guaranteed DaemonSet or static pods. The drain will "
            "evict the other pods and delete their emptyDir data.",
            drain,
        )
    yield from _talos_steps(remedy, node) if node.is_talos else _stopped_steps(remedy, node)
    if remedy.needs_drain:
        # kubelet assigns memory to evicted pods that still run, and can then reject their
        # replacements with UnexpectedAdmissionError (observed with 1.34).
        uncordon = Command(("kubectl", "uncordon", name))
        yield Step("Uncordon the node once none of its pods is Terminating.", uncordon)
    if not is_rebaseline or node.distribution.deletes_checkpoints_at_boot:
        return
    if node.kubelet_tolerance:
        yield from (Step(_SET_TOLERANCE), _set_tolerance(node.kubelet_tolerance))
    elif node.needs_service and node.distribution.boot_service is not BootService.UNSUPPORTED:
        yield _install_unit(node)


def _stopped_steps(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    """Yield the steps that stop kubelet, make the changes, and start it."""
    is_rebaseline = remedy.action is Action.REBASELINE
    yield _service_step("stop", node)
    if remedy.fields:
        yield _edit_step(remedy)
    yield from _install_draft(node, has_edits=bool(remedy.fields))
    for state_file in remedy.state_files:
        yield _move_state_file(state_file, node)
    if is_rebaseline:
        yield Step(
            "Run this command, which also saves a backup:", rebaseline_command(remedy, node)
        )
        if node.local_copy is not None:
            yield Step(f"Copy {node.local_copy} to {node.checkpoint} on the node.")
    yield evolve(_service_step("start", node), always=is_rebaseline)  # even after a refusal


def _edit_step(remedy: Remedy) -> Step:
    if not remedy.fields:
        return Step("Change the configuration as described above.")
    return Step("Set these fields.", edit=Edit(KUBELET_CONFIGURATION, remedy.fields))


def _install_draft(node: NodeAccess, *, has_edits: bool) -> Iterator[Step]:
    """Yield the step without which kubelet would start with its old settings."""
    update = "Update the node's kubelet configuration with the settings that you passed"
    if has_edits and (node.is_draft or node.edits_copy):
        yield Step(f"{update}, including the changes above.")
    elif node.is_draft:
        yield Step(f"{update}.")


def _service_step(verb: str, node: NodeAccess) -> Step:
    description = f"{verb.capitalize()} {node.unit or 'kubelet'} on the node."
    if node.unit is None or not node.is_local:
        return Step(description)
    return Step(description, Command(("systemctl", verb, node.unit), needs_root=True))
