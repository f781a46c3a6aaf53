"""The options that describe a kubelet and its node, shared by the checkpoint commands."""

from __future__ import annotations

import os
from typing import Any

import click

from memqos._util import did_you_mean, sentence
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import ARCHIVES, open_host
from memqos.adapters.node.checkpoint_reader import (
    NodeInputs,
    ReadOptions,
    is_checkpoint_file,
    read_node_inputs,
)
from memqos.adapters.node.kubelet_config import KubeletReader
from memqos.adapters.node.memory import IOMEM
from memqos.errors import InputError
from memqos.kubelet.flags import parse_flag
from memqos.memory_manager.prediction import UnknownVerdictError
from memqos.memory_manager.reasons import UnknownReason
from memqos_cli.options.common import (
    combine,
    drift_tolerance_option,
    file_option,
    kubelet_config_option,
    kubelet_version_option,
    require_one_stdin,
    root_option,
    verbosity_options,
)
from memqos_cli.options.report import ReportCommand
from memqos_cli.output.memory_manager.tolerance import NO_TOLERANCE
from memqos_cli.output.terminal import note


_POLICIES = ("None", "Static", "BestEffort")


class CheckpointCommand(ReportCommand):
    """A CLI command that takes either a checkpoint or a snapshot."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments. If CHECKPOINT is a snapshot, treat it like --root."""
        remaining = super().parse_args(ctx, args)
        path = None if ctx.resilient_parsing else ctx.params["checkpoint"]
        if path and _is_snapshot(path) and ctx.params["host"].root == "/":
            with self.reporting_errors(ctx, ctx.meta["arguments"]):
                ctx.params.update(checkpoint=None, host=open_host(path))
        return remaining

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command. If the tolerance cannot be derived, name the option that sets one."""
        try:
            return super().invoke(ctx)
        except UnknownVerdictError as error:
            if error.reason is UnknownReason.KERNEL_IMAGE:
                note(NO_TOLERANCE)
            raise


def _is_snapshot(path: str) -> bool:
    return path.endswith(tuple(ARCHIVES)) or os.path.isdir(os.path.join(path, "sys"))


def open_source(source: str | None, host: Host) -> tuple[Host, str | None]:
    """Return the node and the checkpoint for an argument that is a snapshot or a checkpoint."""
    if source is None:
        return host, None
    if source == "-" or is_checkpoint_file(source):
        return host, source
    if host.root != "/":
        raise click.UsageError("--root and SNAPSHOT cannot be used together")
    host = click.get_current_context().params["host"] = open_host(source)
    return host, None


def _flag(help_text: str, *, metavar: str, repeatable: bool = False) -> dict[str, Any]:
    """Return the click settings for an option that accepts the value of a kubelet flag."""

    def convert(_ctx: Any, param: click.Parameter, value: Any) -> dict[str, Any]:
        if not value:
            return {}
        name = str(param.name).replace("_", "-")
        try:
            fields = parse_flag(name, value if repeatable else [value])
        except InputError as error:
            raise click.BadParameter(error.message) from None
        policy = fields.get("memoryManagerPolicy")
        if (
            policy
            and policy not in _POLICIES
            and (hint := did_you_mean(policy.title(), _POLICIES))
        ):
            raise click.BadParameter(f"{policy!r} is an unknown policy. {sentence(hint)}")
        if fields.get("evictionHard", {}).get("memory.available") == "0":
            note("0 in --eviction-hard is treated as no threshold. For kubelet, write 0%")
            fields["evictionHard"]["memory.available"] = "0%"
        return fields

    return {"metavar": metavar, "multiple": repeatable, "callback": convert, "help": help_text}


_RESERVATIONS = (
    click.option(
        "--system-reserved",
        **_flag(
            "Memory reserved for system daemons, as in the kubelet flag.",
            metavar="memory=QUANTITY",
            repeatable=True,
        ),
    ),
    click.option(
        "--kube-reserved",
        **_flag(
            "Memory reserved for Kubernetes daemons, as in the kubelet flag.",
            metavar="memory=QUANTITY",
            repeatable=True,
        ),
    ),
    click.option(
        "--eviction-hard",
        **_flag(
            "The hard eviction threshold, as in the kubelet flag. You can write '=' in place of "
            "'<'.  [default: memory.available<100Mi]",
            metavar="memory.available<QUANTITY|PERCENT",
            repeatable=True,
        ),
    ),
)
_MACHINE_INFO = file_option(
    "--machine-info",
    help="Read the NUMA topology from cAdvisor's MachineInfo or from a kubelet log (-v=1).",
)

#: The options of the checkpoint commands. Pass their values to `read_node`.
checkpoint_options = combine(
    click.argument(
        "checkpoint",
        required=False,
        metavar="[CHECKPOINT]",
        type=click.Path(readable=False, allow_dash=True),
    ),
    root_option,
    click.option(
        "--first-start",
        is_flag=True,
        help="If CHECKPOINT is missing, assume that kubelet is starting for the first time.",
    ),
    kubelet_config_option,
    click.option(
        "--memory-manager-policy",
        **_flag("The Memory Manager policy: None, Static or BestEffort.", metavar="POLICY"),
    ),
    click.option(
        "--reserved-memory",
        **_flag(
            "Memory reserved on each NUMA node, as in the kubelet flag. Repeatable.",
            metavar="NODE:RESOURCE=QUANTITY[,...][;...]",
            repeatable=True,
        ),
    ),
    *_RESERVATIONS,
    click.option(
        "--feature-gates",
        **_flag(
            "Feature gates to turn on or off, as in the kubelet flag. Repeatable.",
            metavar="GATE=true|false[,...]",
            repeatable=True,
        ),
    ),
    drift_tolerance_option,
    _MACHINE_INFO,
    file_option("--iomem", help=f"Read this file instead of ROOT/{IOMEM}."),
    kubelet_version_option,
    verbosity_options,
)


#: The options that select a machine and its memory reservations.
reservation_options = combine(
    root_option, kubelet_config_option, *_RESERVATIONS, _MACHINE_INFO, verbosity_options
)


def read_node(
    *,
    checkpoint: str | None,
    host: Host,
    first_start: bool,
    kubelet_config: tuple[str, ...],
    drift_tolerance: str | None,
    machine_info: str | None,
    iomem: str | None,
    kubelet_version: int | None,
    allow_unread: bool,
    needs_node: bool = True,
    **flags: dict[str, Any],
) -> NodeInputs:
    """Read the node's checkpoint, configuration and topology, as the options specify."""
    require_one_stdin(checkpoint, *kubelet_config, machine_info, iomem)
    fields = {name: value for values in flags.values() for name, value in values.items()}
    gates = fields.get("featureGates")
    if not kubelet_config and fields.keys() == {"featureGates"}:
        fields = {}  # gates alone do not describe a kubelet
    kubelet = KubeletReader(
        host, kubelet_config, flags=fields, version=kubelet_version, allow_unread=allow_unread
    )
    options = ReadOptions(
        drift_tolerance=drift_tolerance,
        feature_gates=gates,
        checkpoint=checkpoint,
        first_start=first_start,
        machine_info=machine_info,
        iomem=iomem,
        needs_node=needs_node,
    )
    return read_node_inputs(host, kubelet, options)
