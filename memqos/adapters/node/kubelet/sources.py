"""Discover the configuration file, drop-ins and flags of a node's kubelet."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Optional

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.services import (
    MICROK8S_FLAG_FILE,
    display_unit,
    find_rancher_file_to_edit,
    find_service,
    read_installation,
    read_kubeadm_command,
    read_kubeadm_settings,
    read_process,
    read_rancher_file_arguments,
    read_rancher_file_settings,
    read_rancher_texts,
    read_service,
    unit_settings,
)
from memqos.adapters.node.records import (
    FAULTS_RECORD,
    NEXT_START_RECORD,
    NO_CONFIG_DIR_RECORD,
    OVERRIDES_RECORD,
    RUNNING_PREFIX,
)
from memqos.base.distributions import DISTRIBUTIONS, K3S, RKE2
from memqos.errors import HostIOError, InputError, MemqosError, UnreadSettingError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import is_template
from memqos.kubelet.faults import NextStart
from memqos.kubelet.process import Process
from memqos.kubelet.sources.arguments import file_has_settings, list_flags
from memqos.kubelet.sources.command_line import CommandLine, check_flags
from memqos.kubelet.sources.flag_locations import locate_flags
from memqos.kubelet.sources.flags import FLAGS, Flags, has_flag, parse_flags
from memqos.kubelet.sources.fragment import (
    SETTINGS_HINT,
    ConfigFragment,
)
from memqos.kubelet.sources.loader import check_passed_types, parse_fragment
from memqos.kubelet.sources.next_start import (
    NO_CONFIG_FLAG,
    Installation,
    Service,
    find_launcher,
    k0s_flags,
    may_be_leftover,
    predict_next_start,
    recheck,
    runs_without_config,
)
from memqos.kubelet.sources.node_file import mentions_header, parse_node_file
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.overrides import DROP_IN_SUFFIX, Overrides
from memqos.kubelet.sources.rancher import (
    RANCHER_DIRECTORY,
    RKE2_CONFIG_DIR,
    rancher_config_path,
    rancher_flags,
)
from memqos.kubelet.sources.snapshot_records import (
    decode_faults,
    decode_next_start,
    decode_overrides,
)
from memqos.kubelet.sources.unread import NamedSetting
from memqos.reporting.findings import Location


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
_RANCHER_DROP_INS = "var/lib/rancher/{}/" + RANCHER_DIRECTORY
#: At each start, k3s and RKE2 copy the paths in these flags to their drop-in directory.
_RANCHER_COPIES = {"config": "10-cli-config.conf", "config-dir": "20-cli-config-dir"}


#: `next_sources` or `running_sources`.
SourceFinder = Callable[[Host], Optional[NodeSources]]


def next_sources(host: Host) -> NodeSources | None:
    """Find the sources of kubelet's next start. The errors are those of `find_node_config`."""
    if not host.is_local and host.exists(OVERRIDES_RECORD):
        saved = _snapshot_sources(host)
        # A snapshot of 0.7.0 has the running flags, and a record only if they were edited.
        default = None if saved.overrides.command.running_gates is None else NextStart()
        return saved.with_command(next_start=read_next_start(host) or default)
    require_saved_flags(host)
    process, flags = read_process(host)
    installation, start = _compare_process(host, process, flags)
    if installation is None:
        sources = _process_sources(host, flags) if flags else _default_sources(host, "k3s")
        return sources and sources.with_command(next_start=start)
    launcher, service = installation.launcher, installation.service
    if process is None or start is None or not (flags or launcher == "k3s"):
        sources = _installed_sources(host, launcher, service)
        return sources and sources.with_command(next_start=start)
    if launcher == "k3s" or (launcher == "rke2" and start.has_full_command):
        sources = _next_rancher_sources(host, flags, installation, start)
    elif start.has_full_command:
        words = list(filter(None, process.argv[1:]))
        line = installation.command._replace(running=flags, running_words=words)
        sources = _command_sources(host, line)
    else:
        sources = _process_sources(host, flags, installation.command.flags)
    if sources is None:
        return None
    executable = host.link_target(f"proc/{process.pid}/exe")
    faults = tuple(
        recheck(fault, installation.command.flags, executable)
        for fault in sources.overrides.command.flag_faults
    )
    return sources.with_running_gates(flags).with_command(next_start=start, flag_faults=faults)


def running_sources(host: Host) -> NodeSources | None:
    """Like `next_sources`, but with the flags of the running kubelet, if it shows them."""
    if not host.is_local and host.exists(RUNNING_PREFIX + OVERRIDES_RECORD):
        return _snapshot_sources(host, RUNNING_PREFIX)
    _, flags = read_process(host)
    return _process_sources(host, flags) if flags else next_sources(host)


def read_next_start(host: Host) -> NextStart | None:
    """Check the files that start kubelet; see `predict_next_start`."""
    if host.is_local or not host.exists(NEXT_START_RECORD):
        return _compare_process(host, *read_process(host))[1]
    source = host.display(NEXT_START_RECORD)
    documents = parse_documents(host.read(NEXT_START_RECORD), source)
    try:
        return decode_next_start(documents[0].data if documents else None)
    except InputError as error:
        raise error.locate(source=source) from None


def find_malformed_file(host: Host) -> str:
    """Return a running kubelet's `NextStart.malformed_file`, or an empty string."""
    start = read_next_start(host)
    return start.malformed_file if start else ""


def require_saved_flags(host: Host) -> None:
    """Raise InputError if a syntax error kept kubelet's flags out of a snapshot."""
    lacks_flags = host.exists(NEXT_START_RECORD) and not host.exists(OVERRIDES_RECORD)
    if lacks_flags and (file := find_malformed_file(host)):
        message = "this file has a syntax error. Correct it on the node, and take a new snapshot"
        raise InputError(message, source=file)


def _compare_process(
    host: Host, process: Process | None, flags: Flags
) -> tuple[Installation | None, NextStart | None]:
    """Read and compare the files. An error in them is raised unless kubelet or k3s runs."""
    try:
        installation = read_installation(host, process, flags)
        return installation, predict_next_start(installation)
    except (HostIOError, InputError) as error:
        if process is None or not (flags or find_launcher(process.argv[0], flags) == "k3s"):
            raise
        if isinstance(error, HostIOError):  # A healthy node can keep its files private.
            return None, NextStart(unread_file=error.path)
        return None, NextStart(malformed_file=error.source or "")


def find_node_config(
    host: Host, find: SourceFinder = next_sources
) -> tuple[str, ConfigFragment] | None:
    """Find kubelet's configuration on a node, and merge its sources.

    Returns:
        The name of the source to show in messages, and the configuration. None if no
        configuration is found.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is malformed, or running kubelets disagree.
    """
    sources = find(host)
    if sources is None or sources.lacks_file:
        return None
    return sources.name, sources.merge(_read_main_file(host, sources))


def find_overrides(host: Host, find: SourceFinder) -> Overrides | None:
    """Find the flags, drop-ins and defaults of a node's kubelet, without reading its file.

    The errors are those of `find_node_config`.
    """
    sources = find(host)
    return None if sources is None else sources.overrides


def read_node_files(host: Host) -> dict[str, ConfigFragment]:
    """Return the files that the node's kubelet loads, by their real paths on this machine.

    The result is empty if they cannot be read, because the user may pass others in their place.
    """
    parts = []
    with suppress(MemqosError):
        if sources := next_sources(host):
            parts = [_read_main_file(host, sources), *(sources.overrides.drop_ins or ())]
    return {
        os.path.realpath(host.display(path)): part
        for part in filter(None, parts)
        for path in part.node_files
    }


def _read_main_file(host: Host, sources: NodeSources) -> ConfigFragment | None:
    if sources.file is None:
        return None
    _require_saved(host, sources.file)
    if sources.found_at == sources.file and not mentions_header(data := host.read(sources.file)):
        # Another distribution can use the same path for a kubeconfig or a file of flags.
        file = parse_file(data, host.display(sources.file))
        return evolve(file, node_files=(sources.file,), unread=())
    is_guessed = not sources.overrides.command.shows_flags
    # k3s and RKE2 copy the file to their drop-ins.
    file = _read_file(host, sources.file, is_drop_in=sources.is_rancher, is_guessed=is_guessed)
    return evolve(file, faults=(*sources.file_faults, *file.faults))


def _require_saved(host: Host, file: str) -> None:
    """Raise HostIOError if a snapshot has a directory in place of a configuration file."""
    if file != KUBELET_CONFIGS[0][0] or not host.is_snapshot():
        return
    try:
        host.read(file)
    except HostIOError as error:
        if error.errno != errno.EISDIR:
            raise
        message = (
            "the kubelet configuration is not in this snapshot, because memqos could not read or "
            "parse it; to see why, run memqos on the node"
        )
        raise HostIOError(error.path, message, error.errno) from None


def _snapshot_sources(host: Host, prefix: str = "") -> NodeSources:
    paths = (KUBELET_CONFIGS[0][0], OVERRIDES_RECORD, FAULTS_RECORD)
    file, record, faults = (prefix + path for path in paths)
    overrides = decode_overrides(host.read(record), host.display(record))
    sources = NodeSources(
        host.display(file), file, overrides, lacks_file=not host.has_file(file), is_merged=True
    )
    if not host.exists(faults):
        return sources
    main, drop_ins = decode_faults(host.read(faults), host.display(faults))
    return sources.with_command(faults=drop_ins)._replace(file_faults=main)


def _installed_sources(host: Host, launcher: str, service: Service) -> NodeSources | None:
    """Return the sources of a service whose flags no process shows."""
    if launcher == "kubelet":
        return _kubelet_sources(host, service)
    if launcher in ("k3s", "rke2") and "kubelet-arg" in service.flags:
        return _installed_rancher_sources(host, launcher, service)
    return _default_sources(host, "" if may_be_leftover(launcher, service) else launcher)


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
        default_sources = _default_sources(host, "etc/kubernetes" if is_in_use else "")
        if default_sources or not has_flag(line.flags):
            return default_sources
        lacks_file = "config" in line.flags or not has_unit
    is_computed = unit is not None and unit.substitutes_command
    if is_computed and any(is_template(text) for name in FLAGS for text in flags.get(name, ())):
        raise UnreadSettingError(f"a shell computes a setting in kubelet's unit. {SETTINGS_HINT}")
    shows_flags = has_unit and not is_computed
    sources = _command_sources(host, line, shows_flags=shows_flags)._replace(lacks_file=lacks_file)
    return sources.with_command(notes=notes).with_unread(*_kubelet_unit_settings(host, service))


def _kubelet_unit_settings(host: Host, service: Service) -> list[NamedSetting]:
    """Return the settings that kubelet's unit names. Without a unit, kubeadm's is assumed."""
    named = list(unit_settings(service))
    return named if has_flag(service.flags) else [*named, *read_kubeadm_settings(host)]


def _process_sources(host: Host, flags: Flags, next_flags: Flags | None = None) -> NodeSources:
    """Return the sources of the running flags. RKE2 will copy the files that `next_flags` name."""
    if given := flags.get("kubelet-arg"):
        _, service = find_service(host, "k3s")
        in_file = read_rancher_file_arguments(host, rancher_config_path("k3s", service.unit))
        running = list_flags(in_file + given)
        sources = _rancher_command_sources(host, "k3s", service, given, "k3s", running=running)
    elif flags.get("config-dir") == [RKE2_CONFIG_DIR]:
        # RKE2 regenerates these flags and files, so advice must point to its own configuration.
        _, service = find_service(host, "rke2")
        name = find_rancher_file_to_edit(host, rancher_config_path("rke2", service.unit))
        originals = {
            flag: paths
            for flag, paths in (next_flags or {}).items()
            if flag in _RANCHER_COPIES and host.exists(paths[-1].lstrip("/"))
        }
        arguments = _as_arguments({**flags, **originals})
        sources = _rancher_sources(host, "rke2", service, arguments, name, running=flags)
    else:
        texts = read_service(host, "kubelet").texts
        sources = _command_sources(host, CommandLine(flags, texts, running=flags))
    return sources.with_running_gates(flags)


def _next_rancher_sources(
    host: Host, flags: Flags, installation: Installation, start: NextStart
) -> NodeSources | None:
    """Return the sources in the files of a running k3s or RKE2."""
    launcher, service = installation.launcher, installation.service
    if flags and not start.has_full_command:
        given, name = flags["kubelet-arg"], launcher
    elif service.unit:
        given, name = service.flags.get("kubelet-arg", []), display_unit(host, service.name)
    else:
        return _installed_sources(host, *find_service(host, launcher))
    running = list_flags(flags.get("kubelet-arg")) or flags
    sources = _rancher_command_sources(host, launcher, service, given, name, running=running)
    if launcher == "rke2":  # Its process shows that no other key of the file reaches kubelet.
        return sources.with_command(unread=())
    return sources if flags else sources.with_unread(*unit_settings(service))


def _default_sources(host: Host, below: str) -> NodeSources | None:
    """Return the first configuration in a default location whose path contains `below`."""
    for file, directory in (paths for paths in KUBELET_CONFIGS if below in paths[0]):
        if file.startswith("etc/rancher/"):
            distribution, service = find_service(host, file.split("/")[2])
            path = rancher_config_path(distribution, service.unit)
            sources = _installed_rancher_sources(host, distribution, service)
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
        sources = _command_sources(host, line, shows_flags=bool(service.flags))
        return sources.with_unread(*unit_settings(service))
    drop_ins = [_read_file(host, path) for path in _list_drop_ins(host, directory)]
    sources = NodeSources(host.display(file), file, Overrides(ConfigFragment(), drop_ins or None))
    return sources.with_unread(*_kubelet_unit_settings(host, read_service(host, "kubelet")))


def _command_sources(host: Host, line: CommandLine, *, shows_flags: bool = True) -> NodeSources:
    """Return the sources that a kubelet command line specifies."""
    flags, faults = check_flags(line)
    file = flags["config"][-1].lstrip("/") if "config" in flags else None
    directory = flags.get("config-dir", [""])[-1]
    paths = _list_drop_ins(host, directory.lstrip("/"))
    command = ConfigFragment(
        flags=parse_flags(flags),
        flag_locations=locate_flags(flags, line.texts),
        flag_faults=faults,
        shows_flags=shows_flags,
        missing_config_dir=_missing_directory(host, directory),
    )
    drop_ins = [_read_file(host, path) for path in paths] if directory else None
    last = paths[-1] if paths else file  # the last file wins
    name = "kubelet's command line" if last is None else host.display(last)
    return NodeSources(name, file, Overrides(command, drop_ins))


def _missing_directory(host: Host, directory: str) -> str | None:
    """Return the value of ``--config-dir`` if kubelet cannot find it, and so exits.

    Source: ``mergeKubeletConfigurations`` returns the error of ``filepath.WalkDir``.
    """
    if not directory or directory.rstrip("/").endswith(RANCHER_DIRECTORY):
        return None
    return None if host.has_file(directory.lstrip("/")) else directory


def may_hide_config_dir(host: Host) -> bool:
    """Return whether the node can have a ``--config-dir`` that is not below the root."""
    return not host.is_local and not host.exists(NO_CONFIG_DIR_RECORD)


def _rancher_command_sources(
    host: Host,
    distribution: str,
    service: Service,
    given: list[str],
    name: str,
    *,
    running: Flags | None = None,
) -> NodeSources:
    """Like `_rancher_sources`, for a command line that adds to the configuration file."""
    file = rancher_config_path(distribution, service.unit)
    in_file = read_rancher_file_arguments(host, file)
    if not given or file_has_settings(list_flags(in_file), list_flags(given)):
        name = find_rancher_file_to_edit(host, file)
    sources = _rancher_sources(host, distribution, service, in_file + given, name, running=running)
    return sources.with_unread(*read_rancher_file_settings(host, file))


def _rancher_sources(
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
    other_flags = {flag: flags[flag] for flag in flags if flag not in _RANCHER_COPIES}
    document = {"kubelet-arg": _as_arguments(other_flags)}
    command = evolve(
        parse_fragment(json.dumps(document).encode(), name),
        unread=(),
        distribution=DISTRIBUTIONS[distribution],
        is_pool=False,
        flag_faults=faults,
        flag_locations=locate_flags(flags, texts),
        shows_flags=bool(running or (service.unit and service.unit.arguments)),
        missing_config_dir=_missing_directory(host, flags.get("config-dir", [""])[-1]),
    )
    paths = _rancher_files(host, distribution, flags)
    position = _RANCHER_COPIES["config"]
    file = paths.pop(position, None)
    parts = {entry: _read_file(host, path) for entry, path in paths.items()}
    defaults = f"00-{distribution}-defaults.conf"
    if defaults in parts:  # k3s and RKE2 write this file again before they start kubelet.
        parts[defaults] = evolve(parts[defaults], faults=())
    earlier = [part for entry, part in parts.items() if entry < position]
    later = [part for entry, part in parts.items() if entry > position]
    return NodeSources(name, file, Overrides(command, later or None, earlier), is_rancher=True)


def _as_arguments(flags: Mapping[str, list[str]]) -> list[str]:
    return [f"{name}={value}" for name, values in flags.items() for value in values]


def _rancher_files(host: Host, distribution: str, flags: Flags) -> dict[str, str]:
    """List the drop-ins that kubelet will read when k3s or RKE2 next starts, in merge order.

    At each start, k3s and RKE2 copy the files from ``--config`` and ``--config-dir`` into their
    own drop-in directory. Those copies may be outdated, so each name in that directory is mapped
    to the path of the original file.

    Source: extractConfigArgs in pkg/daemons/agent/agent.go of k3s.
    """
    directory = _RANCHER_DROP_INS.format(distribution)
    paths = {path.removeprefix(f"{directory}/"): path for path in _list_drop_ins(host, directory)}
    for flag, copy_name in _RANCHER_COPIES.items():
        source = flags.get(flag, [""])[-1].strip("/")
        if not source or source.startswith(directory):
            continue
        for path in [source] if flag == "config" else _list_drop_ins(host, source):
            paths[f"{copy_name}{path.removeprefix(source)}"] = path
    return {name: paths[name] for name in sorted(paths, key=lambda name: name.split("/"))}


def _installed_rancher_sources(
    host: Host, distribution: str, service: Service
) -> NodeSources | None:
    """Return the sources in the files of k3s or RKE2, or None if it is not installed."""
    file = rancher_config_path(distribution, service.unit)
    has_files = host.has_file(file) or host.exists(_RANCHER_DROP_INS.format(distribution))
    has_arguments = service.unit and "kubelet-arg" in service.flags
    if not (has_files or has_arguments or read_rancher_file_arguments(host, file)):
        return None
    given, name = service.flags.get("kubelet-arg", []), display_unit(host, service.name)
    sources = _rancher_command_sources(host, distribution, service, given, name)
    return sources.with_unread(*unit_settings(service))


def _list_drop_ins(host: Host, directory: str) -> list[str]:
    """Return the drop-ins in a directory, in kubelet's order."""
    paths = []
    pending = [directory] if directory else []
    while pending:  # depth-first and by name, as Go's filepath.WalkDir
        path = pending.pop()
        is_link = path != directory and host.is_link(path)
        names = None if is_link else _list_if_directory(host, path)
        if names is not None:
            pending += [f"{path}/{name}" for name in reversed(names)]
        elif path.endswith(DROP_IN_SUFFIX):
            paths.append(path)
    return paths


def _list_if_directory(host: Host, path: str) -> list[str] | None:
    try:
        return host.list(path)
    except HostIOError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR):
            raise
        return None


def _read_file(
    host: Host, path: str, *, is_drop_in: bool = True, is_guessed: bool = False
) -> ConfigFragment:
    name = host.display(path)
    config = parse_node_file(host.read(path), name, is_drop_in=is_drop_in, is_guessed=is_guessed)
    return evolve(_record_fields(config, name), node_files=(path,))


def parse_file(
    data: bytes, name: str, *, is_drop_in: bool = False, follows_talos: bool = False
) -> ConfigFragment:
    """Parse a file in any supported format, and record which fields it sets."""
    config = parse_fragment(data, name, is_drop_in=is_drop_in, follows_talos=follows_talos)
    config = evolve(config, flag_locations=dict.fromkeys(config.flags, Location(name)))
    return _record_fields(check_passed_types(config, name, is_drop_in=is_drop_in), name)


def _record_fields(config: ConfigFragment, name: str) -> ConfigFragment:
    if not config.fields and not config.fields_setting:
        return config
    place = f"{config.fields_setting} of {name}" if config.fields_setting else name
    return evolve(config, fields_by_file={place: frozenset(config.fields or ())})
