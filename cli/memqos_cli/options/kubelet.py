"""The options that describe a kubelet and its node, shared by the checkpoint commands."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

import click
from attrs import evolve, frozen

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import ARCHIVES, open_host
from memqos.adapters.node.checkpoint.reader import InputOverrides, NodeInputs, read_node_inputs
from memqos.adapters.node.checkpoint.state_files import is_checkpoint_file
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.memory import IOMEM
from memqos.base.wording import did_you_mean, sentence
from memqos.errors import InputError
from memqos.kubelet.sources.flags.conversion import parse_flag
from memqos_cli.options.common import (
    INPUT_PATH,
    combine,
    drift_tolerance_option,
    file_option,
    kubelet_config_option,
    kubelet_version_option,
    option_group,
    root_option,
    verbosity_options,
)
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.output.terminal import note


_POLICIES = ("None", "Static", "BestEffort")


def _is_snapshot(path: str) -> bool:
    return path.endswith(tuple(ARCHIVES)) or os.path.isdir(os.path.join(path, "sys"))


def open_source(source: str | None, host: Host) -> tuple[Host, str | None]:
    """Return the node and the checkpoint for an argument that is a snapshot or a checkpoint."""
    if source is None:
        return host, None
    if source == "-" or is_checkpoint_file(source):
        return host, source
    if not host.is_local:
        raise click.UsageError("--root and SNAPSHOT cannot be used together")
    return open_host(source), None


def _flag(help_text: str, *, metavar: str, repeatable: bool = False) -> dict[str, Any]:
    """Return the click settings for an option that accepts the value of a kubelet flag."""

    def convert(_ctx: Any, param: click.Parameter, value: Any) -> dict[str, Any]:
        if not value:
            return {}
        name = str(param.name).replace("_", "-")
        values = value if repeatable else [value]
        if name == "eviction-hard":  # Unlike kubelet's "<", "=" needs no quotes in a shell.
            values = [text.replace("=", "<") for text in values]
        try:
            fields = parse_flag(name, values)
        except InputError as error:
            raise click.BadParameter(error.message) from None
        # A typo in this option, such as "static", is a usage error. Otherwise, the report would
        # blame the node for a policy that kubelet rejects.
        policy = fields.get("memoryManagerPolicy")
        if (
            policy
            and policy not in _POLICIES
            and (hint := did_you_mean(policy.title(), _POLICIES))
        ):
            raise click.BadParameter(f"{policy!r} is an unknown policy. {sentence(hint)}")
        # kubelet rejects a threshold of 0, but accepts 0%, which disables the threshold.
        if fields.get("evictionHard", {}).get("memory.available") == "0":
            note("0 in --eviction-hard is treated as no threshold. For kubelet, write 0%")
            fields["evictionHard"]["memory.available"] = "0%"
        return fields

    return {"metavar": metavar, "multiple": repeatable, "callback": convert, "help": help_text}


_RESERVATIONS = {
    "system_reserved": click.option(
        "--system-reserved",
        **_flag(
            "Memory reserved for system daemons. The configured CPU is kept unless you add cpu.",
            metavar="memory=QUANTITY",
            repeatable=True,
        ),
    ),
    "kube_reserved": click.option(
        "--kube-reserved",
        **_flag(
            "Memory reserved for Kubernetes daemons. The configured CPU is kept unless you add "
            "cpu.",
            metavar="memory=QUANTITY",
            repeatable=True,
        ),
    ),
    "eviction_hard": click.option(
        "--eviction-hard",
        **_flag(
            "The hard eviction threshold, as in the kubelet flag. You can write '=' in place of "
            "'<'.  [default: memory.available<100Mi]",
            metavar="memory.available<QUANTITY|PERCENT",
            repeatable=True,
        ),
    ),
}
_FLAGS = {
    "memory_manager_policy": click.option(
        "--memory-manager-policy",
        **_flag("The Memory Manager policy: None, Static or BestEffort.", metavar="POLICY"),
    ),
    "reserved_memory": click.option(
        "--reserved-memory",
        **_flag(
            "Memory reserved on each NUMA node, as in the kubelet flag. Repeatable.",
            metavar="NODE:RESOURCE=QUANTITY[,...][;...]",
            repeatable=True,
        ),
    ),
    **_RESERVATIONS,
    "feature_gates": click.option(
        "--feature-gates",
        **_flag(
            "Feature gates to turn on or off, as in the kubelet flag. Repeatable.",
            metavar="GATE=true|false[,...]",
            repeatable=True,
        ),
    ),
}
_MACHINE_INFO = file_option(
    "--machine-info",
    help="Read the NUMA topology from cAdvisor's MachineInfo or from a kubelet log (-v=1).",
)

#: The options that select a machine and its memory reservations.
reservation_options = combine(
    root_option, kubelet_config_option, *_RESERVATIONS.values(), _MACHINE_INFO, verbosity_options
)


@frozen(kw_only=True)
class CheckpointOptions:
    """The values of the options that the checkpoint commands share.

    Attributes:
        flags: The KubeletConfiguration fields that options such as --reserved-memory set.
    """

    host: Host
    flags: Mapping[str, Any]
    checkpoint: str | None = None
    first_start: bool = False
    kubelet_config: tuple[str, ...] = ()
    drift_tolerance: str | None = None
    machine_info: str | None = None
    iomem: str | None = None
    kubelet_version: int | None = None

    @property
    def files(self) -> tuple[str | None, ...]:
        """The input files besides --root. None means that an option was not passed."""
        return (self.checkpoint, self.iomem, self.machine_info, *self.kubelet_config)

    @property
    def feature_gates(self) -> dict[str, bool] | None:
        """The value of --feature-gates."""
        return self.flags.get("featureGates")

    def open_snapshot(self) -> CheckpointOptions:
        """Return the options with CHECKPOINT in place of --root, if it is a snapshot."""
        if self.checkpoint and _is_snapshot(self.checkpoint) and self.host.is_local:
            return evolve(self, checkpoint=None, host=open_host(self.checkpoint))
        return self

    def read(self, *, allow_unread: bool, needs_node: bool = True) -> NodeInputs:
        """Read the node's checkpoint, configuration and topology."""
        require_one_stdin(*self.files)
        flags = self.flags
        if not self.kubelet_config and flags.keys() == {"featureGates"}:
            # If no configuration is found, any flag creates one with defaults for the other
            # fields. Gates alone say too little for that. They still apply via `InputOverrides`.
            flags = {}
        kubelet = KubeletReader(
            self.host,
            self.kubelet_config,
            flags=flags,
            version=self.kubelet_version,
            allow_unread=allow_unread,
        )
        options = InputOverrides(
            drift_tolerance=self.drift_tolerance,
            feature_gates=self.feature_gates,
            checkpoint=self.checkpoint,
            first_start=self.first_start,
            machine_info=self.machine_info,
            iomem=self.iomem,
            needs_node=needs_node,
        )
        return read_node_inputs(self.host, kubelet, options)


def _merge_flags(**flags: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for fields in flags.values() for name, value in fields.items()}


#: Passes a `CheckpointOptions` to the command as ``node``.
checkpoint_options = option_group(
    "node",
    CheckpointOptions,
    {
        "checkpoint": click.argument(
            "checkpoint", required=False, metavar="[CHECKPOINT]", type=INPUT_PATH
        ),
        "host": root_option,
        "first_start": click.option(
            "--first-start",
            is_flag=True,
            help="If CHECKPOINT is missing, assume that kubelet is starting for the first time.",
        ),
        "kubelet_config": kubelet_config_option,
        "flags": option_group("flags", _merge_flags, _FLAGS),
        "drift_tolerance": drift_tolerance_option,
        "machine_info": _MACHINE_INFO,
        "iomem": file_option("--iomem", help=f"Read this file instead of ROOT/{IOMEM}."),
        "kubelet_version": kubelet_version_option,
    },
)
