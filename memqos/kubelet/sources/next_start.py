"""Decide which unit starts kubelet, and whether its files show the whole command.

A node can have the leftovers of other installers, so a process identifies the unit if it can.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from attrs import evolve

from memqos.base.versions import REMOVED_FLAGS
from memqos.errors import MemqosError
from memqos.kubelet.faults import EditedFlag, FlagFault, NextStart
from memqos.kubelet.sources.arguments import group_flags, split_flags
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
    has_flag,
    mistaken_field,
    parse_flag,
)
from memqos.kubelet.sources.rancher import RANCHER_DIRECTORY, RKE2_CONFIG_DIR
from memqos.kubelet.sources.systemd import Unit


KUBEADM_CONFIG: Final = f"{DEFAULT_ROOT_DIR}/config.yaml"
#: The note about a stopped kubelet that ignores that file.
NO_CONFIG_FLAG: Final = (
    f"kubelet's unit has no --config, so kubelet does not read {KUBEADM_CONFIG}. "
    "If that is a mistake, restore the flag instead of applying any other fix"
)
#: The paths in its data directory that RKE2 passes to kubelet.
_RKE2_PATHS: Final = (f"/{RANCHER_DIRECTORY}", "/agent/kubelet.kubeconfig")
#: What a shell, a template or a specifier of systemd replaces before kubelet sees it.
_SUBSTITUTION: Final = r"[$`{]|%[A-Za-z]"
#: These launchers take no kubelet flags from their unit, and their process shows none.
SELF_CONFIGURED: Final = ("microk8s", "microshift")


class Service(NamedTuple):
    """The files of a systemd service.

    Attributes:
        name: The name of the unit, without its suffix.
        texts: The text of each file by its name in messages, in systemd's order.
        unit: Their settings, or None if there are none or if there is an `error`.
        error: Why a file cannot be read or parsed. It counts only if the service starts kubelet.
        is_enabled: Whether systemd starts it at boot.
        sees_files: Whether every file that the command depends on was read.
        missing_file: A required environment file that does not exist, or an empty string.
        replacing_file: See `NextStart.replacing_file`.
        masking_file: The file that masks it, or an empty string. `texts` has what that hides.
    """

    name: str
    texts: Mapping[str, str]
    unit: Unit | None = None
    error: MemqosError | None = None
    is_enabled: bool = False
    sees_files: bool = False
    missing_file: str = ""
    replacing_file: str = ""
    masking_file: str = ""

    @property
    def flags(self) -> Flags:
        """The flags in ``ExecStart``. Raises `error` if there is one."""
        if self.error:
            raise self.error
        return split_flags(self.unit.text) if self.unit else {}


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


def unit_name(cgroup: str) -> str | None:
    """Return the service in the content of ``/proc/PID/cgroup``, or None for a scope."""
    units = re.findall(r"(?m)/([^/\n]+)\.(service|scope)(?=/|$)", cgroup)
    name, kind = units[-1] if units else ("kubelet", "service")
    return name if kind == "service" else None


def find_launcher(program: str, running: Flags, unit: Unit | None = None) -> str:
    """Return ``kubelet``, ``k3s``, ``rke2``, ``k0s`` or one of `SELF_CONFIGURED`."""
    if match := re.match("k3s|kubelite|microshift", posixpath.basename(program)):
        return "microk8s" if match[0] == "kubelite" else match[0]
    paths = [*running.get("config-dir", ()), *running.get("kubeconfig", ())]
    if any(path.endswith(_RKE2_PATHS) for path in paths):
        return "rke2"
    has_k0s_path = any("/k0s/" in path for path in (program, *running.get("config", ())))
    return "k0s" if has_k0s_path or (unit and unit.program_name == "k0s") else "kubelet"


def rank_service(
    launcher: str, flags: Flags, *, is_enabled: bool, lacks_config: bool, is_unused: bool = False
) -> tuple[bool, ...]:
    """Return a key that is highest for the unit that most probably starts a stopped kubelet.

    `is_unused` says that the checkpoint is in the default directory instead of the launcher's.
    """
    has_arguments = has_flag(flags)
    if launcher == "k0s":  # Its --config is not kubelet's, but it always passes --root-dir.
        has_arguments = is_enabled or "kubelet-extra-args" in flags
    is_self_configured = launcher in SELF_CONFIGURED and not is_unused
    if not (is_enabled or has_arguments or is_self_configured):
        return ()
    return not lacks_config, is_enabled, is_self_configured, "kubelet-arg" in flags, has_arguments


def may_be_leftover(launcher: str, service: Service) -> bool:
    """Return whether a k3s or RKE2 is disabled, so that another installer may start kubelet."""
    return launcher in ("k3s", "rke2") and service.unit is not None and not service.is_enabled


def may_start(usual: Service, cgroup: str, owner: Service) -> bool:
    """Return whether a launcher's usual unit can have started a kubelet in `owner`'s cgroup."""
    if not owner.name or re.search("[0-9a-f]{12}", cgroup):  # a login session or a container
        return usual.unit is not None and "run" in usual.unit.arguments
    # Any other service can start kubelet with a script.
    is_host = owner.unit is None or owner.name in ("kubelet", "containerd", "crio", "docker")
    return is_host or usual.is_enabled


def find_replacing_file(unit: Unit, texts: Mapping[str, str]) -> str:
    """Return the drop-in that takes kubeadm's ``--config`` out of a unit, or an empty string.

    `texts` has the drop-ins in systemd's order, each after those that it hides by its name.
    """
    original, line = locate_flag("", f"--config={KUBEADM_CONFIG}", texts)
    is_literal = unit.program_name == "kubelet" and not unit.substitutes_command
    flags, _ = group_flags(unit.arguments)
    if line is None or not is_literal or "config" in flags:
        return ""
    *_, last = (name for name in texts if name.endswith(posixpath.basename(original)))
    if "config-dir" in flags and (last == original or "--config-dir" in texts[last]):
        return ""  # The directory replaces the file on purpose.
    return (
        last if last != original else last_file_that_sets("ExecStart|.*KUBELET_CONFIG_ARGS", texts)
    )


def last_file_that_sets(pattern: str, texts: Mapping[str, str]) -> str:
    """Return the last file that has a matching setting, or an empty string."""
    search = re.compile(rf"(?m)^[ \t]*(?:{pattern})[ \t]*=").search
    return next((name for name in reversed(list(texts)) if search(texts[name])), "")


def k0s_flags(unit: Unit, running: Flags) -> Flags:
    """Return the paths that k0s has chosen, and the flags that its unit adds."""
    own, _ = group_flags(unit.arguments)
    paths = {name: running[name] for name in PATH_FLAGS if name in running}
    if "kubelet-root-dir" in own:
        paths["root-dir"] = own["kubelet-root-dir"]
    return paths | split_flags(own.get("kubelet-extra-args", [""])[-1])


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


def runs_without_config(service: Service) -> bool:
    """Return whether a unit shows the whole command of a cluster's kubelet, without --config."""
    unit, flags = service.unit, service.flags
    is_visible = unit is not None and unit.is_direct and unit.can_expand(unit.words)
    return is_visible and service.sees_files and "kubeconfig" in flags and "config" not in flags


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
