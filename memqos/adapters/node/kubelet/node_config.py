"""Read the configuration of a node's kubelet from its sources."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Optional

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config_files import parse_file, read_node_file
from memqos.adapters.node.kubelet.snapshot_sources import require_saved_config
from memqos.adapters.node.kubelet.sources import next_sources
from memqos.errors import MemqosError
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.node_file import mentions_header
from memqos.kubelet.sources.node_sources import NodeSources
from memqos.kubelet.sources.overrides import Overrides


#: `next_sources` or `running_sources`.
SourceFinder = Callable[[Host], Optional[NodeSources]]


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
    require_saved_config(host, sources.file)
    if sources.found_at == sources.file and not mentions_header(data := host.read(sources.file)):
        # Another distribution can use the same path for a kubeconfig or a file of flags.
        file = parse_file(data, host.display(sources.file))
        return evolve(file, node_files=(sources.file,), unread=())
    is_guessed = not sources.overrides.command.shows_flags
    # k3s and RKE2 copy the file to their drop-ins.
    file = read_node_file(host, sources.file, is_drop_in=sources.is_rancher, is_guessed=is_guessed)
    return evolve(file, faults=(*sources.file_faults, *file.faults))
