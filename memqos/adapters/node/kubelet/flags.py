"""Find kubelet's flags in its running process or its service definition."""

from __future__ import annotations

import errno
import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.kubelet.processes import find_kubelet
from memqos.adapters.node.records import ROOT_DIR_RECORD
from memqos.advice import MissingInput, MissingInputError
from memqos.errors import HostIOError, InputError, MemqosError
from memqos.formats.documents import Document, parse_documents
from memqos.kubelet.distribution_table import DISTRIBUTIONS
from memqos.kubelet.process import Process
from memqos.kubelet.sources.command_line import CommandLine
from memqos.kubelet.sources.flags import (
    DEFAULT_ROOT_DIR,
    FLAGS,
    Flags,
    has_flag,
    list_flags,
    list_to_edit,
    split_flags,
)
from memqos.kubelet.sources.next_start import Installation, find_launcher, k0s_flags, unit_name
from memqos.kubelet.sources.systemd import (
    Unit,
    format_environment,
    parse_environment,
    parse_unit,
    pre_start_commands,
    split_flag_file,
)
from memqos.kubelet.sources.unread import NamedSetting, settings_in_data, settings_in_text


#: In order of increasing precedence, as in systemd.unit(5).
UNIT_DIRECTORIES = (
    "lib/systemd/system",
    "usr/lib/systemd/system",
    "usr/local/lib/systemd/system",
    "run/systemd/system",
    "etc/systemd/system",
)
RANCHER_UNITS = ("k3s", "k3s-agent", "rke2-server", "rke2-agent")
K0S_UNITS = ("k0sworker", "k0scontroller")
#: Units of distributions that embed or supervise kubelet.
DISTRIBUTION_UNITS = (*RANCHER_UNITS, *K0S_UNITS, "microshift", "snap.microk8s.daemon-kubelite")
#: Files with kubelet's flags, in order of increasing precedence.
_KUBEADM_FLAG_FILES = (
    "var/lib/kubelet/kubeadm-flags.env",
    "etc/default/kubelet",
    "etc/sysconfig/kubelet",
)
#: The variables in the ExecStart of kubeadm's unit, in order.
_KUBEADM_VARIABLES = ("KUBELET_CONFIG_ARGS", "KUBELET_KUBEADM_ARGS", "KUBELET_EXTRA_ARGS")
MICROK8S_FLAG_FILE = "var/snap/microk8s/current/args/kubelet"
_CONFIG_FLAGS = frozenset({"config", "config-dir", "kubelet-arg", *FLAGS})
#: RKE2 implements these removed flags itself. Source: ``ExtractFromArgs`` in its pkg/logging.
_RKE2_LOG_FLAGS = ("alsologtostderr", "log-dir", "logtostderr")


class _UnitFiles(NamedTuple):
    """A unit, and the text of each of its files by path, in systemd's order.

    The other attributes are those of `Installation`.
    """

    unit: Unit | None
    texts: dict[str, str]
    sees_files: bool = False
    missing_file: str = ""


def read_process(host: Host) -> tuple[Process | None, Flags]:
    """Return the running kubelet, if any, and the flags that it shows.

    Raises:
        InputError: Several kubelets run with different configurations.
    """
    processes = find_kubelet(host).verified
    if not processes:
        return None, {}
    flag_sets = [_split_argv(process.argv) for process in processes]
    settings = [{name: flags.get(name) for name in _CONFIG_FLAGS} for flags in flag_sets]
    if any(other != settings[0] for other in settings):
        pids = ", ".join(str(process.pid) for process in processes)
        raise MissingInputError(
            MissingInput.KUBELET_CONFIG, f"kubelet processes {pids} have different configurations"
        )
    return processes[0], flag_sets[0]


def read_installation(host: Host, process: Process, flags: Flags) -> Installation:
    """Read the files that start a kubelet, given the result of `read_process`.

    Raises:
        HostIOError: A file that sets the flags cannot be read.
        InputError: Such a file is malformed.
    """
    name, program = unit_name(process.cgroup), process.argv[0]
    files = _read_unit_files(host, name) if name else _UnitFiles(None, {})
    launcher = find_launcher(program, flags, files.unit)
    if files.unit and launcher not in f"{name} {files.unit.text}":
        files = _UnitFiles(None, {})  # kubeletCgroups can name the cgroup of another service.
    unit, sees_files = files.unit, files.sees_files
    texts = _by_display_name(host, files.texts)
    running: Flags | None = flags
    if launcher in ("k3s", "rke2"):
        file = rancher_config(launcher, [unit])
        if host.exists(f"{file}.d"):
            host.list(f"{file}.d")  # An unreadable directory must not look empty.
        sees_files &= host.exists(posixpath.dirname(file))
        in_file = read_rancher_file_arguments(host, file)
        next_flags = rancher_flags(launcher, [*in_file, *unit_arguments(unit)])
        command = CommandLine(next_flags, read_flag_files(host, (), file) | texts)
        if launcher == "k3s":  # It does not show the arguments that it took from its file.
            running = rancher_flags(launcher, in_file + flags["kubelet-arg"]) if flags else None
    elif unit is None:  # A container may see only the environment files.
        is_kubeadm = name == "kubelet" and flags.get("config") == [
            f"{DEFAULT_ROOT_DIR}/config.yaml"
        ]
        command = read_command_line(host, read_kubeadm_flags(host) if is_kubeadm else {})
    elif launcher == "k0s":
        command = CommandLine(k0s_flags(unit, flags), texts)
    else:
        command = CommandLine(split_flags(unit.text), texts, unit)
        if not has_flag(command.flags) and program not in unit.arguments:
            # A script takes them from the environment.
            command = command._replace(flags=_kubeadm_flags(unit.variables))
    return Installation(launcher, program, running, command, unit, sees_files, files.missing_file)


def rancher_flags(distribution: str, arguments: Iterable[str]) -> Flags:
    """Return the flags in ``kubelet-arg``, without those that RKE2 keeps for itself."""
    flags = split_flags("".join(f"--{text.removeprefix('--')}\0" for text in arguments))
    own = _RKE2_LOG_FLAGS if distribution == "rke2" else ()
    return {name: flags[name] for name in flags if name not in own}


def unit_arguments(unit: Unit | None) -> list[str]:
    """Return the values of ``--kubelet-arg`` in a unit."""
    return split_flags(unit.text).get("kubelet-arg", []) if unit else []


def read_unit_flags(host: Host, name: str) -> Flags:
    """Return the flags in a systemd service, after applying drop-ins and environment files.

    Raises:
        InputError: The unit cannot be parsed.
        HostIOError: Permission to read a part of kubelet's unit is denied.
    """
    unit = _read_unit(host, name)
    return split_flags(unit.text) if unit else {}


def has_whole_unit(host: Host) -> bool:
    """Return whether ``kubelet.service`` shows the whole command of a kubelet in a cluster."""
    unit, _, sees_files, _ = _read_unit_files(host, "kubelet")
    if unit is None or not (sees_files and unit.is_direct and unit.can_expand(unit.words)):
        return False
    return "kubeconfig" in split_flags(unit.text)


def read_command_line(host: Host, flags: Flags) -> CommandLine:
    """Add the files that kubelet's flags were read from: those of its unit, or else kubeadm's."""
    unit, texts, *_ = _read_unit_files(host, "kubelet")
    if unit is None or not has_flag(split_flags(unit.text)):
        unit, texts = None, {path: host.find_text(path) for path in _KUBEADM_FLAG_FILES}
    return CommandLine(flags, _by_display_name(host, texts), unit)


def read_flag_files(host: Host, units: Iterable[str], config_file: str = "") -> dict[str, str]:
    """Return the `CommandLine.texts` of the named units, and of a k3s or RKE2 configuration."""
    paths = _rancher_paths(host, config_file) if config_file else []
    texts = {path: host.find_text(path) for path in paths}
    for name in units:
        with suppress(MemqosError):  # The texts only locate a flag.
            texts |= _read_unit_files(host, name).texts
    return _by_display_name(host, texts)


def _by_display_name(host: Host, texts: Mapping[str, str]) -> dict[str, str]:
    return {host.display(path): text for path, text in texts.items() if text}


def read_unit_programs(host: Host, names: Iterable[str]) -> Iterator[str]:
    """Yield the program in ``ExecStart`` of each installed unit; see `read_unit_flags`."""
    return (unit.arguments[0] for _, unit in _read_units(host, names) if unit.arguments)


def _read_units(host: Host, names: Iterable[str]) -> Iterator[tuple[str, Unit]]:
    """Yield the name and contents of each installed unit."""
    directories = list(filter(host.exists, UNIT_DIRECTORIES))
    for name in names:
        if unit := _read_unit(host, name, directories):
            yield name, unit


def _read_unit(
    host: Host, name: str, directories: Sequence[str] = UNIT_DIRECTORIES
) -> Unit | None:
    return _read_unit_files(host, name, directories).unit


def _read_unit_files(
    host: Host, name: str, directories: Sequence[str] = UNIT_DIRECTORIES
) -> _UnitFiles:
    unreadable = []

    def read(path: str) -> str:
        try:
            return host.read_text(path)
        except HostIOError as error:
            # The file could set --root-dir. k3s always keeps its environment file private.
            if error.errno == errno.EACCES and name == "kubelet":
                raise
            if error.errno != errno.ENOENT and host.link_target(path) != "/dev/null":
                unreadable.append(path)
            return ""

    texts: dict[str, str] = {}
    drop_ins: dict[str, str] = {}
    for directory in directories:
        path = f"{directory}/{name}.service"
        if main_file := read(path):
            texts = {path: main_file}
        if host.exists(f"{path}.d"):
            for file in host.list(f"{path}.d"):
                if file.endswith(".conf"):
                    drop_ins[file] = f"{path}.d/{file}"
    texts |= {drop_ins[file]: read(drop_ins[file]) for file in sorted(drop_ins)}
    # A section does not continue into the next file.
    text = "\n\n[Unit]\n".join(texts.values()).replace("%N", name)
    try:
        unit = parse_unit(text, "")
        files = [file.lstrip("/") for file in (unit.environment_files if unit else ())]
        texts |= {file: read(file) for file in files}
        unit = parse_unit(text, "\n".join(texts[file] for file in files))
    except InputError as error:
        raise error.locate(source=display_unit(host, name)) from None
    commands = pre_start_commands([text])
    if unit is None or unreadable or any(map(unit.changes_environment, commands)):
        return _UnitFiles(unit, texts)
    # A variable can seem unset because memqos does not see the file that sets it.
    unseen = [file for file in files if not _is_visible(host, file)]
    for file in (path.lstrip("/") for path in unit.required_files):
        if not host.exists(file):
            is_missing = file not in unseen and not commands  # A command could create it.
            return _UnitFiles(unit, texts, missing_file=host.display(file) if is_missing else "")
    if unseen:
        return _UnitFiles(unit, texts, sees_files="$" not in "".join(unit.words))
    return _UnitFiles(unit.with_empty_variables() if files else unit, texts, sees_files=True)


def _is_visible(host: Host, file: str) -> bool:
    """Return whether memqos would find an environment file if the node had it."""
    return set(file).isdisjoint("*?[%") and host.exists(posixpath.dirname(file))


def read_unit_settings(host: Host, names: Iterable[str]) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that the units name anywhere; see `read_unit_flags`."""
    for name in names:
        unit, texts, *_ = _read_unit_files(host, name)
        yield from _named_settings(host, texts, unit.active_text if unit else None)


def read_kubeadm_settings(host: Host) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that the environment files of kubeadm's unit name anywhere."""
    texts = {path: host.find_text(path) for path in _KUBEADM_FLAG_FILES}
    variables = parse_environment("\n".join(texts.values()))
    return _named_settings(host, texts, format_environment(variables))


def _named_settings(
    host: Host, texts: Mapping[str, str], active: str | None
) -> Iterator[NamedSetting]:
    for path, text in reversed(list(texts.items())):  # a later file overrides an earlier one
        for place in settings_in_text(text, active):
            yield place._replace(source=host.display(path))


def find_rancher_config(host: Host, distribution: str) -> str:
    """Return the path of the k3s or RKE2 configuration file.

    A path that is set in the systemd unit takes precedence over the default path.
    """
    names = [name for name in RANCHER_UNITS if name.startswith(distribution)]
    return rancher_config(distribution, (unit for _, unit in _read_units(host, names)))


def rancher_config(distribution: str, units: Iterable[Unit | None]) -> str:
    """Like `find_rancher_config`, for units that were already read."""
    for unit in filter(None, units):
        flags = split_flags(unit.text)
        if paths := flags.get("config") or flags.get("c"):
            return paths[-1].lstrip("/")
        if path := unit.variables.get(f"{distribution.upper()}_CONFIG_FILE"):
            return path.lstrip("/")
    return DISTRIBUTIONS[distribution].flags_file


def read_rancher_unit_arguments(host: Host) -> tuple[str, str, list[str]]:
    """Find ``--kubelet-arg`` in a unit. Return "k3s" or "rke2", the unit's path and the values."""
    for name, unit in _read_units(host, RANCHER_UNITS):
        if arguments := unit_arguments(unit):
            return name.partition("-")[0], display_unit(host, name), arguments
    return "", "", []


def add_rancher_file_arguments(host: Host, distribution: str, given: Iterable[str]) -> list[str]:
    """Return all of ``kubelet-arg``, given the values on the command line of k3s or RKE2.

    These are appended to the list in the file, although the documentation says they replace it.

    Source: ``Parse`` in pkg/configfilearg/parser.go of k3s.
    """
    return [*read_rancher_file_arguments(host, find_rancher_config(host, distribution)), *given]


def read_rancher_file_arguments(host: Host, config_file: str) -> list[str]:
    """Return ``kubelet-arg`` from a k3s or RKE2 configuration file and its drop-ins."""
    lists = _read_rancher_lists(host, config_file).values()
    return [argument for arguments in lists for argument in arguments]


def find_rancher_file_to_edit(host: Host, config_file: str) -> str:
    """Return the name of that file or of the drop-in in which a change takes effect."""
    lists = {}
    with suppress(MemqosError):  # Without root, only a running kubelet shows the flags.
        lists = _read_rancher_lists(host, config_file)
    return list_to_edit(lists) if lists else host.display(config_file)


def _read_rancher_lists(host: Host, config_file: str) -> dict[str, list[str]]:
    """Return the parts of ``kubelet-arg`` that no later file replaces, by the name of the file."""
    lists: dict[str, list[str]] = {}
    for source, document in _read_rancher_documents(host, config_file):
        data = document.data if isinstance(document.data, dict) else {}
        if "kubelet-arg" in data:
            lists = {source: _as_strings(data["kubelet-arg"])}
        if added := _as_strings(data.get("kubelet-arg+")):
            lists.setdefault(source, []).extend(added)
    return lists


def read_rancher_file_settings(host: Host, config_file: str) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that those files name anywhere, except in overridden lists."""
    is_overridden = False
    for source, document in reversed(list(_read_rancher_documents(host, config_file))):
        data = document.data
        if isinstance(data, dict) and is_overridden:
            data = {key: data[key] for key in data if key not in ("kubelet-arg", "kubelet-arg+")}
        is_overridden |= isinstance(data, dict) and "kubelet-arg" in data
        for place in settings_in_data(data, document.locate):
            yield place._replace(source=source)


def _rancher_paths(host: Host, config_file: str) -> list[str]:
    paths = [config_file] if host.has_file(config_file) else []
    names = list_or_empty(host, f"{config_file}.d")
    paths += [f"{config_file}.d/{name}" for name in names if name.endswith((".yaml", ".yml"))]
    return paths


def _read_rancher_documents(host: Host, config_file: str) -> Iterator[tuple[str, Document]]:
    for path in _rancher_paths(host, config_file):
        source = host.display(path)
        yield from ((source, document) for document in parse_documents(host.read(path), source))


def read_k0s_flags(host: Host) -> Flags:
    """Return the flags in the k0s unit, including those in ``--kubelet-extra-args``."""
    for _, unit in _read_units(host, K0S_UNITS):
        if flags := split_flags(unit.text):
            return flags
    return {}


def read_kubeadm_flags(host: Host) -> Flags:
    """Return the flags in the environment files that kubeadm's unit passes to kubelet."""
    return _kubeadm_flags(parse_environment("\n".join(map(host.find_text, _KUBEADM_FLAG_FILES))))


def _kubeadm_flags(variables: Mapping[str, str]) -> dict[str, list[str]]:
    return split_flags(" ".join(variables.get(name, "") for name in _KUBEADM_VARIABLES))


def find_root_dir(host: Host, configured: str | None = None) -> str:
    """Return kubelet's ``--root-dir``, the absolute path of the directory with its checkpoints.

    Args:
        host: The node.
        configured: The value in a configuration that the user supplied. It takes precedence,
            except in a snapshot, which always uses the default directory.

    Raises:
        InputError: The directory is ambiguous, or is not a literal absolute path.
        HostIOError: A k3s or RKE2 configuration file cannot be read.
    """
    if configured is not None and read_recorded_root_dir(host) is None:
        return _resolve_root_dir(host, {"root-dir": [configured]})
    flag_sets = [_split_argv(process.argv) for process in find_kubelet(host).verified]
    directories = {_resolve_root_dir(host, flags) for flags in flag_sets or [{}]}
    if len(directories) > 1:
        raise MissingInputError(
            MissingInput.KUBELET_CONFIG,
            "kubelet processes have different values of --root-dir. Pass the checkpoint's path",
        )
    return directories.pop()


def read_recorded_root_dir(host: Host) -> str | None:
    """Return the ``--root-dir`` of the node that a snapshot came from, if it was recorded."""
    if host.is_local:
        return None
    directory = host.find_text(ROOT_DIR_RECORD).removesuffix("\n")
    return directory if directory.startswith("/") else None


def _read_start_flags(host: Host) -> Flags:
    """Read kubelet's flags from systemd units or from the distribution's configuration files."""
    distribution, _, arguments = read_rancher_unit_arguments(host)
    if arguments:
        return list_flags(add_rancher_file_arguments(host, distribution, arguments))
    if flags := read_unit_flags(host, "kubelet"):
        return flags
    for name in ("rke2", "k3s"):
        if arguments := read_rancher_file_arguments(host, find_rancher_config(host, name)):
            return list_flags(arguments)
    if flags := read_k0s_flags(host):
        data_dir = flags.get("data-dir", ["/var/lib/k0s"])[-1]
        return {"root-dir": flags.get("kubelet-root-dir", [f"{data_dir}/kubelet"]), **flags}
    file_flags: dict[str, list[str]] = {}
    for path in (MICROK8S_FLAG_FILE, *_KUBEADM_FLAG_FILES):
        file_flags |= split_flag_file(host.find_text(path))
    return file_flags


def _resolve_root_dir(host: Host, process_flags: Flags) -> str:
    flags = process_flags or _read_start_flags(host)
    if "kubelet-arg" in flags:
        flags = list_flags(add_rancher_file_arguments(host, "k3s", flags["kubelet-arg"]))
    directory = flags.get("root-dir", [DEFAULT_ROOT_DIR])[-1]
    directory = directory.replace("${SNAP_COMMON}", "/var/snap/microk8s/common")
    if not directory.startswith("/") or "$" in directory:
        raise InputError(
            "kubelet's --root-dir is a relative path or contains a variable. "
            "Pass the checkpoint's path"
        )
    return posixpath.normpath(directory)


def _split_argv(argv: Sequence[str]) -> Flags:
    """Return only kubelet's flags, excluding those of a wrapper such as k3s."""
    flags = split_flags("".join(f"{word}\0" for word in argv))
    if posixpath.basename(argv[0]).startswith(("k3s", "kubelite", "microshift")):
        return {name: values for name, values in flags.items() if name == "kubelet-arg"}
    return flags


def _as_strings(value: object) -> list[str]:
    items = value if isinstance(value, list) else [value]
    return [str(item) for item in items if item is not None]


def display_unit(host: Host, name: str) -> str:
    """Return the name of a unit to show in messages."""
    return host.display(f"{UNIT_DIRECTORIES[-1]}/{name}.service")
