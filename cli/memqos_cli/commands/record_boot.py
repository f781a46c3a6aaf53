"""``memqos record-boot``."""

from __future__ import annotations

import click

from memqos._util import counted
from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import record_boot
from memqos_cli.exit_codes import YES
from memqos_cli.options.common import debug_option, live_root_option
from memqos_cli.output.terminal import note, printable, write


@click.command()
@live_root_option()
@debug_option
def command(host: Host) -> None:
    """Add this boot to the node's record: the kernel image's place, and each NUMA node's size.

    Run it once at each boot, before kubelet; examples/systemd has a unit. The record is
    ROOT/var/lib/memqos/boots.jsonl and keeps the last 100 boots. forecast-reboot learns from it
    how much memory moves, and report-drift how far reboots changed each node.

    \b
    Example:
      memqos record-boot
    """
    host.check()
    path, (boots, warning) = record_boot(host)
    boot = boots[-1]
    place = "on an unknown NUMA node"
    if boot.image_node is not None:
        place = f"on NUMA node {boot.image_node}"
    write(f"recorded in {printable(path)}, with {counted(len(boots) - 1, 'earlier boot')}: ")
    write(f"kernel {printable(boot.kernel)}, its image {place}\n")
    if boot.image_bytes is None:
        note("the kernel shows the place of its image only to CAP_SYS_ADMIN: run this as root")
    if warning:
        note(warning)
    click.get_current_context().exit(YES)
