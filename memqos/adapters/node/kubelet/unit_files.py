"""Read the files of a systemd service."""

from __future__ import annotations

import errno
import posixpath
from collections.abc import Iterable, Iterator, Mapping

from memqos.adapters.fs.host import Host
from memqos.errors import HostIOError, InputError, MemqosError
from memqos.kubelet.sources.flags import has_flag
from memqos.kubelet.sources.kubeadm import KUBEADM_CONFIG, KUBEADM_FLAG_FILES, find_replacing_file
from memqos.kubelet.sources.launchers import Service
from memqos.kubelet.sources.systemd import last_file_that_sets, parse_node_unit, pre_start_commands


#: In order of increasing precedence, as in systemd.unit(5).
UNIT_DIRECTORIES = (
    "lib/systemd/system",
    "usr/lib/systemd/system",
    "usr/local/lib/systemd/system",
    "run/systemd/system",
    "etc/systemd/system",
)
#: The shipped units see these directories, but not all of their files.
_SANDBOXED = ("home", "home/kubernetes", "root")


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


def _is_masked(host: Host, path: str) -> bool:
    """Return whether a unit's file is empty or a link to /dev/null; see systemd.unit(5)."""
    try:
        return not host.read(path)
    except HostIOError:
        target = posixpath.join("/", posixpath.dirname(path), host.link_target(path) or "")
        return posixpath.normpath(target) == "/dev/null"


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
    service = Service(name, by_display_name(host, texts), unit)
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
    all_texts = by_display_name(host, {path: host.find_text(path) for path in drop_ins})
    replacing_file = (
        find_replacing_file(unit, all_texts) if host.exists(KUBEADM_CONFIG[1:]) else ""
    )
    is_bare = unit.program_name == "kubelet" and len(unit.words) == 1
    if is_bare and not replacing_file and _expects_kubeadm_drop_in(host, name, drop_ins):
        replacing_file = next(iter(service.texts))
    return service._replace(unit=unit, sees_files=True, replacing_file=replacing_file)


def _list_drop_ins(host: Host, units: Iterable[str]) -> list[str]:
    """Return the drop-ins of a unit's files in order. Each hides earlier ones with its name."""
    directories = filter(host.exists, (f"{unit}.d" for unit in units))
    paths = (f"{directory}/{name}" for directory in directories for name in host.list(directory))
    return sorted((path for path in paths if path.endswith(".conf")), key=posixpath.basename)


def _is_missing(host: Host, file: str, *, is_running: bool, is_required: bool = False) -> bool:
    """Return whether systemd will also fail to find an environment file that memqos did not."""
    directory = posixpath.dirname(file)
    if file.startswith(("run/", "var/run/")) and not is_running:
        return False  # At boot, it may not have been generated yet.
    if host.exists(directory):
        return set(file).isdisjoint("*?[%") and directory not in _SANDBOXED
    is_expected = is_required or (is_running and file.startswith(("etc/", "run/")))
    return is_expected and host.exists("etc/passwd") and not may_be_hidden(file)


def may_be_hidden(file: str) -> bool:
    """Return whether a path is a pattern, or is one that the shipped units cannot see."""
    return not set(file).isdisjoint("*?[%") or file.startswith(("home/", "root/", "var/home/"))


def _expects_kubeadm_drop_in(host: Host, name: str, drop_ins: Iterable[str]) -> bool:
    """Return whether kubeadm set up the node, and a copy of it would show the unit's drop-ins."""
    files = (KUBEADM_CONFIG[1:], KUBEADM_FLAG_FILES[0], *drop_ins)
    return _is_wanted(host, name) and all(map(host.exists, files))


def read_unit_programs(host: Host, names: Iterable[str]) -> Iterator[str]:
    """Yield the program in ``ExecStart`` of each installed unit that can be read."""
    units = (read_service(host, name).unit for name in names)
    return (unit.arguments[0] for unit in units if unit and unit.arguments)


def display_unit(host: Host, name: str) -> str:
    """Return the name of a unit to show in messages."""
    return host.display(f"{UNIT_DIRECTORIES[-1]}/{name}.service")


def by_display_name(host: Host, texts: Mapping[str, str]) -> dict[str, str]:
    """Return the texts that are not empty, by the name of their file in messages."""
    return {host.display(path): text for path, text in texts.items() if text}
