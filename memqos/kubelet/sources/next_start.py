"""Predict the flags that kubelet will get when systemd next starts it.

A running kubelet keeps its flags, so a bad edit of its unit goes unnoticed until a restart.
The unit's files show the *full command* if nothing else, such as a start script, can add flags.
The startup checks then use the flags in the files. Otherwise, they use the running flags, and
can only warn about the *edits*, which are the visible differences between the two.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from attrs import evolve

from memqos.base.versions import REMOVED_FLAGS
from memqos.kubelet.faults import EditedFlag, NextStart
from memqos.kubelet.sources.arguments import group_flags
from memqos.kubelet.sources.command_line import (
    KNOWN_FLAGS,
    READ_FLAGS,
    CommandLine,
    is_valid,
    kubelet_flags,
)
from memqos.kubelet.sources.flag_locations import locate_flag
from memqos.kubelet.sources.flags import (
    DEFAULT_ROOT_DIR,
    FLAGS,
    PATH_FLAGS,
    Flags,
    mistaken_field,
    parse_flag,
)
from memqos.kubelet.sources.launchers import Service
from memqos.kubelet.sources.rancher import RKE2_CONFIG_DIR
from memqos.kubelet.sources.systemd import Unit, last_file_that_sets


#: What a shell, a template or systemd replaces before kubelet sees it, as in "%S/kubelet".
_SUBSTITUTION: Final = r"[$`{]|%[A-Za-z]"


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
        return evolve(start, has_full_command=False, computes_flags=True)
    if not start.is_uncertain:
        return None
    # There are no running flags to fall back on, so the files count as the full command.
    return evolve(start, has_full_command=True)


def _predict_for_running_kubelet(installation: Installation) -> NextStart:
    service, running, command = installation.service, installation.running, installation.command
    start = _find_unit_mistakes(service)
    shows_every_flag = _shows_every_flag(installation)
    # White space after a backslash ends the command early. If the flags in the files are
    # checked, `check_flags` reports that instead.
    if service.unit and service.unit.broken_line_end and not shows_every_flag:
        start = evolve(start, malformed_file=last_file_that_sets("ExecStart", service.texts))
    if running is None:  # This is a k3s whose process shows no flags to compare with.
        return evolve(start, has_full_command=shows_every_flag)
    if _has_other_kubeconfig(command, running):
        return NextStart()  # The unit is left over from another installation.

    # memqos reads the checkpoint from the process' --root-dir, so it cannot check another one.
    has_full_command = shows_every_flag and _has_same_effect("root-dir", running, command.flags)
    edits = tuple(_find_edits(installation, running, has_full_command=has_full_command))
    has_changed = bool(edits) or _has_any_different_flag(installation, running)
    return evolve(
        start,
        has_full_command=has_full_command,
        edits=edits,
        may_need_reload=has_full_command and has_changed,
    )


def _find_unit_mistakes(service: Service) -> NextStart:
    """Name the files because of which systemd would refuse to start a service."""
    unit = service.unit
    exec_start_file = last_file_that_sets("ExecStart", service.texts)
    start = NextStart(missing_file=service.missing_file, masking_file=service.masking_file)
    if unit and unit.repeats_command:
        start = evolve(start, rejected_file=exec_start_file)
    if not unit or not unit.words:
        unit_file = next((name for name in service.texts if name.endswith(".service")), "")
        start = evolve(start, clearing_file=exec_start_file or unit_file)
    return start


def _shows_every_flag(installation: Installation) -> bool:
    """Return whether the service's files show every flag of its next start."""
    launcher, program, running, command, service = installation
    unit = service.unit
    if unit is None or not service.sees_files:
        return False
    if unit.substitutes_command or not _can_expand_flag_words(unit):
        return False
    if not all(_is_literal(name, command) for name in READ_FLAGS):
        return False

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


def _is_literal(name: str, command: CommandLine) -> bool:
    """Return whether nothing is left to substitute in a flag's value. True if it is absent."""
    text = " ".join(command.flags.get(name, ()))
    return command.can_expand(name) and not re.search(_SUBSTITUTION, text)


def _has_other_kubeconfig(command: CommandLine, running: Flags) -> bool:
    is_in_both = "kubeconfig" in running and "kubeconfig" in command.flags
    if not is_in_both or not _is_literal("kubeconfig", command):
        return False
    running_path, _, _ = running["kubeconfig"][-1].partition(" ")
    next_path, _, _ = command.flags["kubeconfig"][-1].partition(" ")
    return running_path != next_path


def _has_any_different_flag(installation: Installation, running: Flags) -> bool:
    """Return whether the text of any flag differs, even of one that memqos does not know."""
    command = installation.command
    if installation.launcher == "kubelet":
        names = {*running, *command.flags}
    else:  # A distribution adds flags and paths of its own to the process.
        names = set(command.flags).difference(PATH_FLAGS)
    return any(
        running.get(name) != command.flags.get(name)
        for name in names
        if _is_literal(name, command)
    )


def _find_edits(
    installation: Installation, running: Flags, *, has_full_command: bool
) -> Iterator[EditedFlag]:
    """Yield each flag whose value in the unit's files differs from the running kubelet's.

    Without the full command, only new values count, because something else may add flags.
    """
    command, launcher = installation.command, installation.launcher
    next_flags = _flags_without_semicolons(command)
    # Since 1.32, RKE2 copies the user's configuration files, and passes its own directory.
    copies_config = launcher == "rke2" and "config-dir" in running

    fields_given_as_flags = [name for name in next_flags if mistaken_field(name)]
    for name in (*KNOWN_FLAGS, *fields_given_as_flags):
        if _has_same_effect(name, running, next_flags) or not _is_literal(name, command):
            continue
        if copies_config and name in ("config", "config-dir"):
            continue
        old, new = running.get(name, []), next_flags.get(name, [])
        if name in REMOVED_FLAGS:  # Newer kubelets reject it, but other programs still take it.
            may_belong_to_wrapper = not has_full_command
            may_belong_to_distribution = launcher != "kubelet" and not new
            if may_belong_to_wrapper or may_belong_to_distribution:
                continue

        added = _added_values(name, old, new)
        if added or has_full_command:
            file, line = locate_flag(name, added[-1] if added else "", command.texts)
            # Anything but a valid setting could hold a secret, so it must not reach a report.
            values = tuple(new) if _are_valid(name, new) else None
            yield EditedFlag(name, values, file, line, is_deleted=len(new) < len(old))


def _flags_without_semicolons(command: CommandLine) -> Flags:
    """Return kubelet's flags, without the semicolon that can end a shell's command."""
    flags = kubelet_flags(command)
    if command.unit is None or command.unit.is_direct:
        return flags
    return {name: [text.removesuffix(";") for text in values] for name, values in flags.items()}


def _added_values(name: str, old: Sequence[str], new: Sequence[str]) -> list[str]:
    if name == "feature-gates":  # Compare single gates, because a wrapper can add its own.
        old = [gate for text in old for gate in text.split(",")]
        new = [gate for text in new for gate in text.split(",")]
    return [value for value in new if value not in old]


def _has_same_effect(name: str, running: Flags, next_flags: Flags) -> bool:
    """Return whether a flag means the same in both commands, as ``=0`` and ``=false`` do."""
    default = [DEFAULT_ROOT_DIR] if name == "root-dir" else []
    old, new = running.get(name, default), next_flags.get(name, default)
    if old == new:
        return True
    if not old or not new:
        return False
    if name in PATH_FLAGS:
        return posixpath.normpath(old[-1]) == posixpath.normpath(new[-1])
    if name not in FLAGS:  # For any other flag, only its presence matters.
        return True
    return _are_valid(name, [*old, *new]) and parse_flag(name, old) == parse_flag(name, new)


def _are_valid(name: str, values: Sequence[str]) -> bool:
    return all(name in FLAGS and is_valid(name, text) for text in values)
