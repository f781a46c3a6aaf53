"""Find kubelet's sources on k3s and RKE2."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config_files import (
    list_drop_ins,
    missing_config_dir,
    read_node_file,
)
from memqos.adapters.node.kubelet.flag_files import (
    find_rancher_file_to_edit,
    read_rancher_file_arguments,
    read_rancher_file_settings,
    read_rancher_texts,
    unit_settings,
)
from memqos.adapters.node.kubelet.unit_files import display_unit
from memqos.base.distributions import DISTRIBUTIONS
from memqos.kubelet.sources.arguments import file_has_settings, list_flags
from memqos.kubelet.sources.command_line import CommandLine, check_flags
from memqos.kubelet.sources.flag_locations import locate_flags
from memqos.kubelet.sources.flags import Flags
from memqos.kubelet.sources.launchers import Service
from memqos.kubelet.sources.loader import parse_fragment
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.overrides import Overrides
from memqos.kubelet.sources.rancher import RANCHER_DIRECTORY, rancher_config_path, rancher_flags


_RANCHER_DROP_INS = "var/lib/rancher/{}/" + RANCHER_DIRECTORY
#: At each start, k3s and RKE2 copy the paths in these flags to their drop-in directory.
COPY_NAMES = {"config": "10-cli-config.conf", "config-dir": "20-cli-config-dir"}


def installed_rancher_sources(
    host: Host, distribution: str, service: Service
) -> NodeSources | None:
    """Return the sources in the files of k3s or RKE2, or None if it is not installed."""
    file = rancher_config_path(distribution, service.unit)
    has_files = host.has_file(file) or host.exists(_RANCHER_DROP_INS.format(distribution))
    has_arguments = service.unit and "kubelet-arg" in service.flags
    if not (has_files or has_arguments or read_rancher_file_arguments(host, file)):
        return None
    given, name = service.flags.get("kubelet-arg", []), display_unit(host, service.name)
    sources = rancher_command_sources(host, distribution, service, given, name)
    return sources.with_unread(*unit_settings(service))


def rancher_command_sources(
    host: Host,
    distribution: str,
    service: Service,
    given: list[str],
    name: str,
    *,
    running: Flags | None = None,
) -> NodeSources:
    """Like `rancher_sources`, for a command line that adds to the configuration file."""
    file = rancher_config_path(distribution, service.unit)
    in_file = read_rancher_file_arguments(host, file)
    if not given or file_has_settings(list_flags(in_file), list_flags(given)):
        name = find_rancher_file_to_edit(host, file)
    sources = rancher_sources(host, distribution, service, in_file + given, name, running=running)
    return sources.with_unread(*read_rancher_file_settings(host, file))


def rancher_sources(
    host: Host,
    distribution: str,
    service: Service,
    arguments: Iterable[str],
    name: str,
    *,
    running: Flags | None = None,
) -> NodeSources:
    """Return the file, drop-ins and arguments that k3s or RKE2 passes to kubelet."""
    flags = rancher_flags(distribution, arguments)
    texts = read_rancher_texts(host, rancher_config_path(distribution, service.unit))
    texts |= service.texts
    flags, faults = check_flags(CommandLine(flags, texts, running=running or {}))
    other_flags = {flag: flags[flag] for flag in flags if flag not in COPY_NAMES}
    document = {"kubelet-arg": as_arguments(other_flags)}
    command = evolve(
        parse_fragment(json.dumps(document).encode(), name),
        unread=(),
        distribution=DISTRIBUTIONS[distribution],
        is_pool=False,
        flag_faults=faults,
        flag_locations=locate_flags(flags, texts),
        shows_flags=bool(running or (service.unit and service.unit.arguments)),
        missing_config_dir=missing_config_dir(host, flags.get("config-dir", [""])[-1]),
    )
    paths = _rancher_files(host, distribution, flags)
    position = COPY_NAMES["config"]
    file = paths.pop(position, None)
    parts = {entry: read_node_file(host, path) for entry, path in paths.items()}
    defaults = f"00-{distribution}-defaults.conf"
    if defaults in parts:  # k3s and RKE2 write this file again before they start kubelet.
        parts[defaults] = evolve(parts[defaults], faults=())
    earlier = [part for entry, part in parts.items() if entry < position]
    later = [part for entry, part in parts.items() if entry > position]
    return NodeSources(name, file, Overrides(command, later or None, earlier), is_rancher=True)


def as_arguments(flags: Mapping[str, list[str]]) -> list[str]:
    """Return flags as the items of ``kubelet-arg``."""
    return [f"{name}={value}" for name, values in flags.items() for value in values]


def _rancher_files(host: Host, distribution: str, flags: Flags) -> dict[str, str]:
    """List the drop-ins that kubelet will read when k3s or RKE2 next starts, in merge order.

    At each start, k3s and RKE2 copy the files from ``--config`` and ``--config-dir`` into their
    own drop-in directory. Those copies may be outdated, so each name in that directory is mapped
    to the path of the original file.

    Source: extractConfigArgs in pkg/daemons/agent/agent.go of k3s.
    """
    directory = _RANCHER_DROP_INS.format(distribution)
    paths = {path.removeprefix(f"{directory}/"): path for path in list_drop_ins(host, directory)}
    for flag, copy_name in COPY_NAMES.items():
        source = flags.get(flag, [""])[-1].strip("/")
        if not source or source.startswith(directory):
            continue
        for path in [source] if flag == "config" else list_drop_ins(host, source):
            paths[f"{copy_name}{path.removeprefix(source)}"] = path
    return {name: paths[name] for name in sorted(paths, key=lambda name: name.split("/"))}
