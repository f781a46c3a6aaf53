"""Recognize the program and the service that start kubelet."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from memqos.errors import InputError, MemqosError
from memqos.kubelet.sources.arguments import group_flags, split_flags
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR, PATH_FLAGS, Flags, has_flag
from memqos.kubelet.sources.rancher import RANCHER_DIRECTORY
from memqos.kubelet.sources.systemd import Unit


#: These launchers take no kubelet flags from their unit, and their process shows none.
SELF_CONFIGURED: Final = ("microk8s", "microshift")
#: The paths in its data directory that RKE2 passes to kubelet.
_RKE2_PATHS: Final = (f"/{RANCHER_DIRECTORY}", "/agent/kubelet.kubeconfig")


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


def find_launcher(program: str, running: Flags, unit: Unit | None = None) -> str:
    """Return ``kubelet``, ``k3s``, ``rke2``, ``k0s`` or one of `SELF_CONFIGURED`."""
    if match := re.match("k3s|kubelite|microshift", posixpath.basename(program)):
        return "microk8s" if match[0] == "kubelite" else match[0]
    paths = [*running.get("config-dir", ()), *running.get("kubeconfig", ())]
    if any(path.endswith(_RKE2_PATHS) for path in paths):
        return "rke2"
    has_k0s_path = any("/k0s/" in path for path in (program, *running.get("config", ())))
    return "k0s" if has_k0s_path or (unit and unit.program_name == "k0s") else "kubelet"


def unit_name(cgroup: str) -> str | None:
    """Return the service in the content of ``/proc/PID/cgroup``, or None for a scope."""
    units = re.findall(r"(?m)/([^/\n]+)\.(service|scope)(?=/|$)", cgroup)
    name, kind = units[-1] if units else ("kubelet", "service")
    return name if kind == "service" else None


def may_start(usual: Service, cgroup: str, owner: Service) -> bool:
    """Return whether a launcher's usual unit can have started a kubelet in `owner`'s cgroup."""
    if not owner.name or re.search("[0-9a-f]{12}", cgroup):  # a login session or a container
        return usual.unit is not None and "run" in usual.unit.arguments
    # Any other service can start kubelet with a script.
    is_host = owner.unit is None or owner.name in ("kubelet", "containerd", "crio", "docker")
    return is_host or usual.is_enabled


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


def k0s_flags(unit: Unit, running: Flags) -> Flags:
    """Return the paths that k0s has chosen, and the flags that its unit adds."""
    own, _ = group_flags(unit.arguments)
    paths = {name: running[name] for name in PATH_FLAGS if name in running}
    if "kubelet-root-dir" in own:
        paths["root-dir"] = own["kubelet-root-dir"]
    return paths | split_flags(own.get("kubelet-extra-args", [""])[-1])


def process_flags(argv: Sequence[str]) -> Flags:
    """Return only kubelet's flags, excluding those of a wrapper such as k3s."""
    flags = split_flags("".join(f"{word}\0" for word in argv))
    if posixpath.basename(argv[0]).startswith(("k3s", "kubelite", "microshift")):
        return {name: values for name, values in flags.items() if name == "kubelet-arg"}
    return flags


def resolve_root_dir(flags: Flags) -> str:
    """Return ``--root-dir`` or its default. Raise InputError unless it is a literal path."""
    directory = flags.get("root-dir", [DEFAULT_ROOT_DIR])[-1]
    directory = directory.replace("${SNAP_COMMON}", "/var/snap/microk8s/common")
    if not directory.startswith("/") or "$" in directory:
        raise InputError(
            "kubelet's --root-dir is a relative path or contains a variable. "
            "Pass the checkpoint's path"
        )
    return posixpath.normpath(directory)
