"""Reading kubelet's configuration: files that are named, or those of a node."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Iterable, Iterator, Mapping
from functools import reduce
from typing import Any, Union

from memqos.adapters.fs.files import files_below, read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_flags import (
    read_k0s_flags,
    read_process_flags,
    read_rancher_file_arguments,
    read_rancher_unit_arguments,
    read_unit_flags,
)
from memqos.errors import MachineError
from memqos.formats.api_fields import Validation
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.flags import has_flag, parse_flags, split_flags
from memqos.kubelet.loader import find_configuration
from memqos.kubelet.merge import Configuration, lay_over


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
#: the drop-ins of k3s and of RKE2, which have them since 1.32
_RANCHER_DROP_INS = (
    "var/lib/rancher/k3s/agent/etc/kubelet.conf.d",
    "var/lib/rancher/rke2/agent/etc/kubelet.conf.d",
)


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
    flags = read_process_flags(host)
    if "kubelet-arg" in flags:
        return "k3s", _read_arguments(host, flags["kubelet-arg"], "k3s")
    if flags:
        return _read_command(host, flags)
    unit, arguments = read_rancher_unit_arguments(host)
    if arguments:  # they replace the arguments in the configuration file
        return unit, _read_arguments(host, arguments, unit)
    flags = read_unit_flags(host, "kubelet")
    if "config" in flags and host.exists(flags["config"][-1].lstrip("/")):
        return _read_command(host, flags)
    if "config" not in flags and "memory-manager-policy" in flags:
        return _read_command(host, flags)
    return _read_known_paths(host)


def _read_known_paths(host: Host) -> tuple[str, Configuration] | None:
    """Read the first configuration file that exists in a distribution's default location."""
    for file, folder in KUBELET_CONFIGS:
        whole = _read_rancher(host, file) if "rancher" in file else _read_place(host, file, folder)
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


def _k0s_arguments(host: Host) -> Configuration:
    """Return the flags that k0s passes to kubelet in addition to the file."""
    flags = read_k0s_flags(host)
    if "kubelet-extra-args" in flags and has_flag(flags):
        return Configuration(flags=parse_flags(flags))
    return Configuration()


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


def _read_rancher(host: Host, file: str) -> Configuration | None:
    """Read the kubelet settings of k3s or RKE2; return None if it is not installed."""
    arguments = read_rancher_file_arguments(host, file)
    drop_ins = _RANCHER_DROP_INS[1 if "rke2" in file else 0]
    if not (arguments or host.has_file(file) or host.exists(drop_ins)):
        return None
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
