"""Say where a node records its OOM kills."""

from __future__ import annotations

from memqos.base.distributions import TALOS
from memqos.formats.talos import talosctl
from memqos.placement.site import Site
from memqos.reporting.findings import Note


_PREVIOUS_BOOT = Note("to check the previous boot, pass the output of 'journalctl -k -b -1'")


def missing_log(site: Site, *, is_covered: bool, has_kernel_log: bool) -> str:
    """Say what to pass to rule out a kill at some time, or return "" if nothing is missing.

    `is_covered` says that the node's kernel log covers that time. On Talos, only the action
    records rule out the OOM handler, whose messages can be dropped.
    """
    actions = " ".join(talosctl(site.node, "get", "oomactions", "-o", "yaml"))
    if site.distribution == TALOS:
        return f"To rule out the Talos OOM handler, pass the output of '{actions}'"
    if is_covered:
        return ""
    request = (
        "It has no kernel log that is known to cover that time. Pass the output of "
        f"'journalctl _TRANSPORT=kernel -o short-iso' on {site.node or 'the node'}"
    )
    return request if has_kernel_log else f"{request} or, on Talos, '{actions}'"


def previous_boot(site: Site) -> list[Note]:
    """Say how to get the kernel log of the previous boot, if the node has a journal."""
    return [] if site.distribution == TALOS else [_PREVIOUS_BOOT]
