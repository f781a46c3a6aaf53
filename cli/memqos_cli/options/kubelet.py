"""The options that describe a kubelet and its node, shared by the checkpoint commands."""

from __future__ import annotations

from typing import Any

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import NodeInputs, read_description, read_node_inputs
from memqos.adapters.node.memory import IOMEM
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.flags import parse_flags
from memqos.memory_manager import KernelImage, Machine
from memqos_cli.options.common import (
    combine,
    debug_option,
    drift_tolerance_option,
    file_option,
    kubelet_config_option,
    kubelet_version_option,
    require_one_stdin,
    root_option,
)
from memqos_cli.output.results import HINTS
from memqos_cli.output.terminal import note


def _flag(help_text: str, *, metavar: str, repeatable: bool = False) -> dict[str, Any]:
    """Describe one of kubelet's flags; its value is the field that it sets."""

    def convert(_ctx: Any, param: click.Parameter, value: Any) -> dict[str, Any]:
        if not value:
            return {}
        name = str(param.name).replace("_", "-")
        try:
            fields = parse_flags({name: value if repeatable else [value]})
        except InputError as error:
            message = error.message.removeprefix(f"--{name}: ")
            raise click.BadParameter(message) from None
        if fields.get("evictionHard", {}).get("memory.available") == "0":
            note("--eviction-hard: treating 0 as no threshold; kubelet itself requires 0%")
            fields["evictionHard"]["memory.available"] = "0%"
        return fields

    return {"metavar": metavar, "multiple": repeatable, "callback": convert, "help": help_text}


_RESERVATIONS = (
    click.option(
        "--system-reserved",
        **_flag("As kubelet's.", metavar="memory=QUANTITY", repeatable=True),
    ),
    click.option(
        "--kube-reserved",
        **_flag("As kubelet's.", metavar="memory=QUANTITY", repeatable=True),
    ),
    click.option(
        "--eviction-hard",
        **_flag(
            "As kubelet's; '=' is read as '<'.  [default: memory.available<100Mi]",
            metavar="memory.available<QUANTITY|PERCENT",
            repeatable=True,
        ),
    ),
)
_MACHINE_INFO = file_option(
    "--machine-info",
    help="cAdvisor's MachineInfo, or a kubelet log of -v=1 that has it, instead of ROOT/sys.",
)

#: What the checkpoint commands share; `read_node` takes them all as keywords.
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
        help="Accept a missing CHECKPOINT, as at kubelet's first start.",
    ),
    kubelet_config_option,
    click.option(
        "--memory-manager-policy",
        **_flag("None, Static or BestEffort.", metavar="POLICY"),
    ),
    click.option(
        "--reserved-memory",
        **_flag(
            "As kubelet's flag; repeatable.",
            metavar="NODE:RESOURCE=QUANTITY[,...][;...]",
            repeatable=True,
        ),
    ),
    *_RESERVATIONS,
    click.option(
        "--feature-gates",
        **_flag("As kubelet's; repeatable.", metavar="GATE=true|false[,...]", repeatable=True),
    ),
    drift_tolerance_option,
    _MACHINE_INFO,
    file_option("--iomem", help=f"Read this instead of ROOT/{IOMEM}."),
    kubelet_version_option,
    debug_option,
)


#: What describes a machine and what is to be reserved on it.
reservation_options = combine(
    root_option, kubelet_config_option, *_RESERVATIONS, _MACHINE_INFO, debug_option
)


def read_reservations(
    *, host: Host, kubelet_config: tuple[str, ...], machine_info: str | None
) -> tuple[KubeletConfig | None, Machine, KernelImage | None]:
    """Read the configuration, the NUMA nodes and the kernel image."""
    require_one_stdin(*kubelet_config, machine_info)
    return read_description(host, kubelet_config=kubelet_config, machine_info=machine_info)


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
    **flags: dict[str, Any],
) -> NodeInputs:
    """Read every input, wherever the options point."""
    require_one_stdin(checkpoint, *kubelet_config, machine_info, iomem)
    return read_node_inputs(
        host,
        kubelet_version=kubelet_version,
        drift_tolerance=drift_tolerance,
        checkpoint=checkpoint,
        first_start=first_start,
        kubelet_config=kubelet_config,
        machine_info=machine_info,
        iomem=iomem,
        flags={name: value for fields in flags.values() for name, value in fields.items()},
    )


def note_missing_inputs(inputs: NodeInputs) -> None:
    """Name the options that supply what a copy of a node lacks."""
    if inputs.validation is not None and inputs.validation.missing_inputs:
        hints = " ".join(HINTS[name] for name in inputs.validation.missing_inputs)
        note(f"this result is based on assumptions. {hints}")
