"""Read the files in which installers keep kubelet's flags, outside the systemd unit.

kubeadm has environment files, and MicroK8s a file with one flag per line. k3s and RKE2, both from
Rancher, have the list ``kubelet-arg`` in their own configuration file and its drop-ins.

A file *names* a setting if it mentions it anywhere. Callers compare the named settings with the
flags, to notice one that reaches kubelet in a way that memqos does not follow.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.kubelet.service.unit_files import by_display_name
from memqos.errors import MemqosError
from memqos.formats.documents import Document, parse_documents
from memqos.kubelet.sources.flags.arguments import list_flags
from memqos.kubelet.sources.flags.conversion import Flags
from memqos.kubelet.sources.flags.environment_files import (
    format_environment,
    parse_environment,
    split_flag_file,
)
from memqos.kubelet.sources.node.command_line import CommandLine
from memqos.kubelet.sources.node.kubeadm import KUBEADM_FLAG_FILES, kubeadm_flags
from memqos.kubelet.sources.node.launchers import Service
from memqos.kubelet.sources.node.rancher import (
    RANCHER_LAUNCHERS,
    RancherDocuments,
    arguments_by_file,
    choose_file_to_edit,
    rancher_config_path,
    settings_in_documents,
)
from memqos.kubelet.sources.settings.unread import NamedSetting, settings_in_text


MICROK8S_FLAG_FILE = "var/snap/microk8s/current/args/kubelet"
_FLAG_FILES_BY_LAUNCHER = {"microk8s": (MICROK8S_FLAG_FILE,), "kubelet": KUBEADM_FLAG_FILES}


def read_start_flags(host: Host, launcher: str, service: Service) -> Flags:
    """Read a service's flags well enough to rank it, and to find its ``--root-dir``.

    `launcher` is the program that takes the flags: ``kubelet``, or a distribution such as ``k3s``.
    """
    unit_flags = service.flags
    if launcher in RANCHER_LAUNCHERS:
        in_files = read_rancher_file_arguments(host, rancher_config_path(launcher, service.unit))
        in_unit = unit_flags.get("kubelet-arg", [])
        flags = list_flags(in_files + in_unit)
        if in_unit:  # `rank_service` prefers a unit that has arguments of its own.
            flags["kubelet-arg"] = in_unit
        return flags
    if unit_flags:
        return unit_flags
    flags = {}
    for path in _FLAG_FILES_BY_LAUNCHER.get(launcher, ()):
        flags.update(split_flag_file(host.find_text(path)))
    return flags


def read_kubeadm_command(host: Host) -> CommandLine:
    """Return the flags in the environment files that kubeadm's unit passes to kubelet."""
    texts, variables = _read_kubeadm_environment(host)
    return CommandLine(kubeadm_flags(variables), texts)


def _read_kubeadm_environment(host: Host) -> tuple[dict[str, str], dict[str, str]]:
    """Return the text of each of kubeadm's environment files, and the variables that they set."""
    texts = by_display_name(host, {path: host.find_text(path) for path in KUBEADM_FLAG_FILES})
    variables = {}
    for text in texts.values():
        variables.update(parse_environment(text))
    return texts, variables


def read_rancher_file_arguments(host: Host, config_file: str) -> list[str]:
    """Return ``kubelet-arg`` from a k3s or RKE2 configuration file and its drop-ins.

    The command line appends to this list, although the documentation says that it replaces it.

    Source: ``Parse`` in pkg/configfilearg/parser.go of k3s.
    """
    lists = arguments_by_file(_read_rancher_documents(host, config_file)).values()
    return [argument for arguments in lists for argument in arguments]


def find_rancher_file_to_edit(host: Host, config_file: str) -> str:
    """Return the name of the file or drop-in in which an edit of ``kubelet-arg`` takes effect."""
    lists = {}
    with suppress(MemqosError):  # The files can be private to root.
        lists = arguments_by_file(_read_rancher_documents(host, config_file))
    return choose_file_to_edit(lists) if lists else host.display(config_file)


def read_rancher_texts(host: Host, config_file: str) -> dict[str, str]:
    """Return the text of the file and its drop-ins by name, for finding the line of a flag."""
    paths = _rancher_paths(host, config_file)
    return by_display_name(host, {path: host.find_text(path) for path in paths})


def _read_rancher_documents(host: Host, config_file: str) -> RancherDocuments:
    documents: list[tuple[str, Document]] = []
    for path in _rancher_paths(host, config_file):
        name = host.display(path)
        parsed = parse_documents(
            host.read(path), name, allow_repeated_keys=True, allow_odd_spaces=True
        )
        documents += [(name, document) for document in parsed]
    return documents


def _rancher_paths(host: Host, config_file: str) -> list[str]:
    paths = [config_file] if host.has_file(config_file) else []
    names = list_or_empty(host, f"{config_file}.d")
    paths += [f"{config_file}.d/{name}" for name in names if name.endswith((".yaml", ".yml"))]
    return paths


def unit_settings(service: Service) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that a service names anywhere."""
    return _named_settings(service.texts, service.unit.active_text if service.unit else None)


def read_kubeadm_settings(host: Host) -> Iterator[NamedSetting]:
    """Yield the kubelet settings that the environment files of kubeadm's unit name anywhere."""
    texts, variables = _read_kubeadm_environment(host)
    return _named_settings(texts, format_environment(variables))


def read_rancher_file_settings(host: Host, config_file: str) -> Iterator[NamedSetting]:
    """Return the kubelet settings that the file and its drop-ins name under any key."""
    return settings_in_documents(_read_rancher_documents(host, config_file))


def _named_settings(texts: Mapping[str, str], active_text: str | None) -> Iterator[NamedSetting]:
    """Yield the settings that files name. `active_text` is their part that takes effect."""
    for name, text in reversed(list(texts.items())):  # A later file overrides an earlier one.
        for setting in settings_in_text(text, active_text):
            yield setting._replace(source=name)
