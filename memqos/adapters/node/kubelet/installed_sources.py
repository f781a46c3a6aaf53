"""Find kubelet's sources without its process."""

from __future__ import annotations

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config_files import (
    command_sources,
    list_drop_ins,
    parse_file,
    read_node_file,
)
from memqos.adapters.node.kubelet.flag_files import (
    MICROK8S_FLAG_FILE,
    read_kubeadm_command,
    read_kubeadm_settings,
    unit_settings,
)
from memqos.adapters.node.kubelet.rancher_sources import installed_rancher_sources
from memqos.adapters.node.kubelet.services import find_service
from memqos.adapters.node.kubelet.unit_files import read_service
from memqos.base.distributions import K3S, RKE2
from memqos.errors import UnreadSettingError
from memqos.formats.fields import is_template
from memqos.kubelet.sources.command_line import CommandLine
from memqos.kubelet.sources.flags import FLAGS, has_flag
from memqos.kubelet.sources.fragment import SETTINGS_HINT, ConfigFragment
from memqos.kubelet.sources.kubeadm import NO_CONFIG_FLAG, runs_without_config
from memqos.kubelet.sources.launchers import Service, k0s_flags, may_be_leftover
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.overrides import Overrides
from memqos.kubelet.sources.rancher import rancher_config_path
from memqos.kubelet.sources.unread import NamedSetting


#: The default configuration file and drop-in directory of each distribution.
KUBELET_CONFIGS = (
    ("var/lib/kubelet/config.yaml", ""),  # kubeadm
    ("etc/kubernetes/kubelet/config.json", "etc/kubernetes/kubelet/config.json.d"),  # EKS
    ("etc/kubernetes/kubelet/kubelet-config.json", ""),  # EKS with Amazon Linux 2
    ("etc/kubernetes/kubelet.conf", ""),  # OpenShift
    ("etc/kubernetes/kubelet.yaml", ""),  # Talos
    (RKE2.flags_file, f"{RKE2.flags_file}.d"),
    (K3S.flags_file, f"{K3S.flags_file}.d"),
    (MICROK8S_FLAG_FILE, ""),
    ("run/k0s/kubelet/config.yaml", ""),
    ("var/lib/k0s/kubelet-config.yaml", ""),  # older k0s
)


def installed_sources(host: Host, launcher: str, service: Service) -> NodeSources | None:
    """Return the sources of a service whose flags no process shows."""
    if launcher == "kubelet":
        return _kubelet_sources(host, service)
    if launcher in ("k3s", "rke2") and "kubelet-arg" in service.flags:
        return installed_rancher_sources(host, launcher, service)
    return default_sources_below(host, "" if may_be_leftover(launcher, service) else launcher)


def _kubelet_sources(host: Host, service: Service) -> NodeSources | None:
    """Return the sources of kubelet.service. Default paths complete a unit that is partly seen."""
    kubeadm_file, unit, flags = KUBELET_CONFIGS[0][0], service.unit, service.flags
    has_unit = has_flag(flags)
    line = CommandLine(flags, service.texts, unit) if has_unit else read_kubeadm_command(host)
    if "config" in flags:
        is_complete = host.exists(flags["config"][-1].lstrip("/"))
    else:
        is_complete = "memory-manager-policy" in flags
    notes: tuple[str, ...] = ()
    lacks_file = False
    if not is_complete and has_flag(line.flags) and host.has_file(kubeadm_file):
        if not runs_without_config(service):
            line = line._replace(flags={"config": [kubeadm_file], **line.flags})
        elif not service.replacing_file and "config-dir" not in flags:
            notes = (NO_CONFIG_FLAG,)
    elif not is_complete:
        is_in_use = service.is_enabled and has_flag(line.flags) and "config" not in flags
        default_sources = default_sources_below(host, "etc/kubernetes" if is_in_use else "")
        if default_sources or not has_flag(line.flags):
            return default_sources
        lacks_file = "config" in line.flags or not has_unit
    is_computed = unit is not None and unit.substitutes_command
    if is_computed and any(is_template(text) for name in FLAGS for text in flags.get(name, ())):
        raise UnreadSettingError(f"a shell computes a setting in kubelet's unit. {SETTINGS_HINT}")
    shows_flags = has_unit and not is_computed
    sources = command_sources(host, line, shows_flags=shows_flags)._replace(lacks_file=lacks_file)
    return sources.with_command(notes=notes).with_unread(*_kubelet_unit_settings(host, service))


def _kubelet_unit_settings(host: Host, service: Service) -> list[NamedSetting]:
    """Return the settings that kubelet's unit names. Without a unit, kubeadm's is assumed."""
    named = list(unit_settings(service))
    return named if has_flag(service.flags) else [*named, *read_kubeadm_settings(host)]


def default_sources_below(host: Host, below: str) -> NodeSources | None:
    """Return the first configuration in a default location whose path contains `below`."""
    for file, directory in (paths for paths in KUBELET_CONFIGS if below in paths[0]):
        if file.startswith("etc/rancher/"):
            distribution, service = find_service(host, file.split("/")[2])
            path = rancher_config_path(distribution, service.unit)
            sources = installed_rancher_sources(host, distribution, service)
        else:
            path = file
            sources = _file_sources(host, file, directory) if host.has_file(file) else None
        if sources is not None:
            if not host.has_file(path) and host.exists(f"{path}.d"):
                path += ".d"
            return sources._replace(found_at=None if path == KUBELET_CONFIGS[0][0] else path)
    return None


def _file_sources(host: Host, file: str, directory: str) -> NodeSources:
    if file == MICROK8S_FLAG_FILE:
        command = parse_file(host.read(file), host.display(file))
        command = evolve(command, node_files=(file,), shows_flags=True)
        return NodeSources(host.display(file), None, Overrides(command))
    if "k0s" in file:
        _, service = find_service(host, "k0s")
        flags = {"config": [file], **(k0s_flags(service.unit, {}) if service.unit else {})}
        line = CommandLine(flags, service.texts)
        sources = command_sources(host, line, shows_flags=bool(service.flags))
        return sources.with_unread(*unit_settings(service))
    drop_ins = [read_node_file(host, path) for path in list_drop_ins(host, directory)]
    sources = NodeSources(host.display(file), file, Overrides(ConfigFragment(), drop_ins or None))
    return sources.with_unread(*_kubelet_unit_settings(host, read_service(host, "kubelet")))
