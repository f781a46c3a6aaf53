"""Notice kubelet's drop-ins on a node whose flags were not seen, as in a copy without its unit.

Only ``--config-dir`` makes kubelet read drop-ins, and it has no default. So memqos can neither
apply them nor rule them out.
"""

from __future__ import annotations

from collections.abc import Iterator

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.memory import is_live_node
from memqos.kubelet.sources.files.node_file import mentions_header
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR
from memqos.kubelet.sources.node.sources import NodeSources
from memqos.kubelet.sources.settings.overrides import DROP_IN_SUFFIX


#: The directories in which installers and administrators create one for the drop-ins.
_PARENTS = ("etc/kubernetes", "etc/kubernetes/kubelet", "etc/kubelet", "var/lib/kubelet")
#: A pod can create files in these directories of kubelet.
_WRITTEN_BY_PODS = ("pods", "plugins", "plugins_registry", "device-plugins")


def with_possible_config_dir(host: Host, sources: NodeSources) -> NodeSources:
    """Record a directory of drop-ins that the node has, unless its flags show what is read."""
    command = sources.overrides.command
    if command.shows_flags or sources.reads_drop_ins:
        return sources
    # memqos' own pod sees kubelet's directory, but never the unit, so no step could settle it.
    if is_live_node(host, DEFAULT_ROOT_DIR) and not host.exists("etc/systemd"):
        return sources
    for directory in _candidates(host):
        paths = (f"{directory}/{name}" for name in list_or_empty(host, directory))
        drop_ins = (
            path for path in paths if path.endswith(DROP_IN_SUFFIX) and path != sources.file
        )
        if any(mentions_header(host.find_text(path).encode()) for path in drop_ins):
            return sources.with_command(possible_config_dir=f"/{directory}")
    return sources


def _candidates(host: Host) -> Iterator[str]:
    for parent in _PARENTS:
        for name in list_or_empty(host, parent):
            if name not in _WRITTEN_BY_PODS:
                yield f"{parent}/{name}"
    yield from (f"etc/{name}" for name in list_or_empty(host, "etc") if name.startswith("kubelet"))
    yield "etc/openshift/kubelet.conf.d"
