"""Read the files by which a node's distribution is recognized."""

from __future__ import annotations

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import read_kernel
from memqos.adapters.node.records import DISTRIBUTION_RECORD
from memqos.adapters.node.talos_release import read_talos_release
from memqos.base.distributions import DISTRIBUTIONS, MARKERS, Distribution, recognize
from memqos.base.versions import TalosVersion, match_talos_version
from memqos.kubelet.config import KubeletConfig


def read_distribution(host: Host) -> Distribution:
    """Return the distribution that a node's files show."""
    recorded = "" if host.is_local else host.find_text(DISTRIBUTION_RECORD).strip()
    return DISTRIBUTIONS.get(recorded) or recognize(
        kernel=read_kernel(host) or "",
        os_release=host.find_text("etc/os-release"),
        paths=list(filter(host.exists, MARKERS)),
        config_text=host.find_text("etc/kubernetes/kubelet.conf"),
    )


def read_talos_version(host: Host, config: KubeletConfig | None) -> TalosVersion | None:
    """Return the Talos release that a node runs, or else that of the installer in `config`."""
    if release := read_talos_release(host):
        return match_talos_version(release)
    return config.source.talos_version if config else None
