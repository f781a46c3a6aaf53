"""Decide whether the files of a running kubelet show the whole command of its next start.

The process identifies the installation, because a node can have the leftovers of other installers.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from attrs import evolve

from memqos.kubelet.faults import EditedFlag, FlagFault, NextStart
from memqos.kubelet.sources.command_line import (
    KNOWN_FLAGS,
    READ_FLAGS,
    CommandLine,
    is_valid,
    kubelet_flags,
    locate_flag,
)
from memqos.kubelet.sources.flags import (
    DEFAULT_ROOT_DIR,
    FLAGS,
    PATH_FLAGS,
    Flags,
    group_flags,
    parse_flag,
    split_flags,
)
from memqos.kubelet.sources.systemd import Unit
from memqos.versions import REMOVED_FLAGS


#: Since 1.32, k3s and RKE2 create this directory for kubelet's drop-ins in their data directory.
RANCHER_DIRECTORY: Final = "agent/etc/kubelet.conf.d"
RKE2_CONFIG_DIR: Final = f"/var/lib/rancher/rke2/{RANCHER_DIRECTORY}"
#: The paths in its data directory that RKE2 passes to kubelet.
_RKE2_PATHS: Final = (f"/{RANCHER_DIRECTORY}", "/agent/kubelet.kubeconfig")
#: What a shell, a template or a specifier of systemd replaces before kubelet sees it.
_SUBSTITUTION: Final = r"[$`{]|%[A-Za-z]"


class Installation(NamedTuple):
    """A running kubelet, and what the files that start it say.

    Attributes:
        launcher: The result of `find_launcher`.
        program: The first argument of the process.
        running: Its flags, or None if k3s hides them.
        command: The flags in the files.
        unit: The systemd unit of the process, or None if it is not visible.
        sees_files: Whether every file that the command depends on was read.
        missing_file: A required environment file that does not exist, or an empty string.
    """

    launcher: str
    program: str
    running: Flags | None
    command: CommandLine
    unit: Unit | None
    sees_files: bool
    missing_file: str


def unit_name(cgroup: str) -> str | None:
    """Return the service in the content of ``/proc/PID/cgroup``, or None for a scope."""
    units = re.findall(r"(?m)/([^/\n]+)\.(service|scope)(?=/|$)", cgroup)
    name, kind = units[-1] if units else ("kubelet", "service")
    return name if kind == "service" else None


def find_launcher(program: str, running: Flags, unit: Unit | None = None) -> str:
    """Return the program that takes the flags: ``kubelet``, ``k3s``, ``rke2`` or ``k0s``."""
    if posixpath.basename(program).startswith("k3s"):
        return "k3s"
    paths = [*running.get("config-dir", ()), *running.get("kubeconfig", ())]
    if any(path.endswith(_RKE2_PATHS) for path in paths):
        return "rke2"
    return "k0s" if unit and unit.program_name == "k0s" else "kubelet"


def k0s_flags(unit: Unit, running: Flags) -> Flags:
    """Return the paths that k0s has chosen, and the flags that its unit adds."""
    own, _ = group_flags(unit.arguments)
    paths = {name: running[name] for name in PATH_FLAGS if name in running}
    if "kubelet-root-dir" in own:
        paths["root-dir"] = own["kubelet-root-dir"]
    return paths | split_flags(own.get("kubelet-extra-args", [""])[-1])


def compare(installation: Installation) -> NextStart:
    """Compare the files of an installation with its process."""
    running, flags = installation.running, installation.command.flags
    start = NextStart(
        has_full_command=_has_full_command(installation),
        missing_file=installation.missing_file,
        rejected_file=_rejected_file(installation),
    )
    if running is None:
        return start
    literal = {name for name in (*running, *flags) if _is_literal(name, installation.command)}
    if "kubeconfig" in literal.intersection(running, flags):
        old, new = (each["kubeconfig"][-1].partition(" ")[0] for each in (running, flags))
        if old != new:
            return NextStart()  # The unit is left over from another installation.
    # The checkpoint is read from the directory of the process.
    has_full_command = start.has_full_command and _is_same("root-dir", running, flags)
    edits = tuple(_find_edits(installation, running, has_full_command=has_full_command))
    if installation.launcher != "kubelet":  # A distribution adds flags and paths of its own.
        literal = literal.intersection(flags).difference(PATH_FLAGS)
    differs = any(running.get(name) != flags.get(name) for name in literal)
    may_need_reload = has_full_command and (differs or bool(edits))
    return evolve(
        start, has_full_command=has_full_command, may_need_reload=may_need_reload, edits=edits
    )


def _rejected_file(installation: Installation) -> str:
    unit, texts = installation.unit, installation.command.texts
    files = [name for name, text in texts.items() if re.search(r"(?m)^[ \t]*ExecStart\b", text)]
    return files[-1] if files and unit and unit.repeats_command else ""


def _has_full_command(installation: Installation) -> bool:
    launcher, program, running, command, unit, sees_files, _ = installation
    if unit is None or not sees_files or not _can_expand(unit):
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
    """Unless the command is whole, something else may add flags, or repeat them."""
    command, launcher = installation.command, installation.launcher
    flags = kubelet_flags(command)
    if command.unit and not command.unit.is_direct:  # A semicolon can end a shell's command.
        flags = {name: [text.removesuffix(";") for text in flags[name]] for name in flags}
    for name in KNOWN_FLAGS:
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
