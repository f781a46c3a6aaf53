"""Fill in the systemd unit that updates the checkpoint before each start of kubelet."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from importlib.resources import files
from pathlib import Path
from typing import NamedTuple

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.ownership import is_replaceable, traverse
from memqos.adapters.node.checkpoint.access import read_node_access
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.service.discovery import DISTRIBUTION_UNITS
from memqos.base.distributions import BootService
from memqos.errors import InputError
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR


#: The executable in the unit as it is shipped.
DEFAULT_EXECUTABLE = "/usr/local/bin/memqos"
_INSTALL_ARCHIVE = (
    "gzip -t memqos-$(uname -m).tar.gz && "
    "sudo tar -C /opt --recursive-unlink -xf memqos-$(uname -m).tar.gz && "
    f"sudo ln -sf /opt/memqos/bin/memqos {DEFAULT_EXECUTABLE}"
)
#: The directories that ProtectHome= and PrivateTmp= hide; see systemd.exec(5).
_HIDDEN = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")  # noqa: S108  # not opened
#: The entries of kubelet's root directory in the unit's InaccessiblePaths=.
_SECRETS = ("pods", "plugins", "pki")
#: The words that mean the same in every setting of a unit, without quotes or escapes.
_PLAIN_WORD = re.compile(r"[\w@+.,=/-]+", re.ASCII)


class MemqosInstallation(NamedTuple):
    """The installation of memqos that the unit runs.

    Attributes:
        program: The command that starts it, with absolute paths.
        paths: The executables and packages that this command runs.
    """

    program: Sequence[str]
    paths: Sequence[str]


def prepare_unit(
    host: Host,
    installation: MemqosInstallation,
    *,
    checkpoint: str | None = None,
    options: Sequence[str] = (),
) -> str:
    """Return the unit for a node, after checking that the node can run it safely.

    Args:
        host: The node.
        installation: The memqos to run.
        checkpoint: The path of kubelet's ``memory_manager_state``. None detects it.
        options: More options for ``memqos rebaseline-checkpoint``.

    Raises:
        HostIOError: A file cannot be read.
        InputError: The node cannot run it, or see `check_installation` and `render_unit`.
    """
    host.check()
    distribution = read_distribution(host)
    if distribution.boot_service is BootService.UNSUPPORTED:
        raise InputError(f"{distribution.name} cannot run memqos-rebaseline.service")
    path = None if checkpoint is None else Path(checkpoint).absolute()
    node = read_node_access(host, None if path is None else str(path.parent))
    root_dir = str(Path(node.checkpoint).parent)
    if problem := check_installation(installation.paths, root_dir):
        raise InputError(
            f"{problem}. Run 'make archive ARCH={os.uname().machine}' in a clone of memqos, copy "
            f"the archive to this node, install it, and run that copy: {_INSTALL_ARCHIVE}"
        )
    arguments = options if path is None else (*options, str(path))
    return render_unit(installation.program, root_dir, node.unit or "kubelet", arguments)


def render_unit(
    program: Sequence[str], root_dir: str, kubelet_unit: str, arguments: Sequence[str] = ()
) -> str:
    """Return the text of memqos-rebaseline.service for one node.

    Args:
        program: The command that starts memqos, with absolute paths.
        root_dir: kubelet's ``--root-dir``.
        kubelet_unit: The service that runs kubelet, without ``.service``.
        arguments: More arguments for ``memqos rebaseline-checkpoint``.

    Raises:
        InputError: A value has special characters, or the sandbox hides `root_dir`.
    """
    for word in (*program, root_dir, kubelet_unit, *arguments):
        if not _PLAIN_WORD.fullmatch(word):
            raise InputError(
                f"cannot use {word!r} in a systemd unit; use only letters, digits and @+.,=/_-"
            )
    if directory := _find_parent(Path(root_dir), _HIDDEN):
        raise InputError(
            f"the unit's sandbox hides {directory}, which contains kubelet's root directory; run "
            "memqos rebaseline-checkpoint from an ExecStartPre=- line of kubelet's unit instead"
        )
    values = {
        DEFAULT_EXECUTABLE: " ".join(program),
        DEFAULT_ROOT_DIR: root_dir,
        "--write": " ".join((*arguments, "--write")),
        "WantedBy=kubelet": f"WantedBy={kubelet_unit}",
    }
    if kubelet_unit not in ("kubelet", *DISTRIBUTION_UNITS):
        values["Before=kubelet"] = f"Before={kubelet_unit}"
    unit = files("memqos.adapters").joinpath("systemd").joinpath("memqos-rebaseline.service")
    pattern = "|".join(map(re.escape, values))
    return re.sub(pattern, lambda match: values[match[0]], unit.read_text("utf-8"))


def check_installation(paths: Iterable[str], root_dir: str) -> str | None:
    """Return why the unit, which runs as root, must not run this code. Return None if it may.

    Args:
        paths: The absolute paths of the executables and packages on this machine.
        root_dir: kubelet's ``--root-dir``.

    Raises:
        HostIOError: A path cannot be examined.
    """
    hidden = (*_HIDDEN, *(f"{root_dir}/{name}" for name in _SECRETS))
    for path in map(Path, paths):
        try:
            for entry in _dependencies(path):
                if directory := _find_parent(entry, hidden):
                    return f"the unit's sandbox hides {directory}, so it cannot run {path}"
                if is_replaceable(entry.lstat()):
                    return f"the unit runs as root, but another user can change {entry}"
        except OSError as error:
            raise host_io_error(str(path), error) from error
    return None


def _dependencies(path: Path) -> Iterator[Path]:
    """Yield each directory and link that leads to `path`, then `path` and its contents."""
    path.stat()  # fails on a loop of links
    yield from traverse(path)
    for entry in path.rglob("*"):
        yield from traverse(entry) if entry.is_symlink() else (entry,)


def _find_parent(path: Path, directories: Iterable[str]) -> str | None:
    return next((directory for directory in directories if path.is_relative_to(directory)), None)
