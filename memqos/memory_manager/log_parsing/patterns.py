"""Recognize the parts of a line in kubelet's log.

A line can have the journal's *prefix*, then the *header* of kubelet's logger, and the *message*::

    Mar 11 08:14:07 w7 kubelet[9120]: E0311 08:14:07.551647 9120 run.go:72] "command failed"
"""

from __future__ import annotations

import re

from memqos.base.distributions import TALOS, UPSTREAM, Distribution


#: `Mar 11 08:14:07 w7 kubelet[9120]: ` or `w7 kernel: `. Group 1 is the program.
JOURNAL_PREFIX = re.compile(
    r'[^"=\t]{0,200}?'  # the time and the node, but nothing that starts a value of a message
    r"(?<!\S)([\w.-]+(?=\[)|kernel)(?:\[\d*\])?: "
)
#: The end of a header: `.go:72] ` for klog, or `level=fatal msg=` for logrus in k3s and RKE2.
MESSAGE_START = re.compile(r"\.go:\d+\] |\blevel=\w+ msg=")
#: The first words of a message that memqos reads, such as `"command failed"` or
#: `Error: failed to parse kubelet flag`. Match it only where a message starts, because a pod can
#: put the same words into the values of other messages.
STARTUP_MESSAGE = re.compile(
    r'"*(?:Error: |panic: |Shutdown request received: "?)?(?:'
    # The progress of a start.
    r"Kubelet version|Starting Kubelet Plugin Manager|Started kubelet|kubelet exited"
    # The Memory Manager's comparison of the checkpoint with the node.
    r"|Memory state|NUMA node and resource|Node state|Invalid state, please drain"
    r"|Tolerating a small NUMA node memory drift"
    # Fatal errors, which may be copied without their beginning, and the node's topology.
    r"|Could not initialize checkpoint manager|Policy start error|command failed"
    r"|\[memorymanager\]|unrecognized feature gate|err=|level=fatal msg=|Machine: \{"
    r"|Failed to (?:run kubelet|start ContainerManager|initialize memory manager"
    r"|merge global|load kubelet config|validate kubelet config|set feature gates"
    r"|parse kubelet flag))",
    re.IGNORECASE,
)
#: The lines that journalctl prints between two boots.
BOOT_MARKERS = ("-- Boot ", "-- Reboot")


def log_distribution(text: str) -> Distribution:
    """Recognize a log from ``talosctl logs``, whose lines start with an address."""
    # `10.0.0.1: {` or `10.0.0.1: E0311 `, or the same with an IPv6 address.
    address = re.match(r"\s*[0-9a-f]{1,4}[.:][0-9a-f.:]{2,40}: (?:\{|[IWEF]\d{4} )", text)
    return TALOS if address else UPSTREAM
