"""Read kubelet's configuration from the specified files, or discover it on a node."""

from __future__ import annotations

import errno
import json
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import reduce
from typing import Any, Union

from attrs import evolve

from memqos.adapters.fs.files import files_below, read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_flags import (
    find_rancher_config,
    read_k0s_flags,
    read_kubeadm_flags,
    read_process_flags,
    read_rancher_file_arguments,
    read_rancher_unit_arguments,
    read_unit_flags,
)
from memqos.errors import HostIOError, MemqosError
from memqos.findings import Location
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.flags import flag_name, has_flag, parse_flags, split_flags
from memqos.kubelet.loader import parse_fragment
from memqos.kubelet.merge import ConfigFragment, apply_overlay, reserialize


StrPath = Union[str, "os.PathLike[str]"]

#: The default configuration file and drop-in directory of each distribution.
KUBELET_CONFIGS = (
    ("var/lib/kubelet/config.yaml", ""),  # kubeadm
    ("etc/kubernetes/kubelet/config.json", "etc/kubernetes/kubelet/config.json.d"),  # EKS
    ("etc/kubernetes/kubelet/kubelet-config.json", ""),  # EKS with Amazon Linux 2
    ("etc/kubernetes/kubelet.conf", ""),  # OpenShift
    ("etc/kubernetes/kubelet.yaml", ""),  # Talos
    ("etc/rancher/rke2/config.yaml", "etc/rancher/rke2/config.yaml.d"),
    ("etc/rancher/k3s/config.yaml", "etc/rancher/k3s/config.yaml.d"),
    ("var/snap/microk8s/current/args/kubelet", ""),
    ("run/k0s/kubelet/config.yaml", ""),
    ("var/lib/k0s/kubelet-config.yaml", ""),  # older k0s
)
_DROP_IN = ".conf"
#: k3s and RKE2 use kubelet drop-ins since 1.32.
_RANCHER_DROP_INS = "var/lib/rancher/{}/agent/etc/kubelet.conf.d"
#: At each start, k3s and RKE2 copy the paths in these flags to their drop-in directory.
_RANCHER_COPIES = {"config": "10-cli-config.conf", "config-dir": "20-cli-config-dir"}
#: The base for a kubelet without --config, which has no default eviction thresholds.
_NO_CONFIG_FILE = ConfigFragment(fields={"evictionHard": {}}, is_merged=True)


def read_kubelet_config(
    names: StrPath | Iterable[StrPath] = (),
    flags: Mapping[str, Any] | None = None,
    validate: FieldValidation = FieldValidation.WARN,
    *,
    host: Host | None = None,
) -> KubeletConfig | None:
    """Read kubelet's configuration files, and merge them with its flags.

    Source: ``mergeKubeletConfigurations`` in ``cmd/kubelet/app/server.go``.

    Args:
        names: One or more files or drop-in directories, in the order that kubelet merges them.
            ``-`` is standard input. See `parse_fragment` for the formats.
        flags: The fields that kubelet's flags set. See `parse_flags`.
        validate: How to treat unknown fields.
        host: The node to discover the configuration on if `names` is empty.

    Returns:
        The effective configuration, or None if there are no files and no flags.

    Raises:
        HostIOError: A file cannot be read, or a directory has no drop-ins.
        InputError: A file is malformed or in an unsupported format.
    """
    paths = [names] if isinstance(names, (str, os.PathLike)) else [*names]
    files = [file for name in paths for file in _files(os.fspath(name))]
    source = " and ".join(files)
    config = _merge(parse_fragment(read_input(file), file) for file in files)
    if config is not None:
        base_names = {os.path.basename(os.path.normpath(name)) for name in paths}
        missing = (
            file for file in config.referenced_files if os.path.basename(file) not in base_names
        )
        config = evolve(config, referenced_files=tuple(missing))
    if not files and host is not None:
        source, config = find_node_config(host) or ("", None)
    if not flags:
        return None if config is None else config.parse(source, validate)
    note = "no kubelet configuration found: defaults are assumed for unset fields"
    # Flags that include the policy are taken as the complete configuration.
    is_partial = "memoryManagerPolicy" not in flags
    base = config or ConfigFragment(notes=(note,), is_partial=is_partial)
    return apply_overlay(base, ConfigFragment(flags=flags)).parse(source, validate)


def _merge(configs: Iterable[ConfigFragment]) -> ConfigFragment | None:
    """Merge configurations; later ones take precedence."""
    parts = [*configs]
    return reduce(apply_overlay, parts) if parts else None


def _files(name: str) -> Iterator[str]:
    if name == "-" or not os.path.isdir(name):
        yield name
        return
    drop_ins = list(files_below(name, (_DROP_IN,)))
    if not drop_ins:
        raise HostIOError(
            name, f"directory has no drop-ins; kubelet only reads files that end in {_DROP_IN}"
        )
    yield from sorted(drop_ins, key=lambda path: path.split("/"))  # as Go's filepath.WalkDir


def find_node_config(host: Host) -> tuple[str, ConfigFragment] | None:
    """Find kubelet's configuration on a node.

    The search order is the running process, the systemd unit, and the default paths.

    Returns:
        The name of the source to show in messages, and the configuration. None if no
        configuration is found.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is malformed, or running kubelets disagree.
    """
    flags = read_process_flags(host)
    if "kubelet-arg" in flags:
        return "k3s", _read_arguments(host, "k3s", flags["kubelet-arg"], source="k3s")
    if flags.get("config-dir") == [f"/{_RANCHER_DROP_INS.format('rke2')}"]:
        # RKE2 regenerates these flags and files, so advice must point to its own configuration.
        source = host.display(find_rancher_config(host, "rke2"))
        return source, _read_arguments(host, "rke2", _as_arguments(flags), source)
    if flags:
        return _read_command(host, flags)
    unit, arguments = read_rancher_unit_arguments(host)
    if arguments:  # they replace the arguments in the configuration file
        distribution = "rke2" if os.path.basename(unit).startswith("rke2") else "k3s"
        return unit, _read_arguments(host, distribution, arguments, unit)
    flags = read_unit_flags(host, "kubelet")
    if "config" in flags and host.exists(flags["config"][-1].lstrip("/")):
        return _read_command(host, flags)
    if "config" not in flags and "memory-manager-policy" in flags:
        return _read_command(host, flags)
    # The unit is not visible from a container, or in a partial copy of the node.
    kubeadm_file = KUBELET_CONFIGS[0][0]
    if host.has_file(kubeadm_file) and has_flag(flags := read_kubeadm_flags(host)):
        return _read_command(host, {"config": [kubeadm_file], **flags})
    return _read_known_paths(host)


def apply_node_flags(config: KubeletConfig, host: Host, names: Iterable[str]) -> KubeletConfig:
    """Apply the node's kubelet flags to a configuration that the user supplied.

    The flags override the fields in `names`. They also override the CPU reservations and the
    Topology Manager feature gates.

    If `config` already includes kubelet flags, it is returned unchanged.
    """
    if config.flag_fields:
        return config
    try:
        _, own = find_node_config(host) or ("", ConfigFragment())
        settings = {**own.flags}
        if own.defaults.get("failSwapOn") is False:  # k3s and RKE2
            settings.setdefault("failSwapOn", False)
        fields = {name: settings[name] for name in names if name in settings}
        flag_fields = frozenset(fields)
        fields |= _supporting_fields(config, own.flags)
        merged = evolve(config.with_fields(fields), flag_fields=flag_fields)
    except MemqosError:  # the user's file may replace one that is unreadable
        return config
    if merged == config:  # flag_fields is not compared
        return merged
    note = (
        f"using {', '.join(fields)} from the node's kubelet flags, "
        "which override the configuration file"
    )
    return evolve(merged, notes=(*merged.notes, note))


def _supporting_fields(config: KubeletConfig, flags: Mapping[str, Any]) -> dict[str, object]:
    """Return the CPU reservations and Topology Manager feature gates that `flags` sets.

    The CPU Manager and Topology Manager policies can depend on these settings. The result is keyed
    by configuration field. Each field also keeps its other entries from `config`.
    """
    fields: dict[str, object] = {}
    for name, current, prefix in (
        ("systemReserved", config.system_reserved, "cpu"),
        ("kubeReserved", config.kube_reserved, "cpu"),
        ("featureGates", config.feature_gates, "TopologyManagerPolicy"),
    ):
        entries = flags.get(name, {})
        if added := {key: entries[key] for key in entries if key.startswith(prefix)}:
            fields[name] = {**current, **added}
    return fields


def _read_known_paths(host: Host) -> tuple[str, ConfigFragment] | None:
    """Read the first configuration file that exists in a distribution's default location."""
    for default_file, directory in KUBELET_CONFIGS:
        if default_file.startswith("etc/rancher/"):
            distribution = default_file.split("/")[2]
            file = find_rancher_config(host, distribution)
            config = _read_rancher(host, distribution, file)
        else:
            file = default_file
            config = _read_if_present(host, file, directory)
        if config is not None:
            if "k0s" in default_file:
                config = apply_overlay(config, _k0s_arguments(host))
            source = host.display(file)
            if file != KUBELET_CONFIGS[0][0]:
                config = evolve(
                    config,
                    notes=(f"kubelet's configuration was read from /{file}", *config.notes),
                )
            return source, evolve(config, is_partial=False)  # the node has no other source
    return None


def _read_if_present(host: Host, file: str, directory: str) -> ConfigFragment | None:
    if not host.has_file(file):
        return None
    config = _read_files(host, _with_drop_ins(host, [file], directory))
    if config is not None and config.fields is None and not config.referenced_files:
        return evolve(config, defaults={"evictionHard": {}})  # MicroK8s passes no --config
    return config


def _read_command(host: Host, flags: Mapping[str, list[str]]) -> tuple[str, ConfigFragment]:
    """Read the configuration that a kubelet command line specifies, and apply its flags."""
    files = [value.lstrip("/") for value in flags.get("config", ())[-1:]]
    directories = [value.lstrip("/") for value in flags.get("config-dir", ())[-1:]]
    paths = _with_drop_ins(host, files, directories[0] if directories else "")
    config = _read_files(host, paths, has_main_file=bool(files))
    overrides = ConfigFragment(flags=parse_flags(flags))
    if config is None:
        return "kubelet's command line", evolve(overrides, defaults={"evictionHard": {}})
    if directories and paths == files:  # kubelet merges even an empty directory
        config = reserialize(config)
    return host.display(paths[-1]), apply_overlay(config, overrides)  # the last file wins


def _k0s_arguments(host: Host) -> ConfigFragment:
    """Return the extra flags that k0s passes to kubelet."""
    flags = read_k0s_flags(host)
    if "kubelet-extra-args" in flags and has_flag(flags):
        return ConfigFragment(flags=parse_flags(flags))
    return ConfigFragment()


def _read_arguments(
    host: Host, distribution: str, arguments: Iterable[object], source: str
) -> ConfigFragment:
    """Merge the file, drop-ins and arguments that k3s or RKE2 passes to kubelet."""
    flags = split_flags("".join(f"--{str(text).removeprefix('--')}\0" for text in arguments))
    paths = _rancher_files(host, distribution, flags)
    config = _read_files(host, paths, has_main_file=False)
    other_flags = {name: flags[name] for name in flags if name not in _RANCHER_COPIES}
    document = {"kubelet-arg": _as_arguments(other_flags)}
    overrides = parse_fragment(json.dumps(document).encode(), source)
    if config is not None:
        merged = apply_overlay(config, overrides)
        # Advice must edit the arguments, because they override the files.
        overrides = evolve(
            overrides,
            node_files=config.node_files,
            flags={name: merged.document()[name] for name in overrides.flags},
            defaults=merged.document(),
            notes=merged.notes,
        )
    return evolve(overrides, is_partial=False)


def _as_arguments(flags: Mapping[str, list[str]]) -> list[str]:
    return [f"{name}={value}" for name, values in flags.items() for value in values]


def _rancher_files(host: Host, distribution: str, flags: Mapping[str, list[str]]) -> list[str]:
    """List the drop-ins that kubelet will read when k3s or RKE2 next starts, in merge order.

    At each start, k3s and RKE2 copy the files from ``--config`` and ``--config-dir`` into their
    own drop-in directory. Those copies may be outdated, so the list has the original files
    instead.

    Source: extractConfigArgs in pkg/daemons/agent/agent.go of k3s.
    """
    directory = _RANCHER_DROP_INS.format(distribution)
    originals = {path: path for path in _with_drop_ins(host, (), directory)}
    for flag, copy_name in _RANCHER_COPIES.items():
        source = flags.get(flag, [""])[-1].strip("/")
        if not source or source.startswith(directory):
            continue
        for path in [source] if flag == "config" else _with_drop_ins(host, (), source):
            originals[f"{directory}/{copy_name}{path.removeprefix(source)}"] = path
    return [originals[path] for path in sorted(originals, key=lambda path: path.split("/"))]


def _read_rancher(host: Host, distribution: str, file: str) -> ConfigFragment | None:
    """Read the kubelet settings of k3s or RKE2; return None if it is not installed."""
    arguments = read_rancher_file_arguments(host, file)
    drop_ins = _RANCHER_DROP_INS.format(distribution)
    if not (arguments or host.has_file(file) or host.exists(drop_ins)):
        return None
    return _read_arguments(host, distribution, arguments, host.display(file))


def _with_drop_ins(host: Host, files: Iterable[str], directory: str) -> list[str]:
    """Return the files, followed by any drop-ins in the directory, in kubelet's order."""
    paths = list(files)
    pending = [directory] if directory else []
    while pending:  # depth-first and by name, as Go's filepath.WalkDir
        path = pending.pop()
        is_link = path != directory and host.is_link(path)
        names = None if is_link else _list_if_directory(host, path)
        if names is not None:
            pending += [f"{path}/{name}" for name in reversed(names)]
        elif path.endswith(_DROP_IN):
            paths.append(path)
    return paths


def _list_if_directory(host: Host, path: str) -> list[str] | None:
    try:
        return host.list(path)
    except HostIOError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR):
            raise
        return None


def _read_files(
    host: Host, paths: Sequence[str], *, has_main_file: bool = True
) -> ConfigFragment | None:
    """Merge kubelet configuration files in order.

    The first file is the main configuration file, and the rest are drop-ins. If `has_main_file` is
    false, all of the files are drop-ins.
    """
    if not paths:
        return None
    contents = {host.display(path): host.read(path) for path in paths}
    base = None if has_main_file else _NO_CONFIG_FILE
    return evolve(_merge_files(base, contents), node_files=tuple(paths))


def _merge_files(base: ConfigFragment | None, contents: Mapping[str, bytes]) -> ConfigFragment:
    """Merge one or more files into `base`, and record which fields each one sets."""
    fragments = {file: parse_fragment(data, file) for file, data in contents.items()}
    merged = reduce(apply_overlay, filter(None, [base, *fragments.values()]))
    names = {file: frozenset(item.fields) for file, item in fragments.items() if item.fields}
    return evolve(merged, fields_by_file=names)


def find_edit_target(names: Sequence[str]) -> tuple[str, ConfigFragment]:
    """Return the main configuration file among `names`, and the merged settings.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is malformed, or is standard input that was already read.
    """
    files = [file for name in names for file in _files(name)]
    config = _merge_files(None, {file: read_input(file) for file in files})
    return next(iter(config.fields_by_file), files[-1]), config


def locate_setting(keys: Iterable[str], names: Sequence[str], host: Host) -> Location | None:
    """Return the file and line of a setting in kubelet's configuration.

    The `keys` are tried in order, and the first key that is set is used.

    Args:
        keys: KubeletConfiguration fields or feature gates, most relevant first.
        names: The configuration files, as for `read_kubelet_config`.
        host: The node to discover the configuration on if `names` is empty.

    Returns:
        The location. If none of the keys is set, this is the first file, without a line number.
        It is None if there are no files, or if a flag of the running kubelet sets the key.
    """
    try:
        texts, flags = _read_texts(names, host)
    except MemqosError:  # a file changed after it was validated
        return None
    for key in keys:
        # Flags override fields, and later files override earlier ones.
        flag = find_last_flag(key, texts)
        if flag is None and key in flags:
            return None
        if location := flag or find_last_key(key, texts):
            return Location(*location)
    return next(map(Location, texts), None)


def _read_texts(names: Sequence[str], host: Host) -> tuple[dict[str, str], Mapping[str, Any]]:
    """Return the text of each configuration file, and the fields set by kubelet's flags."""
    if names:
        return read_config_texts(names), {}
    source, config = find_node_config(host) or ("", ConfigFragment())
    paths = list(config.node_files)
    if source.startswith(root := host.display("")):
        paths.append(source.removeprefix(root))
    return {host.display(path): host.find_text(path) for path in paths}, config.flags


def find_last_flag(field: str, texts: Mapping[str, str]) -> tuple[str, int] | None:
    """Find the kubelet flag that corresponds to the configuration field `field`.

    Return the file and line of the flag's last occurrence, or None if the flag is not found.

    `texts` holds the text of each file, keyed by file name.
    """
    flag = flag_name(field)
    if flag is None:
        return None
    # The bare name is not enough: system-reserved is also a value of enforceNodeAllocatable.
    return _find_last(rf"""(?:--|name: ["']?){flag}(?![\w-])|\b{flag}["']? ?[:=]""", texts)


def find_last_key(key: str, texts: Mapping[str, str]) -> tuple[str, int] | None:
    """Return the file and line where `key` is last set, or None if it is never set.

    `texts` holds the text of each configuration file, keyed by file name.
    """
    return _find_last(rf"""\b{re.escape(key)}["']?[:= ]""", texts)


def _find_last(pattern: str, texts: Mapping[str, str]) -> tuple[str, int] | None:
    locations = [
        (name, number)
        for name, text in texts.items()
        for number, line in enumerate(text.split("\n"), start=1)
        if re.search(pattern, line.partition("#")[0])
    ]
    return locations[-1] if locations else None


def read_config_texts(names: Iterable[str]) -> dict[str, str]:
    """Return the text of each configuration file and drop-in, in merge order.

    Pipes are skipped, because they cannot be read a second time.
    """
    files = (file for name in names for file in _files(name) if os.path.isfile(file))
    return {file: read_input(file).decode("utf-8", "replace") for file in files}
