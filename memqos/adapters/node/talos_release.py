"""Read the release of Talos that a node runs."""

from __future__ import annotations

import re

from memqos.adapters.fs.host import Host
from memqos.base.versions import OLDEST_TALOS, match_talos_version


OS_RELEASE = "etc/os-release"


def read_talos_release(host: Host) -> str | None:
    """Return a release such as ``v1.12.3``, or None if the node does not show one."""
    # `PRETTY_NAME="Talos (v1.12.3)"`
    name = re.search(r'(?m)^PRETTY_NAME="Talos \((.*)\)"', host.find_text(OS_RELEASE))
    return name[1] if name else None


def read_oom_release(host: Host) -> str | None:
    """Like `read_talos_release`, but return None unless that release has an OOM handler."""
    release = read_talos_release(host)
    version = match_talos_version(release or "")
    return release if version and version[1] >= OLDEST_TALOS else None
