"""The paths, privileges and arguments that an advised command needs on one node.

memqos can check a live node, a snapshot or single files. A command that it advises must act on
the same inputs, and a step must not assume that memqos runs on the node.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from attrs import Factory, evolve, frozen

from memqos.base.distributions import TALOS, UPSTREAM, Distribution
from memqos.kubelet.config import RESERVATION_FIELDS
from memqos.kubelet.sources.flags.conversion import format_flag
from memqos.kubelet.validation.rejections import MEMORY_CHECKPOINT
from memqos.memory_manager.remediation.remedy import Remedy
from memqos.memory_manager.remediation.talos import TalosNode
from memqos.memory_manager.startup.inputs import ValidationInput, is_draft
from memqos.reporting.advice import Advice, AdviceType, Command, Step


TOLERANCE_OPTION = "--drift-tolerance"
REBASELINE_SUBCOMMAND = "rebaseline-checkpoint"
#: The fields whose kubelet flag ``validate-checkpoint`` also accepts, such as --kube-reserved.
OPTION_FIELDS = frozenset({"memoryManagerPolicy", *RESERVATION_FIELDS})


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
            # A name that starts with a dash would be taken for an option.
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
            yield from f"--{format_flag(field, value)}".split("=", 1)  # the option and its value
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
            Even without `is_draft`, an edit of such a copy must still be brought to the node.
        distribution: The node's distribution.
        is_k0s: Whether the node runs k0s, which has no `Distribution`.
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
    is_k0s: bool = False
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
        is_k0s=source.is_k0s,
        talos=TalosNode(source.talos_version, inputs),
    )


def rebaseline_command(remedy: Remedy, node: NodeAccess) -> Command:
    """Return the command that repairs a drift."""
    tolerance = (TOLERANCE_OPTION, remedy.tolerance) if remedy.tolerance else ()
    argv = (*node.program, REBASELINE_SUBCOMMAND, *node.arguments, *tolerance, "--write")
    return Command(argv, node.needs_root)


def flag_check(flags: Mapping[str, Any], names: InputNames, node: NodeAccess) -> Advice:
    """Return how to repeat a check with new values for some of the `OPTION_FIELDS`."""
    names = evolve(names, flags={**names.flags, **flags})
    words = (*node.program, "validate-checkpoint", *names.arguments())
    step = Step(command=Command(words, needs_root=node.is_local))
    return Advice(AdviceType.FIX, "Check the new flags before you restart kubelet.", (step,))


def state_path(name: str, node: NodeAccess) -> str:
    """Return the path of a state file, such as ``cpu_manager_state``."""
    if name == MEMORY_CHECKPOINT:
        return node.checkpoint
    return posixpath.join(posixpath.dirname(node.checkpoint), name)
