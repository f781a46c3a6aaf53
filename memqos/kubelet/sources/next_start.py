"""Decide which unit starts kubelet, and whether its files show the whole command.

A node can have the leftovers of other installers, so a process identifies the unit if it can.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from attrs import evolve

from memqos.base.versions import REMOVED_FLAGS
from memqos.kubelet.faults import EditedFlag, FlagFault, NextStart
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


#: What a shell, a template or a specifier of systemd replaces before kubelet sees it.
_SUBSTITUTION: Final = r"[$`{]|%[A-Za-z]"


class Installation(NamedTuple):
    """A kubelet, and what the files that start it say.

    Attributes:
        launcher: The program that takes the flags; see `find_launcher`.
        program: The first argument of the process, or an empty string if kubelet is stopped.
        running: Its flags, or None if there is no process that shows them.
        command: The flags in the files.
        service: The service that starts it, which has no unit if that is not visible.
    """

    launcher: str
    program: str
    running: Flags | None
    command: CommandLine
    service: Service


def predict_next_start(installation: Installation) -> NextStart | None:
    """Compare an installation's files with its process. Without one, return only mistakes."""
    launcher, program, running, command, service = installation
    # MicroK8s and MicroShift show no flags, and are read as if they were stopped.
    is_stopped = not program or (running is None and launcher != "k3s")
    flags, unit, file = (
        command.flags,
        service.unit,
        last_file_that_sets("ExecStart", service.texts),
    )
    main = next((name for name in service.texts if name.endswith(".service")), "")
    start = NextStart(
        has_full_command=is_stopped or _has_full_command(installation),
        missing_file=service.missing_file,
        rejected_file=file if unit and unit.repeats_command else "",
        masking_file=service.masking_file,
        clearing_file="" if unit and unit.words else file or main,
    )
    if is_stopped:
        start = evolve(start, replacing_file=service.replacing_file)
        if unit and unit.substitutes_command:
            return evolve(start, has_full_command=False, computes_flags=True)
        return start if start.is_uncertain else None
    if unit and unit.broken_line_end and not start.has_full_command:
        start = evolve(start, malformed_file=file)
    if running is None:
        return start
    literal = {name for name in (*running, *flags) if _is_literal(name, command)}
    if "kubeconfig" in literal.intersection(running, flags):
        old, new = (each["kubeconfig"][-1].partition(" ")[0] for each in (running, flags))
        if old != new:
            return NextStart()  # The unit is left over from another installation.
    # The checkpoint is read from the directory of the process.
    has_full_command = start.has_full_command and _is_same("root-dir", running, flags)
    edits = tuple(_find_edits(installation, running, has_full_command=has_full_command))
    if launcher != "kubelet":  # A distribution adds flags and paths of its own.
        literal = literal.intersection(flags).difference(PATH_FLAGS)
    differs = any(running.get(name) != flags.get(name) for name in literal)
    may_need_reload = has_full_command and (differs or bool(edits))
    return evolve(
        start, has_full_command=has_full_command, may_need_reload=may_need_reload, edits=edits
    )


def _has_full_command(installation: Installation) -> bool:
    """Return whether the service's files show the whole command of its next start."""
    launcher, program, running, command, service = installation
    unit = service.unit
    if unit is None or not service.sees_files or unit.substitutes_command or not _can_expand(unit):
        return False
    if not all(_is_literal(name, command) for name in READ_FLAGS):
        return False
    if launcher == "kubelet":
        words = unit.arguments[1:] if unit.program_name == "kubenswrapper" else unit.arguments
        return words[:1] == (program,)
    if launcher == "rke2" and (running or {}).get("config-dir") != [RKE2_CONFIG_DIR]:
        return False
    # name+= and name-= extend a value that only the distribution knows.
    is_relative = any(name.endswith(("+", "-")) for name in command.flags)
    return unit.program_name == launcher and not is_relative


def _can_expand(unit: Unit) -> bool:
    """Return whether every word that can hold flags is known."""
    flags, operands = group_flags(unit.words)
    words = [*flags, *operands, *(word for word in unit.words if re.fullmatch(r"\$\w+", word))]
    has_specifier = any("%" in word for word in words)
    words += [*flags.get("kubelet-arg", ()), *flags.get("kubelet-extra-args", ())]
    return unit.can_expand(words) and not has_specifier


def _is_literal(name: str, command: CommandLine) -> bool:
    text = " ".join(command.flags.get(name, ()))
    return command.can_expand(name) and not re.search(_SUBSTITUTION, text)


def _find_edits(
    installation: Installation, running: Flags, *, has_full_command: bool
) -> Iterator[EditedFlag]:
    """Yield each flag whose value in the unit's files differs from the running kubelet's.

    Without the full command, only new values count, because something else may add flags.
    """
    command, launcher = installation.command, installation.launcher
    flags = kubelet_flags(command)
    if command.unit and not command.unit.is_direct:  # A semicolon can end a shell's command.
        flags = {name: [text.removesuffix(";") for text in flags[name]] for name in flags}
    for name in (*KNOWN_FLAGS, *filter(mistaken_field, flags)):
        old, new = running.get(name, []), flags.get(name, [])
        if _is_same(name, running, flags) or not _is_literal(name, command):
            continue
        if launcher == "rke2" and "config-dir" in running and name in ("config", "config-dir"):
            continue  # Since 1.32, RKE2 copies these files, and passes its own directory.
        if name in REMOVED_FLAGS and not (has_full_command and (new or launcher == "kubelet")):
            continue  # The flag can belong to a wrapper or to the distribution.
        added = [item for item in _items(name, new) if item not in _items(name, old)]
        if added or has_full_command:
            values = tuple(new) if _are_valid(name, new) else None
            place = locate_flag(name, added[-1] if added else "", command.texts)
            yield EditedFlag(name, values, *place, is_deleted=len(new) < len(old))


def _items(name: str, values: Sequence[str]) -> Sequence[str]:
    if name == "feature-gates":  # A wrapper can join its own gates to the list.
        return [item for text in values for item in text.split(",")]
    return values


def _are_valid(name: str, values: Sequence[str]) -> bool:
    return all(name in FLAGS and is_valid(name, text) for text in values)


def _is_same(name: str, running: Flags, flags: Flags) -> bool:
    """Return whether a flag has the same effect in both commands."""
    default = [DEFAULT_ROOT_DIR] if name == "root-dir" else []
    old, new = running.get(name, default), flags.get(name, default)
    if old == new or not (old and new):
        return old == new
    if name in PATH_FLAGS:
        return posixpath.normpath(old[-1]) == posixpath.normpath(new[-1])
    if name not in FLAGS:  # memqos knows only its name.
        return True
    return _are_valid(name, [*old, *new]) and parse_flag(name, old) == parse_flag(name, new)


def recheck(fault: FlagFault, flags: Flags, executable: str | None) -> FlagFault:
    """Stop trusting a removed flag that kubelet runs with, if its program may have been replaced.

    Args:
        fault: A result of `check_flags`.
        flags: The flags in the files.
        executable: The target of ``/proc/PID/exe``, or None if it cannot be read.
    """
    if not fault.is_running or fault.flag not in flags:
        return fault
    if executable is None:
        return evolve(fault, needs_executable=True)
    return evolve(fault, is_running=not executable.endswith(" (deleted)"))
