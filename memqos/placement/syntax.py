"""Write an edit in the syntax of its place: as YAML, JSON, flags, or Bottlerocket's TOML."""

from __future__ import annotations

import json
from typing import Any, Final

from memqos.base.distributions import BOTTLEROCKET, TALOS
from memqos.kubelet.sources.field_names import flag_spelling
from memqos.kubelet.sources.flags.conversion import flag_name, format_flags
from memqos.placement.precedence import flags_in
from memqos.reporting.advice import KERNEL_COMMAND_LINE, NODE, Edit


# The settings of Bottlerocket that hold a field's value. Most have the name of kubelet's flag.
_BOTTLEROCKET_FIELDS: Final = (
    "systemReserved",
    "kubeReserved",
    "reservedSystemCPUs",
    "reservedMemory",
    "evictionHard",
    "evictionSoft",
    "evictionSoftGracePeriod",
    "cpuManagerPolicy",
    "memoryManagerPolicy",
    "memoryThrottlingFactor",
    "memoryReservationPolicy",
    "topologyManagerPolicy",
    "topologyManagerScope",
)


def edit_lines(edit: Edit) -> list[str]:
    """Format an edit's fields as kernel parameters, kubelet flags, TOML, JSON or YAML lines.

    An edit of the node itself has no file to paste into, and so no lines.
    """
    if edit.target == NODE:
        return []
    if edit.target == KERNEL_COMMAND_LINE:
        return [f"{name}={value}" for name, value in edit.fields.items()]
    if edit.target == flags_in(TALOS.place):
        return [_extra_args_line(name, value) for name, value in edit.fields.items()]
    if edit.as_flags:
        return _flag_lines(edit)
    if edit.as_json:
        return [f'"{name}": {json.dumps(value)},' for name, value in edit.fields.items()]
    # Bottlerocket's TOML is used only if it has a key for every field, and none is removed.
    has_keys = all(name in _BOTTLEROCKET_FIELDS and value for name, value in edit.fields.items())
    if edit.target == BOTTLEROCKET.place and has_keys:
        return [_bottlerocket_line(name, value) for name, value in edit.fields.items()]
    return [
        f"(delete {name})"
        if value is None and not edit.accepts_null
        else f"{name}: {json.dumps(value)}"
        for name, value in edit.fields.items()
    ]


def comma_reminder(edit: Edit) -> str:
    """Return the words that follow the place of an edit whose lines end with commas, or ""."""
    return ", with no comma after the last field" if edit.as_json else ""


def _bottlerocket_line(field: str, value: Any) -> str:
    key = flag_spelling(field)
    if field == "reservedMemory":
        key = "memory-manager-reserved-memory"
        value = {item["numaNode"]: {"enabled": True, **item["limits"]} for item in value}
    return f"{key} = {json.dumps(value, separators=(', ', ' = '))}"  # an inline table of TOML


def _extra_args_line(field: str, value: object) -> str:
    """Format an entry of Talos' ``extraArgs``, whose keys have no dashes."""
    name = flag_name(field)
    texts = [flag.removeprefix(f"{name}=") for flag in format_flags(field, value)]
    if not texts:
        return f"(remove {name})"
    if len(texts) > 1:
        return f"{name}: {json.dumps(texts)}  # Before Talos 1.13, move these to extraConfig."
    return f"{name}: {json.dumps(texts[0])}"


def _flag_lines(edit: Edit) -> list[str]:
    lines = []
    for field, value in edit.fields.items():
        if flags := format_flags(field, value):
            lines += [edit.flag_prefix + flag for flag in flags]
        else:
            lines.append(f"(remove {edit.flag_prefix}{flag_name(field)})")
    return lines
