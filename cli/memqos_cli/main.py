"""The ``memqos`` command group. Commands are imported on demand, to keep startup fast."""

from __future__ import annotations

from importlib import import_module

import click

from memqos import __version__
from memqos.base.wording import did_you_mean, nearest
from memqos_cli.output.help import CONTEXT_SETTINGS, GroupedCommand


#: Command summaries, by help heading. Each command is a module in `memqos_cli.commands`.
COMMAND_GROUPS = {
    "Memory Manager (KEP-6232)": {
        "validate-checkpoint": "Check kubelet's configuration and memory checkpoint.",
        "rebaseline-checkpoint": "Repair the checkpoint without draining the node.",
        "reserve-memory": "Calculate reservedMemory, or explain a rejected pod.",
        "derive-tolerance": "Calculate how much NUMA memory a reboot can move.",
    },
    "Memory QoS (KEP-2570)": {
        "plan-cgroups": "Check manifests, and preview their cgroup values.",
        "download-charts": "Download the Helm charts that plan-cgroups needs.",
        "audit-cgroups": "Find wrong or ineffective cgroup values on a node.",
        "measure-events": "Measure throttling, stalls and OOM kills over time.",
    },
    "Talos OOM handler": {
        "replay-oom": "Test an OOM policy against recorded memory usage.",
        "check-oom-config": "Validate a Talos OOMConfig.",
        "list-killable": "List the pods that the OOM handler can kill.",
        "select-victim": "Show which pod the OOM handler would kill now.",
        "watch-oom": "Run the OOM handler (a dry run without --kill).",
    },
    "Troubleshooting": {
        "doctor": "Find out what is wrong with a node's memory.",
        "explain-oom": "Explain an OOM kill or eviction from logs.",
        "explain": "Explain a finding's code or an exit code.",
        "snapshot": "Save a node's files for offline analysis.",
    },
    "Other": {
        "serve-metrics": "Serve checkpoint and cgroup metrics for Prometheus.",
        "schema": "Print the JSON Schema of a command's JSON output.",
        "completion": "Print a shell completion script.",
        "help": "Show help for a command.",
        "version": "Print the version.",
    },
}
COMMANDS = {name: summary for group in COMMAND_GROUPS.values() for name, summary in group.items()}
#: The main help omits these commands, which few people type.
HIDDEN = ("help", "schema", "version")
#: The similarity of a typo. Click's 0.6 takes --node for --debug.
TYPO_SIMILARITY = 0.75


def _unknown_command_text(arguments: list[str]) -> str:
    """Correct a misspelled command. For a guessed one, name the command that reads its file."""
    from memqos_cli.options.wrong_files import suggest_command  # noqa: PLC0415 - slow

    name = arguments[0]
    # Only the first matches are suggested, so this order favors the troubleshooting commands.
    known = list(dict.fromkeys([*COMMAND_GROUPS["Troubleshooting"], *COMMANDS, "status"]))
    is_typo = nearest(name, known, TYPO_SIMILARITY) is not None
    if hint := suggest_command([name] if is_typo else arguments):
        return f"unknown command {name!r}. {hint}"
    return f"unknown command {name!r}; {did_you_mean(name, known)}".rstrip("; ")


class _LazyGroup(click.Group):
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta["arguments"] = tuple(args)  # The hint for an unknown option needs them.
        return super().parse_args(ctx, args)

    def list_commands(self, _ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, _ctx: click.Context, name: str) -> click.Command | None:
        if name not in COMMANDS:
            return None
        module = import_module(f"memqos_cli.commands.{name.replace('-', '_')}")
        command: GroupedCommand = module.command
        return command

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands before the options."""
        width = max(map(len, COMMANDS))
        for heading, commands in COMMAND_GROUPS.items():
            listed = [name for name in commands if name not in HIDDEN]
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), commands[name]) for name in listed])
        click.Command.format_options(self, ctx, formatter)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[:1] == ["status"]:
            ctx.fail("status is a command of the kubectl plugin; run 'kubectl memqos status'")
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            ctx.fail(_unknown_command_text(args))
        return super().resolve_command(ctx, args)


@click.group(
    cls=_LazyGroup,
    no_args_is_help=False,
    context_settings=CONTEXT_SETTINGS,
    epilog="\b\nThe exit code is 0 for OK or WARNING, 1 for FAIL, 2 for a usage error, and\n"
    "3 for UNKNOWN or unusable input.\n"
    "Run 'memqos COMMAND --help' for a command's options.",
)
@click.version_option(__version__, prog_name="memqos")
def cli() -> None:
    """Check and troubleshoot memory management on Kubernetes nodes.

    \b
    Examples:
      sudo memqos validate-checkpoint   # on a node
      memqos plan-cgroups .             # in a repository
      sudo memqos doctor                # on a node
      kubectl memqos status             # on a cluster

    \b
    If a pod fails with UnexpectedAdmissionError or TopologyAffinityError:
      sudo memqos reserve-memory --pod-size 16Gi
    """
