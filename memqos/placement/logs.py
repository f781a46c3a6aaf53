"""Say where a node records its OOM kills."""

from __future__ import annotations

from memqos.base.distributions import TALOS
from memqos.formats.talos import talosctl
from memqos.placement.site import Site
from memqos.reporting.findings import Note


_DATED_KERNEL_LOG = "journalctl _TRANSPORT=kernel -o short-iso"
_PREVIOUS_BOOT = Note("to check the previous boot, pass the output of 'journalctl -k -b -1'")


def kernel_log_command(site: Site) -> str:
    """Return the command that prints a node's kernel log with dates and time zones."""
    return _talos_dmesg(site) if site.distribution == TALOS else _DATED_KERNEL_LOG


def missing_log(site: Site, *, has_kernel_log: bool) -> str:
    """Say what to pass to rule out a kill at a time that no kernel log is known to cover."""
    actions = " ".join(talosctl(site.node, "get", "oomactions", "-o", "yaml"))
    on_talos = f"'{_talos_dmesg(site)}'. If that log starts too late, look in '{actions}'"
    if site.distribution == TALOS:
        return f"To rule out the Talos OOM handler, pass the output of {on_talos}"
    request = (
        "It has no kernel log that is known to cover that time. Pass the output of "
        f"'{_DATED_KERNEL_LOG}' on {site.node or 'the node'}"
    )
    return request if has_kernel_log else f"{request} or, on Talos, of {on_talos}"


def previous_boot(site: Site) -> list[Note]:
    """Say how to get the kernel log of the previous boot, if the node has a journal."""
    return [] if site.distribution == TALOS else [_PREVIOUS_BOOT]


def _talos_dmesg(site: Site) -> str:
    return " ".join(talosctl(site.node, "dmesg"))
