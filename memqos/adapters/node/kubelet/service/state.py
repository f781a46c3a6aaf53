"""Find out whether a node's kubelet is running, and whether memqos runs before it starts."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterable
from typing import NamedTuple

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.capture_time import read_uptime
from memqos.adapters.node.kubelet.service.discovery import DISTRIBUTION_UNITS
from memqos.adapters.node.kubelet.service.processes import find_kubelet
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir
from memqos.adapters.node.kubelet.service.unit_files import UNIT_DIRECTORIES, read_service
from memqos.adapters.node.records import AGE_RECORD, RUNNING_RECORD
from memqos.adapters.program import is_unpacked_archive
from memqos.base._util import parse_int
from memqos.errors import HostIOError, MemqosError
from memqos.kubelet.process import Process, start_time
from memqos.kubelet.sources.flags.systemd import pre_start_commands


#: Marks a snapshot of a node that updates the checkpoint's sizes before each start of kubelet.
REBASELINED = "etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service"
_UNIT = "memqos-rebaseline.service"
#: Matches the end of "memqos rebaseline-checkpoint --write".
_REBASELINE_COMMAND = re.compile(r"\brebaseline-checkpoint\b.*\s--write")


class KubeletState(NamedTuple):
    """The state of kubelet's process.

    Attributes:
        is_running: None if that is unknown, or if kubelet has never run here.
        age: How many seconds ago the process started, or None if that is unknown.
    """

    is_running: bool | None
    age: int | None = None


def read_kubelet_state(host: Host) -> KubeletState:
    """Read the state at one moment, because a kubelet in a crash loop is soon gone again."""
    if not host.is_local and (recorded := host.find_text(RUNNING_RECORD).strip()):
        age = host.find_text(AGE_RECORD).strip()
        return KubeletState(
            {"true": True, "false": False}.get(recorded),
            parse_int(age) if re.fullmatch("[0-9]{1,12}", age) else None,
        )
    processes = find_kubelet(host)
    if processes.is_running is not False:
        return KubeletState(processes.is_running, _read_age(host, processes.candidates))
    try:
        return KubeletState(False if host.exists(find_root_dir(host).lstrip("/")) else None)
    except MemqosError:
        return KubeletState(None)


def _read_age(host: Host, processes: Iterable[Process]) -> int | None:
    stats = (host.find_text(f"proc/{item.pid}/stat") for item in processes)
    started = min((time for time in map(start_time, stats) if time is not None), default=None)
    uptime = read_uptime(host)
    if started is None or uptime is None or started > uptime:
        return None
    return int(uptime - started)


def is_rebaselined(host: Host) -> bool:
    """Return whether the sizes in the checkpoint are updated before each start of kubelet.

    This is true if kubelet's systemd unit depends on memqos-rebaseline.service. It is also true if
    a drop-in for kubelet's unit runs ``rebaseline-checkpoint --write``. On a live node, the
    program must also be able to start.
    """
    installed_units = [
        unit
        for unit in DISTRIBUTION_UNITS
        if any(host.exists(f"{directory}/{unit}.service") for directory in UNIT_DIRECTORIES)
    ]
    return any(_wants_rebaseline(host, unit) for unit in installed_units or ["kubelet"])


def _wants_rebaseline(host: Host, unit: str) -> bool:
    unit_path = f"etc/systemd/system/{unit}.service"
    for kind in ("wants", "requires"):
        if _starts_unit(host, f"{unit}.service.{kind}/{_UNIT}") and not _unit_lacks_program(host):
            return True
    names = list_or_empty(host, f"{unit_path}.d")
    drop_ins = [
        host.find_text(f"{unit_path}.d/{name}") for name in names if name.endswith(".conf")
    ]
    commands = filter(_REBASELINE_COMMAND.search, pre_start_commands(drop_ins))
    return any(not _is_missing(host, command.split()[0]) for command in commands)


def _unit_lacks_program(host: Host) -> bool:
    unit = read_service(host, _UNIT.removesuffix(".service")).unit
    if unit is None or not unit.arguments:
        return False
    program, *arguments = unit.arguments
    return _is_missing(host, program) or (host.is_local and any(map(_is_launcher, arguments[:1])))


def _is_launcher(path: str) -> bool:
    """Return whether a path is the archive's script, which fails under the node's own Python."""
    if not os.path.isabs(path):
        return False
    bin_directory = os.path.dirname(os.path.realpath(path))
    return is_unpacked_archive(os.path.dirname(bin_directory))


def _is_missing(host: Host, program: str) -> bool:
    """Return whether a unit's program is known not to exist. Copies of a node omit programs."""
    path = program.lstrip("-@:+!")
    if not host.is_local or not re.fullmatch(r"/[\w./-]+", path):
        return False
    try:
        os.stat(path)
    except OSError as error:
        return error.errno == errno.ENOENT
    return False


def _starts_unit(host: Host, entry: str) -> bool:
    """Return whether an entry of a .wants or .requires directory starts `_UNIT`.

    systemd ignores an entry that is not a symbolic link. It finds the unit by the link's name,
    wherever the link points. Source: ``process_deps`` in ``load-dropin.c``.
    """
    dependency = _find_unit_file(host, entry)
    if dependency is None:
        return False
    unit = _find_unit_file(host, _UNIT)
    if not host.is_link(dependency):
        # A snapshot has no unit files. It records an enabled unit with the empty REBASELINED file.
        return not host.is_local and unit is None and _is_blank(host, dependency)
    return unit is not None and not _is_blank(host, unit) and not _is_blank(host, dependency)


def _find_unit_file(host: Host, name: str) -> str | None:
    """Return the path at which systemd will find a file after a reboot, which empties /run."""
    directories = (item for item in reversed(UNIT_DIRECTORIES) if not item.startswith("run/"))
    return next(filter(host.has_file, (f"{item}/{name}" for item in directories)), None)


def _is_blank(host: Host, path: str) -> bool:
    """Return whether systemd reads nothing from a path, as from a mask or a dangling link."""
    try:
        return not host.read(path)
    except HostIOError as error:
        return error.errno != errno.EACCES  # systemd can read what this user cannot.
