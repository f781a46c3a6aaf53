"""``memqos explain-oom``."""

from __future__ import annotations

from typing import Any

import click

from memqos.adapters.fs.files import MAX_LOG_BYTES, decode_log, read_input
from memqos.adapters.manifests import read_manifests
from memqos.errors import InputError
from memqos.manifests import ManifestReader
from memqos.oom import KillExplanation, explain_kills
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import debug_option, file_option, output_option, require_one_stdin
from memqos_cli.output import document
from memqos_cli.output.terminal import note, wrap, write


@click.command()
@click.argument("log", type=click.Path(readable=False, allow_dash=True))
@file_option(
    *("-f", "--filename", "filenames"),
    multiple=True,
    metavar="FILE|DIR|-",
    help="A PodList, for the names of pods and containers; repeatable.",
)
@output_option()
@debug_option
def command(log: str, filenames: tuple[str, ...], output: str) -> None:
    """Explain each OOM kill in a LOG, and what would have prevented it.

    LOG is the kernel's log from dmesg, journalctl -k (text or JSON) or a serial console, of one or
    several nodes. It also explains evictions in kubelet's log, and the kills of Talos, earlyoom,
    nohang, systemd-oomd and memqos. Exits 1 when there are none.

    \b
    Examples:
      dmesg | memqos explain-oom -
      journalctl -k -o json | memqos explain-oom -
      memqos explain-oom dmesg.txt -f pods.json
    """
    require_one_stdin(log, *filenames)
    text = decode_log(read_input(log, limit=MAX_LOG_BYTES), log)
    reader = ManifestReader()
    if filenames:
        read_manifests(filenames, reader)
    try:
        kills = explain_kills(text, reader.running())
    except InputError as error:
        raise error.locate(source=log) from None
    if output != "text":
        write(document.render("OOMKills", {"kills": [_fields(each) for each in kills]}, output))
    elif kills:
        are_several = len({each.kill.node for each in kills}) > 1
        write("\n".join(_text(each, name_node=are_several) for each in kills))
    else:
        note(f"{log}: no OOM kill in it")
    click.get_current_context().exit(YES if kills else NO)


def _fields(why: KillExplanation) -> dict[str, Any]:
    kill = why.kill
    return {
        **document.pick(kill, "node when"),
        **document.pick(why, "cause pod container"),
        "cgroup": kill.cgroup,
        "limitedCgroup": kill.limited,
        "memoryUsage": kill.usage_bytes,
        "memoryLimit": kill.limit_bytes,
        "held": kill.held,
        "processes": [
            {
                "pid": process.pid,
                "name": process.name,
                "anon": process.anon_bytes,
                "file": process.file_bytes,
                "shmem": process.shmem_bytes,
                "oomScoreAdj": process.oom_score_adj,
            }
            for process in kill.processes
        ],
        "group": kill.is_group,
        "message": why.message,
        "next": why.next_step,
    }


def _text(why: KillExplanation, *, name_node: bool) -> str:
    kill = why.kill
    names = ", ".join(f"{process.name} ({process.pid})" for process in kill.processes[:5])
    more = f" and {len(kill.processes) - 5} more" if kill.processes[5:] else ""
    group = "; memory.oom.group kills the whole container" if kill.is_group else ""
    where = (kill.node or "unknown node") if name_node else ""
    head = (where, kill.when, why.cause, why.pod or kill.cgroup)
    lines = [": ".join(part for part in head if part)]
    if names:
        lines.append(f"died: {names}{more}{group}")
    lines += [f"why: {why.message}", f"next: {why.next_step}"]
    return "".join(f"{wrap(line)}\n" for line in lines)
