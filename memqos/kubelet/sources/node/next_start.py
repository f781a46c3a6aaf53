"""Predict the flags that kubelet will get when systemd next starts it.

A running kubelet keeps its flags, so a bad edit of its unit goes unnoticed until a restart.
The unit's files show the *full command* if nothing else, such as a start script, can add flags.
The startup checks then use the flags in the files. Otherwise, they use the running flags, and
can only warn about the *edits*, which are the visible differences between the two.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from attrs import evolve

from memqos.kubelet.faults import NextStart
from memqos.kubelet.sources.flags.arguments import group_flags
from memqos.kubelet.sources.flags.conversion import Flags
from memqos.kubelet.sources.flags.systemd import Unit, last_file_that_sets
from memqos.kubelet.sources.node.command_line import READ_FLAGS, CommandLine
from memqos.kubelet.sources.node.flag_edits import (
    find_edits,
    has_any_different_flag,
    has_same_effect,
    is_literal,
)
from memqos.kubelet.sources.node.launchers import Service
from memqos.kubelet.sources.node.rancher import RKE2_CONFIG_DIR


class Installation(NamedTuple):
    """A kubelet, and what the files that start it say."""

    launcher: str  # "kubelet", or the distribution that runs it and takes its flags, like "k3s"
    program: str  # the first argument of the process; empty if kubelet is stopped
    running: Flags | None  # None if no process shows them
    command: CommandLine  # the flags in the files
    service: Service  # It has no unit if that is not visible.


def predict_next_start(installation: Installation) -> NextStart | None:
    """Find the mistakes in the files that start kubelet, and how they differ from its process.

    Return None if there is no process to compare with, and nothing to report about the files.
    """
    # MicroK8s and MicroShift never show flags, and are read as if they were stopped.
    hides_flags = installation.running is None and installation.launcher != "k3s"
    if not installation.program or hides_flags:
        return _predict_for_stopped_kubelet(installation.service)
    return _predict_for_running_kubelet(installation)


def _predict_for_stopped_kubelet(service: Service) -> NextStart | None:
    start = evolve(_find_unit_mistakes(service), replacing_file=service.replacing_file)
    if service.unit and service.unit.substitutes_command:
        return evolve(start, checks_file_flags=False, computes_flags=True)
    has_mistake = start.is_uncertain or start.text_faults
    if not has_mistake and not start.unread_file:
        return None
    # There are no running flags to fall back on, even if the files do not show the full command.
    return evolve(start, checks_file_flags=True)


def _predict_for_running_kubelet(installation: Installation) -> NextStart:
    launcher, _, running, command, service = installation
    start = _find_unit_mistakes(service)
    shows_every_flag = _shows_every_flag(installation)
    # White space after a backslash ends the command early. If the flags in the files are
    # checked, `check_flags` reports that instead.
    if service.unit and service.unit.broken_line_end and not shows_every_flag:
        start = evolve(start, malformed_file=last_file_that_sets("ExecStart", service.texts))
    if running is None:  # This is a k3s whose process shows no flags to compare with.
        return evolve(start, checks_file_flags=shows_every_flag or bool(start.unread_file))
    if _has_other_kubeconfig(command, running):
        return NextStart()  # The unit is left over from another installation.

    # memqos reads the checkpoint from the process' --root-dir, so it cannot check another one.
    has_full_command = shows_every_flag and has_same_effect("root-dir", running, command.flags)
    edits = tuple(find_edits(command, running, launcher, has_full_command=has_full_command))
    has_changed = bool(edits) or has_any_different_flag(command, running, launcher)
    return evolve(
        start,
        checks_file_flags=has_full_command,
        edits=edits,
        may_need_reload=has_full_command and has_changed,
    )


def _find_unit_mistakes(service: Service) -> NextStart:
    """Name the files because of which systemd would refuse to start a service."""
    unit = service.unit
    exec_start_file = last_file_that_sets("ExecStart", service.texts)
    start = NextStart(
        missing_file=service.missing_file,
        unread_file=service.unseen_part or service.unseen_environment,
        masking_file=service.masking_file,
        rival_file=service.rival_file,
        text_faults=service.text_faults,
    )
    if service.unseen_part:  # It can set the command, or clear one.
        return start
    if unit and unit.repeats_command:
        start = evolve(start, rejected_file=exec_start_file)
    if not unit or not unit.words:
        unit_file = next((name for name in service.texts if name.endswith(".service")), "")
        start = evolve(start, clearing_file=exec_start_file or unit_file)
    return start


def _shows_every_flag(installation: Installation) -> bool:
    """Return whether the service's files show every flag of its next start."""
    service, command = installation.service, installation.command
    unit = service.unit
    if unit is None or not service.sees_files:
        return False
    if unit.substitutes_command or not _can_expand_flag_words(unit):
        return False
    if not all(is_literal(name, command) for name in READ_FLAGS):  # those that the checks need
        return False
    return _passes_flags_unchanged(installation, unit)


def _passes_flags_unchanged(installation: Installation, unit: Unit) -> bool:
    """Return whether the program that `unit` runs adds nothing unknown to kubelet's flags."""
    launcher, program, running, command, _ = installation
    if launcher == "kubelet":
        arguments = unit.arguments
        if unit.program_name == "kubenswrapper":  # OpenShift starts kubelet through it.
            arguments = arguments[1:]
        # Any other program is a wrapper, which can add flags.
        return bool(arguments) and arguments[0] == program
    if launcher == "rke2" and (running is None or running.get("config-dir") != [RKE2_CONFIG_DIR]):
        return False  # This RKE2 is older than 1.32, or has another data directory.
    # name+= and name-= extend a value that only the distribution knows.
    extends_unknown_value = any(name.endswith(("+", "-")) for name in command.flags)
    return unit.program_name == launcher and not extends_unknown_value


def _can_expand_flag_words(unit: Unit) -> bool:
    """Return whether memqos can expand each word of ``ExecStart`` that could turn into flags."""
    flags, operands = group_flags(unit.words)
    bare_variables = [word for word in unit.words if re.fullmatch(r"\$\w+", word)]
    words = [*flags, *operands, *bare_variables]
    has_systemd_specifier = any("%" in word for word in words)
    nested_flags = [*flags.get("kubelet-arg", ()), *flags.get("kubelet-extra-args", ())]
    return unit.can_expand(words + nested_flags) and not has_systemd_specifier


def _has_other_kubeconfig(command: CommandLine, running: Flags) -> bool:
    """Return whether the files and the process are known to use different credentials."""
    is_in_both = "kubeconfig" in running and "kubeconfig" in command.flags
    if not is_in_both or not is_literal("kubeconfig", command):
        return False
    running_path, _, _ = running["kubeconfig"][-1].partition(" ")
    next_path, _, _ = command.flags["kubeconfig"][-1].partition(" ")
    return running_path != next_path
