"""Read the kubelet configuration that the user passes."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import reduce

from attrs import evolve

from memqos.adapters.fs.files import files_below, read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.distribution import read_distribution, read_talos_version
from memqos.adapters.node.kubelet.config_files import parse_file
from memqos.adapters.node.kubelet.installation import read_next_start
from memqos.adapters.node.kubelet.node_config import SourceFinder, find_overrides, read_node_files
from memqos.base.distributions import EKS, TALOS
from memqos.errors import HostIOError, MemqosError
from memqos.kubelet.sources.distribution_formats import parse_rancher_arguments
from memqos.kubelet.sources.fragment import ConfigFragment, find_unread
from memqos.kubelet.sources.merging import apply_overlay
from memqos.kubelet.sources.overrides import DROP_IN_SUFFIX, Overrides, is_drop_in
from memqos.kubelet.sources.talos_patch import TalosPatchError
from memqos.placement.site import site_of
from memqos.reporting.advice import MissingInputError


NODE_CONFIG = "the node's kubelet configuration"


def read_given_config(
    paths: Sequence[str], host: Host | None, *, follows_talos: bool = False
) -> tuple[str, ConfigFragment] | None:
    """Merge the named files and drop-in directories; see `KubeletReader`.

    Returns:
        The name of the source to show in messages, and the configuration. None without names.
    """
    files = [file for name in paths for file in _files(name)]
    if not files:
        return None
    # kubelet's own rules apply to a file that it loads, even if the user names that file.
    own_files = {} if host is None else read_node_files(host)
    parts: list[ConfigFragment] = []
    referenced: list[str] = []
    for file in files:
        is_patch = is_drop_in(file, referenced) or any(part.fields for part in parts)
        own = own_files.get(os.path.realpath(file))
        is_talos = follows_talos or any(part.is_talos for part in parts)
        parts.append(
            own or parse_file(read_input(file), file, is_drop_in=is_patch, follows_talos=is_talos)
        )
        referenced += parts[-1].referenced_files
    config = reduce(
        apply_overlay,
        (
            evolve(part, is_partial=True) if is_drop_in(file, referenced) else part
            for file, part in zip(files, parts)
        ),
    )
    base_names = {os.path.basename(os.path.normpath(name)) for name in paths}
    missing = (
        file for file in config.referenced_files if os.path.basename(file) not in base_names
    )
    return " and ".join(files), evolve(
        config,
        unread=find_unread(config.unread, *parts),
        referenced_files=tuple(missing),
        fields_by_file=dict(item for part in parts for item in part.fields_by_file.items()),
        shows_flags=(config.is_talos and config.is_pool)
        or any(part.flags or part.fields is None or part.shows_defaults for part in parts),
    )


def _files(name: str) -> Iterator[str]:
    if name == "-" or not os.path.isdir(name):
        yield name
        return
    drop_ins = list(files_below(name, (DROP_IN_SUFFIX,)))
    if not drop_ins:
        raise HostIOError(
            name,
            f"the directory has no kubelet drop-ins (*{DROP_IN_SUFFIX}). Pass other files by name",
        )
    yield from sorted(drop_ins, key=lambda path: path.split("/"))  # as Go's filepath.WalkDir


def apply_node_overrides(host: Host, given: ConfigFragment, find: SourceFinder) -> ConfigFragment:
    """Apply the node's flags, drop-ins and defaults to a configuration that the user supplied."""
    if given.shows_defaults:  # configz already includes them, as kubelet runs with them
        with suppress(MemqosError):
            if start := read_next_start(host):
                return evolve(given, next_start=evolve(start, has_full_command=False))
        return given
    # A platform generates the flags and drop-ins from its node pool configuration, so those on
    # the node come from the configuration that this one replaces.
    distribution = site_of(None, given.distribution, read_distribution(host)).distribution
    is_replaced = given.is_pool and distribution.generates_config
    release = read_talos_version(host, None)
    if release and given.talos_settings is not None:  # An upgrade leaves the installer image.
        given = evolve(given, talos_version=max(release, given.talos_version or release))
    if is_replaced and distribution != EKS:
        return given
    try:
        overrides = find_overrides(host, find)
    except MemqosError as error:
        # With the flags, or with the file of one of several kubelets, the user has chosen.
        if not given.shows_flags and not isinstance(error, MissingInputError):
            raise
        note = f"the node's kubelet flags and drop-ins were not applied: {error}"
        return evolve(given, notes=(*given.notes, note))
    is_talos_patch = given.talos_settings is not None and given.is_partial
    if is_talos_patch and (overrides is not None or read_distribution(host) == TALOS):
        # The node keeps its other settings, and its files do not show which values are defaults.
        raise TalosPatchError("comes without its machine configuration")
    if overrides is None and read_distribution(host).flags_file:  # collect.sh saves no settings.
        overrides = Overrides(parse_rancher_arguments([]))
    if overrides is None:
        return given
    return overrides.replace_eks_pool(given) if is_replaced else overrides.replace_file(given)


def given_files(
    paths: Sequence[str], given: ConfigFragment, merged: ConfigFragment
) -> tuple[str, ConfigFragment]:
    """Return the main file among those that the user named, and the files that set each field."""
    files = [file for name in paths for file in _files(name)]
    if not all(map(os.path.isfile, files)):  # A pipe cannot be edited.
        return "kubelet's configuration file", ConfigFragment(fields={})
    if given.shows_defaults:  # kubelet does not read configz
        return NODE_CONFIG, evolve(given, fields_by_file={})
    by_file = {} if given.fields is None else merged.fields_by_file
    return next(iter(given.fields_by_file), files[-1]), evolve(given, fields_by_file=by_file)


def includes_copy(names: Sequence[str], host: Host) -> bool:
    """Return whether the node has configuration files, and `names` include any other file."""
    own_files = read_node_files(host) if names else {}
    files = (os.path.realpath(file) for name in names for file in _files(name))
    return bool(own_files) and any(file not in own_files for file in files)


def read_config_texts(names: Iterable[str]) -> dict[str, str]:
    """Return the text of each configuration file and drop-in, in merge order.

    Pipes are skipped, because they cannot be read a second time.
    """
    files = (file for name in names for file in _files(name) if os.path.isfile(file))
    return {file: read_input(file).decode("utf-8", "replace") for file in files}
