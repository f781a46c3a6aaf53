"""Find kubelet's flags in its running process or its service definition."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.kubelet.flag_files import MICROK8S_FLAG_FILE, read_start_flags
from memqos.adapters.node.kubelet.unit_files import UNIT_DIRECTORIES, may_be_hidden, read_service
from memqos.errors import MemqosError
from memqos.kubelet.process import Process
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR, Flags
from memqos.kubelet.sources.kubeadm import KUBEADM_CONFIG
from memqos.kubelet.sources.launchers import (
    SELF_CONFIGURED,
    Service,
    find_launcher,
    may_have_started,
    process_flags,
    rank_service,
    resolve_root_dir,
    unit_name,
)


RANCHER_UNITS = ("k3s", "k3s-agent", "rke2-server", "rke2-agent")
#: Units of distributions that embed or supervise kubelet.
DISTRIBUTION_UNITS = (
    *RANCHER_UNITS,
    "k0sworker",
    "k0scontroller",
    "microshift",
    "snap.microk8s.daemon-kubelite",
)
#: The name of each unit contains its launcher. Between equal units, the first launcher wins.
_LAUNCHERS = ("kubelet", "rke2", "k3s", "k0s", *SELF_CONFIGURED)


def find_process_service(host: Host, process: Process) -> tuple[str, Service]:
    """Return the launcher and the service of a process. kubeletCgroups can name another unit."""
    name = unit_name(process.cgroup) or ""
    owner = read_service(host, name, is_running=True)
    launcher = find_launcher(process.argv[0], process_flags(process.argv), owner.unit)
    is_visible = owner.texts or owner.error or owner.masking_file
    if is_visible and launcher in f"{name} {owner.unit and owner.unit.text}":
        return launcher, owner
    _, usual = find_service(host, launcher, is_running=True)
    if (usual.unit or usual.error) and may_have_started(usual, process.cgroup, owner):
        return launcher, usual
    return launcher, Service(name, {})


def find_service(host: Host, only: str = "", *, is_running: bool = False) -> tuple[str, Service]:
    """Return the launcher and the service that rank highest, among all or `only` one's units."""
    names = dict.fromkeys(["kubelet", *DISTRIBUTION_UNITS, *_find_renamed_k3s(host)])
    candidates = [
        (launcher, read_service(host, name, is_running=is_running))
        for launcher in ([only] if only else _LAUNCHERS)
        for name in names
        if launcher in name
    ]
    installed = [item for item in candidates if item[1].unit or item[1].error]
    if installed and not only:  # A copy can have the files of these two without their units.
        installed.insert(0, candidates[0])
        if host.has_file(MICROK8S_FLAG_FILE):
            installed += [item for item in candidates if item[0] == "microk8s"]
    return max(installed, key=lambda item: _rank(host, *item), default=candidates[0])


def _find_renamed_k3s(host: Host) -> Iterator[str]:
    """Yield the enabled units of k3s that have a suffix, as from ``INSTALL_K3S_NAME``."""
    for link in list_or_empty(host, f"{UNIT_DIRECTORIES[-1]}/multi-user.target.wants"):
        name = link.removesuffix(".service")
        unit = read_service(host, name).unit if name.startswith("k3s-") else None
        if unit and unit.program_name == "k3s" and {"server", "agent"} & set(unit.arguments):
            yield name


def _rank(host: Host, launcher: str, service: Service) -> tuple[bool, ...]:
    flags: Flags = {}
    is_unused = False
    with suppress(MemqosError):  # A mistake counts only in the unit that wins.
        flags = read_start_flags(host, launcher, service)
        has_own = _has_checkpoint(host, resolve_root_dir(flags))
        is_unused = not has_own and _has_checkpoint(host, DEFAULT_ROOT_DIR)
    if launcher == "kubelet" and service.unit and host.has_file(KUBEADM_CONFIG[1:]):
        flags = flags or {"config": [KUBEADM_CONFIG]}  # A script can pass it.
    file = flags.get("config", [""])[-1].lstrip("/") if launcher == "kubelet" else ""
    lacks_config = bool(file) and not host.has_file(file) and not may_be_hidden(file)
    return rank_service(
        launcher,
        flags,
        is_enabled=service.is_enabled,
        lacks_config=lacks_config,
        is_unused=is_unused,
    )


def _has_checkpoint(host: Host, root_dir: str) -> bool:
    return host.has_file(f"{root_dir}/memory_manager_state".lstrip("/"))
