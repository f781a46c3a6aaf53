"""Find kubelet's flags in its running process or its service definition."""

from __future__ import annotations

import errno
import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.kubelet.processes import find_kubelet
from memqos.adapters.node.records import ROOT_DIR_RECORD
from memqos.errors import HostIOError, InputError, MemqosError
from memqos.formats.documents import Document, parse_documents
from memqos.kubelet.process import Process
from memqos.kubelet.sources.arguments import list_flags, list_to_edit, split_flags
from memqos.kubelet.sources.command_line import CommandLine
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR, FLAGS, Flags, has_flag
from memqos.kubelet.sources.next_start import (
    KUBEADM_CONFIG,
    SELF_CONFIGURED,
    Installation,
    Service,
    find_launcher,
    find_replacing_file,
    k0s_flags,
    last_file_that_sets,
    may_start,
    rank_service,
    unit_name,
)
from memqos.kubelet.sources.rancher import (
    RancherDocuments,
    arguments_by_file,
    rancher_config_path,
    rancher_flags,
    settings_in_documents,
)
from memqos.kubelet.sources.systemd import (
    format_environment,
    parse_environment,
    parse_node_unit,
    pre_start_commands,
    split_flag_file,
)
from memqos.kubelet.sources.unread import NamedSetting, settings_in_text
from memqos.reporting.advice import MissingInput, MissingInputError


#: In order of increasing precedence, as in systemd.unit(5).
UNIT_DIRECTORIES = (
    "lib/systemd/system",
    "usr/lib/systemd/system",
    "usr/local/lib/systemd/system",
    "run/systemd/system",
    "etc/systemd/system",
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
#: The shipped units see these directories, but not all of their files.
_SANDBOXED = ("home", "home/kubernetes", "root")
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


def read_installation(host: Host, process: Process | None, flags: Flags) -> Installation:
    """Read the files that start kubelet, given the result of `read_process`.

    Raises:
        HostIOError: A file that sets the flags cannot be read.
        InputError: Such a file is malformed.
    """
    launcher, service = find_process_service(host, process) if process else find_service(host)
    program = process.argv[0] if process else ""
    unit, texts, unit_flags = service.unit, service.texts, service.flags
    running = flags or None
    if launcher in ("k3s", "rke2"):
        file = rancher_config_path(launcher, unit)
        if host.exists(f"{file}.d"):
            host.list(f"{file}.d")  # An unreadable directory must not look empty.
        if not host.exists(posixpath.dirname(file)):
            service = service._replace(sees_files=False)
        in_file = read_rancher_file_arguments(host, file)
        next_flags = rancher_flags(launcher, in_file + unit_flags.get("kubelet-arg", []))
        command = CommandLine(next_flags, {**read_rancher_texts(host, file), **texts})
        if launcher == "k3s" and flags:  # It does not show the arguments from its file.
            running = rancher_flags(launcher, in_file + flags["kubelet-arg"])
    elif unit is None:  # A container may see only the environment files.
        is_kubeadm = service.name == "kubelet" and flags.get("config") == [KUBEADM_CONFIG]
        command = read_kubeadm_command(host) if is_kubeadm else CommandLine({}, {})
    elif launcher == "k0s":
        command = CommandLine(k0s_flags(unit, flags), texts)
    else:
        command = CommandLine(unit_flags, texts, unit)
        if process and not has_flag(unit_flags) and program not in unit.arguments:
            # A script takes them from the environment.
            command = command._replace(flags=_kubeadm_flags(unit.variables))
    return Installation(launcher, program, running, command, service)


def find_process_service(host: Host, process: Process) -> tuple[str, Service]:
    """Return the launcher and the service of a process. kubeletCgroups can name another unit."""
    name = unit_name(process.cgroup) or ""
    owner = read_service(host, name, is_running=True)
    launcher = find_launcher(process.argv[0], _split_argv(process.argv), owner.unit)
    is_visible = owner.texts or owner.error or owner.masking_file
    if is_visible and launcher in f"{name} {owner.unit and owner.unit.text}":
        return launcher, owner
    _, usual = find_service(host, launcher, is_running=True)
    if (usual.unit or usual.error) and may_start(usual, process.cgroup, owner):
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
        flags = _read_start_flags(host, launcher, service)
        has_own = _has_checkpoint(host, _resolve_root_dir(flags))
        is_unused = not has_own and _has_checkpoint(host, DEFAULT_ROOT_DIR)
    if launcher == "kubelet" and service.unit and host.has_file(KUBEADM_CONFIG[1:]):
        flags = flags or {"config": [KUBEADM_CONFIG]}  # A script can pass it.
    file = flags.get("config", [""])[-1].lstrip("/") if launcher == "kubelet" else ""
    lacks_config = bool(file) and not host.has_file(file) and not _may_be_hidden(file)
    return rank_service(
        launcher,
        flags,
        is_enabled=service.is_enabled,
        lacks_config=lacks_config,
        is_unused=is_unused,
    )


def _has_checkpoint(host: Host, root_dir: str) -> bool:
    return host.has_file(f"{root_dir}/memory_manager_state".lstrip("/"))


def _is_masked(host: Host, path: str) -> bool:
    """Return whether a unit's file is empty or a link to /dev/null; see systemd.unit(5)."""
    try:
        return not host.read(path)
    except HostIOError:
        target = posixpath.join("/", posixpath.dirname(path), host.link_target(path) or "")
        return posixpath.normpath(target) == "/dev/null"


def read_rancher_texts(host: Host, config_file: str) -> dict[str, str]:
    """Return the `CommandLine.texts` of a k3s or RKE2 configuration."""
    paths = _rancher_paths(host, config_file)
    return _by_display_name(host, {path: host.find_text(path) for path in paths})


def _by_display_name(host: Host, texts: Mapping[str, str]) -> dict[str, str]:
    return {host.display(path): text for path, text in texts.items() if text}


def read_unit_programs(host: Host, names: Iterable[str]) -> Iterator[str]:
    """Yield the program in ``ExecStart`` of each installed unit that can be read."""
    units = (read_service(host, name).unit for name in names)
    return (unit.arguments[0] for unit in units if unit and unit.arguments)


def read_service(host: Host, name: str, *, is_running: bool = False) -> Service:
    """Read a systemd service with its drop-ins and environment files."""
    try:
        service = _read_service(host, name, is_running=is_running)
    except MemqosError as error:
        service = Service(name, {}, error=error)
    paths = (f"{directory}/{name}.service" for directory in reversed(UNIT_DIRECTORIES))
    file = next(filter(host.has_file, paths), None)
    if not file or not _is_masked(host, file):
        return service._replace(is_enabled=_is_wanted(host, name))
    is_used = _is_wanted(host, name) or (service.unit and has_flag(service.flags))
    if host.is_link(file) and not is_used:
        return service  # It was masked on purpose, and something else starts kubelet.
    return service._replace(masking_file=host.display(file))


def _is_wanted(host: Host, name: str) -> bool:
    """Return whether a unit has the link from ``systemctl enable``, which masking keeps."""
    links = (f"{path}/multi-user.target.wants/{name}.service" for path in UNIT_DIRECTORIES)
    return any(map(host.link_target, links))


def _read_service(host: Host, name: str, *, is_running: bool) -> Service:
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

    paths = [f"{directory}/{name}.service" for directory in filter(host.exists, UNIT_DIRECTORIES)]
    drop_ins = _list_drop_ins(host, paths)
    in_effect = {posixpath.basename(path): path for path in drop_ins}.values()
    texts = {path: read(path) for path in [*list(filter(read, paths))[-1:], *in_effect]}
    # A section does not continue into the next file.
    text = "\n\n[Unit]\n".join(texts.values()).replace("%N", name)
    try:
        unit = parse_node_unit(text, ())
        files = [file.lstrip("/") for file in (unit.environment_files if unit else ())]
        texts |= {file: read(file) for file in files}
        unit = parse_node_unit(text, [texts[file] for file in files])
    except InputError as error:
        source = host.display(last_file_that_sets("ExecStart", texts) or next(iter(texts)))
        raise error.locate(source=source) from None
    service = Service(name, _by_display_name(host, texts), unit)
    if unit is None:
        return service
    # A variable can seem unset because memqos does not see the file that sets it.
    absent = [file for file in files if not host.exists(file) and file not in unreadable]
    required = [file for file in absent if f"/{file}" in unit.required_files]
    for file in required:
        if _is_missing(host, file, is_running=is_running, is_required=True):
            return service._replace(missing_file=host.display(file))
    if required or unreadable or any(map(unit.changes_environment, pre_start_commands([text]))):
        return service
    if not all(_is_missing(host, file, is_running=is_running) for file in absent):
        if "$" in "".join(unit.words):
            return service
    elif files:
        unit = unit.with_empty_variables()
    all_texts = _by_display_name(host, {path: host.find_text(path) for path in drop_ins})
    replacing_file = (
        find_replacing_file(unit, all_texts) if host.exists(KUBEADM_CONFIG[1:]) else ""
    )
    is_bare = unit.program_name == "kubelet" and len(unit.words) == 1
    if is_bare and not replacing_file and _expects_kubeadm_drop_in(host, name, drop_ins):
        replacing_file = next(iter(service.texts))
    return service._replace(unit=unit, sees_files=True, replacing_file=replacing_file)


def _expects_kubeadm_drop_in(host: Host, name: str, drop_ins: Iterable[str]) -> bool:
    """Return whether kubeadm set up the node, and a copy of it would show the unit's drop-ins."""
    files = (KUBEADM_CONFIG[1:], _KUBEADM_FLAG_FILES[0], *drop_ins)
    return _is_wanted(host, name) and all(map(host.exists, files))


def _list_drop_ins(host: Host, units: Iterable[str]) -> list[str]:
    """Return the drop-ins of a unit's files in order. Each hides earlier ones with its name."""
    directories = filter(host.exists, (f"{unit}.d" for unit in units))
    paths = (f"{directory}/{name}" for directory in directories for name in host.list(directory))
    return sorted((path for path in paths if path.endswith(".conf")), key=posixpath.basename)


def _may_be_hidden(file: str) -> bool:
    """Return whether a path is a pattern, or is one that the shipped units cannot see."""
    return not set(file).isdisjoint("*?[%") or file.startswith(("home/", "root/", "var/home/"))


def _is_missing(host: Host, file: str, *, is_running: bool, is_required: bool = False) -> bool:
    """Return whether systemd will also fail to find an environment file that memqos did not."""
    directory = posixpath.dirname(file)
    if file.startswith(("run/", "var/run/")) and not is_running:
        return False  # At boot, it may not have been generated yet.
    if host.exists(directory):
        return set(file).isdisjoint("*?[%") and directory not in _SANDBOXED
    is_expected = is_required or (is_running and file.startswith(("etc/", "run/")))
    return is_expected and host.exists("etc/passwd") and not _may_be_hidden(file)


def unit_settings(service: Service) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that a service names anywhere."""
    return _named_settings(service.texts, service.unit.active_text if service.unit else None)


def read_kubeadm_settings(host: Host) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that the environment files of kubeadm's unit name anywhere."""
    texts, variables = _read_kubeadm_environment(host)
    return _named_settings(texts, format_environment(variables))


def _named_settings(texts: Mapping[str, str], active: str | None) -> Iterator[NamedSetting]:
    for name, text in reversed(list(texts.items())):  # a later file overrides an earlier one
        for place in settings_in_text(text, active):
            yield place._replace(source=name)


def read_rancher_file_arguments(host: Host, config_file: str) -> list[str]:
    """Return ``kubelet-arg`` from a k3s or RKE2 configuration file and its drop-ins.

    The command line appends to this list, although the documentation says that it replaces it.

    Source: ``Parse`` in pkg/configfilearg/parser.go of k3s.
    """
    lists = arguments_by_file(_read_rancher_documents(host, config_file)).values()
    return [argument for arguments in lists for argument in arguments]


def find_rancher_file_to_edit(host: Host, config_file: str) -> str:
    """Return the name of that file or of the drop-in in which a change takes effect."""
    lists = {}
    with suppress(MemqosError):  # Without root, only a running kubelet shows the flags.
        lists = arguments_by_file(_read_rancher_documents(host, config_file))
    return list_to_edit(lists) if lists else host.display(config_file)


def read_rancher_file_settings(host: Host, config_file: str) -> Iterator[NamedSetting]:
    """Return the kubelet settings that the file and its drop-ins name under any key."""
    return settings_in_documents(_read_rancher_documents(host, config_file))


def _rancher_paths(host: Host, config_file: str) -> list[str]:
    paths = [config_file] if host.has_file(config_file) else []
    names = list_or_empty(host, f"{config_file}.d")
    paths += [f"{config_file}.d/{name}" for name in names if name.endswith((".yaml", ".yml"))]
    return paths


def _read_rancher_documents(host: Host, config_file: str) -> RancherDocuments:
    documents: list[tuple[str, Document]] = []
    for path in _rancher_paths(host, config_file):
        name = host.display(path)
        parsed = parse_documents(host.read(path), name, allow_repeated_keys=True)
        documents += [(name, document) for document in parsed]
    return documents


def read_kubeadm_command(host: Host) -> CommandLine:
    """Return the flags in the environment files that kubeadm's unit passes to kubelet."""
    texts, variables = _read_kubeadm_environment(host)
    return CommandLine(_kubeadm_flags(variables), texts)


def _read_kubeadm_environment(host: Host) -> tuple[dict[str, str], dict[str, str]]:
    texts = _by_display_name(host, {path: host.find_text(path) for path in _KUBEADM_FLAG_FILES})
    return texts, dict(item for text in texts.values() for item in parse_environment(text).items())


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
        return _resolve_root_dir({"root-dir": [configured]})
    commands = [process.argv for process in find_kubelet(host).verified] or [()]
    directories = {_resolve_root_dir(_read_root_dir_flags(host, argv)) for argv in commands}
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


def _read_start_flags(host: Host, launcher: str, service: Service) -> Flags:
    """Read the flags in a launcher's unit, and those in its own files."""
    flags = service.flags
    if launcher in ("k3s", "rke2"):
        in_file = read_rancher_file_arguments(host, rancher_config_path(launcher, service.unit))
        given = flags.get("kubelet-arg", [])
        return list_flags(in_file + given) | ({"kubelet-arg": given} if given else {})
    files = {"microk8s": [MICROK8S_FLAG_FILE], "kubelet": _KUBEADM_FLAG_FILES}.get(launcher, ())
    return flags or dict(
        item for path in files for item in split_flag_file(host.find_text(path)).items()
    )


def _read_root_dir_flags(host: Host, argv: Sequence[str]) -> Flags:
    """Return the flags that decide the root directory. `argv` is empty if kubelet is stopped."""
    running = _split_argv(argv) if argv else {}
    if running and "kubelet-arg" not in running:
        return running
    launcher, service = find_service(host, find_launcher(argv[0], running) if argv else "")
    if running:
        in_file = read_rancher_file_arguments(host, rancher_config_path("k3s", service.unit))
        return list_flags(in_file + running["kubelet-arg"])
    is_guessed = launcher == "kubelet" and not (service.flags or service.is_enabled)
    for name in ("rke2", "k3s", "k0s", "kubelet", "microk8s") if is_guessed else [launcher]:
        flags = _read_start_flags(host, *find_service(host, name))
        if flags and name == "k0s":
            data_dir = flags.get("data-dir", ["/var/lib/k0s"])[-1]
            return {"root-dir": flags.get("kubelet-root-dir", [f"{data_dir}/kubelet"]), **flags}
        if flags:
            return flags
    return {}


def _resolve_root_dir(flags: Flags) -> str:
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


def display_unit(host: Host, name: str) -> str:
    """Return the name of a unit to show in messages."""
    return host.display(f"{UNIT_DIRECTORIES[-1]}/{name}.service")
