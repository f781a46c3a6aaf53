"""Reading kubelet's configuration: files that are named, or those of a node."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import reduce
from typing import Any, Union

from memqos.adapters.fs.files import files_below, read_input
from memqos.adapters.fs.host import Host
from memqos.errors import InputError, MachineError
from memqos.formats.api_fields import Validation
from memqos.formats.documents import read_documents
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.flags import has_flag, parse_flags, split_flags
from memqos.kubelet.loader import find_configuration
from memqos.kubelet.merge import Configuration, lay_over
from memqos.kubelet.provisioning import read_unit


StrPath = Union[str, "os.PathLike[str]"]

#: Where distributions keep the file that kubelet reads, and the folder of its drop-ins.
KUBELET_CONFIGS = (
    ("var/lib/kubelet/config.yaml", ""),  # kubeadm
    ("etc/kubernetes/kubelet/config.json", "etc/kubernetes/kubelet/config.json.d"),  # EKS
    ("etc/kubernetes/kubelet/kubelet-config.json", ""),  # EKS with Amazon Linux 2
    ("etc/kubernetes/kubelet.conf", ""),  # OpenShift
    ("etc/kubernetes/kubelet.yaml", ""),  # Talos
    ("etc/rancher/rke2/config.yaml", "etc/rancher/rke2/config.yaml.d"),
    ("etc/rancher/k3s/config.yaml", "etc/rancher/k3s/config.yaml.d"),
    ("var/snap/microk8s/current/args/kubelet", ""),
    ("var/lib/k0s/kubelet-config.yaml", ""),
)
_DROP_IN = ".conf"
#: where systemd looks for units, the one that counts most first
_UNITS = (
    "etc/systemd/system",
    "run/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
)
#: the drop-ins of k3s and of RKE2, which have them since 1.32
_RANCHER_DROP_INS = (
    "var/lib/rancher/k3s/agent/etc/kubelet.conf.d",
    "var/lib/rancher/rke2/agent/etc/kubelet.conf.d",
)
#: k3s hides its arguments from other programs
_RANCHER_UNITS = ("k3s", "k3s-agent", "rke2-server", "rke2-agent")
#: programs that are kubelet, or have it in them
_PROGRAMS = ("kubelet", "k3s", "rke2")


def read_kubelet_config(
    names: StrPath | Iterable[StrPath] = (),
    flags: Mapping[str, Any] | None = None,
    validate: Validation = Validation.WARN,
    *,
    host: Host | None = None,
) -> KubeletConfig | None:
    """Read files in the order in which kubelet merges them; None without any file or flag.

    Args:
        names: one, or several: a file of any form that `find_configuration` knows, then drop-ins,
            their folders, and flags; ``-`` is standard input.
        flags: the fields that kubelet's flags set, see `parse_flags`.
        validate: what comes of unknown fields.
        host: the node whose own configuration is read where no file is named.

    Raises:
        MachineError: one cannot be read, or a folder has no drop-in.
        InputError: one cannot be understood.
    """
    given = [names] if isinstance(names, (str, os.PathLike)) else [*names]
    files = [file for name in given for file in _files(os.fspath(name))]
    source = " and ".join(files)
    found = _merge(find_configuration(read_input(file), file) for file in files)
    if found is not None:
        known = {os.path.basename(os.path.normpath(name)) for name in given}
        missing = (file for file in found.also_reads if os.path.basename(file) not in known)
        found = found._replace(also_reads=tuple(missing))
    if not files and host is not None:
        source, found = find_node_config(host) or ("", None)
    if not flags:
        return None if found is None else found.parse(source, validate)
    note = "no kubelet configuration found: defaults are assumed for what the options do not set"
    # Who names the policy gives all options of a kubelet that has no file.
    is_partial = "memoryManagerPolicy" not in flags
    below = found or Configuration(notes=(note,), is_partial=is_partial)
    return lay_over(below, Configuration(flags=flags)).parse(source, validate)


def _merge(found: Iterable[Configuration]) -> Configuration | None:
    """Lay each configuration over those before it."""
    parts = [*found]
    return reduce(lay_over, parts) if parts else None


def _files(name: str) -> Iterator[str]:
    if name == "-" or not os.path.isdir(name):
        yield name
        return
    found = False
    for file in files_below(name, (_DROP_IN,)):
        found = True
        yield file
    if not found:
        raise MachineError(
            name, f"a directory without drop-ins: kubelet reads files that end in {_DROP_IN}"
        )


def find_node_config(host: Host) -> tuple[str, Configuration] | None:
    """Find what a node's kubelet runs with, or is started with while it is down.

    That is its command line, or that of its unit; else what is in the known places.

    Returns:
        Where it is, and what it says; None where nothing is found.

    Raises:
        MachineError: it cannot be read.
        InputError: it cannot be understood.
    """
    running = _command_lines(host)
    if "kubelet" in running:
        return _read_command(host, split_flags(running["kubelet"]))
    for place, text in (running | _units(host, _RANCHER_UNITS)).items():
        if "--kubelet-arg" in text:  # in place of those in the files of k3s and RKE2
            unit = read_unit(text)
            flags = split_flags(unit.text if unit else text)
            if "kubelet-arg" in flags:  # not only in a comment
                return place, _read_arguments(host, flags["kubelet-arg"], place)
    flags = split_flags(_unit_command(host))
    if "config" in flags and host.exists(flags["config"][-1].lstrip("/")):
        return _read_command(host, flags)
    for file, folder in KUBELET_CONFIGS:
        read = _read_rancher if "rancher" in file else _read_place
        whole = read(host, file, folder)
        if whole is not None:
            if "k0s" in file:
                whole = lay_over(whole, _k0s_arguments(host))
            place = host.display(file)
            if file != KUBELET_CONFIGS[0][0]:
                whole = whole._replace(notes=(f"kubelet's configuration is {place}", *whole.notes))
            return place, whole._replace(is_partial=False)  # there is no more on the node
    return None


def _read_place(host: Host, file: str, folder: str) -> Configuration | None:
    if not host.has_file(file):
        return None
    return _read_places(host, _with_drop_ins(host, [file], folder))


def _read_command(host: Host, flags: Mapping[str, list[str]]) -> tuple[str, Configuration]:
    """Read the files that a command line of kubelet names, and its flags, which count more."""
    files = [value.lstrip("/") for value in flags.get("config", ())[-1:]]
    folders = [value.lstrip("/") for value in flags.get("config-dir", ())[-1:]]
    places = _with_drop_ins(host, files, folders[0] if folders else "")
    whole = _read_places(host, places)
    own = Configuration(flags=parse_flags(flags))
    if whole is None:
        return "kubelet's command line", own
    return host.display(places[-1]), lay_over(whole, own)  # the last file counts most


def _unit_command(host: Host) -> str:
    """Return the command line by which systemd starts kubelet, empty where there is none."""
    texts: dict[str, str] = {}
    for folder in reversed(_UNITS):
        with suppress(MachineError):
            texts[""] = host.read_text(f"{folder}/kubelet.service")
        with suppress(MachineError):
            for name in host.list(f"{folder}/kubelet.service.d"):
                with suppress(MachineError):
                    texts[name] = host.read_text(f"{folder}/kubelet.service.d/{name}")
    text = "\n".join(texts[name] for name in sorted(texts) if name.endswith(_DROP_IN) or not name)
    try:
        unit = read_unit(text)
        environment = []
        for file in unit.environment_files if unit else ():
            with suppress(MachineError):
                environment.append(host.read_text(file.lstrip("/")))
        unit = read_unit(text, "\n".join(environment))
    except InputError as error:
        raise error.locate(source=host.display(f"{_UNITS[0]}/kubelet.service")) from None
    return unit.text if unit else ""


def _k0s_arguments(host: Host) -> Configuration:
    """Return the flags that k0s gives its kubelet beside the file."""
    for text in _units(host, ("k0sworker", "k0scontroller")).values():
        unit = read_unit(text)
        flags = split_flags(unit.text if unit else text)
        if "kubelet-extra-args" in flags and has_flag(flags):
            return Configuration(flags=parse_flags(flags))
    return Configuration()


def _units(host: Host, names: Iterable[str]) -> dict[str, str]:
    """Return the units of distributions by path."""
    texts = {}
    for name in names:
        path = f"etc/systemd/system/{name}.service"
        with suppress(MachineError):
            texts[host.display(path)] = host.read_text(path)
    return texts


def _read_arguments(host: Host, arguments: Iterable[object], place: str) -> Configuration:
    """Read what k3s or RKE2 gives its kubelet: a file, drop-ins of its own, and arguments."""
    flags = split_flags("".join(f"--{str(text).removeprefix('--')}\0" for text in arguments))
    files = [value.lstrip("/") for value in flags.pop("config", ())[-1:]]
    folders = flags.pop("config-dir", [_RANCHER_DROP_INS[1 if "rke2" in place else 0]])
    whole = _read_places(host, _with_drop_ins(host, files, folders[-1].lstrip("/")))
    others = [f"{name}={value}" for name, values in flags.items() for value in values]
    own = find_configuration(json.dumps({"kubelet-arg": others}).encode(), place)
    if whole is not None:
        merged = lay_over(whole, own)
        # What is to be changed is changed in the arguments, which count more than the files.
        own = own._replace(flags={}, defaults=merged.document(), notes=merged.notes)
    return own._replace(is_partial=False)


def _read_rancher(host: Host, file: str, folder: str) -> Configuration | None:
    """Read the configuration of k3s or RKE2: the last value of a key counts, ``key+`` adds."""
    is_there = host.has_file(file)
    if not is_there and not host.exists(_RANCHER_DROP_INS[1 if "rke2" in file else 0]):
        return None
    places = [file] if is_there else []
    with suppress(MachineError):
        places += [f"{folder}/{name}" for name in host.list(folder) if name.endswith(".yaml")]
    arguments: list[Any] = []
    for place in places:
        for document in read_documents(host.read(place), host.display(place)):
            data = document.data if isinstance(document.data, dict) else {}
            for key in ("kubelet-arg", "kubelet-arg+"):
                if key in data:
                    value = data[key] if isinstance(data[key], list) else [data[key]]
                    arguments = [*arguments, *value] if key.endswith("+") else value
    return _read_arguments(host, arguments, host.display(file))


def _with_drop_ins(host: Host, files: Iterable[str], folder: str) -> list[str]:
    """Name files and the drop-ins in a folder, which need not exist, in kubelet's order."""
    try:
        names = host.list(folder) if folder else []
    except MachineError as error:
        if error.errno != errno.ENOENT:
            raise
        names = []
    return [*files, *(f"{folder}/{name}" for name in names if name.endswith(_DROP_IN))]


def _read_places(host: Host, places: Iterable[str]) -> Configuration | None:
    return _merge(find_configuration(host.read(place), host.display(place)) for place in places)


def _command_lines(host: Host) -> dict[str, str]:
    """Return the command lines, by program, of what runs kubelet, as far as they have flags."""
    found: dict[str, str] = {}
    with suppress(MachineError):
        for name in host.list("proc"):
            if not name.isdecimal():
                continue
            with suppress(MachineError, InputError):
                text = host.read_text(f"proc/{name}/cmdline")
                program = os.path.basename(text.partition("\0")[0])
                if program in _PROGRAMS and split_flags(text):
                    found.setdefault(program, text)
    return found
