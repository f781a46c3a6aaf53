"""Recognize the program and the systemd service that start kubelet.

The *launcher* is the program that takes kubelet's flags: ``kubelet`` itself, or a distribution
that runs it (``k3s``, ``rke2``, ``k0s``, ``microk8s`` or ``microshift``). A node can also have
*leftovers*, the units and files of an earlier installation, which must not be mistaken for it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from memqos.errors import InputError, MemqosError
from memqos.kubelet.faults import TextFault
from memqos.kubelet.sources.flags.arguments import (
    group_flags,
    has_k0s_paths,
    has_rancher_paths,
    split_flags,
)
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR, PATH_FLAGS, Flags, has_flag
from memqos.kubelet.sources.flags.systemd import Unit
from memqos.kubelet.sources.node.rancher import RANCHER_LAUNCHERS


#: These launchers take no kubelet flags from their unit, and their process shows none.
SELF_CONFIGURED: Final = ("microk8s", "microshift")
#: The launchers that run kubelet inside their own process, by the start of their program's name.
_EMBEDDING_LAUNCHERS: Final = {"k3s": "k3s", "kubelite": "microk8s", "microshift": "microshift"}
#: Matches "/node-agent.service" in "0::/system.slice/node-agent.service".
_UNIT_IN_CGROUP: Final = r"(?m)/([^/\n]+)\.(service|scope)(?=/|$)"
#: Matches the end of "0::/system.slice/containerd.service/0123456789ab".
_CONTAINER_ID: Final = "[0-9a-f]{12}"


class Service(NamedTuple):
    """The files of a systemd service.

    Attributes:
        name: The name of the unit, without its suffix.
        texts: The text of each file by its name in messages, in systemd's order.
        unit: Their settings, or None if there are none or if there is an `error`.
        error: Why a file cannot be read or parsed. It counts only if the service starts kubelet.
        is_enabled: Whether systemd starts it at boot.
        sees_files: Whether every file that the command depends on was read.
        unset_variables: The variables in its command that none of those files sets.
        unreadable_files: The files that exist but could not be read, relative to the node's root.
        unseen_part: A unit file, drop-in or directory of drop-ins that systemd may see and memqos
            cannot, or an empty string. `unit` can then lack any setting.
        unseen_environment: Such an environment file, or an empty string.
        missing_file: A required environment file that was not found, or an empty string.
        replacing_file: The file that makes it lose kubeadm's ``--config``, or an empty string.
        masking_file: The file that masks it, or an empty string. `texts` has what that hides.
        rival_file: The unit of another installer that is enabled too, or an empty string.
        text_faults: The lines that systemd does not read as they were meant.
    """

    name: str
    texts: Mapping[str, str]
    unit: Unit | None = None
    error: MemqosError | None = None
    is_enabled: bool = False
    sees_files: bool = False
    unset_variables: frozenset[str] = frozenset()
    unreadable_files: tuple[str, ...] = ()
    unseen_part: str = ""
    unseen_environment: str = ""
    missing_file: str = ""
    replacing_file: str = ""
    masking_file: str = ""
    rival_file: str = ""
    text_faults: tuple[TextFault, ...] = ()

    @property
    def flags(self) -> Flags:
        """The flags in ``ExecStart``. Raises `error` if there is one."""
        if self.error:
            raise self.error
        return split_flags(self.unit.text) if self.unit else {}

    @property
    def is_installed(self) -> bool:
        """Whether the node has the service, even if its files cannot be read."""
        return self.unit is not None or self.error is not None or bool(self.unseen_part)


def find_launcher(program: str, running: Flags, unit: Unit | None = None) -> str:
    """Return the launcher of a process, given its program, its flags and its cgroup's unit."""
    if launcher := _embedding_launcher(program):
        return launcher

    # RKE2 and k0s run a separate kubelet, and pass it paths in their own directories.
    if has_rancher_paths(running):
        return "rke2"
    if has_k0s_paths(program, running) or (unit and unit.program_name == "k0s"):
        return "k0s"
    return "kubelet"


def _embedding_launcher(program: str) -> str | None:
    for prefix, launcher in _EMBEDDING_LAUNCHERS.items():
        if posixpath.basename(program).startswith(prefix):
            return launcher
    return None


def unit_name(cgroup: str) -> str | None:
    """Return the service in the content of ``/proc/PID/cgroup``.

    Return None for a scope, such as a login session. If no unit is named, assume kubelet's.
    """
    units: list[tuple[str, str]] = re.findall(_UNIT_IN_CGROUP, cgroup)
    if not units:
        return "kubelet"
    name, kind = units[-1]
    return name if kind == "service" else None


def inherited_variables(environ: str) -> set[str]:
    """Return the names in a service's ``/proc/PID/environ`` that systemd's own environment has.

    Those are from ``DefaultEnvironment`` or ``systemctl set-environment``. systemd lists them
    before INVOCATION_ID, and those from the unit's files after it. So the order tells them from a
    variable that was deleted from a file while the service ran.

    systemd does not document this order. It was observed with systemd 252.
    """
    names = [entry.partition("=")[0] for entry in environ.split("\0")]
    return set(names[: names.index("INVOCATION_ID")]) if "INVOCATION_ID" in names else set()


def may_have_started(service: Service, cgroup: str, cgroup_service: Service) -> bool:
    """Return whether `service` can have started a kubelet that is in another unit's cgroup.

    `cgroup_service` is that other unit. It has no name if the cgroup is a scope.
    """
    is_in_session_or_container = not cgroup_service.name or re.search(_CONTAINER_ID, cgroup)
    if is_in_session_or_container:
        return service.unit is not None and "run" in service.unit.arguments  # as in "docker run"
    is_kubelet_or_runtime = cgroup_service.name in ("kubelet", "containerd", "crio", "docker")
    if cgroup_service.unit is None or is_kubelet_or_runtime:
        return True  # kubelet moves itself to the cgroup that kubeletCgroups names.
    # Any other service may have started kubelet itself, with a script.
    return service.is_enabled


def rank_service(
    launcher: str, flags: Flags, *, is_enabled: bool, lacks_config: bool, is_unused: bool = False
) -> tuple[bool, ...]:
    """Return a sort key that is highest for the unit that most probably starts a stopped kubelet.

    `lacks_config` says that ``--config`` names a missing file, and `is_unused` that kubelet's
    checkpoint is in the default directory instead of the launcher's.
    """
    if launcher == "k0s":
        # Its own flags, such as --config, are not kubelet's. But an enabled k0s always passes
        # at least --root-dir to kubelet.
        passes_flags = is_enabled or "kubelet-extra-args" in flags
    else:
        passes_flags = has_flag(flags)
    is_self_configured = launcher in SELF_CONFIGURED and not is_unused
    if not (is_enabled or passes_flags or is_self_configured):
        return ()  # Nothing suggests that the unit is in use. This sorts below every other key.
    # The strongest evidence comes first.
    return (
        not lacks_config,  # "kubeadm reset" deletes the file, but leaves the unit enabled.
        is_enabled,
        is_self_configured,
        "kubelet-arg" in flags,  # The unit of k3s or RKE2 itself passes flags to kubelet.
        passes_flags,
    )


def may_be_leftover(launcher: str, service: Service) -> bool:
    """Return whether a k3s or RKE2 is disabled, so that another installer may start kubelet."""
    return launcher in RANCHER_LAUNCHERS and service.unit is not None and not service.is_enabled


def process_flags(argv: Sequence[str]) -> Flags:
    """Return the flags of a process that are meant for kubelet.

    If a launcher embeds kubelet, that is at most ``kubelet-arg``. Its ``--config`` is its own.
    """
    flags = split_flags("".join(f"{word}\0" for word in argv))
    if _embedding_launcher(argv[0]):
        return {name: values for name, values in flags.items() if name == "kubelet-arg"}
    return flags


def k0s_flags(unit: Unit, running: Flags) -> Flags:
    """Return the paths that k0s has chosen, and the flags that its unit adds."""
    k0s_options, _ = group_flags(unit.arguments)
    paths = {name: running[name] for name in PATH_FLAGS if name in running}
    if "kubelet-root-dir" in k0s_options:
        paths["root-dir"] = k0s_options["kubelet-root-dir"]
    extra_args = k0s_options.get("kubelet-extra-args", [""])[-1]
    return paths | split_flags(extra_args)


def resolve_root_dir(flags: Flags) -> str:
    """Return ``--root-dir`` or its default. Raise InputError unless it is a literal path."""
    directory = flags.get("root-dir", [DEFAULT_ROOT_DIR])[-1]
    # MicroK8s' file of flags uses this variable of its snap.
    directory = directory.replace("${SNAP_COMMON}", "/var/snap/microk8s/common")
    if not directory.startswith("/") or "$" in directory:
        raise InputError(
            "kubelet's --root-dir is a relative path or contains a variable. "
            "Pass the checkpoint's path"
        )
    return posixpath.normpath(directory)
