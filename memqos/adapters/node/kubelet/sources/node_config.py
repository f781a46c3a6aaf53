"""Read the configuration of a node's kubelet.

`NodeSources` has the path of the main file, and the *overrides*: the drop-ins and flags that
kubelet merges with it. The main file is read last, because the user can pass another in its place.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.root_dir import read_recorded_root_dir
from memqos.adapters.node.kubelet.sources.config_files import parse_file, read_node_file
from memqos.adapters.node.kubelet.sources.selection import next_sources
from memqos.adapters.node.kubelet.sources.snapshot import require_saved_config
from memqos.adapters.node.records import DISTRIBUTION_RECORD, K0S_KEY
from memqos.errors import MemqosError
from memqos.kubelet.sources.files.node_file import mentions_header
from memqos.kubelet.sources.node.sources import NodeSources
from memqos.kubelet.sources.settings.fragment import ConfigFragment
from memqos.kubelet.sources.settings.overrides import Overrides
from memqos.placement.platforms import shows_k0s


#: Selects the configuration: `next_sources` for kubelet's next start, or `running_sources`.
type SourceFinder = Callable[[Host], NodeSources | None]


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
    return sources.name, sources.merge(read_main_file(host, sources))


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
    try:
        sources = next_sources(host)
        if sources is None:
            return {}
        main_file = read_main_file(host, sources)
    except MemqosError:
        return {}
    fragments = [main_file] if main_file else []
    fragments += sources.overrides.drop_ins or ()
    return {
        os.path.realpath(host.display(path)): fragment
        for fragment in fragments
        for path in fragment.node_files
    }


def read_main_file(host: Host, sources: NodeSources) -> ConfigFragment | None:
    """Read the node's main file, or return None if kubelet runs without one."""
    path = sources.file
    if path is None:
        return None
    require_saved_config(host, path)

    is_at_default_location = sources.found_at == path
    if is_at_default_location and not mentions_header(data := host.read(path)):
        # This is no KubeletConfiguration, so kubelet's strict rules do not apply. Another
        # distribution can use the same path for a kubeconfig or a file of flags.
        other_file = parse_file(data, host.display(path))
        return evolve(other_file, node_files=(path,), unread=())

    file = read_node_file(
        host,
        path,
        is_drop_in=sources.is_rancher,  # k3s and RKE2 copy the file to their drop-ins.
        is_guessed=not sources.overrides.command.shows_flags,
    )
    faults = (*sources.file_faults, *file.faults)
    return evolve(file, faults=faults, earlier_gates=sources.file_gates)


def runs_k0s(host: Host, main_file: str) -> bool:
    """Return whether k0s generated kubelet's file, whose path a snapshot does not keep."""
    is_recorded = not host.is_local and host.find_text(DISTRIBUTION_RECORD).strip() == K0S_KEY
    return is_recorded or shows_k0s(main_file, read_recorded_root_dir(host))
