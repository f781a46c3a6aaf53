"""The ``memqos record-boot`` command."""

from __future__ import annotations

import click

from memqos._util import counted
from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import record_boot
from memqos_cli.exit_codes import OK
from memqos_cli.options.common import live_root_option, verbosity_options
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.screen import status_line
from memqos_cli.output.terminal import note, printable, write


@click.command(cls=GroupedCommand)
@live_root_option()
@verbosity_options
def command(host: Host) -> None:
    """Record this boot's kernel placement and NUMA memory sizes.

    Run this once per boot, before kubelet starts. See examples/systemd for a unit that does so.
    The last 100 boots are kept in ROOT/var/lib/memqos/boots.jsonl. forecast-reboot uses this
    history to measure how much memory moves between NUMA nodes.

    \b
    Examples:
      memqos record-boot
    """
    host.check()
    path, history = record_boot(host)
    boot = history.boots[-1]
    location = "on an unknown NUMA node"
    if boot.image_node is not None:
        location = f"on NUMA node {boot.image_node}"
    write(status_line("OK", f"recorded this boot. Kernel {boot.kernel} is {location}."))
    write(f"{counted(len(history.boots), 'boot')} in {printable(path)}\n")
    if boot.image_bytes is None:
        note("the kernel image addresses are hidden without CAP_SYS_ADMIN; run as root")
    if history.warning:
        note(history.warning)
    click.get_current_context().exit(OK)
