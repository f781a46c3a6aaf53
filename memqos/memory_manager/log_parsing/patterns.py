"""Recognize the parts of a line in kubelet's log."""

from __future__ import annotations

import re

from memqos.base.distributions import TALOS, UPSTREAM, Distribution


JOURNAL_PREFIX = re.compile(r"""[^"=\t]{0,200}?(?<!\S)([\w.-]+(?=\[)|kernel)(?:\[\d*\])?: """)
# The end of a klog header, or the beginning of a logrus message as k3s and RKE2 write it.
MESSAGE_START = re.compile(r"\.go:\d+\] |\blevel=\w+ msg=")
STARTUP_MESSAGE = re.compile(
    r'"*(?:Error: |panic: |Shutdown request received: "?)?(?:'
    r"Kubelet version|Starting Kubelet Plugin Manager|Started kubelet|kubelet exited"
    r"|Memory state|NUMA node and resource|Node state|Invalid state, please drain"
    r"|Tolerating a small NUMA node memory drift"
    r"|Could not initialize checkpoint manager|Policy start error|command failed"
    r"|\[memorymanager\]|unrecognized feature gate|err=|level=fatal msg=|Machine: \{"
    r"|Failed to (?:run kubelet|start ContainerManager|initialize memory manager"
    r"|merge global|load kubelet config|validate kubelet config|set feature gates"
    r"|parse kubelet flag))",
    re.IGNORECASE,
)
#: The programs that the journal names instead of kubelet if they start it, as on Typhoon.
LAUNCHERS = ("docker", "podman", "sh", "bash")
#: The lines that journalctl prints between two boots.
BOOT_MARKERS = ("-- Boot ", "-- Reboot")


def log_distribution(text: str) -> Distribution:
    """Recognize a log from ``talosctl logs``, whose lines start with an address."""
    address = re.match(r"\s*[0-9a-f]{1,4}[.:][0-9a-f.:]{2,40}: (?:\{|[IWEF]\d{4} )", text)
    return TALOS if address else UPSTREAM
