"""The command group. Commands are imported when they are used, so that each pays for itself."""

from __future__ import annotations

from importlib import import_module
from typing import Any

import click

from memqos import __version__
from memqos._util import counted, did_you_mean


#: By job: each command with what it answers. Its module has the same name.
JOBS = {
    "Memory Manager": {
        "validate-checkpoint": "Will kubelet start with this checkpoint? Why not?",
        "derive-tolerance": "How much drift does the tolerance auto allow here?",
        "rebaseline-checkpoint": "Update the checkpoint to this boot, with --write.",
        "forecast-reboot": "Will kubelet start after the next reboot?",
        "reserve-memory": "Which reservedMemory does kubelet accept?",
        "record-boot": "Append this boot's memory to the node's record.",
        "snapshot": "Save this node's files, for --root elsewhere.",
        "report-drift": "How far do many nodes drift? Which would not start?",
    },
    "Memory QoS": {
        "plan-cgroups": "What will kubelet write into each cgroup?",
        "compare-policies": "What would each reservation policy protect?",
        "audit-cgroups": "Which values are wrong, stale, or without effect?",
        "effective-protection": "How much do memory.min and memory.low protect?",
        "serve-metrics": "Serve checkpoint and audit metrics for Prometheus.",
        "measure-events": "Which cgroups were throttled or OOM-killed?",
    },
    "Userspace OOM handling": {
        "check-oom-config": "Is this OOMConfig valid, and is it safe?",
        "list-killable": "Which pods can the handler kill? What protects them?",
        "select-victim": "Which pod would the handler kill now?",
        "replay-oom": "Which pods would it have killed, and when?",
        "explain-oom": "Why was this container OOMKilled? What would help?",
        "watch-oom": "Run the handler on this node; --kill lets it kill.",
    },
    "Help": {
        "explain": "What does this code of the output mean?",
        "schema": "Which fields does the JSON output have?",
        "help": "Show all options of a command.",
        "completion": "Print a script that completes commands in a shell.",
        "version": "Print the version.",
    },
}
COMMANDS = {name: text for commands in JOBS.values() for name, text in commands.items()}

#: What changes a node, or decides whether it may start or reboot: the command line alone counts.
WITHOUT_SETTINGS = (
    "forecast-reboot",
    "rebaseline-checkpoint",
    "record-boot",
    "report-drift",
    "serve-metrics",
    "validate-checkpoint",
    "watch-oom",
)

# Not in --help, so that it fits a screen; in `memqos help COMMAND` and the documentation.
RARE = frozenset(
    {
        "--backup-dir",
        "--baseline",
        "--cgroup-driver",
        "--cgroup-root",
        "--cgroup-version",
        "--debug",
        "--diff-version",
        "--eviction-hard",
        "--feature-gates",
        "--hook-timeout",
        "--jobs",
        "--kernel",
        "--kube-reserved",
        "--layout",
        "--machine-info",
        "--max-samples",
        "--max-size",
        "--memory-manager-policy",
        "--memory-recursiveprot",
        "--metrics",
        "--no-ignores",
        "--page-size",
        "--protect-uid",
        "--quiet",
        "--reclaim-root",
        "--record-size",
        "--reserved-memory",
        "--runtime-cgroup",
        "--skip-unknown-limit",
        "--skip-unpopulated",
        "--source-dir",
        "--sum-children",
        "--swap-variables",
        "--system-cgroup",
        "--system-reserved",
        "--talos-version",
        "--time-since-trigger",
        "--verbose",
        "--xattrs",
    }
)


def _shorten(program: str | None, name: str, command: click.Command) -> None:
    """Leave the rare options out of the help of a command, but for those of its examples."""
    shown = (command.help or "").split()
    rare = [param for param in command.params if isinstance(param, click.Option)]
    rare = [param for param in rare if RARE.difference(shown).intersection(param.opts)]
    for param in rare:
        param.hidden = True
    command.epilog = f"{counted(len(rare), 'more option')}: {program} help {name}"


class _LazyGroup(click.Group):
    def list_commands(self, _ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, _ctx: click.Context, name: str) -> click.Command | None:
        if name not in COMMANDS:
            return None
        command: Any = import_module(f"memqos_cli.commands.{name.replace('-', '_')}").command
        return command if isinstance(command, click.Command) else None

    def format_commands(self, _ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, COMMANDS))
        for job, commands in JOBS.items():
            with formatter.section(job):
                formatter.write_dl([(name.ljust(width), text) for name, text in commands.items()])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[:1] == ["status"]:
            ctx.fail("status reads a cluster; run 'kubectl memqos status'")
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            ctx.fail(f"no command {args[0]!r}; {did_you_mean(args[0], COMMANDS)}".rstrip("; "))
        name, command, rest = super().resolve_command(ctx, args)
        if name is not None and command is not None:
            if name not in WITHOUT_SETTINGS:
                from memqos_cli.options.defaults import apply_settings

                apply_settings(ctx, name, command, rest)
            if {"-h", "--help"}.intersection(rest):
                _shorten(ctx.info_name, name, command)
        return name, command, rest


@click.group(
    cls=_LazyGroup,
    no_args_is_help=False,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 99},
    epilog="Exit status: 0 yes, 1 no, 2 wrong usage, 3 no answer. "
    "memqos explain CODE explains a code of the output.",
)
@click.version_option(__version__, prog_name="memqos")
def cli() -> None:
    """What kubelet and the kernel will do with this node's memory, and why.

    \b
    Example:
      memqos validate-checkpoint
    """
